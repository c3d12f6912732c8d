//! The client of one HTTP connection, and the check of its requests.
//!
//! Each request gets a gate of its own: a proxy may send requests of several users on one
//! connection, and a login must not outlast its request.

use std::sync::Arc;
use std::time::Duration;

use axum::http::header::{AUTHORIZATION, CONNECTION, RETRY_AFTER, WWW_AUTHENTICATE};
use axum::http::{HeaderMap, HeaderValue, StatusCode};
use axum::response::{IntoResponse, Response};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use kelp_redis::acl::Action;
use tokio::time::timeout;

use super::{HttpPort, PORT};
use crate::access::{AccessGate, AccessRefusal, Peer, RightsCheck};
use crate::observe::HandshakeRefusal;

/// How long a probe waits for the decision about its reasons. A kubelet gives up after a second.
const REASONS_TIME_MAX: Duration = Duration::from_millis(500);

pub const CHALLENGE: &str = r#"Basic realm="kelp", charset="UTF-8""#;

const TLS_ONLY: &str = "this path needs https; only /livez and /readyz work without TLS\n";

pub struct Client {
    pub(super) port: Arc<HttpPort>,
    pub peer: Peer,
    /// It speaks plaintext to a port that demands TLS. Its passwords are never checked.
    pub is_probe_only: bool,
    pub is_tls: bool,
}

impl Client {
    /// Checks a request, and returns the response if it is refused.
    pub(super) async fn check(&self, action: Action, headers: &HeaderMap) -> Result<(), Response> {
        if self.is_probe_only {
            self.note_plaintext();
            // Without a challenge, so that no client answers with its password.
            let close = [(CONNECTION, "close")];
            return Err((StatusCode::FORBIDDEN, close, TLS_ONLY).into_response());
        }
        let Some(mut gate) = self.gate() else {
            return Ok(());
        };
        let checked = async {
            log_in(&mut gate, headers).await?;
            decide(&mut gate, action).await
        };
        let checked = checked.await;
        checked.map_err(|refusal| refuse(&refusal, &gate))
    }

    /// Like `check`, but quick. A client without the right is not counted as refused.
    pub(super) async fn has_right(&self, action: Action, headers: &HeaderMap) -> bool {
        if self.is_probe_only {
            return false;
        }
        let Some(mut gate) = self.gate() else {
            return true;
        };
        let checked = async {
            log_in(&mut gate, headers).await?;
            gate.check_again(|rights| rights.check(action))?;
            decide(&mut gate, action).await
        };
        timeout(REASONS_TIME_MAX, checked).await == Ok(Ok(()))
    }

    /// Counts a request that is refused because it lacks TLS.
    pub fn note_plaintext(&self) {
        let (metrics, address) = (self.port.observer.connections(), self.peer.address);
        let reason = HandshakeRefusal::Plaintext;
        metrics.rejected(PORT, reason, address, None, &"it does not speak TLS");
    }

    fn gate(&self) -> Option<AccessGate> {
        let access = self.port.access.as_ref()?;
        Some(AccessGate::new(access, self.peer.clone()))
    }
}

/// Logs in with the request's Basic credentials, if it has any. An open cluster also refuses those
/// that name no user, or the client of a removed user would have all rights.
pub async fn log_in(gate: &mut AccessGate, headers: &HeaderMap) -> Result<(), AccessRefusal> {
    let header = headers.get(AUTHORIZATION);
    match header.and_then(|header| basic_login(header.as_bytes())) {
        Some(login) => {
            let (name, password) = login?;
            gate.settle(|gate| gate.log_in(&name, &password)).await
        }
        None => Ok(()),
    }
}

async fn decide(gate: &mut AccessGate, action: Action) -> Result<(), AccessRefusal> {
    gate.settle(|gate| gate.decide(|own| Ok(own.check(action).map(|()| RightsCheck::Final)?)))
        .await
}

/// Whether an Authorization header has the scheme Basic.
pub fn is_basic(header: &HeaderValue) -> bool {
    basic_login(header.as_bytes()).is_some()
}

/// A user name and a password.
type Login = (Vec<u8>, Vec<u8>);

/// Reads an Authorization header (RFC 7617). `None` for other schemes: they name no user, and
/// scrapers in Kubernetes send a bearer token to all targets.
pub fn basic_login(header: &[u8]) -> Option<Result<Login, AccessRefusal>> {
    let mut words = header.splitn(2, |byte| *byte == b' ');
    words
        .next()
        .filter(|scheme| scheme.eq_ignore_ascii_case(b"basic"))?;
    let text = STANDARD.decode(words.next().unwrap_or_default().trim_ascii());
    let login = text.ok().and_then(|text| {
        let mut parts = text.splitn(2, |byte| *byte == b':');
        Some((parts.next()?.to_vec(), parts.next()?.to_vec()))
    });
    Some(login.ok_or(AccessRefusal::WrongLogin))
}

fn refuse(refusal: &AccessRefusal, gate: &AccessGate) -> Response {
    let (status, header) = match refusal {
        AccessRefusal::NoLogin | AccessRefusal::WrongLogin => (
            StatusCode::UNAUTHORIZED,
            Some([(WWW_AUTHENTICATE, CHALLENGE)]),
        ),
        AccessRefusal::Denied(_) => (StatusCode::FORBIDDEN, None),
        AccessRefusal::Unconfirmed | AccessRefusal::Busy => {
            (StatusCode::SERVICE_UNAVAILABLE, Some([(RETRY_AFTER, "1")]))
        }
    };
    let close = gate.is_ended().then_some([(CONNECTION, "close")]);
    let text = refusal.text() + "\n";
    (status, header, close, text).into_response()
}

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn other_schemes_are_no_login_and_malformed_ones_are_wrong() {
        for header in ["", "Bearer YTpi", "Basically YTpi"] {
            assert_eq!(basic_login(header.as_bytes()), None, "{header}");
        }
        // The last one has no colon.
        for header in ["Basic", "Basic ", "Basic a:b", "Basic YWJj"] {
            let wrong = Some(Err(AccessRefusal::WrongLogin));
            assert_eq!(basic_login(header.as_bytes()), wrong, "{header}");
        }
    }

    proptest! {
        #[test]
        fn any_password_reads_back(
            scheme in "[Bb][Aa][Ss][Ii][Cc] {1,3}",
            name in "[^:]{0,20}",
            password in vec(any::<u8>(), 0..40),
        ) {
            let header = scheme + &STANDARD.encode([name.as_bytes(), &password].join(&b':'));
            let login = basic_login(header.as_bytes());
            prop_assert_eq!(login, Some(Ok((name.into_bytes(), password))));
        }

        #[test]
        fn any_bytes_after_the_scheme_are_a_login_or_wrong(rest in vec(any::<u8>(), 0..40)) {
            prop_assert!(basic_login(&[b"Basic ", &rest[..]].concat()).is_some());
        }
    }
}
