//! The calls of one connection: those that wait to be sent and those that wait for their reply.

use std::collections::VecDeque;

use bytes::Bytes;
use kelp_raft::{BusError, SendPermit};
use tokio::sync::oneshot;

/// Maximum open calls per connection. Requests carry batches, so a full ring means a stuck peer.
const CALLS_MAX: usize = 16 * 1024;

type Reply = Result<Bytes, BusError>;

/// A ring of calls with consecutive ids.
///
/// ```text
///   first ........ sent ........ end
///   | awaiting reply | to be sent |
/// ```
///
/// Invariants:
/// - `first <= sent <= end`, and the front of the ring is never an empty slot.
///   Asserted in `enqueue`.
/// - A request is held exactly while its call is unsent; `unsent_bytes` is their total size.
///   Asserted in `take_unsent`. Test: `a_reply_to_an_unsent_call_is_refused_and_the_call_stays`.
pub(crate) struct Calls {
    first: u64,
    sent: u64,
    ring: VecDeque<Option<Call>>,
    unsent_bytes: usize,
    unsent_bytes_max: usize,
}

struct Call {
    sender: oneshot::Sender<Reply>,
    request: Option<Bytes>,
    permit: SendPermit,
}

impl Calls {
    pub(crate) fn new(unsent_bytes_max: usize) -> Self {
        Self {
            // Id 0 is reserved for the handshake.
            first: 1,
            sent: 1,
            ring: VecDeque::new(),
            unsent_bytes: 0,
            unsent_bytes_max,
        }
    }

    /// Adds a call at the end; refused when the ring or the bytes are at their limit.
    pub(crate) fn enqueue(
        &mut self,
        request: Bytes,
        permit: SendPermit,
    ) -> Result<(u64, oneshot::Receiver<Reply>), BusError> {
        if self.ring.len() >= CALLS_MAX {
            return Err(BusError::Unreachable(format!("{CALLS_MAX} calls are open")));
        }
        let bytes = self.unsent_bytes + request.len();
        // An empty queue accepts an oversized request, which could otherwise never be sent.
        if bytes > self.unsent_bytes_max && self.unsent_bytes > 0 {
            let queued = self.unsent_bytes;
            return Err(BusError::Unreachable(format!("{queued} bytes are queued")));
        }
        self.unsent_bytes = bytes;
        let id = self.end();
        assert!(
            (self.first..=id).contains(&self.sent),
            "the next call to send, {}, is outside the ring",
            self.sent
        );
        assert!(
            !matches!(self.ring.front(), Some(None)),
            "the ring begins with an empty slot"
        );
        let (sender, receiver) = oneshot::channel();
        let request = Some(request);
        self.ring.push_back(Some(Call {
            sender,
            request,
            permit,
        }));
        Ok((id, receiver))
    }

    /// Takes the next request for a peer with feature version `features` and marks it as sent.
    /// Fails calls that were withdrawn, were abandoned or need a newer version.
    pub(crate) fn take_unsent(&mut self, features: u32) -> Option<(u64, Bytes)> {
        while self.sent < self.end() {
            let id = self.sent;
            self.sent += 1;
            let Some(call) = self.slot(id).and_then(Option::as_mut) else {
                continue;
            };
            let claimed = if call.sender.is_closed() {
                // Skip it, so that its replacement does not wait behind it on a slow link.
                Err(BusError::Unreachable(
                    "given up before it was sent".to_owned(),
                ))
            } else {
                call.permit.claim_on(features)
            };
            let request = call.request.take().expect("an unsent call has its request");
            self.unsent_bytes -= request.len();
            let Err(error) = claimed else {
                return Some((id, request));
            };
            if let Some(call) = self.remove(id) {
                drop(call.sender.send(Err(error)));
            }
        }
        assert_eq!(self.unsent_bytes, 0, "all calls are sent");
        None
    }

    pub(crate) fn has_unsent(&self) -> bool {
        self.sent < self.end()
    }

    /// Completes the call `id` with a reply. Ignores the reply if the call has expired.
    ///
    /// Returns whether the id was ever sent; if not, the peer violates the protocol.
    pub(crate) fn complete(&mut self, id: u64, reply: Bytes) -> bool {
        // Before the removal, which would answer an unsent call and move `sent` past it.
        if id >= self.sent {
            return false;
        }
        if let Some(call) = self.remove(id) {
            // The caller may have dropped the receiver.
            drop(call.sender.send(Ok(reply)));
        }
        true
    }

    /// Removes the expired call `id` and returns its error.
    pub(crate) fn expire(&mut self, id: u64) -> BusError {
        match self.remove(id).and_then(|call| call.request) {
            Some(request) => {
                self.unsent_bytes -= request.len();
                BusError::Unreachable("not connected within the deadline".to_owned())
            }
            None => BusError::Timeout,
        }
    }

    /// Fails all calls after a disconnect: sent ones as lost, the others as not delivered.
    pub(crate) fn fail_all(&mut self, reason: &str) {
        self.first = self.end();
        self.sent = self.first;
        self.unsent_bytes = 0;
        for call in self.ring.drain(..).flatten() {
            let error = match call.request {
                Some(_) => BusError::Unreachable(reason.to_owned()),
                None => BusError::Lost(reason.to_owned()),
            };
            drop(call.sender.send(Err(error)));
        }
    }

    fn end(&self) -> u64 {
        self.first + self.ring.len() as u64
    }

    fn slot(&mut self, id: u64) -> Option<&mut Option<Call>> {
        let index = usize::try_from(id.checked_sub(self.first)?).ok()?;
        self.ring.get_mut(index)
    }

    fn remove(&mut self, id: u64) -> Option<Call> {
        let call = self.slot(id)?.take();
        while matches!(self.ring.front(), Some(None)) {
            self.ring.pop_front();
            self.first += 1;
        }
        self.sent = self.sent.max(self.first);
        call
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_reply_to_an_unsent_call_is_refused_and_the_call_stays() {
        let (mut calls, request) = (Calls::new(100), Bytes::from("request"));
        let (id, mut reply) = calls
            .enqueue(request.clone(), SendPermit::default())
            .unwrap();
        assert!(!calls.complete(id, "early".into()));
        assert!(reply.try_recv().is_err());
        assert_eq!(calls.take_unsent(0), Some((id, request)));
        assert!(calls.complete(id, "reply".into()));
        assert_eq!(reply.try_recv().unwrap().unwrap(), "reply");
        assert_eq!(calls.unsent_bytes, 0);
    }
}
