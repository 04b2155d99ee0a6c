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
        .doc("8.0.0", "Adds an item to a cuckoo filter, made if missing.")
        .complexity("O(N), N = layers and iterations")
        .args(&[KEY, ITEM]),
    data("cf.addnx", 3, cuckoo::addnx, WRITE)
        .element(2)
        .doc("8.0.0", "Adds an item to a cuckoo filter, made if missing, unless it is there.")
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
        .doc("8.0.0", "Removes an item from a cuckoo filter once.")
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
        .doc("8.0.0", "Adds items to a cuckoo filter, made for this capacity if missing.")
        .complexity("O(N * (L + I)), N = items, L = layers, I = iterations")
        .args(INSERT_ARGS),
    data("cf.insertnx", -4, cuckoo::insertnx, WRITE)
        .propagate(Propagate::Effects)
        .doc("8.0.0", "Adds items that are not there to a cuckoo filter, made for this capacity if missing.")
        .complexity("O(N * (L + I)), N = items, L = layers, I = iterations")
        .args(INSERT_ARGS),
    data("cf.loadchunk", 4, cuckoo::loadchunk, WRITE)
        .doc("8.0.0", "Restores a cuckoo filter from a part that `CF.SCANDUMP` answered.")
        .complexity("O(N), N = bytes of the part")
        .args(&[KEY, Arg::integer("iterator"), Arg::string("data")]),
    data("cf.mexists", -3, cuckoo::mexists, READ)
        .doc("8.0.0", "Checks which items are in a cuckoo filter.")
        .complexity("O(N * L), N = items, L = layers")
        .args(&[KEY, ITEM.multiple()]),
    data("cf.reserve", -3, cuckoo::reserve, WRITE.fast())
        .propagate(Propagate::Effects)
        .doc("8.0.0", "Makes a cuckoo filter.")
        .args(&[
            KEY,
            Arg::integer("capacity"),
            Arg::integer("bucketsize").token("BUCKETSIZE").optional(),
            Arg::integer("maxiterations").token("MAXITERATIONS").optional(),
            Arg::integer("expansion").token("EXPANSION").optional(),
        ]),
    data("cf.scandump", 3, cuckoo::scandump, READ)
        .doc("8.0.0", "Answers a part of a cuckoo filter, to restore it elsewhere.")
        .complexity("O(N), N = bytes of the part")
        .args(&[KEY, Arg::integer("iterator")]),
];
