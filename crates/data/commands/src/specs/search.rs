//! Rows of the commands on search indexes.

use super::row::{ADMIN_ANY_STATE, KEY, NONDETERMINISTIC, data, server};
use crate::families::search::{change, cursor, read, suggestions, terms};
use crate::operation::{ConfigOp, ServerOp};
use crate::spec::{Arg, Categories, CommandSpec, Flags, Propagate, internal};
use redoubt_store::search::ChangeKind::{
    AliasAdd, AliasDel, AliasUpdate, Alter, Create, DictAdd, DictDel, DropIndex, SynUpdate,
};
use redoubt_store::search::SearchKind::{Aggregate, Hybrid, Search};

const ON_INDEX: CommandSpec =
    CommandSpec::EMPTY.categories(Categories::SEARCH).with(internal::ALL_PARTITIONS).with(internal::SEARCHES);
const READ_HERE: CommandSpec = ON_INDEX.with(Flags::READONLY).with(internal::WALKS);
const WRITE_HERE: CommandSpec = ON_INDEX.with(Flags::WRITE).propagate(Propagate::Effects);
const READ: CommandSpec = READ_HERE.with(internal::ALL_SHARDS);
const WRITE: CommandSpec = WRITE_HERE.with(internal::ALL_SHARDS);

const FOR_NODES: Flags = internal::ONLY_NODES.with(Flags::NOSCRIPT).with(Flags::NO_MULTI);

/// Categories of the commands that can drop an index with all its documents.
const DROPS: Categories = Categories::SEARCH.with(Categories::DANGEROUS);

const INDEX: Arg = Arg::string("index");
const ALIAS: Arg = Arg::string("alias");
const WORDS: Arg = Arg::string("term").multiple();
const DICTIONARY: Arg = Arg::string("dict");
const OPTIONS: Arg = Arg::string("option").optional().multiple();
const QUERY: &[Arg] = &[INDEX, Arg::string("query"), OPTIONS];
const CREATE: &[Arg] = &[INDEX, OPTIONS, Arg::string("field").token("SCHEMA").multiple()];
const ALTER: &[Arg] =
    &[INDEX, Arg::pure_token("schema", "SCHEMA"), Arg::string("field").token("ADD").multiple()];
const DROP: &[Arg] = &[INDEX, Arg::pure_token("dd", "DD").optional()];
const SHARD: &[Arg] = &[Arg::string("slots"), Arg::string("call").multiple()];
const BY_MATCHES: &str = "O(N), N = documents that may match";

/// A handler that calls a function with the kind of its command.
macro_rules! of_kind {
    ($handler:path, $kind:expr) => {
        |ctx, args, reply| $handler($kind, ctx, args, reply)
    };
}

/// Commands on search indexes, by name.
pub const SEARCH: &[CommandSpec] = &[
    data("ft._aliasaddifnx", 3, of_kind!(change::repeatable, AliasAdd), WRITE)
        .doc("8.0.0", "Adds an alias, unless it exists.")
        .args(&[ALIAS, INDEX])
        .system(),
    data("ft._aliasdelifx", 2, of_kind!(change::repeatable, AliasDel), WRITE)
        .doc("8.0.0", "Removes an alias, if it exists.")
        .args(&[ALIAS])
        .system(),
    data("ft._alterifnx", -5, of_kind!(change::repeatable, Alter), WRITE.with(Flags::DENYOOM))
        .doc("8.0.0", "Adds fields to an index, unless they exist.")
        .args(ALTER)
        .system(),
    data("ft._createifnx", -5, of_kind!(change::repeatable, Create), WRITE.with(Flags::DENYOOM))
        .doc("8.0.0", "Creates an index, unless it exists.")
        .args(CREATE)
        .system(),
    data("ft._dropindexifx", -2, of_kind!(change::repeatable, DropIndex), WRITE.categories(DROPS))
        .doc("8.0.0", "Drops an index, if it exists.")
        .args(DROP)
        .system(),
    data("ft._list", 1, read::list, READ.categories(Categories::SEARCH.with(Categories::ADMIN)))
        .doc("8.0.0", "Lists the search indexes.")
        .complexity("O(N), N = indexes"),
    data("ft._shardread", -3, read::shard_read, READ_HERE.with(FOR_NODES))
        .doc("8.0.0", "Runs one shard's part of a search in a cluster. Nodes use it internally.")
        .complexity(BY_MATCHES)
        .args(SHARD)
        .system(),
    data("ft._shardwrite", -4, change::shard_write, WRITE_HERE.with(FOR_NODES).categories(DROPS))
        .doc("8.0.0", "Changes the indexes of one shard of a cluster.")
        .args(SHARD)
        .system(),
    data("ft.aggregate", -3, of_kind!(read::query, Aggregate), READ)
        .doc("8.0.0", "Groups, computes and sorts the fields of documents that match a query.")
        .complexity(BY_MATCHES)
        .args(QUERY),
    data("ft.aliasadd", 3, of_kind!(change::change, AliasAdd), WRITE.with(Flags::DENYOOM))
        .doc("8.0.0", "Adds an alias to an index.")
        .args(&[ALIAS, INDEX]),
    data("ft.aliasdel", 2, of_kind!(change::change, AliasDel), WRITE)
        .doc("8.0.0", "Removes an alias of an index.")
        .args(&[ALIAS]),
    data("ft.aliasupdate", 3, of_kind!(change::change, AliasUpdate), WRITE.with(Flags::DENYOOM))
        .doc("8.0.0", "Points an alias to this index.")
        .args(&[ALIAS, INDEX]),
    data("ft.alter", -5, of_kind!(change::change, Alter), WRITE.with(Flags::DENYOOM))
        .doc("8.0.0", "Adds fields to an index.")
        .args(ALTER),
    server("ft.config", -3, ServerOp::Config(ConfigOp::Search))
        .flags(ADMIN_ANY_STATE)
        .categories(Categories::SEARCH)
        .doc("8.0.0", "Shows or sets the default dialect and timeout of searches.")
        .args(&[Arg::string("action"), Arg::string("option"), Arg::string("value").optional()]),
    data("ft.create", -5, of_kind!(change::change, Create), WRITE.with(Flags::DENYOOM))
        .doc("8.0.0", "Creates a search index over hashes or JSON documents.")
        .args(CREATE),
    data("ft.cursor", -4, cursor::cursor, READ)
        .tips(NONDETERMINISTIC)
        .doc("8.0.0", "Reads the next rows of an aggregation, or ends its cursor.")
        .complexity("O(N), N = rows")
        .args(&[
            Arg::string("action"),
            INDEX,
            Arg::integer("cursor-id"),
            Arg::integer("count").token("COUNT").optional(),
        ]),
    data("ft.dictadd", -3, of_kind!(change::change_dictionary, DictAdd), WRITE.with(Flags::DENYOOM))
        .doc("8.0.0", "Adds words to a dictionary for spelling checks.")
        .complexity("O(N), N = words")
        .args(&[DICTIONARY, WORDS]),
    data("ft.dictdel", -3, of_kind!(change::change_dictionary, DictDel), WRITE)
        .doc("8.0.0", "Removes words from a dictionary.")
        .complexity("O(N), N = words")
        .args(&[DICTIONARY, WORDS]),
    data("ft.dictdump", 2, terms::dictionary, READ)
        .doc("8.0.0", "Lists the words of a dictionary.")
        .complexity("O(N), N = words")
        .args(&[DICTIONARY]),
    data("ft.dropindex", -2, of_kind!(change::change, DropIndex), WRITE.categories(DROPS))
        .doc("8.0.0", "Drops an index. With DD, it also deletes the documents.")
        .complexity("O(1), or with DD O(N), N = documents")
        .args(DROP),
    data("ft.explain", -3, read::explain, READ).doc("8.0.0", "Shows how a query is understood.").args(QUERY),
    data("ft.explaincli", -3, read::explain_in_lines, READ)
        .doc("8.0.0", "Shows how a query is understood, line by line.")
        .args(QUERY),
    data("ft.hybrid", -7, of_kind!(read::query, Hybrid), READ)
        .doc("8.4.0", "Fuses the rankings of a text search and a vector search.")
        .complexity(BY_MATCHES)
        .args(&[
            INDEX,
            Arg::string("query").token("SEARCH"),
            Arg::string("field").token("VSIM"),
            Arg::string("vector"),
            OPTIONS,
        ]),
    data("ft.info", 2, read::info, READ)
        .doc("8.0.0", "Shows the definition and the size of an index.")
        .args(&[INDEX]),
    data("ft.search", -3, of_kind!(read::query, Search), READ)
        .doc("8.0.0", "Finds documents by words, tags, numbers, places and vectors.")
        .complexity(BY_MATCHES)
        .args(QUERY),
    data("ft.spellcheck", -3, terms::spell_check, READ)
        .doc("8.0.0", "Suggests corrections for the words of a query that are not in the index.")
        .complexity("O(N * M), N = words of the query, M = words of the index")
        .args(QUERY),
    data("ft.sugadd", -4, suggestions::add, CommandSpec::writer(Categories::SEARCH))
        .doc("8.0.0", "Adds a text to a list of suggestions, or changes its score.")
        .complexity("O(log(N)), N = texts")
        .args(&[
            KEY,
            Arg::string("string"),
            Arg::double("score"),
            Arg::pure_token("incr", "INCR").optional(),
            Arg::string("payload").token("PAYLOAD").optional(),
        ]),
    data("ft.sugdel", 3, suggestions::delete, CommandSpec::writer(Categories::SEARCH).flags(Flags::WRITE))
        .doc("8.0.0", "Removes a text from a list of suggestions.")
        .complexity("O(log(N)), N = texts")
        .args(&[KEY, Arg::string("string")]),
    data("ft.sugget", -3, suggestions::get, CommandSpec::reader(Categories::SEARCH))
        .doc("8.0.0", "Completes a prefix from a list of suggestions.")
        .complexity("O(N), N = texts with the prefix, or with FUZZY all texts")
        .args(&[
            KEY,
            Arg::string("prefix"),
            Arg::pure_token("fuzzy", "FUZZY").optional(),
            Arg::pure_token("withscores", "WITHSCORES").optional(),
            Arg::pure_token("withpayloads", "WITHPAYLOADS").optional(),
            Arg::integer("max").token("MAX").optional(),
        ]),
    data("ft.suglen", 2, suggestions::len, CommandSpec::reader(Categories::SEARCH))
        .doc("8.0.0", "Counts the texts in a list of suggestions.")
        .args(&[KEY]),
    data("ft.syndump", 2, terms::synonyms, READ)
        .doc("8.0.0", "Lists the synonyms of an index with their groups.")
        .complexity("O(N), N = words")
        .args(&[INDEX]),
    data("ft.synupdate", -4, of_kind!(change::change, SynUpdate), WRITE.with(Flags::DENYOOM))
        .doc("8.0.0", "Adds words to a group of synonyms.")
        .complexity("O(N), N = words")
        .args(&[
            INDEX,
            Arg::string("group"),
            Arg::pure_token("skipinitialscan", "SKIPINITIALSCAN").optional(),
            WORDS,
        ]),
    data("ft.tagvals", 3, terms::tag_values, READ)
        .doc("8.0.0", "Lists the tags of a field.")
        .complexity("O(N), N = tags")
        .args(&[INDEX, Arg::string("field")]),
];
