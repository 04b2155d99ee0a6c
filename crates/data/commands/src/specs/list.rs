//! Rows of the commands on lists.

use super::row::{KEY, RW_ACCESS_DELETE, RW_DELETE, RW_INSERT, RW_UPDATE, data, key};
use crate::families::list;
use crate::spec::{Arg, Categories, CommandSpec, Flags, KeyFlags, KeySpec, Propagate};

const READ: CommandSpec = CommandSpec::reader(Categories::LIST);
const WRITE: CommandSpec = CommandSpec::writer(Categories::LIST);
const MODIFY: CommandSpec = CommandSpec::modifier(Categories::LIST);

const ELEMENT: Arg = Arg::string("element");
const SOURCE: Arg = Arg::key("source", 0);
const DESTINATION: Arg = Arg::key("destination", 1);
const TIMEOUT: Arg = Arg::double("timeout");
const WHERE: Arg = Arg::one_of("where", ENDS);

/// Keys of LMOVE and its kin: the source and the destination.
const MOVED: &[KeySpec] = &[key(RW_ACCESS_DELETE), KeySpec::range(RW_INSERT, 2, 0, 1)];
const ENDS: &[Arg] = &[Arg::pure_token("left", "LEFT"), Arg::pure_token("right", "RIGHT")];
const WHEREFROM: Arg = Arg::one_of("wherefrom", ENDS);
const WHERETO: Arg = Arg::one_of("whereto", ENDS);

/// COUNT and ORDER arguments of LMOVEM and BLMOVEM.
const HOW_MANY: Arg = Arg::block(
    "how-many",
    &[
        Arg::one_of(
            "selector",
            &[Arg::integer("count").token("COUNT"), Arg::integer("exactly").token("EXACTLY")],
        ),
        Arg::one_of("ordering", &[Arg::pure_token("obo", "OBO"), Arg::pure_token("bulk", "BULK")]),
    ],
)
.optional();

/// Commands on lists, by name.
pub const LIST: &[CommandSpec] = &[
    data("blmove", 6, list::blmove, WRITE.with(Flags::BLOCKING))
        .keys(MOVED)
        .propagate(Propagate::Effects)
        .doc("6.2.0", "Moves an element from one list to another. Blocks while the source is empty.")
        .args(&[SOURCE, DESTINATION, WHEREFROM, WHERETO, TIMEOUT]),
    data("blmovem", -6, list::blmovem, WRITE.with(Flags::BLOCKING))
        .keys(MOVED)
        .propagate(Propagate::Effects)
        .doc("8.10.0", "Moves several elements from one list to another. Blocks until they arrive.")
        .complexity("O(N), N = elements moved")
        .args(&[SOURCE, DESTINATION, WHEREFROM, WHERETO, TIMEOUT, HOW_MANY]),
    data("blmpop", -5, list::blmpop, MODIFY.with(Flags::BLOCKING).with(Flags::MOVABLEKEYS))
        .keys(&[KeySpec::keynum(RW_ACCESS_DELETE, 2)])
        .propagate(Propagate::Effects)
        .doc("7.0.0", "Pops elements from the first non-empty list. Blocks while all are empty.")
        .complexity("O(N+M), N = keys, M = elements taken")
        .args(&[
            TIMEOUT,
            Arg::integer("numkeys"),
            KEY.multiple(),
            WHERE,
            Arg::integer("count").token("COUNT").optional(),
        ]),
    data("blpop", -3, list::blpop, MODIFY.with(Flags::BLOCKING))
        .keys(&[KeySpec::range(RW_ACCESS_DELETE, 1, -2, 1)])
        .propagate(Propagate::Effects)
        .doc("2.0.0", "Pops the head of the first non-empty list. Blocks while all are empty.")
        .complexity("O(N), N = keys")
        .history(&[("6.0.0", "fractions of a second as timeout")])
        .args(&[KEY.multiple(), TIMEOUT]),
    data("brpop", -3, list::brpop, MODIFY.with(Flags::BLOCKING))
        .keys(&[KeySpec::range(RW_ACCESS_DELETE, 1, -2, 1)])
        .propagate(Propagate::Effects)
        .doc("2.0.0", "Pops the tail of the first non-empty list. Blocks while all are empty.")
        .complexity("O(N), N = keys")
        .history(&[("6.0.0", "fractions of a second as timeout")])
        .args(&[KEY.multiple(), TIMEOUT]),
    data("brpoplpush", 4, list::brpoplpush, WRITE.with(Flags::BLOCKING))
        .keys(MOVED)
        .propagate(Propagate::Effects)
        .doc("2.2.0", "Works like RPOPLPUSH, but blocks while the source is empty.")
        .deprecated("6.2.0", "`BLMOVE` with `RIGHT` and `LEFT`")
        .history(&[("6.0.0", "fractions of a second as timeout")])
        .args(&[SOURCE, DESTINATION, TIMEOUT]),
    data("lindex", 3, list::lindex, READ)
        .doc("1.0.0", "Returns the element at an index.")
        .complexity("O(N), N = elements walked over; O(1) at both ends")
        .args(&[KEY, Arg::integer("index")]),
    data("linsert", 5, list::linsert, WRITE)
        .keys(&[key(RW_INSERT)])
        .doc("2.2.0", "Inserts an element before or after another element.")
        .complexity("O(N), N = elements before the one looked for")
        .args(&[
            KEY,
            Arg::one_of("where", &[Arg::pure_token("before", "BEFORE"), Arg::pure_token("after", "AFTER")]),
            Arg::string("pivot"),
            ELEMENT,
        ]),
    data("llen", 2, list::llen, READ.fast())
        .keys(&[key(KeyFlags::RO)])
        .doc("1.0.0", "Counts the elements of a list.")
        .args(&[KEY]),
    data("lmove", 5, list::lmove, WRITE)
        .keys(MOVED)
        .doc("6.2.0", "Moves an element from an end of one list to an end of another.")
        .args(&[SOURCE, DESTINATION, WHEREFROM, WHERETO]),
    data("lmovem", -5, list::lmovem, WRITE)
        .keys(MOVED)
        .propagate(Propagate::Effects)
        .doc("8.10.0", "Moves several elements from one list to another.")
        .complexity("O(N), N = elements moved")
        .args(&[SOURCE, DESTINATION, WHEREFROM, WHERETO, HOW_MANY]),
    data("lmpop", -4, list::lmpop, MODIFY.with(Flags::MOVABLEKEYS))
        .keys(&[KeySpec::keynum(RW_ACCESS_DELETE, 1)])
        .propagate(Propagate::Effects)
        .doc("7.0.0", "Pops elements from the first non-empty list.")
        .complexity("O(N+M), N = keys, M = elements taken")
        .args(&[
            Arg::integer("numkeys"),
            KEY.multiple(),
            WHERE,
            Arg::integer("count").token("COUNT").optional(),
        ]),
    data("lpop", -2, list::lpop, MODIFY.fast())
        .keys(&[key(RW_ACCESS_DELETE)])
        .doc("1.0.0", "Removes and returns the first elements of a list.")
        .complexity("O(N), N = elements taken")
        .history(&[("6.2.0", "takes a count")])
        .args(&[KEY, Arg::integer("count").optional().since("6.2.0")]),
    data("lpos", -3, list::lpos, READ)
        .doc("6.0.6", "Finds the positions of an element.")
        .complexity("O(N), N = elements looked at")
        .args(&[
            KEY,
            ELEMENT,
            Arg::integer("rank").token("RANK").optional(),
            Arg::integer("num-matches").token("COUNT").optional(),
            Arg::integer("len").token("MAXLEN").optional(),
        ]),
    data("lpush", -3, list::lpush, WRITE.fast())
        .keys(&[key(RW_INSERT)])
        .doc("1.0.0", "Adds elements at the front of a list. Creates the key if needed.")
        .complexity("O(N), N = elements added")
        .history(&[("2.4.0", "takes several elements")])
        .args(&[KEY, ELEMENT.multiple()]),
    data("lpushx", -3, list::lpushx, WRITE.fast())
        .keys(&[key(RW_INSERT)])
        .doc("2.2.0", "Adds elements at the front of a list that exists.")
        .complexity("O(N), N = elements added")
        .history(&[("4.0.0", "takes several elements")])
        .args(&[KEY, ELEMENT.multiple()]),
    data("lrange", 4, list::lrange, READ)
        .doc("1.0.0", "Returns the elements between two indexes.")
        .complexity("O(S+N), S = distance to the first, N = elements answered")
        .args(&[KEY, Arg::integer("start"), Arg::integer("stop")]),
    data("lrem", 4, list::lrem, MODIFY)
        .keys(&[key(RW_DELETE)])
        .doc("1.0.0", "Removes elements equal to a value.")
        .complexity("O(N+M), N = elements of the list, M = elements removed")
        .args(&[KEY, Arg::integer("count"), ELEMENT]),
    data("lset", 4, list::lset, WRITE)
        .keys(&[key(RW_UPDATE)])
        .doc("1.0.0", "Replaces the element at an index.")
        .complexity("O(N), N = elements walked over; O(1) at both ends")
        .args(&[KEY, Arg::integer("index"), ELEMENT]),
    data("ltrim", 4, list::ltrim, MODIFY)
        .keys(&[key(RW_DELETE)])
        .doc("1.0.0", "Keeps only the elements between two indexes.")
        .complexity("O(N), N = elements removed")
        .args(&[KEY, Arg::integer("start"), Arg::integer("stop")]),
    data("rpop", -2, list::rpop, MODIFY.fast())
        .keys(&[key(RW_ACCESS_DELETE)])
        .doc("1.0.0", "Removes and returns the last elements of a list.")
        .complexity("O(N), N = elements taken")
        .history(&[("6.2.0", "takes a count")])
        .args(&[KEY, Arg::integer("count").optional().since("6.2.0")]),
    data("rpoplpush", 3, list::rpoplpush, WRITE)
        .keys(MOVED)
        .doc("1.2.0", "Moves the last element of a list to the front of another.")
        .deprecated("6.2.0", "`LMOVE` with `RIGHT` and `LEFT`")
        .args(&[SOURCE, DESTINATION]),
    data("rpush", -3, list::rpush, WRITE.fast())
        .keys(&[key(RW_INSERT)])
        .doc("1.0.0", "Adds elements at the end of a list. Creates the key if needed.")
        .complexity("O(N), N = elements added")
        .history(&[("2.4.0", "takes several elements")])
        .args(&[KEY, ELEMENT.multiple()]),
    data("rpushx", -3, list::rpushx, WRITE.fast())
        .keys(&[key(RW_INSERT)])
        .doc("2.2.0", "Adds elements at the end of a list that exists.")
        .complexity("O(N), N = elements added")
        .history(&[("4.0.0", "takes several elements")])
        .args(&[KEY, ELEMENT.multiple()]),
];
