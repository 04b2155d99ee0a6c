//! Rows of the commands on vector sets.

use super::row::{KEY, data};
use crate::families::vectors;
use crate::spec::{Arg, Categories, CommandSpec, Flags, internal};

const READ: CommandSpec = CommandSpec::reader(Categories::NONE);
const WRITE: CommandSpec = CommandSpec::writer(Categories::NONE);

const ELEMENT: Arg = Arg::string("element");
const WITH_SCORES: Arg = Arg::pure_token("withscores", "WITHSCORES").optional();
const EFFORT: Arg = Arg::integer("ef").token("EF").optional();
const FLOATS: Arg = Arg::string("blob").token("FP32");
const NUMBERS: Arg =
    Arg::block("values", &[Arg::integer("count").token("VALUES"), Arg::double("number").multiple()]);
/// The forms of a vector that is looked for.
const SOUGHT: &[Arg] = &[Arg::string("element").token("ELE"), FLOATS, NUMBERS];

/// Commands on vector sets, by name.
pub const VECTORS: &[CommandSpec] = &[
    data("vadd", -5, vectors::add, WRITE)
        .doc("8.0.0", "Adds an element to a vector set, or gives it another vector.")
        .complexity("O(log(N)), N = elements")
        .args(&[
            KEY,
            Arg::integer("dim").token("REDUCE").optional(),
            Arg::one_of("vector", &[FLOATS, NUMBERS]),
            ELEMENT,
            Arg::pure_token("cas", "CAS").optional(),
            Arg::one_of(
                "quantization",
                &[
                    Arg::pure_token("noquant", "NOQUANT"),
                    Arg::pure_token("q8", "Q8"),
                    Arg::pure_token("bin", "BIN"),
                ],
            )
            .optional(),
            EFFORT,
            Arg::string("attributes").token("SETATTR").optional(),
            Arg::integer("links").token("M").optional(),
        ]),
    data("vcard", 2, vectors::card, READ.fast())
        .doc("8.0.0", "Counts the elements of a vector set.")
        .args(&[KEY]),
    data("vdim", 2, vectors::dim, READ.fast())
        .doc("8.0.0", "Returns the number of dimensions of the vectors in a vector set.")
        .args(&[KEY]),
    data("vemb", -3, vectors::emb, READ.fast())
        .doc("8.0.0", "Returns the vector of an element.")
        .complexity("O(D), D = numbers of a vector")
        .args(&[KEY, ELEMENT, Arg::pure_token("raw", "RAW").optional()]),
    data("vgetattr", 3, vectors::getattr, READ.fast())
        .doc("8.0.0", "Returns the attributes of an element.")
        .args(&[KEY, ELEMENT]),
    data("vinfo", 2, vectors::info, READ.fast())
        .doc("8.0.0", "Shows the properties of a vector set.")
        .args(&[KEY]),
    data("vismember", 3, vectors::ismember, READ.fast())
        .doc("8.0.0", "Checks whether a vector set has an element.")
        .args(&[KEY, ELEMENT]),
    data("vlinks", -3, vectors::links, READ.fast())
        .doc("8.0.0", "Returns the elements that an element is linked to, level by level.")
        .args(&[KEY, ELEMENT, WITH_SCORES]),
    data("vrandmember", -2, vectors::randmember, READ)
        .doc("8.0.0", "Returns random elements of a vector set.")
        .complexity("O(N), N = count")
        .args(&[KEY, Arg::integer("count").optional()]),
    data("vrange", -4, vectors::range, READ)
        .doc("8.4.0", "Returns elements of a vector set in the order of their names.")
        .complexity("O(log(N) + K), N = elements, K = elements returned")
        .args(&[KEY, Arg::string("start"), Arg::string("end"), Arg::integer("count").optional()]),
    data("vrem", 3, vectors::rem, WRITE)
        .flags(Flags::WRITE)
        .doc("8.0.0", "Removes an element from a vector set.")
        .complexity("O(log(N)), N = elements")
        .args(&[KEY, ELEMENT]),
    data("vsetattr", 4, vectors::setattr, WRITE)
        .flags(Flags::WRITE.with(Flags::FAST))
        .doc("8.0.0", "Sets the attributes of an element. An empty string removes them.")
        .args(&[KEY, ELEMENT, Arg::string("json")]),
    data("vsim", -4, vectors::sim, READ.with(internal::SEARCHES))
        .doc("8.0.0", "Finds the elements that are most similar to a given vector or element.")
        .complexity("O(log(N)), N = elements; O(N) with `TRUTH`")
        .args(&[
            KEY,
            Arg::one_of("vector", SOUGHT),
            WITH_SCORES,
            Arg::pure_token("withattribs", "WITHATTRIBS").since("8.2.0").optional(),
            Arg::integer("count").token("COUNT").optional(),
            Arg::double("epsilon").token("EPSILON").optional(),
            EFFORT,
            Arg::string("expression").token("FILTER").optional(),
            Arg::integer("filter-ef").token("FILTER-EF").optional(),
            Arg::pure_token("truth", "TRUTH").optional(),
            Arg::pure_token("nothread", "NOTHREAD").optional(),
        ]),
];
