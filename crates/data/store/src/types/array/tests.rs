//! Arrays against a plain map.

use super::*;
use proptest::prelude::*;

type ArrayModel = BTreeMap<u64, Vec<u8>>;

fn texts<'a>(elements: impl Iterator<Item = (u64, PackedValue<'a>)>) -> Vec<(u64, Vec<u8>)> {
    elements.map(|(index, value)| (index, value.to_vec())).collect()
}

/// Indexes of few slices, and some that are far away.
fn index() -> impl Strategy<Value = u64> {
    prop_oneof![4 => 0..300u64, 1 => any::<u64>().prop_map(|index| index.min(INDEX_MAX)), 1 => Just(INDEX_MAX)]
}

fn value() -> impl Strategy<Value = Vec<u8>> {
    prop_oneof![
        4 => (-5..300i64).prop_map(|number| number.to_string().into_bytes()),
        4 => proptest::collection::vec(any::<u8>(), 0..20),
        1 => (0..9000usize).prop_map(|len| vec![b'x'; len]),
    ]
}

proptest! {
    #[test]
    fn an_array_is_a_map_of_numbers(
        steps in proptest::collection::vec((0..4u8, index(), index(), value()), 1..150),
    ) {
        let (mut array, mut model) = (Array::new(), ArrayModel::new());
        for (kind, first, last, value) in steps {
            let range = first.min(last)..=first.max(last);
            if kind > 0 {
                prop_assert_eq!(array.set(first, &value), model.insert(first, value).is_none());
            } else {
                let kept: ArrayModel =
                    model.iter().filter(|(at, _)| !range.contains(at)).map(|(at, text)| (*at, text.clone())).collect();
                prop_assert_eq!(array.remove(range.clone()), (model.len() - kept.len()) as u64);
                model = kept;
            }
            prop_assert_eq!(array.count(), model.len() as u64);
            prop_assert_eq!(array.len(), model.last_key_value().map_or(0, |(index, _)| index + 1));
            prop_assert_eq!(array.get(last).map(|value| value.to_vec()), model.get(&last).cloned());
            let expected: Vec<_> = model.range(range.clone()).map(|(at, text)| (*at, text.clone())).collect();
            prop_assert_eq!(texts(array.range(range.clone())), expected.clone());
            prop_assert_eq!(texts(array.range(range).rev()), expected.into_iter().rev().collect::<Vec<_>>());
        }
    }
}

#[test]
fn insertions_go_on_from_the_last_one() {
    let mut array = Array::new();
    assert_eq!((array.last_insertion(), array.next_insertion()), (None, Some(0)));
    array.seek(10);
    assert_eq!((array.last_insertion(), array.next_insertion()), (Some(9), Some(10)));
    array.seek(0);
    assert_eq!((array.last_insertion(), array.next_insertion()), (None, Some(0)));
    array.seek(INDEX_MAX + 1);
    assert_eq!((array.last_insertion(), array.next_insertion()), (Some(INDEX_MAX), None));
}

fn ring(array: &Array) -> Vec<String> {
    let text = |value: Option<PackedValue<'_>>| {
        value.map_or("-".into(), |value| String::from_utf8_lossy(&value.to_vec()).into_owned())
    };
    array.latest().map(text).collect()
}

#[test]
fn a_ring_keeps_the_latest_elements() {
    let mut array = Array::new();
    let insert = |array: &mut Array, places, value: &str| {
        array.make_ring(places);
        array.insert_in_ring(places, value.as_bytes())
    };
    assert_eq!(["a", "b", "c", "d"].map(|value| insert(&mut array, 3, value)), [0, 1, 2, 0]);
    assert_eq!(ring(&array), ["d", "c", "b"]);
    // A larger ring begins with the oldest.
    assert_eq!(insert(&mut array, 5, "e"), 3);
    assert_eq!(ring(&array), ["e", "d", "c", "b"]);
    assert_eq!((array.get(0).map(|value| value.to_vec()), array.len()), (Some(b"b".to_vec()), 4));
    // A smaller one keeps the latest, and the new one takes the place of the oldest.
    assert_eq!(insert(&mut array, 2, "f"), 0);
    assert_eq!(ring(&array), ["f", "e"]);
}

#[test]
fn the_latest_elements_are_the_last_where_none_was_inserted() {
    let mut array = Array::new();
    assert!(ring(&array).is_empty());
    array.set(0, b"a");
    array.set(2, b"c");
    assert_eq!(ring(&array), ["c", "-", "a"]);
    array.make_ring(1);
    assert_eq!((ring(&array), array.last_insertion()), (vec!["c".to_string()], Some(0)));
}

#[test]
fn memory_is_that_of_the_elements() {
    assert!(size_of::<Array>() <= 40);
    let mut dense = Array::new();
    (0..6400u64).for_each(|index| assert!(dense.set(index, b"12345")));
    assert!(dense.mem_usage() < 6400 * 6, "{}", dense.mem_usage());
    let mut sparse = Array::new();
    (0..100u64).for_each(|number| assert!(sparse.set(number << 50, b"12345")));
    assert!(sparse.mem_usage() < 100 * 110, "{}", sparse.mem_usage());
    dense.remove(0..=INDEX_MAX);
    assert_eq!((dense.mem_usage(), dense.len()), (0, 0));
}
