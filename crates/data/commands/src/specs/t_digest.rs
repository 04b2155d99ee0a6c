//! Rows of the commands on t-digests.

use super::row::{KEY, RO_ACCESS, RW_ACCESS_UPDATE, data, key};
use crate::families::sketches::t_digest;
use crate::spec::{Arg, Categories, CommandSpec, Flags, KeySpec};

const READ: CommandSpec = CommandSpec::reader(Categories::TDIGEST);
const WRITE: CommandSpec = CommandSpec::writer(Categories::TDIGEST);

const VALUE: Arg = Arg::double("value");

/// Commands on t-digests, by name.
pub const TDIGEST: &[CommandSpec] = &[
    data("tdigest.add", -3, t_digest::add, WRITE)
        .doc("8.0.0", "Adds numbers to a t-digest.")
        .complexity("O(N), N = numbers")
        .args(&[KEY, VALUE.multiple()]),
    data("tdigest.byrank", -3, t_digest::byrank, READ.fast())
        .doc("8.0.0", "Estimates the values at these ranks, counted from the smallest.")
        .complexity("O(N), N = ranks")
        .args(&[KEY, Arg::integer("rank").multiple()]),
    data("tdigest.byrevrank", -3, t_digest::byrevrank, READ.fast())
        .doc("8.0.0", "Estimates the values at these ranks, counted from the largest.")
        .complexity("O(N), N = ranks")
        .args(&[KEY, Arg::integer("reverse_rank").multiple()]),
    data("tdigest.cdf", -3, t_digest::cdf, READ.fast())
        .doc("8.0.0", "Estimates the fraction of the numbers that is less than each given value.")
        .complexity("O(N), N = values")
        .args(&[KEY, VALUE.multiple()]),
    data("tdigest.create", -2, t_digest::create, WRITE.fast())
        .doc("8.0.0", "Creates a t-digest.")
        .args(&[KEY, Arg::integer("compression").token("COMPRESSION").optional()]),
    data("tdigest.info", 2, t_digest::info, READ.fast())
        .doc("8.0.0", "Shows settings, counts and size of a t-digest.")
        .args(&[KEY]),
    data("tdigest.max", 2, t_digest::max, READ.fast())
        .doc("8.0.0", "Returns the largest number in a t-digest.")
        .args(&[KEY]),
    data("tdigest.merge", -4, t_digest::merge, WRITE.with(Flags::MOVABLEKEYS))
        .keys(&[key(RW_ACCESS_UPDATE), KeySpec::keynum(RO_ACCESS, 2)])
        .doc("8.0.0", "Merges t-digests into another one. Creates it if needed.")
        .complexity("O(N), N = centroids of all")
        .args(&[
            Arg::key("destination", 0),
            Arg::integer("numkeys"),
            Arg::key("source", 1).multiple(),
            Arg::integer("compression").token("COMPRESSION").optional(),
            Arg::pure_token("override", "OVERRIDE").optional(),
        ]),
    data("tdigest.min", 2, t_digest::min, READ.fast())
        .doc("8.0.0", "Returns the smallest number in a t-digest.")
        .args(&[KEY]),
    data("tdigest.quantile", -3, t_digest::quantile, READ.fast())
        .doc("8.0.0", "Estimates the values at these quantiles.")
        .complexity("O(N), N = quantiles")
        .args(&[KEY, Arg::double("quantile").multiple()]),
    data("tdigest.rank", -3, t_digest::rank, READ.fast())
        .doc("8.0.0", "Estimates how many numbers are less than each value.")
        .complexity("O(N), N = values")
        .args(&[KEY, VALUE.multiple()]),
    data("tdigest.reset", 2, t_digest::reset, WRITE)
        .flags(Flags::WRITE.with(Flags::FAST))
        .doc("8.0.0", "Removes all numbers of a t-digest.")
        .args(&[KEY]),
    data("tdigest.revrank", -3, t_digest::revrank, READ.fast())
        .doc("8.0.0", "Estimates how many numbers are greater than each value.")
        .complexity("O(N), N = values")
        .args(&[KEY, VALUE.multiple()]),
    data("tdigest.trimmed_mean", 4, t_digest::trimmed_mean, READ)
        .doc("8.0.0", "Estimates the mean of the numbers between two quantiles.")
        .complexity("O(N), N = centroids")
        .args(&[KEY, Arg::double("low_cut_quantile"), Arg::double("high_cut_quantile")]),
];
