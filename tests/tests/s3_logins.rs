//! `backup` finds its credentials for S3 where the tools of AWS do. One mock on the loopback plays S3, STS, the agent of a container and
//! the metadata service of an instance, and each run is pointed at it.

use redoubt_tests::TestServer;
use redoubt_tests::data::TestDir;
use redoubt_tests::process::printed;
use redoubt_tests::server::our_program;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::process::Command;

fn keys_as_json(key: &str) -> String {
    format!(
        r#"{{"Code":"Success","AccessKeyId":"{key}","SecretAccessKey":"s","Token":"t","Expiration":"2999-01-01T00:00:00Z"}}"#
    )
}

fn keys_of_sts(action: &str, key: &str) -> String {
    let keys = format!(
        "<AccessKeyId>{key}</AccessKeyId><SecretAccessKey>s</SecretAccessKey><SessionToken>t</SessionToken>"
    );
    let credentials =
        format!("<Credentials>{keys}<Expiration>2999-01-01T00:00:00Z</Expiration></Credentials>");
    format!("<{action}Response><{action}Result>{credentials}</{action}Result></{action}Response>")
}

/// Answers a request, which has its head and its body. S3 refuses each one, and says whose key has signed it for which region.
fn answer(request: &str) -> (u16, String) {
    let has = |text: &str| request.to_lowercase().contains(&text.to_lowercase());
    match request.split(' ').nth(1).unwrap() {
        "/latest/api/token" if request.starts_with("PUT") => (200, "session".into()),
        path if path.starts_with("/latest/") && !has("x-aws-ec2-metadata-token: session") => {
            (401, String::new())
        }
        "/latest/meta-data/iam/security-credentials/" => (200, "worker".into()),
        "/latest/meta-data/iam/security-credentials/worker" => (200, keys_as_json("instance")),
        "/container" if has("authorization: pod-token") => (200, keys_as_json("container")),
        "/container" => (403, "unknown token".into()),
        _ if has("Action=AssumeRoleWithWebIdentity") => {
            (200, keys_of_sts("AssumeRoleWithWebIdentity", "web"))
        }
        _ if has("Action=AssumeRole") && has("Credential=stored/") => {
            (200, keys_of_sts("AssumeRole", "assumed_by_a_role"))
        }
        target => {
            let scope =
                Vec::from_iter(target.split("X-Amz-Credential=").nth(1).unwrap_or_default().split("%2F"));
            (403, format!("<Error><Code>{}-in-{}</Code></Error>", scope[0], scope.get(2).unwrap_or(&"")))
        }
    }
}

fn serve(mut stream: &TcpStream) {
    let mut reader = BufReader::new(stream);
    let head =
        Vec::from_iter(reader.by_ref().lines().map(Result::unwrap).take_while(|line| !line.is_empty()));
    let length =
        head.iter().find_map(|line| line.to_lowercase().strip_prefix("content-length: ")?.parse().ok());
    let mut request = head.join("\n");
    reader.take(length.unwrap_or(0)).read_to_string(&mut request).unwrap();
    let (status, body) = answer(&request);
    write!(
        stream,
        "HTTP/1.1 {status} X\r\nConnection: close\r\nContent-Length: {}\r\n\r\n{body}",
        body.len()
    )
    .unwrap();
}

#[test]
fn the_first_source_that_is_configured_gives_the_credentials_or_the_error() {
    let (server, folder) = (TestServer::ours(&[]), TestDir::empty());
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let mock = format!("http://{}", listener.local_addr().unwrap());
    std::thread::spawn(move || listener.incoming().for_each(|stream| serve(&stream.unwrap())));
    let (token, wrong) = (folder.file("token", "pod-token\n"), folder.file("wrong", "other"));
    let from_program =
        folder.file("program.json", r#"{"Version":1,"AccessKeyId":"program","SecretAccessKey":"s"}"#);
    let keys = "\u{feff}[shop]\r\naws_access_key_id = stored\r\naws_secret_access_key = s\r\n";
    let profiles = format!(
        "[profile shop]\nregion = eu-west-1\n[profile admin]\nrole_arn = arn:aws:iam::123456789012:role/admin\nsource_profile = shop\nregion = eu-west-3\n\
         [profile tool]\ncredential_process = /bin/cat {from_program}\n\
         [profile pod]\nrole_arn = arn:aws:iam::123456789012:role/pod\nweb_identity_token_file = {token}\n"
    );
    let (keys, profiles) = (folder.file("credentials", keys), folder.file("config", &profiles));
    let agent = format!("{mock}/container");
    let container = |token| {
        [("AWS_CONTAINER_CREDENTIALS_FULL_URI", &*agent), ("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE", token)]
    };
    let cases: [(&[(&str, &str)], &str); 11] = [
        (&[], "instance-in-us-east-1"),
        (&[("AWS_EC2_METADATA_DISABLED", "true")], "S3 needs the variable AWS_ACCESS_KEY_ID"),
        (&container(&token), "container-in-us-east-1"),
        (&container(&wrong), "the container's role"),
        (&[("AWS_PROFILE", "shop"), container(&token)[0]], "stored-in-eu-west-1"),
        (&[("AWS_PROFILE", "shop"), ("AWS_REGION", "eu-north-1")], "stored-in-eu-north-1"),
        (&[("AWS_PROFILE", "admin")], "assumed_by_a_role-in-eu-west-3"),
        (&[("AWS_PROFILE", "tool")], "program-in-"),
        (&[("AWS_PROFILE", "pod")], "web-in-"),
        (&[("AWS_PROFILE", "typo")], "the profile 'typo' of AWS_PROFILE is missing"),
        (
            &[("AWS_PROFILE", "shop"), ("AWS_ACCESS_KEY_ID", "given"), ("AWS_SECRET_ACCESS_KEY", "s")],
            "given-in-us-east-1",
        ),
    ];
    for (variables, expected) in cases {
        let mut command = Command::new(our_program());
        command.args([
            "backup",
            "--keep",
            "1",
            "--from",
            &format!("redis://{}", server.address()),
            "s3://bucket/db",
        ]);
        command.env_clear().envs(variables.iter().copied()).env("HOME", folder.path());
        command.env("AWS_ENDPOINT_URL", &mock).env("AWS_EC2_METADATA_SERVICE_ENDPOINT", &mock);
        // A request that overlooks these endpoints must not leave the machine.
        command.env("ALL_PROXY", &mock).env("NO_PROXY", "127.0.0.1");
        let output =
            command.env("AWS_SHARED_CREDENTIALS_FILE", &keys).env("AWS_CONFIG_FILE", &profiles).output();
        let text = printed(&output.unwrap());
        assert!(text.contains(expected) && !text.contains("pod-token"), "{variables:?}: {text}");
    }
}
