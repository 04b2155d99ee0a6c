//! The cargo features: each part works where it is built in, and gives an error that names its feature where it is left out.

use crate::common::{LOCAL, config_of, connect};
use redoubt_server::Server;

#[test]
fn a_part_works_or_names_its_feature() {
    let server = Server::builder().config(config_of(&[LOCAL])).start().expect("a free port");
    let mut client = connect(&server);
    for (feature, is_built, call) in [
        ("scripts", cfg!(feature = "scripts"), "EVAL 'return 1' 0"),
        ("scripts", cfg!(feature = "scripts"), "SCRIPT LOAD 'return 1'"),
        (
            "scripts",
            cfg!(feature = "scripts"),
            r##"FUNCTION LOAD "#!lua name=l\nredis.register_function('f', function() end)""##,
        ),
        ("search", cfg!(feature = "search"), "FT.CREATE index SCHEMA title TEXT"),
    ] {
        let reply = client.line(call);
        assert_eq!(reply.is_error(), !is_built, "{call}: {reply}");
        assert!(is_built || reply.text().contains(&format!("feature '{feature}'")), "{call}: {reply}");
    }
    client.run_all(&["HSET k title hello", "INFO everything", "FLUSHALL"]);

    let files =
        [("tls-cert-file", "/no/such.crt"), ("tls-key-file", "/no/such.key"), ("tls-replication", "yes")];
    let refused =
        Server::builder().config(config_of(&[LOCAL, &files])).start().err().expect("no start without TLS");
    let why = if cfg!(feature = "tls") { "/no/such.crt" } else { "feature 'tls'" };
    assert!(refused.to_string().contains(why), "{refused}");
}
