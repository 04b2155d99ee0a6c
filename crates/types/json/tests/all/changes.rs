//! Changes: the same as on a plain tree, whether they are made in place or in one pass.

use proptest::prelude::*;
use redoubt_json::{Change, Document, NESTING_MAX, Number, Path, Place, TooLarge, View, merge, same};
use serde_json::{Value, json};
use std::borrow::Cow;

fn document(value: &Value) -> Document {
    Document::parse(value.to_string().as_bytes()).expect("serde_json writes JSON")
}

fn text(document: &Document) -> String {
    String::from_utf8(document.root().to_text()).expect("texts are UTF-8")
}

/// Random change. Its number selects the value that it applies to.
#[derive(Clone, Debug)]
enum RandomChange {
    Put(usize, Value),
    Remove(usize),
    Append(usize, Vec<Value>),
    Trim(usize, usize, usize),
    Member(usize, String, Value),
    Add(usize, i64),
}

fn leaves() -> impl Strategy<Value = Value> {
    prop_oneof![
        Just(Value::Null),
        any::<bool>().prop_map(Value::from),
        (-100..100i64).prop_map(Value::from),
        any::<i64>().prop_map(Value::from),
        (-100..100i32).prop_map(|half| Value::from(f64::from(half) / 2.0)),
        "[a-z]{0,3}|[a-z]{120,270}".prop_map(Value::from),
    ]
}

fn values() -> impl Strategy<Value = Value> {
    leaves().prop_recursive(4, 40, 8, |inner| {
        prop_oneof![
            prop::collection::vec(inner.clone(), 0..10).prop_map(Value::from),
            prop::collection::vec(-200..200i64, 0..12).prop_map(Value::from),
            prop::collection::hash_map("[a-f]{1,2}", inner, 0..10)
                .prop_map(|members| Value::Object(members.into_iter().collect())),
        ]
    })
}

fn steps() -> impl Strategy<Value = RandomChange> {
    let at = 0..1000usize;
    prop_oneof![
        (at.clone(), values()).prop_map(|(at, value)| RandomChange::Put(at, value)),
        at.clone().prop_map(RandomChange::Remove),
        (at.clone(), prop::collection::vec(leaves(), 0..5))
            .prop_map(|(at, values)| RandomChange::Append(at, values)),
        (at.clone(), 0..5usize, 0..9usize).prop_map(|(at, from, count)| RandomChange::Trim(at, from, count)),
        (at.clone(), "[g-k]", values()).prop_map(|(at, name, value)| RandomChange::Member(at, name, value)),
        (at, any::<i32>()).prop_map(|(at, number)| RandomChange::Add(at, number.into())),
    ]
}

/// All values of a tree, in the order in which `$..*` does not find them: depth first.
fn pointers(value: &Value, at: String, all: &mut Vec<String>) {
    match value {
        Value::Array(list) => {
            list.iter().enumerate().for_each(|(index, value)| pointers(value, format!("{at}/{index}"), all));
        }
        Value::Object(members) => {
            members.iter().for_each(|(name, value)| pointers(value, format!("{at}/{name}"), all));
        }
        _ => {}
    }
    all.push(at);
}

/// The path of a JSON pointer.
fn place(document: &Document, pointer: &str) -> Place {
    let mut path = String::from("$");
    let mut node = document.root();
    for part in pointer.split('/').skip(1) {
        let is_object = node.object().is_some();
        let step = if is_object { format!("[\"{part}\"]") } else { format!("[{part}]") };
        path.push_str(&step);
        let whole = Path::parse(path.as_bytes()).expect("a path").find(document.root()).expect("one value");
        node = document.root().other(whole[0]);
    }
    assert_eq!(node.route().as_deref(), Some(&path[..]));
    node.place()
}

/// Does a step to both. False if it fits nothing there.
fn apply(tree: &mut Value, packed: &mut Document, step: &RandomChange) {
    let mut all = Vec::new();
    pointers(tree, String::new(), &mut all);
    let (RandomChange::Put(at, _)
    | RandomChange::Remove(at)
    | RandomChange::Append(at, _)
    | RandomChange::Trim(at, ..)
    | RandomChange::Member(at, ..)
    | RandomChange::Add(at, _)) = step;
    let pointer = all[at % all.len()].clone();
    let place = place(packed, &pointer);
    let added: Vec<Document>;
    let old = tree.pointer_mut(&pointer).expect("it was just listed");
    let change = match (step, old) {
        (RandomChange::Put(_, value), old) => {
            *old = value.clone();
            Change::Put(Cow::Owned(document(value).into_bytes()))
        }
        (RandomChange::Remove(_), _) => {
            let Some((parent, name)) = pointer.rsplit_once('/') else { return };
            match tree.pointer_mut(parent).expect("it has a value in it") {
                Value::Array(list) => drop(list.remove(name.parse().expect("a number"))),
                Value::Object(members) => drop(members.remove(name)),
                _ => unreachable!("nothing else has values in it"),
            }
            Change::Remove
        }
        (RandomChange::Append(_, values), Value::Array(list)) => {
            let from = list.len();
            list.extend(values.iter().cloned());
            added = values.iter().map(document).collect();
            Change::Splice { from, removed: 0, added: &added }
        }
        (RandomChange::Trim(_, from, count), Value::Array(list)) => {
            let from = *from.min(&list.len());
            let to = list.len().min(from + count);
            list.drain(from..to);
            Change::Splice { from, removed: to - from, added: &[] }
        }
        (RandomChange::Member(_, name, value), Value::Object(members)) if !members.contains_key(name) => {
            members.insert(name.clone(), value.clone());
            Change::Member(name.as_bytes(), Cow::Owned(document(value).into_bytes()))
        }
        (RandomChange::Add(_, number), old @ Value::Number(_)) => {
            let before = packed.root().other(place).number().expect("a number");
            let sum = before.plus(Number::Int(*number)).expect("far from infinite");
            let mut text = Vec::new();
            sum.write(&mut text);
            *old = serde_json::from_slice(&text).expect("a number");
            Change::Number(sum)
        }
        _ => return,
    };
    let changed = packed.change(&[place], |_| Ok::<_, TooLarge>(change.clone()));
    assert_eq!(changed, Ok(true));
}

proptest! {
    #[test]
    fn a_document_reads_the_same_after_any_changes_a_save_and_a_load(start in values(), all in prop::collection::vec(steps(), 1..30)) {
        let (mut tree, mut packed) = (start.clone(), document(&start));
        for step in &all {
            apply(&mut tree, &mut packed, step);
            prop_assert!(same(packed.root(), document(&tree).root()), "{:?}: {} but {}", step, text(&packed), tree);
        }
        let loaded = Document::parse(text(&packed).as_bytes()).expect("what was written can be read");
        prop_assert!(same(loaded.root(), packed.root()));
        prop_assert_eq!(text(&loaded), text(&packed));
    }

    #[test]
    fn many_changes_in_one_pass_are_as_good_as_one_by_one(start in values(), number in -300..300i64) {
        let mut packed = document(&start);
        let places = Path::parse(b"$..*").expect("a path").find(packed.root()).expect("a few");
        let add = |node: redoubt_json::Node<'_>| node.number().and_then(|old| old.plus(Number::Int(number)));
        let mut one_by_one = packed.clone();
        for at in 0..places.len() {
            // Places move as values before them grow.
            let place = Path::parse(b"$..*").expect("a path").find(one_by_one.root()).expect("a few")[at];
            let change = add(one_by_one.root().other(place)).map_or(Change::Keep, Change::Number);
            one_by_one.change(&[place], |_| Ok::<_, TooLarge>(change.clone())).expect("small");
        }
        packed.change(&places, |node| Ok::<_, TooLarge>(node.and_then(add).map_or(Change::Keep, Change::Number))).expect("small");
        prop_assert_eq!(text(&packed), text(&one_by_one));
    }

    #[test]
    fn merging_follows_the_standard(target in values(), patch in values()) {
        let merged = merge(Some(document(&target).root()), document(&patch).root());
        let expected = merge_trees(&target, &patch);
        prop_assert!(same(merged.root(), document(&expected).root()), "{} but {}", text(&merged), expected);
    }
}

/// The pseudocode of RFC 7396.
fn merge_trees(target: &Value, patch: &Value) -> Value {
    let Value::Object(patch) = patch else { return patch.clone() };
    let mut merged = target.as_object().cloned().unwrap_or_default();
    for (name, value) in patch {
        if value.is_null() {
            merged.remove(name);
        } else {
            let old = merged.get(name).cloned().unwrap_or(Value::Null);
            merged.insert(name.clone(), merge_trees(&old, value));
        }
    }
    merged.into()
}

/// Makes the same change to all that a path finds.
fn change_all(packed: &mut Document, path: &str, change: Change<'_>) -> Vec<bool> {
    let places = Path::parse(path.as_bytes()).expect("a path").find(packed.root()).expect("a few");
    let mut there = Vec::new();
    let changed = packed.change(&places, |node| {
        there.push(node.is_some());
        Ok::<_, TooLarge>(if node.is_some() { change.clone() } else { Change::Keep })
    });
    changed.expect("small");
    there
}

#[test]
fn what_an_earlier_change_took_away_is_not_changed() {
    let nested = json!({"a": {"a": {"a": 1}}, "b": [{"a": 5}, {"a": [1, 2]}], "c": [1, 2, 3]});
    let mut packed = document(&nested);
    let seven = Change::Put(Cow::Owned(document(&json!([7])).into_bytes()));
    assert_eq!(change_all(&mut packed, "$..a", seven), [true, false, false, true, true]);
    assert_eq!(text(&packed), r#"{"a":[7],"b":[{"a":[7]},{"a":[7]}],"c":[1,2,3]}"#);
    let mut packed = document(&nested);
    assert_eq!(change_all(&mut packed, "$..a", Change::Remove), [true, false, false, true, true]);
    assert_eq!(text(&packed), r#"{"b":[{},{}],"c":[1,2,3]}"#);
    assert_eq!(change_all(&mut packed, "$.c[0,0,2]", Change::Remove), [true, false, true]);
    assert_eq!(text(&packed), r#"{"b":[{},{}],"c":[2]}"#);
}

#[test]
fn what_is_found_twice_is_changed_twice() {
    let mut packed = document(&json!({"n": [5, 60]}));
    let places = Path::parse(b"$.n[1,0,1,1]").expect("a path").find(packed.root()).expect("a few");
    let add = |node: Option<redoubt_json::Node<'_>>| {
        let sum = node.and_then(|node| node.number()?.plus(Number::Int(2))).expect("a number");
        Ok::<_, TooLarge>(Change::Number(sum))
    };
    assert_eq!(packed.change(&places, add), Ok(true));
    assert_eq!(text(&packed), r#"{"n":[7,66]}"#);
    let one = [document(&json!(1))];
    let append = Change::Splice { from: 2, removed: 0, added: &one };
    assert_eq!(change_all(&mut packed, r#"$["n","n"]"#, append), [true, true]);
    assert_eq!(text(&packed), r#"{"n":[7,66,1,1]}"#);
}

#[test]
fn arrays_become_numbers_as_they_grow_and_stop_when_something_else_comes() {
    let mut packed = document(&json!({"n": [], "z": 1}));
    let append = |packed: &mut Document, value: Value| {
        let place = Path::parse(b"$.n").expect("a path").find(packed.root()).expect("one")[0];
        let from = packed.root().other(place).array().expect("an array").len();
        let added = [document(&value)];
        let change = Change::Splice { from, removed: 0, added: &added };
        packed.change(&[place], |_| Ok::<_, TooLarge>(change.clone())).expect("small");
    };
    for number in 0..300 {
        append(&mut packed, (1000 + number).into());
    }
    let len = packed.clone().into_bytes().len();
    assert!(len < 650, "300 numbers of two bytes take {len}");
    append(&mut packed, "x".into());
    let array: Vec<Value> = (1000..1300).map(Value::from).chain(["x".into()]).collect();
    assert_eq!(text(&packed), json!({"n": array, "z": 1}).to_string());
}

#[test]
fn changes_nest_no_deeper_than_texts() {
    let nested = |levels| Document::parse(format!("{}{}", "[".repeat(levels), "]".repeat(levels)).as_bytes());
    let mut packed = nested(100).expect("not too deep");
    let innermost = Path::parse(&[b"$".to_vec(), b"[0]".repeat(99)].concat())
        .expect("a path")
        .find(packed.root())
        .expect("one")[0];
    assert!(matches!(packed.root().other(innermost).view(), View::Array(array) if array.is_empty()));
    let append = |packed: &mut Document, levels| {
        let added = [nested(levels).expect("not too deep")];
        packed.change(&[innermost], |_| {
            Ok::<_, TooLarge>(Change::Splice { from: 0, removed: 0, added: &added })
        })
    };
    assert_eq!(append(&mut packed, 28), Err(TooLarge::Nesting));
    assert_eq!(packed.root().nesting(), 100);
    assert_eq!(append(&mut packed, 27), Ok(true));
    assert_eq!(packed.root().nesting(), NESTING_MAX);
    let put = |packed: &mut Document, path: &str| {
        let places = Path::parse(path.as_bytes()).expect("a path").find(packed.root()).expect("a few");
        let value = nested(127).expect("not too deep").into_bytes();
        packed.change(&places, |_| Ok::<_, TooLarge>(Change::Put(Cow::Borrowed(&value))))
    };
    assert_eq!(put(&mut packed, "$[0]"), Err(TooLarge::Nesting));
    let mut flat = document(&json!([1, 2, "x"]));
    assert_eq!(put(&mut flat, "$.*"), Err(TooLarge::Nesting));
    assert_eq!(text(&flat), r#"[1,2,"x"]"#);
}
