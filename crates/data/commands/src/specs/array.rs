//! Rows of the commands on arrays. Arity, flags and keys as in redis 8.8.

use super::row::{KEY, RW_DELETE, RW_UPDATE, data, key};
use crate::families::array;
use crate::spec::{Arg, Categories, CommandSpec, Flags};

const READ: CommandSpec = CommandSpec::reader(Categories::ARRAY);
const WRITE: CommandSpec = CommandSpec::writer(Categories::ARRAY).keys(&[key(RW_UPDATE)]);
const SEEK: CommandSpec = WRITE.flags(Flags::WRITE);
const DELETE: CommandSpec = SEEK.keys(&[key(RW_DELETE)]);

const INDEX: Arg = Arg::integer("index");
const START: Arg = Arg::integer("start");
const END: Arg = Arg::integer("end");
const VALUES: Arg = Arg::string("value").multiple();
const LIMIT: Arg = Arg::integer("limit").token("LIMIT").optional();

const OPERATION: Arg = Arg::one_of(
    "operation",
    &[
        Arg::pure_token("sum", "SUM"),
        Arg::pure_token("min", "MIN"),
        Arg::pure_token("max", "MAX"),
        Arg::pure_token("and", "AND"),
        Arg::pure_token("or", "OR"),
        Arg::pure_token("xor", "XOR"),
        Arg::string("value").token("MATCH"),
        Arg::pure_token("used", "USED"),
    ],
);
const CONDITIONS: Arg = Arg::one_of(
    "predicate",
    &[
        Arg::string("exact").token("EXACT"),
        Arg::string("match").token("MATCH"),
        Arg::pattern("glob").token("GLOB"),
        Arg::string("re").token("RE"),
    ],
)
.multiple();
const SEARCH_OPTIONS: Arg = Arg::one_of(
    "options",
    &[
        Arg::pure_token("and", "AND"),
        Arg::pure_token("or", "OR"),
        Arg::integer("limit").token("LIMIT"),
        Arg::pure_token("withvalues", "WITHVALUES"),
        Arg::pure_token("nocase", "NOCASE"),
    ],
)
.optional()
.multiple();

/// Commands on arrays, by name.
pub const ARRAY: &[CommandSpec] = &[
    data("arcount", 2, array::arcount, READ.fast())
        .doc("8.8.0", "Returns the number of elements in an array.")
        .args(&[KEY]),
    data("ardel", -3, array::ardel, DELETE.fast())
        .doc("8.8.0", "Removes elements from an array by their indexes.")
        .complexity("O(N), N = indexes")
        .args(&[KEY, INDEX.multiple()]),
    data("ardelrange", -4, array::ardelrange, DELETE)
        .doc("8.8.0", "Removes the elements of ranges of indexes from an array.")
        .complexity("O(N), N = elements in the ranges")
        .args(&[KEY, Arg::block("range", &[START, END]).multiple()]),
    data("arget", 3, array::arget, READ.fast())
        .doc("8.8.0", "Reads an element of an array.")
        .args(&[KEY, INDEX]),
    data("argetrange", 4, array::argetrange, READ)
        .doc("8.8.0", "Returns a range of an array, with nil for each unused index.")
        .complexity("O(N), N = places of the range")
        .args(&[KEY, START, END]),
    data("argrep", -6, array::argrep, READ)
        .doc("8.8.0", "Finds elements of an array by their text.")
        .complexity("O(N), N = elements in the range")
        .args(&[KEY, Arg::string("start"), Arg::string("end"), CONDITIONS, SEARCH_OPTIONS]),
    data("arinfo", -2, array::arinfo, READ)
        .doc("8.8.0", "Describes an array.")
        .complexity("O(1), with FULL O(N), N = slices")
        .args(&[KEY, Arg::pure_token("full", "FULL").optional()]),
    data("arinsert", -3, array::arinsert, WRITE.fast())
        .doc("8.8.0", "Inserts elements into an array at its insert index, and advances that index.")
        .complexity("O(N), N = elements given")
        .args(&[KEY, VALUES]),
    data("arlastitems", -3, array::arlastitems, READ)
        .doc("8.8.0", "Reads the elements that were added last.")
        .complexity("O(N), N = elements asked for")
        .args(&[KEY, Arg::integer("count"), Arg::pure_token("rev", "REV").optional()]),
    data("arlen", 2, array::arlen, READ.fast())
        .doc("8.8.0", "Returns the length of an array, which is its highest index plus 1.")
        .args(&[KEY]),
    data("armget", -3, array::armget, READ.fast())
        .doc("8.8.0", "Reads several elements of an array.")
        .complexity("O(N), N = indexes")
        .args(&[KEY, INDEX.multiple()]),
    data("armset", -4, array::armset, WRITE.fast())
        .doc("8.8.0", "Sets several elements of an array.")
        .complexity("O(N), N = elements given")
        .args(&[KEY, Arg::block("data", &[INDEX, Arg::string("value")]).multiple()]),
    data("arnext", 2, array::arnext, READ.fast())
        .doc("8.8.0", "Returns the index that the next ARINSERT will use.")
        .args(&[KEY]),
    data("arop", -5, array::arop, READ)
        .doc("8.8.0", "Computes a sum, minimum, count or similar result over a range of an array.")
        .complexity("O(N), N = elements in the range")
        .args(&[KEY, START, END, OPERATION]),
    data("arring", -4, array::arring, WRITE)
        .doc("8.8.0", "Adds elements to a ring buffer that keeps the latest `size` elements.")
        .complexity("O(N), N = elements given; with another size also those there")
        .args(&[KEY, Arg::integer("size"), VALUES]),
    data("arscan", -4, array::arscan, READ)
        .doc("8.8.0", "Reads the elements of a range of an array with their indexes.")
        .complexity("O(N), N = elements in the range")
        .args(&[KEY, START, END, LIMIT]),
    data("arseek", 3, array::arseek, SEEK.fast())
        .doc("8.8.0", "Sets the index that the next ARINSERT will use.")
        .args(&[KEY, INDEX]),
    data("arset", -4, array::arset, WRITE.fast())
        .doc("8.8.0", "Sets consecutive elements of an array, starting at an index.")
        .complexity("O(N), N = elements given")
        .args(&[KEY, INDEX, VALUES]),
];
