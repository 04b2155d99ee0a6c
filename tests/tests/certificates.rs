//! Certificates and keys of all kinds that Redis accepts, with redis-cli as the client.

use crate::tls::start;
use redoubt_tests::certificates::{TestCertificates, cli};
use redoubt_tests::process::printed;
use redoubt_tests::wait::{number, until};
use redoubt_tests::{ServerKind, TestServer};

fn has_cli() -> bool {
    ServerKind::Redis7.program().is_some()
}

/// Has redis-cli ask with the certificate `name`.
fn ping(files: &TestCertificates, port: u16, name: &str) -> String {
    let own = [files.text(&format!("{name}.crt")), files.text(&format!("{name}.key"))];
    printed(&cli(files, port, &["--cert", &own[0], "--key", &own[1]], &["PING"]))
}

const RSA: &str = "RSA -pkeyopt rsa_keygen_bits:2048";
const P521: &str = "EC -pkeyopt ec_paramgen_curve:P-521";
/// To make such a key takes half a minute.
const RSA_8192: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/data/rsa-8192.key");

/// Makes a certificate that the authority has signed, for a new key of this kind or the one in this file. Without extensions it is of
/// version 1.
fn make(files: &TestCertificates, name: &str, key: &str, extensions: &str) {
    if key.starts_with('/') {
        std::fs::copy(key, files.path(&format!("{name}.key"))).unwrap();
    } else {
        files.openssl(&format!("genpkey -algorithm {key} -out {name}.key"));
    }
    files.openssl(&format!("req -new -key {name}.key -subj /CN={name} -out {name}.csr"));
    files.openssl(&format!(
        "x509 -req -in {name}.csr -CA ca.crt -CAkey ca.key -CAcreateserial -days 20{extensions} -out {name}.crt"
    ));
}

#[test]
fn certificates_of_all_kinds_are_taken_from_clients_and_shown_to_them() {
    if !has_cli() {
        return;
    }
    let Some(files) = TestCertificates::new() else { return };
    std::fs::write(files.path("authority"), "basicConstraints=critical,CA:TRUE").unwrap();
    for (name, key, extensions) in [
        ("old", RSA, ""),
        ("curve", P521, " -extfile names"),
        ("old-curve", P521, ""),
        ("large", RSA_8192, " -extfile names"),
        ("signer", RSA, " -extfile authority"),
    ] {
        make(&files, name, key, extensions);
        let own = ["crt", "key"].map(|ending| files.text(&format!("{name}.{ending}")));
        let (server, port) = start(&files, &[("tls-cert-file", &own[0]), ("tls-key-file", &own[1])]);
        assert_eq!(ping(&files, port, name), "PONG", "{name}\n{}", server.log());
        for version in ["TLSv1.2", "TLSv1.3"] {
            assert_eq!(server.client().call(&["CONFIG", "SET", "tls-protocols", version]).text(), "OK");
            assert_eq!(ping(&files, port, name), "PONG", "{name} with {version}\n{}", server.log());
        }
    }
    // Those of others are not.
    let strangers = TestCertificates::new().unwrap();
    std::fs::copy(files.path("authority"), strangers.path("authority")).unwrap();
    make(&strangers, "old", RSA, "");
    make(&strangers, "signer", RSA, " -extfile authority");
    std::fs::copy(files.path("ca.crt"), strangers.path("ca.crt")).unwrap();
    let (server, port) = start(&files, &[]);
    for name in ["old", "signer"] {
        assert_ne!(ping(&strangers, port, name), "PONG", "{name}");
    }
    until("the log says why", || server.log().contains("Error accepting a client connection: "));
}

/// As many make it for a trial, and keep it.
#[test]
fn one_certificate_may_be_for_everything() {
    if !has_cli() {
        return;
    }
    let Some(files) = TestCertificates::new() else { return };
    let own = [files.text("ca.crt"), files.text("ca.key")];
    let (server, port) = start(&files, &[("tls-cert-file", &own[0]), ("tls-key-file", &own[1])]);
    assert_eq!(ping(&files, port, "ca"), "PONG", "{}", server.log());
    assert_ne!(printed(&cli(&files, port, &[], &["PING"])), "PONG");
    until("the log says why", || server.log().contains("Error accepting a client connection: "));
    // Replicas show it to their primary, too.
    let of = format!("127.0.0.1 {port}");
    let options = [
        ("tls-cert-file", own[0].as_str()),
        ("tls-key-file", &own[1]),
        ("tls-ca-cert-file", &own[0]),
        ("tls-replication", "yes"),
        ("replicaof", &of),
    ];
    let replica = TestServer::ours(&options);
    until("it follows", || {
        replica.client().line("INFO replication").text().contains("master_link_status:up")
    });
}

#[test]
fn keys_may_be_encrypted_in_every_form() {
    let Some(files) = TestCertificates::new() else { return };
    make(&files, "e", "EC -pkeyopt ec_paramgen_curve:P-256", "");
    let server = ("server.crt", "rsa -traditional -in server.key");
    for (certificate, command) in [
        (server.0, format!("{} -aes256", server.1)),
        (server.0, format!("{} -aes128", server.1)),
        (server.0, format!("{} -des3", server.1)),
        ("e.crt", "ec -in e.key -aes192".to_owned()),
        (server.0, "pkcs8 -topk8 -v2 aes256 -v2prf hmacWithSHA1 -in server.key".to_owned()),
        (server.0, "pkcs8 -topk8 -v2 des3 -in server.key".to_owned()),
    ] {
        files.openssl(&format!("{command} -passout pass:secret -out locked.key"));
        let own = [files.text(certificate), files.text("locked.key")];
        let options =
            [("tls-cert-file", &*own[0]), ("tls-key-file", &*own[1]), ("tls-key-file-pass", "secret")];
        let (server, _) = start(&files, &options);
        assert_eq!(server.client().line("PING").text(), "PONG", "{command}");
        // Some wrong passwords give a valid padding. PKCS #8 takes too long for each try.
        let (mut client, tries) = (server.client(), if command.starts_with("pkcs8") { 1 } else { 500 });
        for wrong in 0..tries {
            let refused = client.line(&format!("CONFIG SET tls-key-file-pass wrong{wrong}"));
            assert!(refused.text().contains("does not open it"), "{command}: {refused}");
        }
    }
}

#[test]
fn the_folder_of_authorities_may_have_other_files() {
    if !has_cli() {
        return;
    }
    let Some(files) = TestCertificates::new() else { return };
    // It has keys, requests, and the file with the names.
    let folder = files.0.path().to_owned();
    let (server, port) = start(&files, &[("tls-ca-cert-file", ""), ("tls-ca-cert-dir", &folder)]);
    assert_eq!(ping(&files, port, "client"), "PONG", "{}", server.log());
    // That leaves the time of the folder as it is.
    std::fs::write(files.path("ca.crt"), std::fs::read(files.path("ca.crt")).unwrap()).unwrap();
    until("a file that is overwritten is read again", || server.log().contains("that is in the files now"));
}

/// A node takes TLS on its ordinary port without a setting that turns it on.
#[test]
fn a_certificate_that_cannot_be_used_does_not_replace_one_that_no_port_is_set_for() {
    let Some(files) = TestCertificates::new() else { return };
    let [certificate, key, authority] = ["server.crt", "server.key", "ca.crt"].map(|name| files.text(name));
    let options =
        [("tls-cert-file", &*certificate), ("tls-key-file", &key), ("tls-ca-cert-file", &authority)];
    let deployment = redoubt_tests::deployment::TestDeployment::start(1, &options);
    let server = &deployment.nodes[0];
    std::fs::write(files.path("server.crt"), "no certificate").unwrap();
    until("that is said", || server.log().contains("goes on with the old certificate"));
    assert!(number(server, "server", "tls_server_cert_expires_in_seconds") > 0);
}

/// A certificate that is renewed too late does no harm before it has to, and those for other servers are read again as well.
#[test]
fn an_expired_certificate_does_not_replace_a_good_one() {
    let Some(files) = TestCertificates::new() else { return };
    let own = ["client.crt", "client.key"].map(|name| files.text(name));
    let (server, _) = start(&files, &[("tls-client-cert-file", &own[0]), ("tls-client-key-file", &own[1])]);
    let expires = || number(&server, "server", "tls_server_cert_expires_in_seconds");
    let before = expires();
    for name in ["server", "client"] {
        let good = std::fs::read(files.path(&format!("{name}.crt"))).unwrap();
        files.openssl(&format!(
            "x509 -req -in {name}.csr -CA ca.crt -CAkey ca.key -CAcreateserial -days -1 -out expired.crt"
        ));
        std::fs::rename(files.path("expired.crt"), files.path(&format!("{name}.crt"))).unwrap();
        let said = || server.log().matches("has expired").count();
        let wanted = if name == "server" { 1 } else { 2 };
        until("that is said", || said() >= wanted);
        assert!(expires() > before - 86_400);
        std::fs::write(files.path(&format!("{name}.crt")), good).unwrap();
        until("the good one is back", || {
            server.log().matches("use the certificate that is in the files now").count() >= wanted
        });
    }
}

#[test]
fn ciphers_are_those_of_the_settings() {
    if !has_cli() {
        return;
    }
    let Some(files) = TestCertificates::new() else { return };
    let (server, port) = start(&files, &[("tls-auth-clients", "no"), ("tls-protocols", "TLSv1.2")]);
    let set = |name: &str, value: &str| server.client().call(&["CONFIG", "SET", name, value]).text();
    let with = |ciphers: &str| printed(&cli(&files, port, &["--tls-ciphers", ciphers], &["PING"]));
    assert_eq!(set("tls-ciphers", "DEFAULT:!AES256"), "OK");
    assert_ne!(with("ECDHE-RSA-AES256-GCM-SHA384"), "PONG");
    assert_eq!(with("ECDHE-RSA-AES128-GCM-SHA256"), "PONG");
    assert!(set("tls-ciphers", "AES128-SHA").contains("none of the ciphers"));
    assert_eq!(set("tls-prefer-server-ciphers", "yes"), "OK");
    assert_eq!(set("tls-session-cache-size", "0"), "OK");
    assert_eq!(with("DEFAULT"), "PONG");
}
