//! Rows of the commands on JSON documents.

use super::row::{KEY, RO_ACCESS, RW_ACCESS_UPDATE, RW_UPDATE, container, data, key};
use crate::families::json;
use crate::spec::{Arg, Categories, CommandSpec, Flags, KeySpec, Propagate};

const PATH: Arg = Arg::string("path");
const VALUE: Arg = Arg::string("value");
const START: Arg = Arg::integer("start");
const STOP: Arg = Arg::integer("stop");
const INDEX: Arg = Arg::integer("index");
const NUMBER: Arg = Arg::double("value");

/// Cost where a path leads to one value, and where it searches.
const COST: &str =
    "O(N) where N is the size of the document up to the value, or of all of it if the path finds several";

const READER: CommandSpec = CommandSpec {
    flags: Flags::READONLY.with(Flags::MODULE),
    categories: Categories::JSON,
    keys: &[key(RO_ACCESS)],
    ..CommandSpec::EMPTY
};

const WRITER: CommandSpec = CommandSpec {
    flags: Flags::WRITE.with(Flags::MODULE),
    categories: Categories::JSON,
    keys: &[key(RW_ACCESS_UPDATE)],
    propagate: Propagate::Effects,
    ..CommandSpec::EMPTY
};

/// A writer that may make documents larger.
const GROWER: CommandSpec = WRITER.flags(Flags::WRITE.with(Flags::DENYOOM).with(Flags::MODULE));

/// Commands on JSON documents, by name.
pub const JSON: &[CommandSpec] = &[
    data("json.arrappend", -4, json::arrappend, GROWER)
        .doc("1.0.0", "Adds values to the end of arrays.")
        .complexity(COST)
        .args(&[KEY, PATH, VALUE.multiple()]),
    data("json.arrindex", -4, json::arrindex, READER)
        .doc("1.0.0", "Finds a value in arrays.")
        .complexity(COST)
        .args(&[KEY, PATH, VALUE, Arg::block("range", &[START, STOP.optional()]).optional()]),
    data("json.arrinsert", -5, json::arrinsert, GROWER)
        .doc("1.0.0", "Inserts values into arrays, before an index.")
        .complexity(COST)
        .args(&[KEY, PATH, INDEX, VALUE.multiple()]),
    data("json.arrlen", -2, json::arrlen, READER)
        .doc("1.0.0", "Returns the length of arrays.")
        .complexity(COST)
        .args(&[KEY, PATH.optional()]),
    data("json.arrpop", -2, json::arrpop, WRITER)
        .doc("1.0.0", "Removes one element from each matching array, and returns it.")
        .complexity(COST)
        .args(&[
            KEY,
            Arg::one_of(
                "format",
                &[
                    Arg::pure_token("strings", "STRINGS"),
                    Arg::pure_token("expand1", "EXPAND1"),
                    Arg::pure_token("expand", "EXPAND"),
                ],
            )
            .token("FORMAT")
            .optional(),
            Arg::block("path", &[PATH, INDEX.optional()]).optional(),
        ]),
    data("json.arrtrim", 5, json::arrtrim, WRITER)
        .doc("1.0.0", "Trims arrays to a range of indexes.")
        .complexity(COST)
        .args(&[KEY, PATH, START, STOP]),
    data("json.clear", -2, json::clear, WRITER)
        .doc("2.0.0", "Empties arrays and objects, and sets numbers to 0.")
        .complexity(COST)
        .args(&[KEY, PATH.optional()]),
    container("json.debug", -2).doc("1.0.0", "Groups the commands that look into documents.").subcommands(&[
        CommandSpec::help("json.debug", "Lists the JSON.DEBUG subcommands.", "1.0.0"),
        data("memory", -3, json::debug_memory, READER)
            .keys(&[KeySpec::range(RO_ACCESS, 2, 0, 1)])
            .doc("1.0.0", "Returns how many bytes values take.")
            .complexity(COST)
            .args(&[KEY, PATH.optional()]),
    ]),
    data("json.del", -2, json::del, WRITER)
        .doc("1.0.0", "Removes values.")
        .complexity(COST)
        .args(&[KEY, PATH.optional()]),
    data("json.forget", -2, json::del, WRITER)
        .doc("1.0.0", "Removes values, as JSON.DEL does.")
        .complexity(COST)
        .args(&[KEY, PATH.optional()]),
    data("json.get", -2, json::get, READER).doc("1.0.0", "Returns values as JSON.").complexity(COST).args(&[
        KEY,
        Arg::string("indent").token("INDENT").optional(),
        Arg::string("newline").token("NEWLINE").optional(),
        Arg::string("space").token("SPACE").optional(),
        Arg::one_of(
            "format",
            &[
                Arg::pure_token("string", "STRING"),
                Arg::pure_token("expand1", "EXPAND1"),
                Arg::pure_token("expand", "EXPAND"),
            ],
        )
        .token("FORMAT")
        .optional(),
        PATH.optional().multiple(),
    ]),
    data("json.merge", 4, json::merge, GROWER)
        .doc("2.6.0", "Merges a value into a document. A null in the value deletes that member.")
        .complexity(COST)
        .args(&[KEY, PATH, VALUE]),
    data("json.mget", -3, json::mget, READER)
        .keys(&[KeySpec::range(RO_ACCESS, 1, -2, 1)])
        .doc("1.0.0", "Returns values of several documents as JSON.")
        .complexity(COST)
        .args(&[KEY.multiple(), PATH]),
    data("json.mset", -4, json::mset, GROWER)
        .keys(&[KeySpec::range(RW_UPDATE, 1, -1, 3)])
        .doc("2.6.0", "Sets values in several documents atomically.")
        .complexity(COST)
        .args(&[Arg::block("triplet", &[KEY, PATH, VALUE]).multiple()]),
    data("json.numincrby", 4, json::numincrby, WRITER)
        .doc("1.0.0", "Adds to numbers.")
        .complexity(COST)
        .args(&[KEY, PATH, NUMBER]),
    data("json.nummultby", 4, json::nummultby, WRITER)
        .doc("1.0.0", "Multiplies numbers.")
        .complexity(COST)
        .args(&[KEY, PATH, NUMBER]),
    data("json.numpowby", 4, json::numpowby, WRITER)
        .doc("1.0.0", "Raises numbers to a power.")
        .complexity(COST)
        .args(&[KEY, PATH, NUMBER]),
    data("json.objkeys", -2, json::objkeys, READER)
        .doc("1.0.0", "Returns the names of the members of objects.")
        .complexity(COST)
        .args(&[KEY, PATH.optional()]),
    data("json.objlen", -2, json::objlen, READER)
        .doc("1.0.0", "Returns how many members objects have.")
        .complexity(COST)
        .args(&[KEY, PATH.optional()]),
    data("json.resp", -2, json::resp, READER)
        .doc("1.0.0", "Returns values in RESP form instead of as JSON text.")
        .complexity(COST)
        .args(&[KEY, PATH.optional()]),
    data("json.set", -4, json::set, GROWER)
        .doc("1.0.0", "Sets values, or creates a document.")
        .complexity(COST)
        .args(&[
            KEY,
            PATH,
            VALUE,
            Arg::one_of("condition", &[Arg::pure_token("nx", "NX"), Arg::pure_token("xx", "XX")]).optional(),
            Arg::one_of(
                "fpha",
                &[
                    Arg::pure_token("bf16", "BF16"),
                    Arg::pure_token("fp16", "FP16"),
                    Arg::pure_token("fp32", "FP32"),
                    Arg::pure_token("fp64", "FP64"),
                ],
            )
            .token("FPHA")
            .optional(),
        ]),
    data("json.strappend", -3, json::strappend, GROWER)
        .doc("1.0.0", "Appends to strings.")
        .complexity(COST)
        .args(&[KEY, PATH.optional(), VALUE]),
    data("json.strlen", -2, json::strlen, READER)
        .doc("1.0.0", "Returns the length of strings in bytes.")
        .complexity(COST)
        .args(&[KEY, PATH.optional()]),
    data("json.toggle", 3, json::toggle, GROWER)
        .doc("2.0.0", "Toggles Boolean values.")
        .complexity(COST)
        .args(&[KEY, PATH]),
    data("json.type", -2, json::r#type, READER)
        .doc("1.0.0", "Returns the types of values.")
        .complexity(COST)
        .args(&[KEY, PATH.optional()]),
];
