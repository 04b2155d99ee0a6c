//! Backups to a local mock of S3 and STS that has the dialects and the passing failures of real stores.

use base64ct::{Base64, Encoding};
use md5::{Digest, Md5};
use redoubt_tests::TestServer;
use redoubt_tests::data::TestDir;
use redoubt_tests::process::printed;
use redoubt_tests::server::our_program;
use std::collections::{BTreeMap, BTreeSet};
use std::io::{BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::process::Command;

/// Fails the first attempt of each request with `fault`, and cuts each download short that has no range. As with Object Lock, each
/// upload needs its checksum.
#[derive(Default)]
struct MockStore {
    fault: (u16, &'static str),
    namespace: &'static str,
    objects: BTreeMap<String, Vec<u8>>,
    failed: BTreeSet<String>,
}

impl MockStore {
    fn answer(&mut self, method: &str, target: &str, body: Vec<u8>) -> (u16, Vec<u8>) {
        let xml = |root: &str, inner: &str| {
            (200, format!("\n <?xml version='1.0'?><{root}{}>{inner}</{root}>", self.namespace).into_bytes())
        };
        let error = |(status, code): (u16, &str)| {
            (
                status,
                format!(
                    "<Error><Code>{code}</Code><Message>ask the owner\nabout {}</Message></Error>",
                    target.replace('&', "&amp;")
                )
                .into_bytes(),
            )
        };
        let (path, query) = target.split_once('?').unwrap_or((target, ""));
        let key = path.trim_start_matches("/bucket/").to_owned();
        if (self.fault.0 != 200 || method == "POST")
            && self.failed.insert(format!("{method} {key} {}", body.len()))
        {
            return error(self.fault);
        }
        match method {
            "POST" if path == "/" && body.ends_with(b"WebIdentityToken=pod-token") => xml(
                "AssumeRoleWithWebIdentityResponse",
                "<AccessKeyId>a</AccessKeyId><SecretAccessKey>b</SecretAccessKey><SessionToken>granted</SessionToken>",
            ),
            _ if !query.contains("X-Amz-Security-Token=granted") => error((403, "AccessDenied")),
            "GET" if key.is_empty() => {
                let keys = Vec::from_iter(
                    self.objects
                        .keys()
                        .map(|key| format!("<Contents><Key>{}</Key></Contents>", key.replace('/', "%2F"))),
                );
                xml("ListBucketResult", &format!("<EncodingType>url</EncodingType>{}", keys.concat()))
            }
            "GET" => (200, self.objects[&key].clone()),
            "POST" if body.is_empty() && self.namespace.is_empty() => {
                xml("InitiateMultipartUpload", "<UploadId>1</UploadId>")
            }
            "POST" if body.is_empty() => xml("InitiateMultipartUploadResult", "<UploadId>1</UploadId>"),
            "POST" => xml("CompleteMultipartUploadResult", ""),
            _ => {
                self.objects.entry(key).or_default().extend(body);
                (200, Vec::new())
            }
        }
    }

    fn serve(&mut self, mut stream: &TcpStream) {
        let mut reader = BufReader::new(stream);
        let head =
            Vec::from_iter(reader.by_ref().lines().map(Result::unwrap).take_while(|line| !line.is_empty()));
        let number = |start: &str| {
            head.iter().find_map(|line| {
                line.to_lowercase().strip_prefix(start)?.trim_end_matches('-').parse::<usize>().ok()
            })
        };
        let mut body = vec![0; number("content-length: ").unwrap_or(0)];
        reader.read_exact(&mut body).unwrap();
        let words = Vec::from_iter(head[0].split(' '));
        let checksum = Base64::encode_string(&Md5::digest(&body));
        let is_checksum = |line: &String| {
            line.split_once(": ")
                .is_some_and(|(name, value)| name.eq_ignore_ascii_case("content-md5") && value == checksum)
        };
        let (mut status, mut body) = match words[0] {
            "PUT" if !head.iter().any(is_checksum) => {
                (400, b"<Error><Code>InvalidRequest</Code></Error>".into())
            }
            method => self.answer(method, words[1], body),
        };
        let range = number("range: bytes=");
        // The store without a namespace ignores ranges.
        if let Some(from) = range.filter(|_| !self.namespace.is_empty()) {
            (status, body) = (206, body.split_off(from));
        }
        let sent = if range.is_none() && body.starts_with(b"REDIS") { body.len() / 2 } else { body.len() };
        write!(
            stream,
            "HTTP/1.1 {status} X\r\nConnection: close\r\nETag: \"1\"\r\nContent-Length: {}\r\n\r\n",
            body.len()
        )
        .unwrap();
        // The client may need only the beginning.
        let _ = stream.write_all(&body[..sent]);
    }
}

#[test]
fn backups_outlast_passing_failures_and_log_in_with_a_token() {
    let (server, folder) = (TestServer::ours(&[]), TestDir::empty());
    // Random bytes do not compress, so the backup is uploaded in parts.
    let mut large = vec![0; 17_000_001];
    fastrand::Rng::with_seed(1).fill(&mut large);
    assert!(!server.client().call(&[&b"SET"[..], b"large", &large]).is_error());
    let google = " xmlns='http://doc.s3.amazonaws.com/2006-03-01'";
    for (fault, namespace) in
        [((429, "TooManyRequests"), google), ((400, "RequestTimeout"), ""), ((200, "InternalError"), google)]
    {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let endpoint = format!("http://{}", listener.local_addr().unwrap());
        let mut store = MockStore { fault, namespace, ..MockStore::default() };
        std::thread::spawn(move || listener.incoming().for_each(|stream| store.serve(&stream.unwrap())));
        let run = |words: &str, token: &str| {
            let mut command = Command::new(our_program());
            command
                .args(words.split(' '))
                .arg(format!("redis://{}", server.address()))
                .arg("s3://bucket/db")
                .env_clear();
            command.envs([
                ("AWS_ENDPOINT_URL", &*endpoint),
                ("AWS_ROLE_ARN", "role"),
                ("TMPDIR", folder.path()),
            ]);
            let output =
                command.env("AWS_WEB_IDENTITY_TOKEN_FILE", folder.file("token", token)).output().unwrap();
            if output.status.success() { Ok(()) } else { Err(printed(&output)) }
        };
        run("backup --keep 1 --from", "pod-token\n").unwrap();
        server.client().run("FLUSHALL");
        let refusal = run("restore --to", "old-token").unwrap_err();
        assert!(
            refusal.contains("AccessDenied") && !refusal.contains("again") && !refusal.contains("old-token"),
            "{refusal}"
        );
        assert!(refusal.contains("(ask the owner about /)"), "{refusal}");
        run("restore --to", "pod-token").unwrap();
        assert_eq!(server.client().run("STRLEN large").int(), 17_000_001);
    }
}
