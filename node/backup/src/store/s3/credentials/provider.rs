//! Sends a request to a server that issues credentials.
//!
//! The request holds a token and the reply a secret, and a server may quote either in any encoding.
//! So a message shows only the host, the status and the code of an error.

use std::time::Duration;

use ureq::Agent;
use ureq::http::{self, Uri};

use super::source::Issued;
use crate::error::{RepositoryError, Result};
use crate::store::s3::agent::{self, Server};
use crate::store::s3::config::Variables;
use crate::store::s3::proxy;

/// A request to S3 waits for this one.
const REQUEST_TIME_MAX: Duration = Duration::from_secs(10);
/// A reply has a few KiB.
const REPLY_BYTES_MAX: u64 = 256 << 10;
/// The longest code of an error that is shown. Amazon's have up to 32 letters.
const CODE_LENGTH_MAX: usize = 40;

pub(super) struct Provider {
    agent: Agent,
    uri: Uri,
    protocol: &'static Protocol,
}

/// What differs between the kinds of providers.
pub(super) struct Protocol {
    pub(super) allows_proxy: bool,
    pub(super) parse: fn(&str) -> Option<Issued>,
    pub(super) error_code: fn(&str) -> Option<String>,
    /// What the operator should check after a refusal.
    pub(super) advice: &'static str,
}

impl Provider {
    pub(super) fn new(
        uri: Uri,
        protocol: &'static Protocol,
        variables: Variables<'_>,
    ) -> Result<Self> {
        let server = Server::of(&uri);
        let proxy = if protocol.allows_proxy {
            proxy::choose(server, variables)
        } else {
            None
        };
        let agent = agent::builder(server, proxy, variables)?
            .timeout_global(Some(REQUEST_TIME_MAX))
            // The next request comes long after the server has closed the connection.
            .max_idle_connections(0)
            .build()
            .new_agent();
        Ok(Self {
            agent,
            uri,
            protocol,
        })
    }

    /// Posts `form`, which then contains `token`. Without a form, a `GET` has it in a header.
    pub(super) fn ask(&self, form: Option<&str>, token: Option<&str>) -> Result<Issued> {
        let host = agent::route_to(Server::of(&self.uri).host, &self.agent);
        let failed = |cause: &str| format!("cannot get credentials from {host}: {cause}");
        let (status, body) = self
            .send(form, token)
            .map_err(|error| RepositoryError::Unavailable(failed(&agent::cause_of(&error))))?;
        if status == 200
            && let Some(issued) = (self.protocol.parse)(&body)
        {
            return Ok(issued);
        }
        let code = (self.protocol.error_code)(&body).filter(|code| {
            code.len() <= CODE_LENGTH_MAX
                && code.bytes().all(|byte| byte.is_ascii_alphabetic())
                && token.is_none_or(|token| !code.contains(token))
        });
        let code = code.as_deref().unwrap_or("without credentials");
        let text = failed(&format!(
            "it answers {status} {code}; check {}",
            self.protocol.advice
        ));
        // The file of an expired token may be replaced soon. STS calls a good token invalid while it
        // cannot get the keys of the issuer.
        let may_pass = matches!(status, 408 | 429 | 500 | 502..=504)
            || matches!(
                code,
                "IDPCommunicationError"
                    | "InvalidIdentityToken"
                    | "Throttling"
                    | "ExpiredTokenException"
            );
        Err(if may_pass {
            RepositoryError::Unavailable(text)
        } else {
            RepositoryError::Refused(text)
        })
    }

    fn send(
        &self,
        form: Option<&str>,
        token: Option<&str>,
    ) -> std::result::Result<(u16, String), ureq::Error> {
        let request = http::Request::builder().uri(self.uri.clone());
        let mut response = match (form, token) {
            (Some(form), _) => {
                let request = request.header("content-type", "application/x-www-form-urlencoded");
                self.agent.run(request.method("POST").body(form)?)
            }
            (None, Some(token)) => self
                .agent
                .run(request.header("authorization", token).body(())?),
            (None, None) => self.agent.run(request.body(())?),
        }?;
        let body = response.body_mut().with_config().limit(REPLY_BYTES_MAX);
        let body = String::from_utf8_lossy(&body.read_to_vec()?).into_owned();
        Ok((response.status().as_u16(), body))
    }
}

/// An `http` or `https` URL. One with a user is refused, because that can disguise the host.
pub(super) fn parse_uri(text: &str) -> Option<Uri> {
    let uri: Uri = text.parse().ok()?;
    let is_plain = !uri.authority()?.as_str().contains('@') && !uri.host()?.is_empty();
    (is_plain && matches!(uri.scheme_str(), Some("http" | "https"))).then_some(uri)
}
