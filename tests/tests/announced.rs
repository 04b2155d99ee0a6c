//! Behaviour that follows `announce-version`. Replicas and files have the primary's results, whatever their own value is.

use redoubt_tests::TestServer;
use redoubt_tests::client::encode_lines;
use redoubt_tests::data::{TestDir, copy_folder};
use redoubt_tests::replication::{follow, settle};

#[test]
fn only_the_primary_decides_whether_an_emptied_document_stays() {
    for (of_primary, of_others, left) in [("7.4.2", "8.0.0", 4), ("8.0.0", "7.4.2", 1)] {
        let primary = TestServer::ours(&[
            ("announce-version", of_primary),
            ("repl-diskless-sync-delay", "0"),
            ("appendonly", "yes"),
            ("appendfsync", "always"),
        ]);
        let replica = TestServer::ours(&[("announce-version", of_others)]);
        follow(&replica, primary.port);
        let mut client = primary.client();
        let documents = [
            (r#"{"a":1}"#, "$.a"),
            ("[1,2,3,4,5,6,7,8]", "$[*]"),
            (r#"{"a":{"a":1}}"#, "$..a"),
            ("[[1]]", "$[0][0]"),
        ];
        for (key, (text, path)) in documents.iter().enumerate() {
            client.run_all(&[
                &format!("JSON.SET {key} $ '{text}'"),
                &format!("EXPIRE {key} 9000"),
                &format!("JSON.DEL {key} {path}"),
            ]);
        }
        settle(&primary, &replica);
        let folder = TestDir::empty();
        copy_folder(&primary.dir.join("appendonlydir"), &folder.0.join("appendonlydir"));
        let loaded = TestServer::ours(&[
            ("announce-version", of_others),
            ("dir", folder.path()),
            ("appendonly", "yes"),
        ]);
        assert_eq!(
            [&primary, &replica, &loaded].map(|server| server.client().run("DBSIZE").int()),
            [left; 3]
        );
    }
}

#[test]
fn the_json_calls_in_a_file_of_redis_have_one_result() {
    let file = encode_lines(&[
        "JSON.SET kept $ [1]",
        "JSON.DEL kept $[0]",
        "JSON.ARRAPPEND kept $ 2",
        "JSON.SET deleted $ [1]",
        "JSON.DEL deleted $[0]",
        "JSON.SET deleted $ [3] NX",
        "JSON.SET lenient $ 2031-05-17",
    ]);
    for version in ["7.4.2", "8.8.0"] {
        let folder = TestDir::with("appendonly.aof", &file);
        let server =
            TestServer::ours(&[("announce-version", version), ("dir", folder.path()), ("appendonly", "yes")]);
        let texts = ["kept", "deleted", "lenient"].map(|key| server.client().call(&["JSON.GET", key]).text());
        assert_eq!(texts, ["[2]", "[3]", "2031"]);
    }
}

#[test]
fn the_default_scorer_is_that_of_the_announced_version() {
    let server = TestServer::ours(&[]);
    let mut client = server.client();
    client.run_all(&["FT.CREATE i SCHEMA t TEXT", "HSET a t 'red red fox'", "HSET b t fox"]);
    let mut before = None;
    for (setting, scorer) in [
        ("announce-version 7.4.2", "TFIDF"),
        ("announce-version 8.0.0", "BM25STD"),
        ("search-default-scorer dismax", "DISMAX"),
    ] {
        client.run(&format!("CONFIG SET {setting}"));
        let found = client.run("FT.SEARCH i fox WITHSCORES");
        assert_eq!(found, client.run(&format!("FT.SEARCH i fox WITHSCORES SCORER {scorer}")));
        assert_ne!(before.replace(found.clone()), Some(found));
    }
}
