//! The addresses at which one peer may be, in the order in which a dial tries them.
//!
//! None of them is trusted: the node that answers must prove its identity. So no source replaces
//! another, and a wrong or outdated address costs only time (ADR 39).

use std::collections::VecDeque;
use std::net::SocketAddr;

use kelp_seams::mutant;

/// Suggestions kept per peer: its own, one from `--join`, the log's, and an outdated one. A dial
/// has the time to try them all.
const HINTS_MAX: usize = 4;

/// One place to dial.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Candidate {
    /// `host:port`, as it was configured or suggested.
    pub(super) text: String,
    /// What the text stands for; `None` until a name is looked up.
    pub(super) socket: Option<SocketAddr>,
}

/// What is known about the location of one peer.
#[derive(Default)]
pub(super) struct PeerAddresses {
    /// The member's address, from the configuration or the log.
    member: Option<String>,
    /// Suggestions since the last successful dial, newest first.
    hints: VecDeque<String>,
    /// Where the last successful dial found the peer. It needs no name service.
    last_good: Option<Candidate>,
    /// Whether a dial has failed or the member's address has changed since then.
    is_last_good_in_doubt: bool,
}

impl PeerAddresses {
    /// Sets the member's address and returns whether it changed.
    pub(super) fn set_member(&mut self, address: String) -> bool {
        let is_changed = self.member.as_ref() != Some(&address);
        self.is_last_good_in_doubt |= is_changed;
        self.member = Some(address);
        is_changed
    }

    /// Adds an address to try after the member's. Returns whether it is new.
    pub(super) fn suggest(&mut self, address: &str) -> bool {
        if self.texts().any(|known| known == address) {
            return false;
        }
        self.hints.truncate(HINTS_MAX - 1);
        self.hints.push_front(address.to_owned());
        true
    }

    /// Records where a dial has found the peer. Other suggestions were wrong or are not needed.
    pub(super) fn reached(&mut self, found: Candidate) {
        self.hints.clear();
        if self.member.as_ref() != Some(&found.text) {
            self.hints.push_back(found.text.clone());
        }
        self.last_good = Some(found);
        self.is_last_good_in_doubt = false;
    }

    /// Lets the next dial begin with the member's address.
    pub(super) fn dial_failed(&mut self) {
        self.is_last_good_in_doubt = true;
    }

    /// The most likely `host:port`, for reports and for other nodes.
    pub(super) fn text(&self) -> Option<String> {
        let confirmed = self.confirmed().map(|found| &found.text);
        confirmed.or_else(|| self.texts().next()).cloned()
    }

    /// Where the peer was found last.
    pub(super) fn last_good(&self) -> Option<SocketAddr> {
        self.last_good.as_ref()?.socket
    }

    /// What the next dial tries, in order.
    pub(super) fn candidates(&self) -> VecDeque<Candidate> {
        let written = self.texts().map(|text| Candidate {
            text: text.clone(),
            socket: text.parse().ok(),
        });
        let mut candidates: VecDeque<Candidate> = written.collect();
        let last_good = self.last_good.clone();
        if let Some(found) = last_good.filter(|_| !mutant!("forget_last_address")) {
            if mutant!("keep_wrong_address") {
                candidates.clear();
            }
            let position = usize::from(self.is_last_good_in_doubt).min(candidates.len());
            candidates.insert(position, found);
        }
        candidates
    }

    fn confirmed(&self) -> Option<&Candidate> {
        let found = self.last_good.as_ref();
        found.filter(|_| !self.is_last_good_in_doubt)
    }

    fn texts(&self) -> impl Iterator<Item = &String> {
        self.member.iter().chain(&self.hints)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn order(addresses: &PeerAddresses) -> Vec<String> {
        let show = |candidate: Candidate| match candidate.socket {
            Some(socket) => socket.to_string(),
            None => candidate.text,
        };
        addresses.candidates().into_iter().map(show).collect()
    }

    #[test]
    fn the_last_good_address_is_first_until_a_dial_fails_and_then_second() {
        let mut addresses = PeerAddresses::default();
        addresses.set_member("n1:1".to_owned());
        addresses.reached(Candidate {
            text: "n1:1".to_owned(),
            socket: "10.0.0.1:1".parse().ok(),
        });
        addresses.suggest("other:1");
        assert_eq!(order(&addresses), ["10.0.0.1:1", "n1:1", "other:1"]);
        addresses.dial_failed();
        assert_eq!(order(&addresses), ["n1:1", "10.0.0.1:1", "other:1"]);
    }

    #[test]
    fn suggestions_are_bounded_and_never_displace_the_members_address() {
        let mut addresses = PeerAddresses::default();
        addresses.set_member("n1:1".to_owned());
        for port in 1..=6 {
            assert!(addresses.suggest(&format!("a:{port}")));
        }
        assert!(!addresses.suggest("a:6"));
        assert!(!addresses.suggest("n1:1"));
        assert_eq!(order(&addresses), ["n1:1", "a:6", "a:5", "a:4", "a:3"]);
    }
}
