//! The kinds of value, one row each.

use super::{Call, Element, FAR_DEADLINE, Form, SizeQuery, ValueKind, call};

/// All kinds. The seed draws one large value and many small ones of each.
pub const KINDS: &[ValueKind] = &[
    ValueKind {
        name: "string",
        form: Form::ExpiringKeys,
        add: |e| vec![[call!["SET", e.key(), e.text()], expiry(e)].concat()],
        read: |e| {
            vec![(call!["GET", e.key()], vec![e.text()])]
                .into_iter()
                .chain(deadline(e).map(|time| (call!["PEXPIRETIME", e.key()], call![time])))
                .collect()
        },
        ..PLAIN
    },
    ValueKind {
        name: "long-string",
        create: |e| vec![call!["SETRANGE", e.key(), e.series.value_bytes() - 1, "-"]],
        add: |e| vec![call!["SETRANGE", e.key(), offset(e), e.text()]],
        read: |e| {
            let last = offset(e) + e.series.element_bytes as u64 - 1;
            vec![(call!["GETRANGE", e.key(), offset(e), last], vec![e.text()])]
        },
        size: |e| size(call!["STRLEN", e.key()], None, e.series.value_bytes()),
        ..PLAIN
    },
    ValueKind {
        name: "list",
        add: |e| vec![call!["RPUSH", e.key(), e.text()]],
        remove: |e| vec![call!["LPOP", e.key()]],
        read: |e| vec![(call!["LINDEX", e.key(), e.position()], vec![e.text()])],
        size: |e| length("LLEN", e),
        ..PLAIN
    },
    ValueKind {
        name: "hash",
        add: |e| vec![call!["HSET", e.key(), e.name(), e.text()]],
        remove: |e| vec![call!["HDEL", e.key(), e.name()]],
        read: |e| vec![(call!["HGET", e.key(), e.name()], vec![e.text()])],
        size: |e| length("HLEN", e),
        ..PLAIN
    },
    ValueKind {
        name: "expiring-hash",
        form: Form::ExpiringTexts,
        add: |e| vec![[call!["HSETEX", e.key()], expiry(e), call!["FIELDS", 1, e.name(), e.text()]].concat()],
        remove: |e| vec![call!["HDEL", e.key(), e.name()]],
        read: |e| {
            let expiry = |time: u64| (call!["HPEXPIRETIME", e.key(), "FIELDS", 1, e.name()], call![time]);
            vec![(call!["HGET", e.key(), e.name()], vec![e.text()])]
                .into_iter()
                .chain(deadline(e).map(expiry))
                .collect()
        },
        ..PLAIN
    },
    ValueKind {
        name: "set",
        add: |e| vec![call!["SADD", e.key(), e.text()]],
        remove: |e| vec![call!["SREM", e.key(), e.text()]],
        read: |e| vec![(call!["SISMEMBER", e.key(), e.text()], call![1])],
        size: |e| length("SCARD", e),
        ..PLAIN
    },
    ValueKind {
        name: "sorted-set",
        add: |e| vec![call!["ZADD", e.key(), e.number, e.text()]],
        remove: |e| vec![call!["ZREMRANGEBYRANK", e.key(), 0, 0]],
        read: |e| vec![(call!["ZRANGEBYSCORE", e.key(), e.number, e.number], vec![e.text()])],
        size: |e| length("ZCARD", e),
        ..PLAIN
    },
    ValueKind {
        name: "stream",
        create: |e| vec![call!["XGROUP", "CREATE", e.key(), "workers", 0, "MKSTREAM"]],
        add: |e| {
            let mut calls = vec![
                call!["XADD", e.key(), id(e), "body", e.text()],
                call!["XREADGROUP", "GROUP", "workers", "worker", "COUNT", 1, "STREAMS", e.key(), ">"],
            ];
            calls.extend((!stays_pending(e)).then(|| call!["XACK", e.key(), "workers", id(e)]));
            calls
        },
        remove: |e| {
            let mut calls = vec![call!["XTRIM", e.key(), "MAXLEN", e.series.length]];
            calls.extend(stays_pending(e).then(|| call!["XACK", e.key(), "workers", id(e)]));
            calls
        },
        read: |e| {
            let pending = if stays_pending(e) { call![id(e), "worker"] } else { Vec::new() };
            vec![
                (call!["XRANGE", e.key(), id(e), id(e)], call![id(e), "body", e.text()]),
                (call!["XPENDING", e.key(), "workers", id(e), id(e), 1], pending),
            ]
        },
        size: |e| length("XLEN", e),
        ..PLAIN
    },
    ValueKind {
        name: "json",
        has_cursor: false,
        create: |e| vec![call!["JSON.SET", e.key(), "$", "{}"]],
        add: |e| vec![call!["JSON.SET", e.key(), path(e), quoted(e)]],
        remove: |e| vec![call!["JSON.DEL", e.key(), path(e)]],
        read: |e| vec![(call!["JSON.GET", e.key(), path(e)], vec![format!("[{}]", quoted(e))])],
        size: |e| length("JSON.OBJLEN", e),
        elements_max: 5_000,
        ..PLAIN
    },
    ValueKind {
        name: "array",
        has_cursor: false,
        add: |e| vec![call!["ARSET", e.key(), e.turn(), e.text()]],
        remove: |e| vec![call!["ARDEL", e.key(), e.turn()]],
        read: |e| vec![(call!["ARGET", e.key(), e.turn()], vec![e.text()])],
        size: |e| length("ARCOUNT", e),
        ..PLAIN
    },
    ValueKind {
        name: "vector-set",
        has_cursor: false,
        add: |e| {
            let vector = e.figure().to_le_bytes().map(|byte| format!("{byte}.5")).into();
            let rest = call![e.name(), "EF", 16, "M", 4, "SETATTR", attributes(e)];
            vec![[call!["VADD", e.key(), "VALUES", 4], vector, rest].concat()]
        },
        remove: |e| vec![call!["VREM", e.key(), e.name()]],
        read: |e| vec![(call!["VGETATTR", e.key(), e.name()], vec![attributes(e)])],
        size: |e| length("VCARD", e),
        elements_max: 5_000,
        ..PLAIN
    },
    ValueKind {
        name: "time-series",
        add: |e| vec![call!["TS.ADD", e.key(), e.number, e.figure()]],
        remove: |e| vec![call!["TS.DEL", e.key(), e.number, e.number]],
        read: |e| vec![(call!["TS.RANGE", e.key(), e.number, e.number], call![e.number, e.figure()])],
        size: |e| size(call!["TS.INFO", e.key()], Some("totalSamples"), e.series.length),
        ..FIGURES
    },
    ValueKind {
        name: "bloom-filter",
        create: |e| vec![call!["BF.RESERVE", e.key(), 0.0001, 200 * e.series.length]],
        add: |e| vec![call!["BF.ADD", e.key(), e.name()]],
        read: |e| vec![(call!["BF.EXISTS", e.key(), e.name()], call![1])],
        ..FIGURES
    },
    ValueKind {
        name: "cuckoo-filter",
        create: |e| vec![call!["CF.RESERVE", e.key(), 400 * e.series.length]],
        add: |e| vec![call!["CF.ADD", e.key(), e.name()]],
        remove: |e| vec![call!["CF.DEL", e.key(), e.name()]],
        read: |e| vec![(call!["CF.EXISTS", e.key(), e.name()], call![1])],
        size: |e| size(call!["CF.INFO", e.key()], Some("Number of items inserted"), e.series.length),
        ..FIGURES
    },
    ValueKind {
        name: "count-min",
        create: |e| vec![call!["CMS.INITBYDIM", e.key(), 20 * e.series.length, 4]],
        add: |e| vec![call!["CMS.INCRBY", e.key(), e.name(), 1]],
        size: |e| size(call!["CMS.INFO", e.key()], Some("count"), e.additions_to_key()),
        ..FIGURES
    },
    ValueKind {
        name: "top-k",
        create: |e| vec![call!["TOPK.RESERVE", e.key(), 10, 10 * e.series.length, 4, 0.9]],
        // Only the count of a lone item is exact.
        add: |e| vec![call!["TOPK.INCRBY", e.key(), "item", 1]],
        size: |e| size(call!["TOPK.COUNT", e.key(), "item"], None, e.additions_to_key()),
        ..FIGURES
    },
    ValueKind {
        name: "t-digest",
        create: |e| vec![call!["TDIGEST.CREATE", e.key(), "COMPRESSION", 20 + e.series.length]],
        add: |e| vec![call!["TDIGEST.ADD", e.key(), e.figure()]],
        size: |e| size(call!["TDIGEST.INFO", e.key()], Some("Observations"), e.additions_to_key()),
        ..FIGURES
    },
];

/// The defaults of a row whose elements have texts.
const PLAIN: ValueKind = ValueKind {
    name: "",
    form: Form::Texts,
    has_cursor: true,
    elements_max: 20_000,
    create: |_| Vec::new(),
    add: |_| Vec::new(),
    remove: |_| Vec::new(),
    read: |_| Vec::new(),
    size: |_| None,
};

/// The defaults of a row whose elements have none.
const FIGURES: ValueKind =
    ValueKind { form: Form::Figures, has_cursor: false, elements_max: 10_000, ..PLAIN };

fn size(call: Call, label: Option<&'static str>, size: u64) -> Option<SizeQuery> {
    Some(SizeQuery { call, label, size })
}

fn length(command: &str, element: &Element<'_>) -> Option<SizeQuery> {
    size(call![command, element.key()], None, element.series.length)
}

/// Returns the time at which an element expires, if that is long after the run.
fn deadline(element: &Element<'_>) -> Option<u64> {
    (element.figure() % 8 == 1).then_some(FAR_DEADLINE + element.number)
}

/// Returns the options of SET and HSETEX for an element's expiry.
fn expiry(element: &Element<'_>) -> Call {
    match deadline(element) {
        Some(time) => call!["PXAT", time],
        None if element.expires_soon() => call!["PX", 500 + element.figure() % 20_000],
        None => Vec::new(),
    }
}

fn offset(element: &Element<'_>) -> u64 {
    element.turn() % element.series.length * element.series.element_bytes as u64
}

fn id(element: &Element<'_>) -> String {
    format!("{}-1", element.number)
}

fn stays_pending(element: &Element<'_>) -> bool {
    element.figure().is_multiple_of(4)
}

fn path(element: &Element<'_>) -> String {
    format!("$.{}", element.name())
}

fn quoted(element: &Element<'_>) -> String {
    format!("\"{}\"", element.text())
}

fn attributes(element: &Element<'_>) -> String {
    format!("{{\"text\":{}}}", quoted(element))
}
