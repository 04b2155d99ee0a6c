//! Rows of the commands on count-min sketches.

use super::row::{KEY, RO_ACCESS, RW_ACCESS_UPDATE, data, key};
use crate::families::sketches::count_min;
use crate::spec::{Arg, Categories, CommandSpec, Flags, KeySpec};

const READ: CommandSpec = CommandSpec::reader(Categories::CMS);
const WRITE: CommandSpec = CommandSpec::writer(Categories::CMS);

/// Commands on count-min sketches, by name.
pub const CMS: &[CommandSpec] = &[
    data("cms.incrby", -4, count_min::incrby, WRITE)
        .doc("8.0.0", "Increases the counts of items in a count-min sketch.")
        .complexity("O(N), N = items")
        .args(&[KEY, Arg::block("items", &[Arg::string("item"), Arg::integer("increment")]).multiple()]),
    data("cms.info", 2, count_min::info, READ.fast())
        .doc("8.0.0", "Shows width, depth and sum of a count-min sketch.")
        .args(&[KEY]),
    data("cms.initbydim", 4, count_min::initbydim, WRITE.fast())
        .doc("8.0.0", "Creates a count-min sketch of this size.")
        .args(&[KEY, Arg::integer("width"), Arg::integer("depth")]),
    data("cms.initbyprob", 4, count_min::initbyprob, WRITE.fast())
        .doc("8.0.0", "Creates a count-min sketch from an error and the probability of exceeding it.")
        .args(&[KEY, Arg::double("error"), Arg::double("probability")]),
    data("cms.merge", -4, count_min::merge, WRITE.with(Flags::MOVABLEKEYS))
        .keys(&[key(RW_ACCESS_UPDATE), KeySpec::keynum(RO_ACCESS, 2)])
        .doc("8.0.0", "Stores the sum of several count-min sketches in an existing one.")
        .complexity("O(N * S), N = sketches, S = counters")
        .args(&[
            Arg::key("destination", 0),
            Arg::integer("numkeys"),
            Arg::key("source", 1).multiple(),
            Arg::integer("weight").token("WEIGHTS").optional().multiple(),
        ]),
    data("cms.query", -3, count_min::query, READ)
        .doc("8.0.0", "Estimates how often items were counted.")
        .complexity("O(N), N = items")
        .args(&[KEY, Arg::string("item").multiple()]),
];
