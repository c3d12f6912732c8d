//! The hello: protocol version, cluster, login and the connection slot.

use kelp_wire::{FEATURE_LARGE_VALUES, FEATURE_OMITTED_VALUES, FEATURE_STOP_NOTICE, Hello, Status};

use super::{Refusal, Replies, RequestMark};
use crate::access::{AccessGate, AccessRefusal, RightsCheck, Verdict};
use crate::ports::client_port::{PORT, answer};
use crate::ports::connections::PortContext;
use crate::ports::connections::caller::Caller;
use crate::ports::connections::connection::Flow;
use crate::ports::connections::connection_slots::ClientSlot;
use crate::security::handshake_refusal::HandshakeRefusal;

/// What the hello has agreed on.
#[derive(Default)]
pub(super) struct Greeting {
    slot: Option<ClientSlot>,
    /// To other clients, id 0 may be one of their requests.
    pub(super) wants_stop_notice: bool,
    /// Whether values may be large.
    pub(super) takes_large: bool,
    /// Whether scans and watches may omit the value of a string.
    pub(super) takes_omitted: bool,
}

impl Greeting {
    /// For a client that has said hello to another node.
    pub(super) fn relayed(slot: ClientSlot, takes_large: bool) -> Self {
        Self {
            slot: Some(slot),
            wants_stop_notice: false,
            takes_large,
            takes_omitted: true,
        }
    }

    pub(super) fn is_complete(&self) -> bool {
        self.slot.is_some()
    }

    /// Answers a hello. `None`: it must be presented again.
    pub(super) fn hello(
        &mut self,
        mark: RequestMark,
        hello: &Hello<'_>,
        port: &PortContext,
        gate: &mut AccessGate,
        replies: &mut Replies,
        has_user_changed: &mut bool,
    ) -> Option<Flow> {
        let refusal = if let Some(mismatch) = mismatch(port, &replies.caller, hello) {
            Err(mismatch)
        } else {
            // Reads in flight were allowed for the former user.
            *has_user_changed |= !hello.user.is_empty();
            log_in(port, &replies.caller, gate, hello)?.and_then(|()| self.take_slot(port))
        };
        replies.memory_use.in_flight_bytes += mark.bytes;
        if let Err((status, text)) = refusal {
            replies.refuse(mark, status, &text);
            return Some(Flow::Close);
        }
        let reply = answer::hello_reply(port, hello.features);
        self.wants_stop_notice = reply.features & FEATURE_STOP_NOTICE != 0;
        self.takes_large = reply.features & FEATURE_LARGE_VALUES != 0;
        self.takes_omitted = reply.features & FEATURE_OMITTED_VALUES != 0;
        replies.answer(mark, &reply.encode());
        Some(Flow::Continue)
    }

    fn take_slot(&mut self, port: &PortContext) -> Result<(), Refusal> {
        if self.slot.is_none() {
            self.slot = port.slots.slot();
        }
        if self.slot.is_none() {
            let count_max = port.slots.client_count_max();
            let text = format!("this node has {count_max} clients, its most; try another node");
            return Err((Status::Overloaded, text));
        }
        Ok(())
    }
}

fn mismatch(port: &PortContext, caller: &Caller, hello: &Hello<'_>) -> Option<Refusal> {
    if !hello.version_matches() {
        let detail = "it speaks another version of the protocol";
        count_rejection(port, caller, HandshakeRefusal::Protocol, detail);
        let text = "no common protocol version; this node speaks 1";
        return Some((Status::Unsupported, text.to_owned()));
    }
    let own = port.cluster;
    let is_foreign = hello.cluster.is_some_and(|cluster| cluster != own);
    is_foreign.then(|| {
        (
            Status::WrongCluster,
            format!("this node belongs to cluster {own}"),
        )
    })
}

fn log_in(
    port: &PortContext,
    caller: &Caller,
    gate: &mut AccessGate,
    hello: &Hello<'_>,
) -> Option<Result<(), Refusal>> {
    let verdict = if hello.user.is_empty() {
        gate.decide(|_| Ok(RightsCheck::Repeated))
    } else {
        gate.log_in(hello.user.as_bytes(), hello.password)
    };
    let refusal = match verdict {
        Verdict::Allowed => return Some(Ok(())),
        Verdict::Later => return None,
        Verdict::Refused(refusal) => refusal,
    };
    let peer = gate.peer();
    if refusal == AccessRefusal::NoLogin && peer.certificate.is_none() && !peer.allows_anonymous {
        let detail = "it has neither a certificate nor a login";
        count_rejection(port, caller, HandshakeRefusal::NoCertificate, detail);
    }
    Some(Err((super::status_of(&refusal), refusal.text())))
}

fn count_rejection(port: &PortContext, caller: &Caller, reason: HandshakeRefusal, detail: &str) {
    let metrics = port.slots.metrics();
    metrics.rejected(PORT, reason, caller.address(), None, &detail);
}
