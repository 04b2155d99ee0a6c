//! Objects in S3 or a compatible store. The login and the endpoint are in the variables that the tools of AWS read.

use crate::https;
use rusty_s3::actions::{CompleteMultipartUploadResponse, CreateMultipartUpload, ListObjectsV2};
use rusty_s3::{Bucket, Credentials, S3Action, UrlStyle};
use std::fs::File;
use std::io::Read;
use std::path::{Path, PathBuf};
use std::time::Duration;
use ureq::http::{Method, Request, Response};
use ureq::{Agent, Body};

/// Time for which a signed request is valid.
const VALID: Duration = Duration::from_secs(3600);
/// Time to connect, and for each read and write.
const TIMEOUT: Duration = Duration::from_secs(60);
/// Size of the parts of an upload, unless there would be more than S3 allows.
const PART: u64 = 16 << 20;
const PARTS_MAX: u64 = 10_000;
/// Attempts of a request that the network or the store fails.
const ATTEMPTS: u32 = 4;

/// The objects of a bucket whose keys begin with a prefix.
pub(super) struct S3Folder {
    agent: Agent,
    bucket: Bucket,
    credentials: Credentials,
    /// Empty, or ends with a slash.
    prefix: String,
}

impl S3Folder {
    /// Opens `bucket/prefix`.
    pub(super) fn open(place: &str) -> Result<S3Folder, String> {
        let variable = |name: &str| {
            std::env::var(name).ok().map(|value| value.trim().to_owned()).filter(|value| !value.is_empty())
        };
        let needed = |name: &str| variable(name).ok_or_else(|| format!("S3 needs the variable {name}"));
        let (name, prefix) = place.split_once('/').unwrap_or((place, ""));
        let prefix =
            prefix.split('/').filter(|part| !part.is_empty()).map(|part| format!("{part}/")).collect();
        let region =
            variable("AWS_REGION").or_else(|| variable("AWS_DEFAULT_REGION")).unwrap_or("us-east-1".into());
        let own = variable("AWS_ENDPOINT_URL_S3").or_else(|| variable("AWS_ENDPOINT_URL"));
        // The certificate of AWS does not cover a bucket with a dot as a host name.
        let style = if own.is_some() || name.contains('.') { UrlStyle::Path } else { UrlStyle::VirtualHost };
        let endpoint = own.unwrap_or_else(|| format!("https://s3.{region}.amazonaws.com"));
        let url = endpoint.parse().map_err(|error| format!("the endpoint {endpoint} is no URL: {error}"))?;
        let bucket = Bucket::new(url, style, name.to_owned(), region);
        let bucket = bucket.map_err(|error| format!("s3://{name} at {endpoint}: {error}"))?;
        let (key, secret) = (needed("AWS_ACCESS_KEY_ID")?, needed("AWS_SECRET_ACCESS_KEY")?);
        let credentials = match variable("AWS_SESSION_TOKEN") {
            Some(token) => Credentials::new_with_token(key, secret, token),
            None => Credentials::new(key, secret),
        };
        let config = Agent::config_builder().timeout_connect(Some(TIMEOUT));
        let config = config.timeout_per_read(Some(TIMEOUT)).timeout_per_write(Some(TIMEOUT));
        let agent = https::agent(config, variable("AWS_CA_BUNDLE").map(PathBuf::from));
        Ok(S3Folder { agent, bucket, credentials, prefix })
    }

    /// Sends a signed request. The error has no signature in it.
    fn send(&self, method: Method, url: &str, body: &[u8]) -> Result<Response<Body>, String> {
        let mut why = String::new();
        for attempt in 0..ATTEMPTS {
            std::thread::sleep(Duration::from_millis(250) * attempt * attempt);
            let request = Request::builder().method(&method).uri(url);
            let sent = match method {
                Method::PUT | Method::POST => request.body(body).map(|request| self.agent.run(request)),
                _ => request.body(()).map(|request| self.agent.run(request)),
            };
            match sent.map_err(|error| error.to_string())? {
                Ok(response) if response.status().is_success() => return Ok(response),
                Ok(mut response) => {
                    let text = response.body_mut().read_to_string().unwrap_or_default();
                    let code = text.split_once("<Code>").and_then(|(_, rest)| rest.split_once('<'));
                    why =
                        format!("{} {}", response.status(), code.map_or("", |(code, _)| code).escape_debug());
                    if !response.status().is_server_error() {
                        break;
                    }
                }
                Err(error) => why = error.to_string(),
            }
        }
        Err(format!("{method} {}: {why}", url.split('?').next().unwrap_or(url)))
    }

    fn text(&self, method: Method, url: &str, body: &[u8]) -> Result<String, String> {
        self.send(method, url, body)?.body_mut().read_to_string().map_err(|error| format!("S3: {error}"))
    }

    /// Returns the names of all objects, without the prefix.
    pub(super) fn list(&self) -> Result<Vec<String>, String> {
        let (mut names, mut action) = (Vec::new(), self.bucket.list_objects_v2(Some(&self.credentials)));
        action.with_prefix(&self.prefix);
        loop {
            let page =
                ListObjectsV2::parse_response(&self.text(Method::GET, action.sign(VALID).as_str(), b"")?);
            let page = page.map_err(unreadable)?;
            let keys = page.contents.iter().filter_map(|object| object.key.strip_prefix(&self.prefix));
            names.extend(keys.map(str::to_owned));
            let Some(token) = page.next_continuation_token.filter(|token| !token.is_empty()) else {
                return Ok(names);
            };
            action.with_continuation_token(token);
        }
    }

    pub(super) fn read(&self, name: &str) -> Result<impl Read + use<>, String> {
        let key = format!("{}{name}", self.prefix);
        let url = self.bucket.get_object(Some(&self.credentials), &key).sign(VALID);
        Ok(self.send(Method::GET, url.as_str(), b"")?.into_body().into_reader())
    }

    pub(super) fn remove(&self, name: &str) -> Result<(), String> {
        let key = format!("{}{name}", self.prefix);
        let url = self.bucket.delete_object(Some(&self.credentials), &key).sign(VALID);
        self.send(Method::DELETE, url.as_str(), b"").map(drop)
    }

    /// Uploads a file, a large one in parts.
    pub(super) fn upload(&self, path: &Path, name: &str) -> Result<(), String> {
        let (key, login) = (format!("{}{name}", self.prefix), Some(&self.credentials));
        let failed = |error: std::io::Error| format!("{}: {error}", path.display());
        let size = std::fs::metadata(path).map_err(failed)?.len();
        if size <= PART {
            let url = self.bucket.put_object(login, &key).sign(VALID);
            return self.send(Method::PUT, url.as_str(), &std::fs::read(path).map_err(failed)?).map(drop);
        }
        let begun = self.text(
            Method::POST,
            self.bucket.create_multipart_upload(login, &key).sign(VALID).as_str(),
            b"",
        )?;
        let upload = CreateMultipartUpload::parse_response(&begun).map_err(unreadable)?;
        let sent = self.upload_parts(&File::open(path).map_err(failed)?, size, (&key, upload.upload_id()));
        if sent.is_err() {
            // The parts would be kept and paid for.
            let url = self.bucket.abort_multipart_upload(login, &key, upload.upload_id()).sign(VALID);
            let _ = self.send(Method::DELETE, url.as_str(), b"");
        }
        sent
    }

    fn upload_parts(&self, file: &File, size: u64, (key, id): (&str, &str)) -> Result<(), String> {
        let (part, login) = (PART.max(size.div_ceil(PARTS_MAX)), Some(&self.credentials));
        let (mut tags, mut bytes) = (Vec::new(), Vec::new());
        for number in 1..=size.div_ceil(part) as u16 {
            bytes.clear();
            file.take(part).read_to_end(&mut bytes).map_err(|error| error.to_string())?;
            let url = self.bucket.upload_part(login, key, number, id).sign(VALID);
            let response = self.send(Method::PUT, url.as_str(), &bytes)?;
            let tag = response.headers().get("ETag").and_then(|tag| tag.to_str().ok());
            tags.push(tag.ok_or("S3 answers a part without an ETag")?.to_owned());
        }
        let action = self.bucket.complete_multipart_upload(login, key, id, tags.iter().map(String::as_str));
        // The status is 200 also if this fails.
        let answer = self.text(Method::POST, action.sign(VALID).as_str(), action.body().as_bytes())?;
        CompleteMultipartUploadResponse::parse(&answer).map(drop).map_err(unreadable)
    }
}

fn unreadable(error: impl std::fmt::Display) -> String {
    format!("the answer of S3 is not understood: {error}")
}
