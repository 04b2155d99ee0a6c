//! Objects in S3 or a compatible store. The login and the endpoint are found as the tools of AWS find them.

use super::s3_login::S3Login;
use super::s3_providers::variable;
use super::s3_requests::{ObjectStoreError, XmlAnswer, successful, with_retries};
use crate::https;
use crate::progress::{ProgressLine, mebibytes};
use base64ct::{Base64, Encoding};
use md5::{Digest, Md5};
use rusty_s3::{Bucket, Credentials, S3Action, UrlStyle};
use std::cell::RefCell;
use std::fs::File;
use std::io::{self, Read};
use std::path::{Path, PathBuf};
use std::time::Duration;

use ureq::{Agent, BodyReader};

/// Time for which a signed request is valid.
const VALID: Duration = Duration::from_secs(3600);
/// Time to connect, and for each read and write.
const TIMEOUT: Duration = Duration::from_secs(60);
/// Size of the parts of an upload, unless there would be more than S3 allows.
const PART: u64 = 16 << 20;
const PARTS_MAX: u64 = 10_000;

/// The objects of a bucket whose keys begin with a prefix.
pub(super) struct S3Folder {
    agent: Agent,
    bucket: Bucket,
    login: RefCell<S3Login>,
    /// Empty, or ends with a slash.
    prefix: String,
}

impl S3Folder {
    /// Opens `bucket/prefix`.
    pub(super) fn open(place: &str) -> Result<S3Folder, String> {
        let (name, prefix) = place.split_once('/').unwrap_or((place, ""));
        let prefix =
            prefix.split('/').filter(|part| !part.is_empty()).map(|part| format!("{part}/")).collect();
        let config = Agent::config_builder().timeout_connect(Some(TIMEOUT));
        let config = config.timeout_per_read(Some(TIMEOUT)).timeout_per_write(Some(TIMEOUT));
        let agent = https::agent(config, variable("AWS_CA_BUNDLE").map(PathBuf::from));
        let mut login = S3Login::new(&agent)?;
        let region =
            login.setting(["AWS_REGION", "AWS_DEFAULT_REGION"], "region").unwrap_or("us-east-1".into());
        let own = login.setting(["AWS_ENDPOINT_URL_S3", "AWS_ENDPOINT_URL"], "endpoint_url");
        // The certificate of AWS does not cover a bucket with a dot as a host name.
        let style = if own.is_some() || name.contains('.') { UrlStyle::Path } else { UrlStyle::VirtualHost };
        let endpoint = own.unwrap_or_else(|| format!("https://s3.{region}.amazonaws.com"));
        let url = endpoint.parse().map_err(|error| format!("the endpoint {endpoint} is no URL: {error}"))?;
        let bucket = Bucket::new(url, style, name.to_owned(), region);
        let bucket = bucket.map_err(|error| format!("s3://{name} at {endpoint}: {error}"))?;
        login.credentials(bucket.region())?;
        Ok(S3Folder { agent, bucket, login: RefCell::new(login), prefix })
    }

    /// Runs a request about an object, with retries. Each attempt gets valid credentials and the object's key.
    fn request<T>(
        &self,
        verb: &str,
        name: &str,
        mut send: impl FnMut(Option<&Credentials>, &str) -> Result<T, ObjectStoreError>,
    ) -> Result<T, String> {
        let key = format!("{}{name}", self.prefix);
        with_retries(&format!("{verb} {}{key}", self.bucket.base_url()), || {
            let mut login = self.login.borrow_mut();
            send(Some(login.credentials(self.bucket.region()).map_err(ObjectStoreError::Lasting)?), &key)
        })
    }

    /// Returns the names of all objects, without the prefix.
    pub(super) fn list(&self) -> Result<Vec<String>, String> {
        let (mut names, mut token) = (Vec::new(), None::<String>);
        loop {
            let page = self.request("GET", "", |login, prefix| {
                let mut action = self.bucket.list_objects_v2(login);
                action.with_prefix(prefix);
                token.iter().for_each(|token| action.with_continuation_token(token));
                XmlAnswer::read(self.agent.get(action.sign(VALID).as_str()).call()?, "ListBucketResult")
            })?;
            let is_encoded = page.all("EncodingType").eq(["url"]);
            let decode = |key: &str| {
                String::from_iter(form_urlencoded::parse(format!("={key}").as_bytes()).map(|(_, key)| key))
            };
            let keys = page.all("Key").map(|key| if is_encoded { decode(key) } else { key.to_owned() });
            names.extend(keys.filter_map(|key| key.strip_prefix(&self.prefix).map(String::from)));
            match (page.all("IsTruncated").next(), page.one("NextContinuationToken").ok()) {
                (Some("false"), _) | (None, None) => return Ok(names),
                (_, next) if next.is_some() && next != token => token = next,
                _ => {
                    return Err(
                        "the store cuts its list of objects short, and does not say how to go on".into()
                    );
                }
            }
        }
    }

    pub(super) fn read(&self, name: &str) -> S3Download<'_> {
        S3Download { folder: self, name: name.to_owned(), body: None, tag: None, position: 0 }
    }

    pub(super) fn remove(&self, name: &str) -> Result<(), String> {
        self.request("DELETE", name, |login, key| {
            let response =
                self.agent.delete(self.bucket.delete_object(login, key).sign(VALID).as_str()).call()?;
            // An earlier attempt may have removed it.
            if response.status() == 404 { Ok(()) } else { successful(response).map(drop) }
        })
    }

    /// Sends an object or a part with its Content-MD5. A bucket with Object Lock takes no upload without a checksum, and all
    /// stores know this one: <https://docs.aws.amazon.com/AmazonS3/latest/API/API_PutObject.html>
    fn put<'a>(
        &self,
        mut action: impl S3Action<'a>,
        bytes: &[u8],
    ) -> Result<ureq::http::Response<ureq::Body>, ObjectStoreError> {
        let checksum = Base64::encode_string(&Md5::digest(bytes));
        action.headers_mut().insert("content-md5", checksum.clone());
        successful(self.agent.put(action.sign(VALID).as_str()).header("Content-MD5", checksum).send(bytes)?)
    }

    /// Uploads a file, a large one in parts.
    pub(super) fn upload(&self, path: &Path, name: &str) -> Result<(), String> {
        let failed = |error: io::Error| format!("{}: {error}", path.display());
        let size = std::fs::metadata(path).map_err(failed)?.len();
        if size <= PART {
            let bytes = std::fs::read(path).map_err(failed)?;
            return self.request("PUT", name, |login, key| {
                self.put(self.bucket.put_object(login, key), &bytes).map(drop)
            });
        }
        let id = self.request("POST", name, |login, key| {
            let url = self.bucket.create_multipart_upload(login, key).sign(VALID);
            XmlAnswer::read(self.agent.post(url.as_str()).send("")?, "InitiateMultipartUploadResult")?
                .one("UploadId")
        })?;
        self.upload_parts(&File::open(path).map_err(failed)?, size, name, &id).inspect_err(|_| {
            // The parts would be kept and paid for.
            let _ = self.request("DELETE", name, |login, key| {
                successful(
                    self.agent
                        .delete(self.bucket.abort_multipart_upload(login, key, &id).sign(VALID).as_str())
                        .call()?,
                )
            });
        })
    }

    fn upload_parts(&self, file: &File, size: u64, name: &str, id: &str) -> Result<(), String> {
        let part = PART.max(size.div_ceil(PARTS_MAX));
        let (mut tags, mut bytes, mut progress) = (Vec::new(), Vec::new(), ProgressLine::new());
        for number in 1..=size.div_ceil(part) as u16 {
            progress.tell(|| {
                format!("{} of {} uploaded", mebibytes(u64::from(number - 1) * part), mebibytes(size))
            });
            bytes.clear();
            file.take(part).read_to_end(&mut bytes).map_err(|error| error.to_string())?;
            tags.push(self.request("PUT", name, |login, key| {
                let response = self.put(self.bucket.upload_part(login, key, number, id), &bytes)?;
                tag_of(&response).ok_or_else(|| ObjectStoreError::Malformed("it has no ETag".into()))
            })?);
        }
        self.request("POST", name, |login, key| {
            let action =
                self.bucket.complete_multipart_upload(login, key, id, tags.iter().map(String::as_str));
            let url = action.sign(VALID);
            let parts = action.body().map_err(|error| ObjectStoreError::Malformed(error.to_string()))?;
            match XmlAnswer::read(self.agent.post(url.as_str()).send(parts)?, "CompleteMultipartUploadResult")
            {
                // An attempt whose answer was lost may have completed the upload. The object then exists.
                Err(ObjectStoreError::Refused { code, .. }) if code == "NoSuchUpload" => successful(
                    self.agent.get(self.bucket.get_object(login, key).sign(VALID).as_str()).call()?,
                )
                .map(drop),
                outcome => outcome.map(drop),
            }
        })
    }
}

fn tag_of<B>(response: &ureq::http::Response<B>) -> Option<String> {
    response.headers().get("ETag")?.to_str().ok().map(String::from)
}

/// Reads an object, and resumes at the same byte after a connection has broken.
pub(super) struct S3Download<'f> {
    folder: &'f S3Folder,
    name: String,
    body: Option<BodyReader<'static>>,
    /// The ETag of the first response.
    tag: Option<String>,
    position: u64,
}

impl S3Download<'_> {
    fn resume(
        &mut self,
        login: Option<&Credentials>,
        key: &str,
    ) -> Result<BodyReader<'static>, ObjectStoreError> {
        let mut request =
            self.folder.agent.get(self.folder.bucket.get_object(login, key).sign(VALID).as_str());
        if self.position > 0 {
            request = request.header("Range", format!("bytes={}-", self.position));
        }
        let response = successful(request.call()?)?;
        if std::mem::replace(&mut self.tag, tag_of(&response)) != self.tag && self.position > 0 {
            return Err(ObjectStoreError::Lasting("the object has changed during the download".into()));
        }
        // A store may ignore the range.
        let known = if response.status() == 206 { 0 } else { self.position };
        let mut body = response.into_body().into_reader();
        io::copy(&mut body.by_ref().take(known), &mut io::sink()).map_err(ureq::Error::from)?;
        Ok(body)
    }
}

impl Read for S3Download<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let count = match self.body.as_mut().map(|body| body.read(buffer)) {
            Some(Ok(count)) => count,
            _ => {
                let (folder, name) = (self.folder, self.name.clone());
                let read = folder.request("GET", &name, |login, key| {
                    let body = self.resume(login, key)?;
                    Ok(self.body.insert(body).read(buffer).map_err(ureq::Error::from)?)
                });
                read.map_err(io::Error::other)?
            }
        };
        self.position += count as u64;
        Ok(count)
    }
}
