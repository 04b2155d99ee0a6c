//! Sets against exact searches and a plain map.

use super::*;
use proptest::prelude::*;

const EFFORT: usize = 200;

fn shape(quantization: Quantization) -> Shape {
    Shape { dimensions: 32, quantization, links: 16 }
}

/// A vector near one of some directions, as embeddings are.
fn vector(rng: &mut fastrand::Rng) -> Vec<f32> {
    let mut direction = fastrand::Rng::with_seed(rng.u64(..20));
    (0..32).map(|_| direction.f32() - 0.5 + (rng.f32() - 0.5) * 0.6).collect()
}

fn filled(count: usize, quantization: Quantization) -> VectorSet {
    let (mut set, mut rng) = (VectorSet::new(shape(quantization), None), fastrand::Rng::with_seed(1));
    for number in 0..count {
        let query = set.query(&vector(&mut rng)).expect("the length is right");
        assert!(set.add(format!("element:{number}").as_bytes(), &query, EFFORT));
    }
    set
}

/// Share of the ten nearest elements that searches find.
fn recall(set: &VectorSet) -> f64 {
    let mut rng = fastrand::Rng::with_seed(2);
    let mut found = 0;
    for _ in 0..100 {
        let query = set.query(&vector(&mut rng)).expect("the length is right");
        let exact = set.nearest_of_all(&query, 10, None);
        let near = set.nearest(&query, &Search { count: 10, effort: 100, filter: None });
        assert!(near.is_sorted() && near.len() == 10);
        found += near.iter().filter(|near| near.distance() <= exact[9].distance()).count();
    }
    found as f64 / 1000.0
}

#[test]
fn searches_find_what_is_near_also_when_many_have_gone() {
    for quantization in [Quantization::Floats, Quantization::Bytes, Quantization::Bits] {
        let mut set = filled(3000, quantization);
        assert!(set.graph.is_sound() && recall(&set) > 0.95, "{quantization:?}: {}", recall(&set));
        for number in (0..3000).filter(|number| number % 5 != 0) {
            assert!(set.remove(format!("element:{number}").as_bytes()));
        }
        assert_eq!(set.len(), 600);
        assert!(set.graph.is_sound() && recall(&set) > 0.95, "{quantization:?}: {}", recall(&set));
        (0..3000).step_by(5).for_each(|number| assert!(set.remove(format!("element:{number}").as_bytes())));
        assert!(set.is_empty() && set.mem_usage() < 200_000);
    }
}

#[test]
fn filters_choose_among_the_near_ones() {
    let mut set = filled(1000, Quantization::Bytes);
    for element in 0..1000 {
        let number: usize = str::from_utf8(&set.name(element)[8..]).unwrap().parse().unwrap();
        set.set_attributes(element, format!("{{\"rest\":{}}}", number % 10).as_bytes());
    }
    let filter = Filter::parse(b".rest == 3").expect("an expression");
    let query = set.vector(7);
    let exact = set.nearest_of_all(&query, 10, Some(&filter));
    assert!(exact.iter().all(|near| set.name(near.element()).ends_with(b"3")));
    let near = set.nearest(&query, &Search { count: 10, effort: 100, filter: Some((&filter, 1000)) });
    assert!(near.iter().filter(|near| exact.contains(near)).count() >= 9);
    let hurried = set.nearest(&query, &Search { count: 10, effort: 100, filter: Some((&filter, 5)) });
    assert!(hurried.len() < 10, "it looks at no more than it may");
}

#[test]
fn files_have_the_same_set() {
    let mut set = filled(500, Quantization::Bytes);
    set.set_attributes(3, b"{}");
    set.remove(b"element:100");
    let read = |elements: &[Element]| {
        let mut records = Records::new(set.shape(), None);
        elements.iter().all(|element| records.add(element)).then(|| records.finish()).flatten()
    };
    let elements: Vec<Element> = (0..set.len() as u32).map(|element| set.element(element)).collect();
    let again = read(&elements).expect("it was written just now");
    assert!(again.graph.is_sound() && (0..499).all(|element| again.element(element) == set.element(element)));
    let query = set.vector(5);
    let search = Search { count: 20, effort: 100, filter: None };
    assert_eq!(again.nearest(&query, &search), set.nearest(&query, &search));
    let broken: [fn(&mut Vec<Element>); 6] = [
        |elements| drop(elements.pop()),
        |elements| elements[3].levels[0].truncate(2),
        |elements| elements[3].levels[0][0] = 4,
        |elements| elements[3].id = 1,
        |elements| elements[3].name = elements[4].name.clone(),
        |elements| elements[3].levels[0] = vec![1; 1000],
    ];
    for (number, breaks) in broken.iter().enumerate() {
        let mut elements = elements.clone();
        breaks(&mut elements);
        assert!(read(&elements).is_none(), "{number}");
    }
}

#[test]
fn replicas_have_the_same_graph() {
    let (first, second) = (filled(300, Quantization::Bytes), filled(300, Quantization::Bytes));
    assert!((0..300).all(|element| first.element(element) == second.element(element)));
}

proptest! {
    #[test]
    fn a_set_is_a_map_of_names(steps in prop::collection::vec((0u8..60, 0u8..4, any::<u32>()), 0..300)) {
        let mut set = VectorSet::new(Shape { links: 4, ..shape(Quantization::Bytes) }, None);
        let mut model: std::collections::BTreeMap<String, (u32, Vec<u8>)> = Default::default();
        for (name, step, seed) in steps {
            let name = name.to_string();
            match step {
                0 => prop_assert_eq!(set.remove(name.as_bytes()), model.remove(&name).is_some()),
                1 => if let Some(element) = set.find(name.as_bytes()) {
                    let attributes = if seed % 3 == 0 { Vec::new() } else { seed.to_string().into_bytes() };
                    set.set_attributes(element, &attributes);
                    model.get_mut(&name).expect("it is in both").1 = attributes;
                },
                _ => {
                    let query = set.query(&vector(&mut fastrand::Rng::with_seed(seed.into()))).expect("it fits");
                    let is_new = set.add(name.as_bytes(), &query, 20);
                    prop_assert_eq!(is_new, !model.contains_key(&name));
                    model.entry(name).or_default().0 = seed;
                }
            }
        }
        prop_assert!(set.graph.is_sound());
        let names: Vec<&[u8]> = set.names(Bound::Unbounded, Bound::Unbounded).collect();
        prop_assert!(names.into_iter().eq(model.keys().map(String::as_bytes)));
        let texts = model.iter().map(|(name, (_, attributes))| name.len() + attributes.len()).sum::<usize>();
        prop_assert_eq!(set.text_bytes, texts);
        let described = model.values().filter(|(_, attributes)| !attributes.is_empty()).count();
        prop_assert_eq!(set.attribute_count(), described);
        for (name, (seed, attributes)) in &model {
            let element = set.find(name.as_bytes()).expect("it is in both");
            let query = set.query(&vector(&mut fastrand::Rng::with_seed((*seed).into()))).expect("it fits");
            prop_assert!(set.name(element) == name.as_bytes() && set.vector(element) == query);
            prop_assert_eq!(set.attributes(element).unwrap_or_default(), &attributes[..]);
        }
    }
}
