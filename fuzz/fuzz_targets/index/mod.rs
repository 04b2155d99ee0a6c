//! A small search index over JSON documents, with a field of each kind.

use redoubt_budget::CallBudget;
use redoubt_resp::{Reply, ReplyScanner};
use redoubt_store::json::Document;
use redoubt_store::search::{
    Catalog, CatalogChange, ChangeKind, DocumentReader, DocumentRef, IndexedKey, SearchIndex, SearchKind,
    SearchRequest, SearchScope,
};
use std::sync::{Arc, LazyLock};

const DEFINITION: &str = "i ON JSON SCHEMA $.x AS x TEXT SORTABLE $.t AS t TAG INDEXMISSING $.n AS n NUMERIC $.g AS g GEO \
    $.e AS e VECTOR HNSW 6 TYPE FLOAT32 DIM 1 DISTANCE_METRIC L2";
const DOCUMENTS: [&str; 3] = [
    r#"{"x":"aa bb aa running","t":["aa","b b"],"n":2,"g":"1,2","e":[1]}"#,
    r#"{"x":"İß é,a","t":"cc","n":-1e308,"e":[3e38]}"#,
    r#"{"x":""}"#,
];

static INDEX: LazyLock<Arc<SearchIndex>> = LazyLock::new(|| {
    let arguments: Vec<&[u8]> = DEFINITION.split(' ').map(str::as_bytes).collect();
    let change = CatalogChange { kind: ChangeKind::Create, arguments: &arguments };
    let index = Catalog::default().apply(change, &|_| Ok(())).ok().flatten().expect("a definition");
    for name in [[0], [1], [2]] {
        let key = IndexedKey { name: &name, slot: 0, expire_ms: None, written: None };
        Documents.read(&name, &mut |document| index.update(key, Some(document)));
    }
    index
});

/// Reads the document whose number is the only byte of its key.
struct Documents;

impl DocumentReader for Documents {
    fn read(&mut self, key: &[u8], visit: &mut dyn FnMut(DocumentRef<'_>)) {
        let document = Document::parse(DOCUMENTS[usize::from(key[0])].as_bytes()).expect("a document");
        visit(DocumentRef::Json(document.root()));
    }
}

/// Runs a call with these arguments behind the name of the index, and checks that it gets an error or exactly one reply.
pub(crate) fn check(kind: SearchKind, arguments: &[&[u8]]) {
    let scope = SearchScope {
        now_ms: 0,
        is_hidden: &|_| false,
        elapsed_ms: &|| 0.0,
        is_cancelled: &|| false,
        bytes_max: 16 << 20,
        budget_ns: 100_000_000,
        threads: 1,
        yields: false,
    };
    let arguments = [arguments, &[b"PARAMS", b"2", b"v", b"0000"]].concat();
    let Ok(request) = SearchRequest::parse(kind, &INDEX.schema(), &arguments) else { return };
    assert!(
        request.explain(&INDEX.schema(), &CallBudget::unlimited()).is_ok_and(|text| text.ends_with('\n'))
    );
    let (hits, mut out) = (request.run(&INDEX, &scope, &mut Documents, false), Vec::new());
    if hits.and_then(|hits| request.reply(hits, &scope, &mut Reply::new(&mut out, false))).is_ok() {
        assert_eq!(ReplyScanner::default().next(&out), Ok(Some(out.len())));
    }
}
