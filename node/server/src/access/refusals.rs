//! Counts logins and refused requests, and logs the refusals: one line per reason and source a minute.

use std::collections::BTreeMap;
use std::time::Duration;

use kelp_admin::lock::lock;
use kelp_admin::logs::AUDIT_TARGET;
use kelp_seams::Monotonic;
use kelp_state::access::{AccessTable, Credential, User};

use super::logins::Source;
use super::{Access, AccessRefusal, Peer};
use crate::observe::LoginOutcome;

/// The time between two lines about one reason and source.
const LINE_INTERVAL: Duration = Duration::from_mins(1);

/// The most lines in that time. Further sources appear only in the metrics.
const LINES_MAX: usize = 1_024;

/// A source and its reason; `None` for a missing right.
type Topic = (Source, Option<LoginOutcome>);

/// The time of the last line about each topic.
#[derive(Default)]
pub(super) struct RefusalLines(BTreeMap<Topic, Monotonic>);

impl RefusalLines {
    fn permits(&mut self, topic: Topic, now: Monotonic) -> bool {
        let is_recent = |last: &Monotonic| now < *last + LINE_INTERVAL;
        if self.0.get(&topic).is_some_and(is_recent) {
            return false;
        }
        self.0.retain(|_, last| is_recent(last));
        self.0.len() < LINES_MAX && self.0.insert(topic, now).is_none()
    }
}

impl Access {
    /// Notes the result of a login by password. `table` may be newer than the one that decided.
    pub(super) fn note_password(
        &self,
        peer: &Peer,
        table: &AccessTable,
        name: &str,
        result: &Result<Credential, AccessRefusal>,
    ) {
        let user = table.user(name).map(AsRef::as_ref);
        let outcome = match (result, user) {
            (Ok(credential), _) => {
                self.note_open_client(peer, table, credential);
                return self
                    .parts
                    .metrics
                    .count_login(peer.port, LoginOutcome::Password);
            }
            (Err(AccessRefusal::Busy), _) => LoginOutcome::Busy,
            (Err(AccessRefusal::Unconfirmed), _) => LoginOutcome::PasswordUnconfirmed,
            (Err(_), None) => LoginOutcome::UnknownUser,
            (Err(_), Some(user)) if !user.is_on => LoginOutcome::UserOff,
            (Err(_), Some(_)) => LoginOutcome::WrongPassword,
        };
        self.note_refused_login(peer, outcome, user);
    }

    /// Notes the first request of a connection that has a user without a password.
    pub(super) fn note_admitted(&self, peer: &Peer, credential: &Credential) {
        let outcome = match peer.certificate {
            Some(_) => LoginOutcome::Certificate,
            None => LoginOutcome::Anonymous,
        };
        self.parts.metrics.count_login(peer.port, outcome);
        self.note_open_client(peer, &self.table(), credential);
    }

    /// Notes the first request of a connection that has no user.
    pub(super) fn note_not_admitted(&self, peer: &Peer, refusal: &AccessRefusal) {
        let outcome = match (&peer.certificate, refusal) {
            (None, _) => LoginOutcome::NoCredential,
            (Some(_), AccessRefusal::Unconfirmed) => LoginOutcome::CertificateUnconfirmed,
            (Some(_), _) => LoginOutcome::CertificateWithoutUser,
        };
        self.note_refused_login(peer, outcome, None);
    }

    /// Notes a request for which `user` lacks a right. The line names no key.
    pub(super) fn note_denied(&self, peer: &Peer, user: &str) {
        self.parts.metrics.count_denied(peer.port);
        if self.permits_line(peer, None) {
            let (port, address) = (peer.port.label(), peer.address);
            tracing::warn!(target: AUDIT_TARGET, port, %address, user, "a request is denied");
        }
    }

    /// It takes a user, not a name: an unknown name may be a password in the wrong field.
    fn note_refused_login(&self, peer: &Peer, outcome: LoginOutcome, user: Option<&User>) {
        self.parts.metrics.count_login(peer.port, outcome);
        if self.permits_line(peer, Some(outcome)) {
            let (method, reason) = outcome.labels();
            tracing::warn!(
                target: AUDIT_TARGET,
                port = peer.port.label(),
                method,
                reason,
                address = %peer.address,
                user = user.map(User::name),
                certificate = peer.certificate_name(),
                "a login is refused"
            );
        }
    }

    fn permits_line(&self, peer: &Peer, reason: Option<LoginOutcome>) -> bool {
        let topic = (Source::of(peer.address.ip()), reason);
        lock(&self.refusal_lines).permits(topic, self.parts.clock.monotonic())
    }
}

#[cfg(test)]
mod tests {
    use std::net::Ipv4Addr;

    use super::*;

    #[test]
    fn each_reason_and_source_has_one_line_a_minute_up_to_a_bound() {
        let mut lines = RefusalLines::default();
        let mut permits = |host: usize, reason, seconds| {
            let source = Source::of(Ipv4Addr::from_bits(host.try_into().unwrap()).into());
            let now = Monotonic::default() + Duration::from_secs(seconds);
            lines.permits((source, reason), now)
        };
        assert!(permits(0, None, 0));
        assert!(permits(0, Some(LoginOutcome::Busy), 0));
        assert!(!permits(0, None, 59));
        let others = (1..2 * LINES_MAX).filter(|host| permits(*host, None, 59));
        assert_eq!(others.count(), LINES_MAX - 2);
        assert!(permits(0, None, 60));
    }
}
