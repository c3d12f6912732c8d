//! The hello: protocol version, cluster, login and the connection slot.

use kelp_wire::{FEATURE_LARGE_VALUES, FEATURE_STOP_NOTICE, Hello, Status};

use super::{RequestMark, Session};
use crate::access::{AccessRefusal, RightsCheck, Verdict};
use crate::ports::client_port::{PORT, answer};
use crate::ports::connections::connection::Flow;
use crate::security::handshake_refusal::HandshakeRefusal;

impl Session {
    /// Answers a hello. `None`: it must be presented again.
    pub(super) fn hello(&mut self, mark: RequestMark, hello: &Hello<'_>) -> Option<Flow> {
        let refusal = match self.mismatch(hello) {
            Some(mismatch) => Err(mismatch),
            None => self.log_in(hello)?.and_then(|()| self.take_slot()),
        };
        self.memory_use.in_flight_bytes += mark.bytes;
        if let Err((status, text)) = refusal {
            self.refuse(mark, status, &text);
            return Some(Flow::Close);
        }
        let reply = answer::hello_reply(&self.port, hello.features);
        self.wants_stop_notice = reply.features & FEATURE_STOP_NOTICE != 0;
        self.takes_large = reply.features & FEATURE_LARGE_VALUES != 0;
        self.answer(mark, &reply.encode());
        Some(Flow::Continue)
    }

    fn mismatch(&self, hello: &Hello<'_>) -> Option<(Status, String)> {
        if !hello.version_matches() {
            let detail = "it speaks another version of the protocol";
            self.count_rejection(HandshakeRefusal::Protocol, detail);
            let text = "no common protocol version; this node speaks 1";
            return Some((Status::Unsupported, text.to_owned()));
        }
        let own = self.port.cluster;
        let is_foreign = hello.cluster.is_some_and(|cluster| cluster != own);
        is_foreign.then(|| {
            (
                Status::WrongCluster,
                format!("this node belongs to cluster {own}"),
            )
        })
    }

    fn log_in(&mut self, hello: &Hello<'_>) -> Option<Result<(), (Status, String)>> {
        let verdict = if hello.user.is_empty() {
            self.gate.decide(|_| Ok(RightsCheck::Repeated))
        } else {
            // Reads in flight were allowed for the former user.
            self.has_user_changed = true;
            self.gate.log_in(hello.user.as_bytes(), hello.password)
        };
        let refusal = match verdict {
            Verdict::Allowed => return Some(Ok(())),
            Verdict::Later => return None,
            Verdict::Refused(refusal) => refusal,
        };
        let peer = self.gate.peer();
        if refusal == AccessRefusal::NoLogin && peer.certificate.is_none() && !peer.allows_anonymous
        {
            let detail = "it has neither a certificate nor a login";
            self.count_rejection(HandshakeRefusal::NoCertificate, detail);
        }
        Some(Err((super::status_of(&refusal), refusal.text(""))))
    }

    fn take_slot(&mut self) -> Result<(), (Status, String)> {
        if self.slot.is_none() {
            self.slot = self.port.slots.slot();
        }
        if self.slot.is_none() {
            let count_max = self.port.slots.client_count_max();
            let text = format!("this node has {count_max} clients, its most; try another node");
            return Err((Status::Overloaded, text));
        }
        Ok(())
    }

    fn count_rejection(&self, reason: HandshakeRefusal, detail: &str) {
        let metrics = self.port.slots.metrics();
        metrics.rejected(PORT, reason, self.caller.address(), None, &detail);
    }
}
