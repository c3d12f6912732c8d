//! Signs and sends one request to S3, and repeats it after a failure that may pass.
//!
//! A signed URL holds the access key and the session token, so no URL leaves this module.

use std::borrow::Cow;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use jiff::Timestamp;
use kelp_seams::{Clock, Monotonic};
use rusty_s3::{Credentials, S3Action};
use ureq::{Agent, http};

use super::agent::cause_of;
use super::credentials::CredentialCache;
use super::endpoint::is_region;
use crate::error::{RepositoryError, Result};

/// The pauses before the repetitions of a request.
const PAUSES: [Duration; 3] = [
    Duration::from_millis(200),
    Duration::from_millis(800),
    Duration::from_secs(2),
];

/// A removal is sent only within this time, which covers [`PAUSES`]. With the timeouts of the last
/// attempt, that fits into the 40 s that the lease of a pruning leaves to its last removal.
const REMOVAL_TIME_MAX: Duration = Duration::from_secs(5);

/// How long a signature is valid. It allows for a clock that is a little behind.
const SIGNATURE_TIME: Duration = Duration::from_mins(15);

/// The longest reply that is not an object: a listing of 1,000 keys of 1,024 encoded bytes.
const TEXT_BYTES_MAX: usize = 8 << 20;

/// The most characters of a server's message that are shown.
const MESSAGE_LENGTH_MAX: usize = 300;

pub(super) struct Http {
    pub(super) agent: Agent,
    pub(super) clock: Arc<dyn Clock>,
    /// The server, for messages.
    pub(super) host: String,
    /// The region that requests are signed for.
    pub(super) region: String,
    pub(super) credentials: CredentialCache,
}

pub(super) struct Request<'a> {
    verb: &'static str,
    /// The `s3://` URL, for messages.
    object: String,
    headers: Vec<(&'static str, &'a str)>,
    /// Whether the caller handles a failed condition, and a server without conditions.
    is_conditional: bool,
    pub(super) body: &'a [u8],
    /// Set if the reply is an object's bytes, and the object may be absent.
    object_bytes_max: Option<usize>,
    is_removal: bool,
    /// Whether the caller handles an upload that the server does not know.
    is_completion: bool,
}

pub(super) struct Reply {
    pub(super) status: u16,
    pub(super) etag: String,
    pub(super) body: Bytes,
    /// The bucket's region, if a header names it.
    region: String,
}

/// Signs one attempt. The next one may have other credentials.
pub(super) struct Signer<'a> {
    pub(super) credentials: &'a Credentials,
    headers: &'a [(&'static str, &'a str)],
    time: Timestamp,
}

pub(super) struct Signed {
    method: &'static str,
    url: String,
}

/// A failed attempt.
struct Failure {
    error: RepositoryError,
    may_be_in_flight: bool,
    /// The credentials, if the server has not accepted them.
    rejected: Option<Arc<Credentials>>,
}

impl Http {
    /// Every request of a repository may be repeated; [`Request::removal`] limits that.
    pub(super) fn call(
        &self,
        request: &Request<'_>,
        sign: impl Fn(&Signer<'_>) -> Signed,
    ) -> Result<Reply> {
        let deadline = request
            .is_removal
            .then(|| self.clock.monotonic() + REMOVAL_TIME_MAX);
        let (mut pauses, mut has_replaced) = (PAUSES.iter(), false);
        loop {
            let mut failure = match self.attempt(request, &sign, deadline) {
                Ok(reply) => return Ok(reply),
                Err(failure) => failure,
            };
            if let Some(rejected) = failure.rejected.filter(|_| !has_replaced) {
                match self.credentials.replace(&rejected) {
                    Ok(true) => {
                        has_replaced = true;
                        continue;
                    }
                    Ok(false) => {}
                    Err(error) => failure.error = error,
                }
            }
            let may_repeat = matches!(failure.error, RepositoryError::Unavailable(_))
                && !(request.is_removal && failure.may_be_in_flight);
            let is_in_time =
                |pause| deadline.is_none_or(|end| self.clock.monotonic() + pause <= end);
            match pauses.next() {
                Some(pause) if may_repeat && is_in_time(*pause) => {
                    tracing::debug!(failure = %failure.error, "repeating a request to S3");
                    self.clock.sleep(*pause);
                }
                _ => return Err(failure.error),
            }
        }
    }

    /// Sends the request once, but not after `deadline`.
    fn attempt(
        &self,
        request: &Request<'_>,
        sign: &dyn Fn(&Signer<'_>) -> Signed,
        deadline: Option<Monotonic>,
    ) -> std::result::Result<Reply, Failure> {
        let credentials = match deadline {
            Some(_) => self.credentials.without_delay(),
            None => self.credentials.current(),
        };
        let credentials = credentials.map_err(Failure::unsent)?;
        if deadline.is_some_and(|end| self.clock.monotonic() > end) {
            let text = request.failed("the request was not ready in time");
            return Err(Failure::unsent(RepositoryError::Unavailable(text)));
        }
        let time = Timestamp::from_millisecond(self.clock.wall().get().cast_signed());
        let signed = sign(&Signer {
            credentials: &credentials,
            headers: &request.headers,
            time: time.unwrap_or(Timestamp::MAX),
        });
        let reply = self
            .send(signed.method, &signed.url, request)
            .map_err(|error| {
                let cause = format!("{}: {}", self.host, shown(&cause_of(&error), &credentials));
                Failure {
                    error: RepositoryError::Unavailable(request.failed(&cause)),
                    may_be_in_flight: true,
                    rejected: None,
                }
            })?;
        match self.refusal(&reply, request, &credentials) {
            None => Ok(reply),
            Some(error) => Err(Failure {
                error,
                may_be_in_flight: !reply.is_declined(),
                rejected: reply.rejects_credentials().then_some(credentials),
            }),
        }
    }

    fn send(
        &self,
        method: &str,
        url: &str,
        request: &Request<'_>,
    ) -> std::result::Result<Reply, ureq::Error> {
        let mut built = http::Request::builder().method(method).uri(url);
        for &(name, value) in &request.headers {
            built = built.header(name, value);
        }
        let mut response = match method {
            "PUT" | "POST" => self.agent.run(built.body(request.body)?),
            _ => self.agent.run(built.body(())?),
        }?;
        let header = |name| {
            let value = response
                .headers()
                .get(name)
                .and_then(|value| value.to_str().ok());
            value.unwrap_or_default().to_owned()
        };
        let (etag, region) = (header("etag"), header("x-amz-bucket-region"));
        let bytes_max = TEXT_BYTES_MAX.max(request.object_bytes_max.unwrap_or(0)) + 1;
        let body = response.body_mut().with_config().limit(bytes_max as u64);
        Ok(Reply {
            body: body.read_to_vec()?.into(),
            status: response.status().as_u16(),
            etag,
            region,
        })
    }

    /// The failure that a reply reports, if any.
    fn refusal(
        &self,
        reply: &Reply,
        request: &Request<'_>,
        credentials: &Credentials,
    ) -> Option<RepositoryError> {
        let (status, is_object) = (reply.status, request.object_bytes_max.is_some());
        let is_success = (200..300).contains(&status);
        if is_object && (is_success || status == 416) {
            return None;
        }
        let text = reply.text();
        let error = text.split_once("<Error").map_or("", |(_, error)| error);
        let code = element(error, "Code");
        // The completion of an upload can fail after its status 200 was sent.
        if (is_success && code.is_empty()) || (is_object && status == 404 && code == "NoSuchKey") {
            return None;
        }
        if request.is_completion && reply.lacks_upload() {
            return None;
        }
        let lacks_conditions = status == 501 || (status == 400 && code == "NotImplemented");
        if request.is_conditional && (matches!(status, 409 | 412) || lacks_conditions) {
            return None;
        }
        let is_misdirected = (300..400).contains(&status)
            || code.starts_with("Authorization")
            || matches!(code, "IllegalLocationConstraintException" | "InvalidRegion");
        let advice = match code {
            _ if is_misdirected => {
                let mut named = [&reply.region, element(error, "Region")].into_iter();
                self.region_advice(named.find(|own| is_region(own)), credentials)
            }
            "NoSuchBucket" => "; create the bucket, or correct its name".to_owned(),
            "InvalidAccessKeyId" | "SignatureDoesNotMatch" | "ExpiredToken" | "AccessDenied" => {
                "; check the AWS_ variables, their rights, and this host's clock".to_owned()
            }
            _ if status == 507 || code.contains("Quota") => {
                "; give the bucket more space, or keep fewer generations".to_owned()
            }
            "" => "; is AWS_ENDPOINT_URL an S3 server?".to_owned(),
            _ => String::new(),
        };
        let said = shown(
            &format!("{status} {code} {}", element(error, "Message")),
            credentials,
        );
        let cause = format!("{} answers {said}{advice}", self.host);
        let may_pass = matches!(status, 408 | 429 | 500 | 502..=504)
            || matches!(
                code,
                "InternalError" | "RequestTimeout" | "SlowDown" | "BadDigest"
            );
        Some(if may_pass {
            RepositoryError::Unavailable(request.failed(&cause))
        } else {
            RepositoryError::Refused(request.failed(&cause))
        })
    }

    /// What to do about a request that has reached the wrong place. `named` is the bucket's region.
    fn region_advice(&self, named: Option<&str>, credentials: &Credentials) -> String {
        match named.filter(|region| *region != self.region) {
            Some(region) => format!(
                "; the bucket is not in {}: set AWS_REGION={} and check AWS_ENDPOINT_URL, if that is set",
                self.region,
                shown(region, credentials)
            ),
            None => "; check AWS_REGION and AWS_ENDPOINT_URL".to_owned(),
        }
    }
}

impl Signer<'_> {
    pub(super) fn sign<'a, A: S3Action<'a>>(&'a self, mut action: A) -> Signed {
        for &(name, value) in self.headers {
            action.headers_mut().insert(name, value);
        }
        Signed {
            method: A::METHOD.to_str(),
            url: action.sign_with_time(SIGNATURE_TIME, &self.time).into(),
        }
    }
}

impl Failure {
    fn unsent(error: RepositoryError) -> Self {
        Self {
            error,
            may_be_in_flight: false,
            rejected: None,
        }
    }
}

impl<'a> Request<'a> {
    pub(super) fn new(verb: &'static str, object: String) -> Self {
        Self {
            verb,
            object,
            headers: Vec::new(),
            is_conditional: false,
            body: &[],
            object_bytes_max: None,
            is_removal: false,
            is_completion: false,
        }
    }

    pub(super) fn with_header(mut self, name: &'static str, value: &'a str) -> Self {
        self.headers.push((name, value));
        self
    }

    pub(super) fn if_absent(mut self) -> Self {
        self.is_conditional = true;
        self.with_header("if-none-match", "*")
    }

    pub(super) fn with_body(self, body: &'a [u8]) -> Self {
        Self { body, ..self }
    }

    /// The reply has up to `bytes_max` bytes of an object, or the status 404 if there is none.
    pub(super) fn for_object(mut self, bytes_max: usize) -> Self {
        self.object_bytes_max = Some(bytes_max);
        self
    }

    /// It must not arrive late. So it is repeated only for a short time, and only if the server
    /// has declined it: after a timeout or a broken connection, it may still be in flight.
    pub(super) fn removal(mut self) -> Self {
        self.is_removal = true;
        self
    }

    pub(super) fn completion(mut self) -> Self {
        self.is_completion = true;
        self
    }

    pub(super) fn failed(&self, cause: &str) -> String {
        format!("cannot {} {}: {cause}", self.verb, self.object)
    }

    /// The result of parsing the reply.
    pub(super) fn parsed<T>(&self, parsed: std::result::Result<T, &str>) -> Result<T> {
        parsed.map_err(|cause| RepositoryError::Refused(self.failed(cause)))
    }
}

impl Reply {
    /// Whether a failed request is over. A timeout or an error of a gateway leaves that open.
    fn is_declined(&self) -> bool {
        matches!(self.status, 429 | 500 | 503) || self.rejects_credentials()
    }

    /// Whether newer credentials could succeed: these have expired, or were revoked.
    fn rejects_credentials(&self) -> bool {
        matches!(
            element(&self.text(), "Code"),
            "ExpiredToken"
                | "TokenRefreshRequired"
                | "InvalidToken"
                | "InvalidAccessKeyId"
                | "SignatureDoesNotMatch"
        )
    }

    /// Whether the upload was completed or aborted before this request.
    pub(super) fn lacks_upload(&self) -> bool {
        element(&self.text(), "Code") == "NoSuchUpload"
    }

    pub(super) fn text(&self) -> Cow<'_, str> {
        String::from_utf8_lossy(&self.body)
    }
}

/// A text from outside as one short line, without credentials.
fn shown(text: &str, credentials: &Credentials) -> String {
    // The token comes first, because it may contain the key.
    let secrets = credentials
        .token()
        .into_iter()
        .chain([credentials.secret(), credentials.key()]);
    let text = secrets.fold(text.to_owned(), |text, secret| text.replace(secret, "***"));
    // A server may quote the query, in which the token is encoded. Amazon's message about a wrong
    // region names one parameter without its value.
    let is_only_named = |rest: &str| {
        let after = rest.strip_prefix("X-Amz-Credential");
        after.is_some_and(|after| after.starts_with([' ', ':']))
    };
    let mut starts = text.match_indices("X-Amz-").map(|(start, _)| start);
    let end = starts.find(|start| !is_only_named(&text[*start..]));
    let printable = text[..end.unwrap_or(text.len())]
        .trim_end()
        .chars()
        .filter(|letter| !letter.is_control());
    printable.take(MESSAGE_LENGTH_MAX).collect()
}

/// The text of the first XML element with this name; empty if there is none.
fn element<'a>(xml: &'a str, name: &str) -> &'a str {
    let rest = xml
        .split_once(&format!("<{name}>"))
        .map_or("", |(_, rest)| rest);
    rest.split('<').next().unwrap_or_default()
}
