//! Rows of the commands on cuckoo filters.

use super::row::{KEY, data};
use crate::families::sketches::cuckoo;
use crate::spec::{Arg, Categories, CommandSpec, Flags, Propagate};

const READ: CommandSpec = CommandSpec::reader(Categories::CUCKOO);
const WRITE: CommandSpec = CommandSpec::writer(Categories::CUCKOO);

const ITEM: Arg = Arg::string("item");

const INSERT_ARGS: &[Arg] = &[
    KEY,
    Arg::integer("capacity").token("CAPACITY").optional(),
    Arg::pure_token("nocreate", "NOCREATE").optional(),
    ITEM.token("ITEMS").multiple(),
];

/// Commands on cuckoo filters, by name.
pub const CUCKOO: &[CommandSpec] = &[
    data("cf.add", 3, cuckoo::add, WRITE)
        .element(2)
        .doc("8.0.0", "Adds an item to a cuckoo filter. Creates the filter if needed.")
        .complexity("O(N), N = layers and iterations")
        .args(&[KEY, ITEM]),
    data("cf.addnx", 3, cuckoo::addnx, WRITE)
        .element(2)
        .doc("8.0.0", "Adds an item to a cuckoo filter unless it is there. Creates the filter if needed.")
        .complexity("O(N), N = layers and iterations")
        .args(&[KEY, ITEM]),
    data("cf.compact", 2, cuckoo::compact, WRITE)
        .doc("8.0.0", "Moves the items of a cuckoo filter to fewer layers.")
        .complexity("O(N), N = bytes of the filter")
        .system()
        .args(&[KEY]),
    data("cf.count", 3, cuckoo::count, READ)
        .doc("8.0.0", "Estimates how often an item was added to a cuckoo filter.")
        .complexity("O(N), N = layers")
        .args(&[KEY, ITEM]),
    data("cf.debug", 2, cuckoo::debug, READ)
        .doc("8.0.0", "Shows settings and counts of a cuckoo filter on one line.")
        .system()
        .args(&[KEY]),
    data("cf.del", 3, cuckoo::del, WRITE)
        .flags(Flags::WRITE)
        .doc("8.0.0", "Removes one occurrence of an item from a cuckoo filter.")
        .complexity("O(N), N = layers")
        .args(&[KEY, ITEM]),
    data("cf.exists", 3, cuckoo::exists, READ)
        .element(2)
        .doc("8.0.0", "Checks if an item is in a cuckoo filter.")
        .complexity("O(N), N = layers")
        .args(&[KEY, ITEM]),
    data("cf.info", 2, cuckoo::info, READ.fast())
        .doc("8.0.0", "Shows the settings and the size of a cuckoo filter.")
        .args(&[KEY]),
    data("cf.insert", -4, cuckoo::insert, WRITE)
        .propagate(Propagate::Effects)
        .doc("8.0.0", "Adds items to a cuckoo filter. Creates it with this capacity if needed.")
        .complexity("O(N * (L + I)), N = items, L = layers, I = iterations")
        .args(INSERT_ARGS),
    data("cf.insertnx", -4, cuckoo::insertnx, WRITE)
        .propagate(Propagate::Effects)
        .doc("8.0.0", "Works like `CF.INSERT`, but skips items that are in the filter already.")
        .complexity("O(N * (L + I)), N = items, L = layers, I = iterations")
        .args(INSERT_ARGS),
    data("cf.loadchunk", 4, cuckoo::loadchunk, WRITE)
        .doc("8.0.0", "Restores a cuckoo filter from a chunk that `CF.SCANDUMP` returned.")
        .complexity("O(N), N = bytes of the part")
        .args(&[KEY, Arg::integer("iterator"), Arg::string("data")]),
    data("cf.mexists", -3, cuckoo::mexists, READ)
        .doc("8.0.0", "Checks which items are in a cuckoo filter.")
        .complexity("O(N * L), N = items, L = layers")
        .args(&[KEY, ITEM.multiple()]),
    data("cf.reserve", -3, cuckoo::reserve, WRITE.fast())
        .propagate(Propagate::Effects)
        .doc("8.0.0", "Creates a cuckoo filter.")
        .args(&[
            KEY,
            Arg::integer("capacity"),
            Arg::integer("bucketsize").token("BUCKETSIZE").optional(),
            Arg::integer("maxiterations").token("MAXITERATIONS").optional(),
            Arg::integer("expansion").token("EXPANSION").optional(),
        ]),
    data("cf.scandump", 3, cuckoo::scandump, READ)
        .doc("8.0.0", "Returns one chunk of a cuckoo filter, for `CF.LOADCHUNK`.")
        .complexity("O(N), N = bytes of the part")
        .args(&[KEY, Arg::integer("iterator")]),
];
