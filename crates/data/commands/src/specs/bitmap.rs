//! Rows of the commands on bitmaps.

use super::row::{KEY, OW_UPDATE, RO_ACCESS, RW_ACCESS_UPDATE, data, key};
use crate::families::bitmap;
use crate::spec::{Arg, Categories, CommandSpec, KeyFlags, KeySpec, Propagate};

const READ: CommandSpec = CommandSpec::reader(Categories::BITMAP);
const WRITE: CommandSpec = CommandSpec::writer(Categories::BITMAP);

const OFFSET: Arg = Arg::integer("offset");
const UNIT: Arg = Arg::one_of("unit", &[Arg::pure_token("byte", "BYTE"), Arg::pure_token("bit", "BIT")]);
const GET_BLOCK: Arg = Arg::block("get-block", &[Arg::string("encoding"), OFFSET]);

/// Commands on bitmaps, by name.
pub const BITMAP: &[CommandSpec] = &[
    data("bitcount", -2, bitmap::bitcount, READ)
        .doc("2.6.0", "Counts the bits that are set, in the whole string or in a range.")
        .complexity("O(N), N = bytes looked at")
        .history(&[("7.0.0", "the range can be given in bits")])
        .args(&[
            KEY,
            Arg::block(
                "range",
                &[Arg::integer("start"), Arg::integer("end"), UNIT.optional().since("7.0.0")],
            )
            .optional(),
        ]),
    data("bitfield", -2, bitmap::bitfield, WRITE)
        .keys(&[key(RW_ACCESS_UPDATE.with(KeyFlags::VARIABLE_FLAGS))
            .notes("The access depends on the operations")])
        .doc("3.2.0", "Reads, writes and increments integers of any width packed into a string.")
        .complexity("O(1) per operation")
        .args(&[
            KEY,
            Arg::one_of(
                "operation",
                &[
                    GET_BLOCK.token("GET"),
                    Arg::block(
                        "write",
                        &[
                            Arg::one_of(
                                "overflow-block",
                                &[
                                    Arg::pure_token("wrap", "WRAP"),
                                    Arg::pure_token("sat", "SAT"),
                                    Arg::pure_token("fail", "FAIL"),
                                ],
                            )
                            .token("OVERFLOW")
                            .optional(),
                            Arg::one_of(
                                "write-operation",
                                &[
                                    Arg::block(
                                        "set-block",
                                        &[Arg::string("encoding"), OFFSET, Arg::integer("value")],
                                    )
                                    .token("SET"),
                                    Arg::block(
                                        "incrby-block",
                                        &[Arg::string("encoding"), OFFSET, Arg::integer("increment")],
                                    )
                                    .token("INCRBY"),
                                ],
                            ),
                        ],
                    ),
                ],
            )
            .optional()
            .multiple(),
        ]),
    data("bitfield_ro", -2, bitmap::bitfield_ro, READ.fast())
        .doc("6.0.0", "Reads integers of any width packed into a string.")
        .complexity("O(1) per operation")
        .args(&[KEY, GET_BLOCK.token("GET").optional().multiple_token()]),
    data("bitop", -4, bitmap::bitop, WRITE)
        .keys(&[KeySpec::range(OW_UPDATE, 2, 0, 1), KeySpec::range(RO_ACCESS, 3, -1, 1)])
        .propagate(Propagate::Effects)
        .doc("2.6.0", "Combines strings bit by bit and stores the result.")
        .complexity("O(N), N = length of the longest input")
        .history(&[("8.2.0", "operations `DIFF`, `DIFF1`, `ANDOR` and `ONE`")])
        .args(&[
            Arg::one_of(
                "operation",
                &[
                    Arg::pure_token("and", "AND"),
                    Arg::pure_token("or", "OR"),
                    Arg::pure_token("xor", "XOR"),
                    Arg::pure_token("not", "NOT"),
                    Arg::pure_token("diff", "DIFF").since("8.2.0"),
                    Arg::pure_token("diff1", "DIFF1").since("8.2.0"),
                    Arg::pure_token("andor", "ANDOR").since("8.2.0"),
                    Arg::pure_token("one", "ONE").since("8.2.0"),
                ],
            ),
            Arg::key("destkey", 0),
            Arg::key("key", 1).multiple(),
        ]),
    data("bitpos", -3, bitmap::bitpos, READ)
        .doc("2.8.7", "Finds the first bit that is 0, or the first that is 1.")
        .complexity("O(N), N = bytes looked at")
        .history(&[("7.0.0", "the range can be given in bits")])
        .args(&[
            KEY,
            Arg::integer("bit"),
            Arg::block(
                "range",
                &[
                    Arg::integer("start"),
                    Arg::block("end-unit-block", &[Arg::integer("end"), UNIT.optional().since("7.0.0")])
                        .optional(),
                ],
            )
            .optional(),
        ]),
    data("getbit", 3, bitmap::getbit, READ.fast()).doc("2.2.0", "Reads one bit.").args(&[KEY, OFFSET]),
    data("setbit", 4, bitmap::setbit, WRITE)
        .doc("2.2.0", "Sets one bit and returns its old value. The string grows as needed.")
        .args(&[KEY, OFFSET, Arg::integer("value")]),
];
