//! Rows of the commands on top-k lists.

use super::row::{KEY, data};
use crate::families::sketches::top_k;
use crate::spec::{Arg, Categories, CommandSpec};

const READ: CommandSpec = CommandSpec::reader(Categories::TOPK);
const WRITE: CommandSpec = CommandSpec::writer(Categories::TOPK);

const ITEM: Arg = Arg::string("item");

/// Commands on top-k lists, by name.
pub const TOPK: &[CommandSpec] = &[
    data("topk.add", -3, top_k::add, WRITE)
        .doc("8.0.0", "Adds items to a top-k list, and returns the items that they push out.")
        .complexity("O(N * k), N = items")
        .args(&[KEY, ITEM.multiple()]),
    data("topk.count", -3, top_k::count, READ)
        .doc("8.0.0", "Estimates how often items were counted.")
        .complexity("O(N), N = items")
        .args(&[KEY, ITEM.multiple()]),
    data("topk.incrby", -4, top_k::incrby, WRITE)
        .doc("8.0.0", "Increases the counts of items, and returns the items that they push out.")
        .complexity("O(N * k), N = items")
        .args(&[KEY, Arg::block("items", &[ITEM, Arg::integer("increment")]).multiple()]),
    data("topk.info", 2, top_k::info, READ.fast())
        .doc("8.0.0", "Shows the settings of a top-k list.")
        .args(&[KEY]),
    data("topk.list", -2, top_k::list, READ)
        .doc("8.0.0", "Returns the items of a top-k list, the most frequent first.")
        .complexity("O(k * log(k))")
        .args(&[KEY, Arg::pure_token("withcount", "WITHCOUNT").optional()]),
    data("topk.query", -3, top_k::query, READ)
        .doc("8.0.0", "Checks which items are in a top-k list.")
        .complexity("O(N * k), N = items")
        .args(&[KEY, ITEM.multiple()]),
    data("topk.reserve", -3, top_k::reserve, WRITE.fast()).doc("8.0.0", "Creates a top-k list.").args(&[
        KEY,
        Arg::integer("topk"),
        Arg::block("params", &[Arg::integer("width"), Arg::integer("depth"), Arg::double("decay")])
            .optional(),
    ]),
];
