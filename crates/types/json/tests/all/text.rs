//! Texts: read and refused as serde_json does it, and written so that they read the same.

use proptest::prelude::*;
use redoubt_json::{Document, Float, Format, Node, Number, Printer, View};
use serde::Deserialize;
use serde_json::Value;

/// The value as serde_json has it.
fn value(node: Node<'_>) -> Value {
    match node.view() {
        View::Null => Value::Null,
        View::Bool(value) => value.into(),
        View::Number(Number::Int(value)) => value.into(),
        View::Number(Number::Large(value)) => value.into(),
        View::Number(Number::Float(value)) => value.into(),
        View::String(text) => std::str::from_utf8(text).expect("texts are UTF-8").into(),
        View::Array(array) => array.iter().map(value).collect(),
        View::Object(object) => {
            let name = |name: &[u8]| String::from_utf8(name.to_vec()).expect("names are UTF-8");
            Value::Object(object.iter().map(|(key, node)| (name(key), value(node))).collect())
        }
    }
}

fn text(document: &Document) -> String {
    String::from_utf8(document.root().to_text()).expect("texts are UTF-8")
}

fn parse(text: &str) -> Document {
    Document::parse(text.as_bytes()).unwrap_or_else(|error| panic!("{text}: {error}"))
}

fn numbers() -> impl Strategy<Value = Value> {
    prop_oneof![
        any::<i64>().prop_map(Value::from),
        any::<u64>().prop_map(Value::from),
        (-300..300i64).prop_map(Value::from),
        (-400_000..400_000i64).prop_map(Value::from),
        (-1000..1000i32).prop_map(|eighths| Value::from(f64::from(eighths) / 8.0)),
        any::<f32>().prop_filter("JSON has no others", |value| value.is_finite()).prop_map(Value::from),
        any::<f64>().prop_filter("JSON has no others", |value| value.is_finite()).prop_map(Value::from),
    ]
}

fn values() -> impl Strategy<Value = Value> {
    let text = prop_oneof!["[a-c]{0,2}", "\\PC{0,12}", "[\u{0}-\u{7f}]{0,9}", "x{100,300}"];
    let leaf = prop_oneof![
        Just(Value::Null),
        any::<bool>().prop_map(Value::from),
        numbers(),
        text.prop_map(Value::from)
    ];
    leaf.prop_recursive(5, 80, 12, |inner| {
        prop_oneof![
            prop::collection::vec(inner.clone(), 0..12).prop_map(Value::from),
            prop::collection::vec(numbers(), 0..40).prop_map(Value::from),
            prop::collection::vec(-128..128i64, 0..300).prop_map(Value::from),
            prop::collection::hash_map("[a-d]{0,3}|\\PC{0,5}|y{250,260}", inner, 0..12)
                .prop_map(|members| Value::Object(members.into_iter().collect())),
        ]
    })
}

proptest! {
    #[test]
    fn documents_read_back(value_in in values()) {
        let document = parse(&value_in.to_string());
        prop_assert_eq!(&value(document.root()), &value_in);
        let again = parse(&text(&document));
        prop_assert_eq!(again.into_bytes(), document.clone().into_bytes());
        // In parts, and with blanks.
        let format = Format { indent: b"  ", newline: b"\n", space: b" " };
        let (mut printer, mut out) = (Printer::default(), Vec::new());
        loop {
            let limit = out.len() + 7;
            if !printer.write(document.root(), &format, &mut out, limit) {
                break;
            }
        }
        prop_assert_eq!(parse(std::str::from_utf8(&out).expect("UTF-8")).into_bytes(), document.into_bytes());
    }

    #[test]
    fn broken_texts_get_the_errors_of_serde_json(value in values(), cut in any::<prop::sample::Index>(), byte in "[\\PC\\n{}\\[\\],:\"0-9.eE+-]{0,3}", how in 0..3) {
        let mut broken = value.to_string();
        let mut at = cut.index(broken.len() + 1);
        while !broken.is_char_boundary(at) {
            at -= 1;
        }
        match how {
            0 => broken.truncate(at),
            1 => broken.insert_str(at, &byte),
            _ => {
                broken.truncate(at);
                broken.push_str(&byte);
            }
        }
        same_outcome(&broken)?;
    }

    #[test]
    fn any_text_gets_the_outcome_of_serde_json(text in "[\\[\\]{}:,\"\\\\a-fntrul0-9.eE+\\- \\n]{0,20}") {
        same_outcome(&text)?;
    }
}

/// Reads a text with both. serde_json may be wrong about the last digit of a double.
fn same_outcome(text: &str) -> Result<(), TestCaseError> {
    let theirs = Value::deserialize(&mut serde_json::Deserializer::from_str(text));
    match (theirs, Document::parse(text.as_bytes())) {
        (Ok(theirs), Ok(ours)) => prop_assert!(nearly(&value(ours.root()), &theirs), "{}: {}", text, theirs),
        // serde_json finds an exponent too large before its last digit.
        (Err(theirs), Err(ours)) if theirs.to_string().starts_with("number out of range") => {
            prop_assert!(ours.to_string().starts_with("number out of range"), "{}: {}", text, ours);
        }
        (Err(theirs), Err(ours)) => prop_assert_eq!(ours.to_string(), theirs.to_string(), "{}", text),
        (theirs, ours) => {
            prop_assert!(false, "{}: {:?}, {:?}", text, theirs, ours.map(|ours| self::text(&ours)))
        }
    }
    Ok(())
}

fn nearly(a: &Value, b: &Value) -> bool {
    match (a, b) {
        (Value::Array(a), Value::Array(b)) => {
            a.len() == b.len() && a.iter().zip(b).all(|(a, b)| nearly(a, b))
        }
        (Value::Object(a), Value::Object(b)) => {
            a.len() == b.len() && a.iter().all(|(name, a)| b.get(name).is_some_and(|b| nearly(a, b)))
        }
        (Value::Number(x), Value::Number(y)) if x.is_f64() && y.is_f64() => {
            x.as_f64().zip(y.as_f64()).is_some_and(|(x, y)| (x - y).abs() <= x.abs() * 1e-15)
        }
        _ => a == b,
    }
}

#[test]
fn errors_say_what_and_where() {
    for text in [
        "",
        " ",
        "nul",
        "foo",
        "{bad",
        "{\"a\"}",
        "{\"a\":}",
        "{\"a\":1,}",
        "{\"a\":1 2}",
        "{\"a\"",
        "{\"a\":1",
        "[1,]",
        "[1",
        "[1 2]",
        "01",
        "-",
        "-x",
        "1.",
        "1.x",
        "1e",
        "1e+",
        "1ex",
        "1e400",
        "\"a",
        "\"\\x\"",
        "\"\\u12\"",
        "\"\\u12x4\"",
        "\"\\ud83d\"",
        "\"\\ud83dx\"",
        "\"\\ud83d\\u0041\"",
        "\"\\udc00\"",
        "\"\\ud83d\\",
        "\"\n\"",
        "\n\n  x",
        "[\"a\n",
        "\"\\",
        "\"\\u",
        "\"\\ud83d\\n\"",
    ] {
        same_outcome(text).unwrap_or_else(|error| panic!("{error}"));
    }
    assert_eq!(
        Document::parse(b"\"\xff\"").expect_err("no UTF-8").to_string(),
        "Couldn't parse as UTF-8 string"
    );
}

#[test]
fn nesting_has_a_limit() {
    let nested = |levels| format!("{}{}", "[".repeat(levels), "]".repeat(levels));
    assert_eq!(text(&parse(&nested(127))), nested(127));
    assert_eq!(parse(&nested(127)).root().nesting(), 127);
    same_outcome(&nested(128)).unwrap_or_else(|error| panic!("{error}"));
    let error = Document::parse(nested(100_000).as_bytes()).expect_err("too deep").to_string();
    assert_eq!(error, "recursion limit exceeded at line 1 column 128");
}

#[test]
fn numbers_keep_what_they_are() {
    let cases = [
        ("18446744073709551615", "18446744073709551615"),
        ("18446744073709551616", "1.8446744073709552e19"),
        ("-9223372036854775808", "-9223372036854775808"),
        ("-9223372036854775809", "-9.223372036854776e18"),
        ("-0", "-0.0"),
        ("1.0", "1.0"),
        ("1e2", "100.0"),
        ("1e15", "1000000000000000.0"),
        ("1e16", "1e16"),
        ("1e-7", "1e-7"),
        ("0.1", "0.1"),
        ("123456789.125", "123456789.125"),
    ];
    for (given, written) in cases {
        assert_eq!(text(&parse(given)), written);
    }
}

#[test]
fn of_equal_names_the_last_value_wins_where_the_first_was() {
    assert_eq!(text(&parse(r#"{"b":1,"a":2,"b":3,"c":4}"#)), r#"{"b":3,"a":2,"c":4}"#);
    let many: Vec<String> = (0..500).map(|number| format!("\"{}\":{number}", number % 400)).collect();
    let document = parse(&format!("{{{}}}", many.join(",")));
    let object = document.root().object().expect("an object");
    assert_eq!(object.len(), 400);
    let number = |name: &[u8]| object.get(name).and_then(Node::number).map(Number::as_f64);
    assert_eq!(
        [number(b"7"), number(b"99"), number(b"100"), number(b"400")],
        [Some(407.0), Some(499.0), Some(100.0), None]
    );
}

#[test]
fn documents_take_less_memory_than_their_text() {
    let floats: Vec<String> = (0..384).map(|at| format!("{:?}", f64::from(at) / 384.0 - 0.5)).collect();
    let len = |text: &str| parse(text).into_bytes().len();
    assert_eq!(len(&format!("[{}]", floats.join(","))), 5 + 384 * 8);
    assert_eq!(len(&format!("[{}]", ["0.5"; 384].join(","))), 5 + 384 * 2);
    assert_eq!(len(&format!("[{}]", ["100"; 384].join(","))), 5 + 384);
    assert_eq!(len(r#"{"name":"x","n":[1,2,3],"t":true}"#), 3 + 5 + 2 + 2 + 6 + 2 + 1);
}

#[test]
fn floats_are_rounded_to_the_type_that_was_asked_for() {
    let read = |given: &str, float| Document::parse_floats(given.as_bytes(), float);
    let written = |given, float| text(&read(given, float).expect("in range"));
    assert_eq!(written("[[1,2,3,4e3],[5,6.0,7,8]]", Float::Fp16), "[[1.0,2.0,3.0,4000.0],[5.0,6.0,7.0,8.0]]");
    assert_eq!(written("[0.1,65504,1e-7]", Float::Fp16), "[0.1,65504.0,1e-7]");
    assert_eq!(written("[0.123456789]", Float::Bf16), "[0.1235]");
    assert_eq!(written("[0.123456789]", Float::Fp32), "[0.12345679]");
    assert_eq!(written("[0.1]", Float::Fp64), "[0.1]");
    assert_eq!(written(r#"{"a":1,"b":[1,"x"],"c":[]}"#, Float::Fp16), r#"{"a":1,"b":[1,"x"],"c":[]}"#);
    for (given, float) in [("[65520]", Float::Fp16), ("[1e39]", Float::Fp32), ("[1,-3.4e38]", Float::Bf16)] {
        let error = read(given, float).expect_err("too large").to_string();
        assert_eq!(error, format!("value out of range for {}", float.name()));
    }
}
