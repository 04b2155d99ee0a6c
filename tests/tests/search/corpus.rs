//! Random documents and queries.

use fastrand::Rng;
use redoubt_tests::{TestClient, TestReply};

const WORDS: [&str; 20] = [
    "run", "running", "runs", "dog", "dogs", "Cat", "cats", "house", "houses", "horse", "quick", "quickly",
    "red", "read", "reader", "tree", "blue", "a_b", "42", "jumped",
];
const TAGS: [&str; 6] = ["red", "Green", "grey", "dark blue", "x-1", "7"];

/// Sends a call that must succeed.
#[track_caller]
pub(super) fn run(client: &mut TestClient, line: &str) -> TestReply {
    let reply = client.line(line);
    assert!(!reply.is_error(), "{line}: {reply}");
    reply
}

/// Creates the index `h` over hashes and the index `j` over JSON, with the same fields.
pub(super) fn create(client: &mut TestClient, algorithm: &str) {
    let vector = format!("VECTOR {algorithm} 6 TYPE FLOAT32 DIM 4 DISTANCE_METRIC L2");
    let fields = [
        ("title", "TEXT WEIGHT 2"),
        ("body", "TEXT"),
        ("tag", "TAG SEPARATOR , INDEXMISSING"),
        ("n", "NUMERIC SORTABLE"),
        ("id", "NUMERIC"),
        ("at", "GEO"),
        ("v", &vector),
    ];
    for (name, kind, root) in [("h", "HASH", ""), ("j", "JSON", "$.")] {
        let schema = fields.map(|(field, kind)| format!("{root}{field} AS {field} {kind}")).join(" ");
        run(client, &format!("FT.CREATE {name} ON {kind} PREFIX 1 {name}: SCHEMA {schema}"));
    }
}

fn vector(rng: &mut Rng) -> [f32; 4] {
    // Their squares add up without rounding.
    [(); 4].map(|()| rng.i32(-1000..1000) as f32)
}

fn blob(vector: [f32; 4]) -> String {
    vector.iter().flat_map(|number| number.to_le_bytes()).map(|byte| format!("\\x{byte:02x}")).collect()
}

/// Returns the calls that write the hash and the JSON document of a number.
pub(super) fn document(rng: &mut Rng, id: u32) -> [String; 2] {
    let mut text = |most| -> String {
        (0..rng.usize(1..most))
            .flat_map(|_| [rng.choice(WORDS).unwrap(), rng.choice([" ", " ", ", ", " the ", "-"]).unwrap()])
            .collect()
    };
    let mut texts = vec![("title", text(4)), ("body", text(12))];
    texts.push(("tag", rng.choose_multiple(TAGS, 1 + id as usize % 2).join(",")));
    texts.push(("at", format!("{:.3},{:.3}", 10.0 + rng.f64(), 50.0 + rng.f64())));
    texts.retain(|(name, _)| *name == "body" || rng.u32(..6) > 0);
    let (n, vector) = (f64::from(rng.i32(-20..60)) / 2.0, vector(rng));
    let pairs: String = texts.iter().map(|(name, text)| format!(" {name} \"{text}\"")).collect();
    let members: String = texts.iter().map(|(name, text)| format!(",\"{name}\":\"{text}\"")).collect();
    [
        format!("HSET h:{id} id {id} n {n} v \"{}\"{pairs}", blob(vector)),
        format!("JSON.SET j:{id} $ '{{\"id\":{id},\"n\":{n},\"v\":{vector:?}{members}}}'"),
    ]
}

/// Writes the documents of these numbers, which are the same on every server.
pub(super) fn fill(client: &mut TestClient, ids: std::ops::Range<u32>) {
    ids.flat_map(|id| document(&mut Rng::with_seed(id.into()), id)).for_each(|line| drop(run(client, &line)));
}

/// Returns a condition on the fields.
pub(super) fn clause(rng: &mut Rng, depth: u32) -> String {
    let [word, other] = [(); 2].map(|()| rng.choice(WORDS).unwrap());
    let [tag, more] = rng
        .choose_multiple(TAGS, 2)
        .iter()
        .map(|tag| tag.replace('-', "\\-"))
        .collect::<Vec<_>>()
        .try_into()
        .unwrap();
    match rng.u32(..if depth == 0 { 11 } else { 24 }) {
        0 => format!("@title:({word})"),
        1 if word != other => format!("\"{word} {other}\""),
        2 => rng
            .choice(["ru*", "ho*", "rea*", "*se", "*ic*", "%hose%", "%%red%%", "@tag:{gr*}"])
            .unwrap()
            .into(),
        3 => format!("@tag:{{{tag}}}"),
        4 => format!("@tag:{{{tag} | {more}}}"),
        5 => format!("@n:[{} ({}]", rng.i32(-10..10), rng.i32(5..30)),
        6 => format!("@n:[({} +inf]", rng.i32(-10..30)),
        7 => format!("@at:[10.5 50.5 {} km]", rng.u32(5..60)),
        8 => "ismissing(@tag)".into(),
        11..15 => format!("({}) ({})", clause(rng, depth - 1), clause(rng, depth - 1)),
        15..19 => format!("({}) | ({})", clause(rng, depth - 1), clause(rng, depth - 1)),
        // Redis loses one of its last documents where a word is excluded from a single field.
        19..22 => format!("({}) -({})", clause(rng, depth - 1), clause(rng, 0).replace("@title:", "")),
        22.. => format!("({}) ~({word})", clause(rng, depth - 1)),
        _ => word.into(),
    }
}

/// Returns a call whose reply depends neither on scores nor on the order of writes.
pub(super) fn query(rng: &mut Rng) -> String {
    let (index, filter) = (rng.choice(["h", "j"]).unwrap(), clause(rng, 2));
    let call = match rng.u32(..10) {
        0 => format!("SEARCH {index} '({filter})=>[KNN 7 @v $v AS d]' SORTBY d RETURN 2 d title LIMIT 1 5"),
        // Redis sometimes loses the distance, or the whole document, beside a negation.
        1 => format!(
            "SEARCH {index} '@v:[VECTOR_RANGE 600000 $v] ({})' SORTBY id RETURN 1 n",
            filter.replace(") -(", ") (")
        ),
        2 => format!(
            "AGGREGATE {index} '{filter}' GROUPBY 1 @n REDUCE COUNT 0 AS c REDUCE AVG 1 @id AS a APPLY '@a * 2 - @c' AS x SORTBY 2 @n DESC"
        ),
        3 => format!("SEARCH {index} '{filter}' SORTBY id DESC RETURN 3 n tag body LIMIT {} 4", rng.u32(..9)),
        // Beside these options Redis can lose all matches of a phrase, and some of a union whose parts have negations.
        4 | 5 if filter.contains('"') || (filter.contains(") | (") && filter.contains(") -(")) => {
            format!("SEARCH {index} '{filter}' SORTBY id NOCONTENT")
        }
        4 => format!(
            "SEARCH {index} '{filter}' SORTBY id NOCONTENT FILTER n ({} 25 GEOFILTER at 10.5 50.5 40 km",
            rng.i32(-10..20)
        ),
        5 => {
            let keys: String = (0..40).map(|at| format!(" {index}:{}", 8 * at + rng.u32(..8))).collect();
            format!("SEARCH {index} '{filter}' SORTBY id NOCONTENT INKEYS 40{keys}")
        }
        6 => format!(
            "AGGREGATE {index} '{filter}' LOAD 1 @id APPLY '@id * 1234567' AS t APPLY 'format(\"%s %s\", timefmt(month(@t)), dayofyear(@t))' AS d GROUPBY 1 @d REDUCE MAX 1 @t AS m SORTBY 2 @m DESC"
        ),
        7 => format!("SEARCH h {} SORTBY id HIGHLIGHT RETURN 2 title body", rng.choice(WORDS).unwrap()),
        _ => format!("SEARCH {index} '{filter}' SORTBY id NOCONTENT LIMIT 0 1000"),
    };
    format!("FT.{call} DIALECT 2 PARAMS 2 v \"{}\"", blob(vector(rng)))
}

/// Checks that two servers give the same answers to random queries.
#[track_caller]
pub(super) fn compare(one: &mut TestClient, other: &mut TestClient, rng: &mut Rng, count: usize) {
    for line in (0..count).map(|_| query(rng)) {
        assert_eq!(run(one, &line).to_string(), run(other, &line).to_string(), "{line}");
    }
}

/// Returns the number of documents that a search finds in an index.
#[track_caller]
pub(super) fn count(client: &mut TestClient, index: &str) -> i64 {
    run(client, &format!("FT.SEARCH {index} * LIMIT 0 0")).list()[0].int()
}

/// Returns a value of FT.INFO.
pub(super) fn info(client: &mut TestClient, index: &str, name: &str) -> TestReply {
    run(client, &format!("FT.INFO {index}")).list().chunks(2).find(|pair| pair[0].text() == name).unwrap()[1]
        .clone()
}
