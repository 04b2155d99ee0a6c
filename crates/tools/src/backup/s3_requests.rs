//! Requests to an object store: which failures are repeated, and how its XML is read.
//!
//! Rules: <https://docs.aws.amazon.com/AmazonS3/latest/userguide/ErrorBestPractices.html>

use std::time::Duration;
use ureq::Body;
use ureq::http::Response;

/// Attempts of a request. The pauses between them add up to between 6 and 13 seconds.
const ATTEMPTS: u32 = 7;
/// Characters of the store's explanation that an error keeps.
const EXPLANATION_MAX: usize = 500;
/// Codes of errors that pass, although their status does not say so.
const TRANSIENT: [&str; 8] = [
    "RequestTimeout",
    "InternalError",
    "SlowDown",
    "ServiceUnavailable",
    "OperationAborted",
    "IncompleteBody",
    "Throttling",
    "IDPCommunicationError",
];

/// The reason why a request to an object store has failed. It never has a signature or a token.
#[derive(Debug, thiserror::Error)]
pub(super) enum ObjectStoreError {
    #[error("{0}")]
    Network(#[from] ureq::Error),
    #[error("{status} {}{message}", code.escape_debug())]
    Refused { status: u16, code: String, message: String, retry_after: Duration },
    #[error("the answer is not understood: {0}")]
    Malformed(String),
    #[error("{0}")]
    Lasting(String),
}

impl ObjectStoreError {
    /// Returns the least pause before another attempt; `None` if that would fail too.
    fn retry_after(&self) -> Option<Duration> {
        match self {
            // rustls reports a bad certificate in this way.
            Self::Network(ureq::Error::Io(error)) if error.kind() == std::io::ErrorKind::InvalidData => None,
            Self::Network(_) | Self::Malformed(_) => Some(Duration::ZERO),
            Self::Refused { status, code, retry_after, .. } => (matches!(status, 408 | 429 | 500 | 502..)
                || TRANSIENT.contains(&&**code))
            .then_some(*retry_after),
            Self::Lasting(_) => None,
        }
    }
}

/// Repeats a request with exponential backoff and jitter while its failure may pass.
pub(super) fn with_retries<T>(
    what: &str,
    mut request: impl FnMut() -> Result<T, ObjectStoreError>,
) -> Result<T, String> {
    let mut attempts = 1;
    loop {
        let error = match request() {
            Ok(result) => return Ok(result),
            Err(error) => error,
        };
        let least =
            error.retry_after().filter(|_| attempts < ATTEMPTS).ok_or_else(|| format!("{what}: {error}"))?;
        eprintln!("{what}: {error}. Trying again");
        std::thread::sleep(least.max(Duration::from_millis(fastrand::u64(50..=100) << attempts)));
        attempts += 1;
    }
}

/// Returns the store's own words for the end of an error: on one line, short, and without the quoted parts of a signed request.
fn explanation(message: &str) -> String {
    let is_signed = |word: &str| word.to_ascii_lowercase().contains("x-amz-") && word.contains(['=', '%']);
    let words =
        Vec::from_iter(message.split_whitespace().map(|word| if is_signed(word) { "..." } else { word }));
    let line =
        String::from_iter(words.join(" ").replace(char::is_control, "?").chars().take(EXPLANATION_MAX));
    if line.is_empty() { line } else { format!(" ({line})") }
}

/// Fails unless the response has a status of success.
pub(super) fn successful(mut response: Response<Body>) -> Result<Response<Body>, ObjectStoreError> {
    if response.status().is_success() {
        return Ok(response);
    }
    let seconds =
        response.headers().get("Retry-After").and_then(|value| value.to_str().ok()?.parse::<u64>().ok());
    let text = response.body_mut().read_to_string().unwrap_or_default();
    let (code, message) =
        match XmlAnswer::parse(&text).and_then(|answer| Ok((answer.one("Code")?, answer.one("Message")))) {
            Ok((code, message)) => (code, message.unwrap_or_default()),
            // A proxy explains itself in plain text or in HTML.
            Err(_) => (String::new(), text),
        };
    Err(ObjectStoreError::Refused {
        status: response.status().as_u16(),
        code,
        message: explanation(&message),
        retry_after: Duration::from_secs(seconds.unwrap_or(0).min(60)),
    })
}

/// The names and texts of a document's elements, the root first. Namespaces are left out, because stores differ in them.
pub(super) struct XmlAnswer(Vec<(String, String)>);

impl XmlAnswer {
    fn parse(text: &str) -> Result<XmlAnswer, ObjectStoreError> {
        // S3 sends blanks while it completes an upload.
        let document = roxmltree::Document::parse(text.trim_start())
            .map_err(|error| ObjectStoreError::Malformed(error.to_string()))?;
        let elements = document.descendants().filter(roxmltree::Node::is_element);
        Ok(XmlAnswer(
            elements
                .map(|element| (element.tag_name().name().into(), element.text().unwrap_or_default().into()))
                .collect(),
        ))
    }

    /// Reads a response whose root element must be `root`. The status may be 200 although the document is an error.
    pub(super) fn read(response: Response<Body>, root: &str) -> Result<XmlAnswer, ObjectStoreError> {
        let answer = XmlAnswer::parse(&successful(response)?.body_mut().read_to_string()?)?;
        match &*answer.0[0].0 {
            // Some stores, such as rclone, leave out the suffix.
            name if name == root || Some(name) == root.strip_suffix("Result") => Ok(answer),
            "Error" => Err(ObjectStoreError::Refused {
                status: 200,
                code: answer.one("Code")?,
                message: explanation(&answer.one("Message").unwrap_or_default()),
                retry_after: Duration::ZERO,
            }),
            name => Err(ObjectStoreError::Lasting(format!("the answer is <{name}> instead of <{root}>"))),
        }
    }

    pub(super) fn all(&self, name: &str) -> impl Iterator<Item = &str> {
        self.0.iter().filter(move |(found, text)| found == name && !text.is_empty()).map(|(_, text)| &**text)
    }

    pub(super) fn one(&self, name: &str) -> Result<String, ObjectStoreError> {
        self.all(name)
            .next()
            .map(String::from)
            .ok_or_else(|| ObjectStoreError::Malformed(format!("it has no {name}")))
    }
}
