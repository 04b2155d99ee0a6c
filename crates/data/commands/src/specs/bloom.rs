//! Rows of the commands on Bloom filters.

use super::row::{KEY, data};
use crate::families::sketches::bloom;
use crate::spec::{Arg, Categories, CommandSpec, Propagate};

const READ: CommandSpec = CommandSpec::reader(Categories::BLOOM);
const WRITE: CommandSpec = CommandSpec::writer(Categories::BLOOM);

const ITEM: Arg = Arg::string("item");

/// Commands on Bloom filters, by name.
pub const BLOOM: &[CommandSpec] = &[
    data("bf.add", 3, bloom::add, WRITE)
        .element(2)
        .doc("8.0.0", "Adds an item to a Bloom filter. Creates the filter if needed.")
        .complexity("O(k), k = hashes of an item")
        .args(&[KEY, ITEM]),
    data("bf.card", 2, bloom::card, READ.fast())
        .doc("8.0.0", "Counts the items of a Bloom filter.")
        .args(&[KEY]),
    data("bf.debug", 2, bloom::debug, READ)
        .doc("8.0.0", "Describes each layer of a Bloom filter.")
        .complexity("O(N), N = layers")
        .system()
        .args(&[KEY]),
    data("bf.exists", 3, bloom::exists, READ)
        .element(2)
        .doc("8.0.0", "Checks if an item is in a Bloom filter.")
        .complexity("O(k), k = hashes of an item")
        .args(&[KEY, ITEM]),
    data("bf.info", -2, bloom::info, READ.fast())
        .doc("8.0.0", "Shows the settings and the size of a Bloom filter.")
        .args(&[
            KEY,
            Arg::one_of(
                "single_value",
                &[
                    Arg::pure_token("capacity", "CAPACITY"),
                    Arg::pure_token("size", "SIZE"),
                    Arg::pure_token("filters", "FILTERS"),
                    Arg::pure_token("items", "ITEMS"),
                    Arg::pure_token("expansion", "EXPANSION"),
                ],
            )
            .optional(),
        ]),
    data("bf.insert", -4, bloom::insert, WRITE)
        .propagate(Propagate::Effects)
        .doc("8.0.0", "Adds items to a Bloom filter. Creates it with these settings if needed.")
        .complexity("O(k * N), k = hashes of an item, N = items")
        .args(&[
            KEY,
            Arg::integer("capacity").token("CAPACITY").optional(),
            Arg::double("error").token("ERROR").optional(),
            Arg::integer("expansion").token("EXPANSION").optional(),
            Arg::pure_token("nocreate", "NOCREATE").optional(),
            Arg::pure_token("nonscaling", "NONSCALING").optional(),
            Arg::string("item").token("ITEMS").multiple(),
        ]),
    data("bf.load", 3, bloom::load, WRITE)
        .doc("8.0.0", "Restores a Bloom filter. Valkey writes this command to append-only files.")
        .complexity("O(N), N = bytes of the filter")
        .args(&[KEY, Arg::string("dump")]),
    data("bf.loadchunk", 4, bloom::loadchunk, WRITE)
        .doc("8.0.0", "Restores a Bloom filter from a chunk that `BF.SCANDUMP` returned.")
        .complexity("O(N), N = bytes of the part")
        .args(&[KEY, Arg::integer("iterator"), Arg::string("data")]),
    data("bf.madd", -3, bloom::madd, WRITE)
        .propagate(Propagate::Effects)
        .doc("8.0.0", "Adds items to a Bloom filter. Creates the filter if needed.")
        .complexity("O(k * N), k = hashes of an item, N = items")
        .args(&[KEY, ITEM.multiple()]),
    data("bf.mexists", -3, bloom::mexists, READ)
        .doc("8.0.0", "Checks which items are in a Bloom filter.")
        .complexity("O(k * N), k = hashes of an item, N = items")
        .args(&[KEY, ITEM.multiple()]),
    data("bf.reserve", -4, bloom::reserve, WRITE.fast())
        .propagate(Propagate::Effects)
        .doc("8.0.0", "Creates a Bloom filter.")
        .args(&[
            KEY,
            Arg::double("error_rate"),
            Arg::integer("capacity"),
            Arg::integer("expansion").token("EXPANSION").optional(),
            Arg::pure_token("nonscaling", "NONSCALING").optional(),
        ]),
    data("bf.scandump", 3, bloom::scandump, READ)
        .doc("8.0.0", "Returns one chunk of a Bloom filter, for `BF.LOADCHUNK`.")
        .complexity("O(N), N = bytes of the part")
        .args(&[KEY, Arg::integer("iterator")]),
];
