//! Random calls on JSON documents, and a comparison of their replies: the order of members does not count, as Redis changes it
//! when one goes.

use super::template::CallWords;
use crate::reply::TestReply;
use proptest::collection::{hash_map, vec};
use proptest::prelude::*;
use proptest::sample::select;
use serde_json::Value;

/// A document of few names and small values, all of whose numbers are exact in any notation.
pub fn document() -> impl Strategy<Value = Value> {
    let leaf = prop_oneof![
        Just(Value::Null),
        any::<bool>().prop_map(Value::from),
        (-5..70i64).prop_map(Value::from),
        select(vec![-70_000i64, 300, 1 << 40]).prop_map(Value::from),
        (-9..9i32).prop_map(|half| Value::from(f64::from(half) + 0.5)),
        select(vec!["", "x", "xy", "a longer text, with \"quotes\" and \n", "ü"]).prop_map(Value::from),
    ];
    leaf.prop_recursive(3, 24, 6, |inner| {
        let name = select(vec!["a", "b", "c", "d", "n m"]).prop_map(String::from);
        prop_oneof![
            vec(inner.clone(), 0..6).prop_map(Value::from),
            vec(0..200i64, 8..12).prop_map(Value::from),
            hash_map(name, inner, 0..5).prop_map(|members| Value::Object(members.into_iter().collect())),
        ]
    })
}

/// Steps that lead to one value.
const STEPS: &[&str] = &[".a", ".b", ".c", "[\"d\"]", "['n m']", "[0]", "[1]", "[-1]", "[7]", ".a", ".b"];

/// Steps that may lead to several. None finds a value and another in it.
const SPREADING: &[&str] = &[".*", "[*]", "[0,1]", "[\"a\",\"b\"]", "[1:3]", "[::2]"];

/// Steps that choose, for reading: Redis 8.2 does not find the members again that it has chosen for a change.
const CHOOSING: &[&str] =
    &["[?(@>=1)]", "[?(@.a)]", "[?(@.b==1||@.a<3)]", "[?(@!=\"x\")]", "[?(@=~\"x\")]", "[?(@.a==$.b)]"];

fn definite() -> BoxedStrategy<String> {
    vec(select(STEPS), 0..4).prop_map(|steps| format!("${}", steps.concat())).boxed()
}

fn spread(steps: &'static [&'static str]) -> BoxedStrategy<String> {
    (definite(), select(steps), prop::option::of(select(STEPS)))
        .prop_map(|(before, step, after)| format!("{before}{step}{}", after.unwrap_or_default()))
        .boxed()
}

/// A path whose matches do not lie in each other.
fn flat() -> BoxedStrategy<String> {
    prop_oneof![3 => definite(), 2 => spread(SPREADING)].boxed()
}

/// Any path.
fn any_path() -> BoxedStrategy<String> {
    let deep =
        (definite(), select(vec!["..a", "..b", "..*", "..[0]", "..[?(@.a)]"])).prop_map(|(a, b)| a + b);
    let legacy = definite().prop_map(|mut path| if path == "$" { ".".into() } else { path.split_off(1) });
    prop_oneof![4 => flat(), 2 => spread(CHOOSING), 2 => deep, 2 => legacy].boxed()
}

/// A path for changes. Of the old kind are only those to one value: which of several is answered about is a matter of order.
fn target() -> BoxedStrategy<String> {
    let legacy = definite().prop_map(|mut path| if path == "$" { ".".into() } else { path.split_off(1) });
    prop_oneof![5 => flat(), 1 => legacy].boxed()
}

fn call<const N: usize>(words: [BoxedStrategy<String>; N]) -> BoxedStrategy<CallWords> {
    words.to_vec().prop_map(|words| words.into_iter().map(String::into_bytes).collect()).boxed()
}

fn word(words: &'static [&'static str]) -> BoxedStrategy<String> {
    select(words).prop_map(String::from).boxed()
}

/// Calls on three keys.
pub fn calls() -> BoxedStrategy<CallWords> {
    let key = || word(&["k1", "k2", "k3"]);
    let value = || document().prop_map(|value| value.to_string()).boxed();
    let number = || word(&["1", "-3", "0.5", "100", "-1.5", "2"]);
    let index = || word(&["0", "1", "-1", "2", "-2", "5", "-7"]);
    let root = || word(&["$"]);
    let readers: &[&str] = &[
        "JSON.GET",
        "JSON.GET",
        "JSON.TYPE",
        "JSON.STRLEN",
        "JSON.ARRLEN",
        "JSON.OBJLEN",
        "JSON.OBJKEYS",
        "JSON.RESP",
    ];
    prop_oneof![
        4 => call([word(&["JSON.SET"]), key(), root(), value()]),
        5 => call([word(&["JSON.SET"]), key(), target(), value()]),
        1 => call([word(&["JSON.SET"]), key(), definite(), value(), word(&["NX", "XX"])]),
        9 => call([select(readers).prop_map(String::from).boxed(), key(), any_path()]),
        1 => call([word(&["JSON.MGET"]), key(), key(), any_path()]),
        1 => call([word(&["JSON.CLEAR"]), key(), flat()]),
        // Of more than ten elements that go Redis 8.2 misses some.
        2 => call([word(&["JSON.DEL"]), key(), definite()]),
        3 => call([word(&["JSON.NUMINCRBY"]), key(), target(), number()]),
        // Nothing gets so large that it has no room in 64 bits, where Redis goes wrong.
        1 => call([word(&["JSON.NUMMULTBY"]), key(), target(), word(&["2", "-1", "0.5", "0"])]),
        1 => call([word(&["JSON.STRAPPEND"]), key(), target(), word(&["\"z\"", "\"\"", "1"])]),
        1 => call([word(&["JSON.TOGGLE"]), key(), target()]),
        3 => call([word(&["JSON.ARRAPPEND"]), key(), target(), value(), value()]),
        // Redis inserts into some arrays before it finds that others are too short.
        2 => call([word(&["JSON.ARRINSERT"]), key(), definite(), index(), value()]),
        2 => call([word(&["JSON.ARRPOP"]), key(), target(), index()]),
        1 => call([word(&["JSON.ARRTRIM"]), key(), target(), index(), index()]),
        2 => call([word(&["JSON.ARRINDEX"]), key(), any_path(), word(&["1", "\"x\"", "null", "0.5"]), index()]),
        2 => call([word(&["JSON.MERGE"]), key(), flat(), value()]),
        1 => call([word(&["JSON.MSET"]), word(&["k1"]), definite(), value(), word(&["k2"]), root(), value()]),
        1 => call([word(&["COPY"]), key(), key(), word(&["REPLACE"])]),
    ]
    .boxed()
}

/// A reply in which nothing depends on the order of members.
pub fn canonical(reply: &TestReply, call: &CallWords) -> String {
    // The module of Redis Stack 7.4 answers OK also if it could not set a value.
    if call[0] == b"JSON.MSET" && reply.is_nil() {
        return describe(&crate::reply::ok(), true);
    }
    // Names and numbers alone lead to values that have an order.
    let path = if call[0] == b"JSON.MGET" { call.last() } else { call.get(2) };
    let is_ordered = path.is_none_or(|path| {
        !path.iter().any(|byte| b"*?,".contains(byte)) && !path.windows(2).any(|pair| pair == b"..")
    });
    describe(reply, is_ordered && !matches!(&call[0][..], b"JSON.OBJKEYS" | b"JSON.RESP"))
}

fn describe(reply: &TestReply, is_ordered: bool) -> String {
    match reply {
        TestReply::Array(items) => {
            let mut items: Vec<String> = items.iter().map(|item| describe(item, is_ordered)).collect();
            if !is_ordered {
                items.sort();
            }
            format!("[{}]", items.join(" "))
        }
        TestReply::Bulk(text) => match serde_json::from_slice::<Value>(text) {
            Ok(Value::Array(mut values)) if !is_ordered => {
                values.sort_by_key(Value::to_string);
                format!("json {}", Value::from(values))
            }
            Ok(value) => format!("json {value}"),
            Err(_) => reply.to_string(),
        },
        // What a path should have been is told in many words.
        TestReply::Error(text) if text.starts_with("Error occurred") => "a bad path".into(),
        _ => reply.to_string(),
    }
}
