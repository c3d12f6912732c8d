//! Matches writes in the log to calls.

use std::collections::BTreeMap;

use kelp_state::Revision;

use super::plain::normal;
use super::replay::Replay;
use crate::call::{Call, CallId};
use crate::operation::{Operation, Reply, Seen};

/// Writes of the log and the calls that made them, as far as they are known.
#[derive(Debug)]
pub(super) struct Places<'a> {
    replay: &'a Replay,
    /// The normalized write of each call; `None` for reads.
    contents: Vec<Option<Operation>>,
    /// The writes of the log with the same content, in order; only those that were executed.
    same: BTreeMap<&'a Operation, Vec<usize>>,
    /// The call of each write of the log.
    owners: Vec<Option<CallId>>,
    /// The write of each call.
    of_calls: Vec<Option<usize>>,
}

impl<'a> Places<'a> {
    pub(super) fn new(calls: &[Call], replay: &'a Replay) -> Self {
        let mut same: BTreeMap<&Operation, Vec<usize>> = BTreeMap::new();
        for (number, logged) in replay.logged.iter().enumerate() {
            if logged.expected.is_executed() {
                same.entry(&logged.operation).or_default().push(number);
            }
        }
        let content = |call: &Call| {
            let write = call.operation.is_write().then_some(&call.operation);
            write.cloned().map(normal)
        };
        Self {
            replay,
            contents: calls.iter().map(content).collect(),
            same,
            owners: vec![None; replay.logged.len()],
            of_calls: vec![None; calls.len()],
        }
    }

    pub(super) fn content(&self, call: CallId) -> Option<&Operation> {
        self.contents[call.get()].as_ref()
    }

    /// All log writes with the same content as the call.
    pub(super) fn same_as(&self, call: CallId) -> &[usize] {
        self.content(call)
            .and_then(|content| self.same.get(content))
            .map_or(&[], Vec::as_slice)
    }

    pub(super) fn owner(&self, write: usize) -> Option<CallId> {
        self.owners[write]
    }

    /// The log position of a call's write, once known.
    pub(super) fn place(&self, call: CallId) -> Option<Revision> {
        self.of_calls[call.get()].map(|write| self.replay.logged[write].at)
    }

    /// Assigns the write to the call.
    pub(super) fn own(&mut self, write: usize, call: CallId) {
        self.owners[write] = Some(call);
        self.of_calls[call.get()] = Some(write);
    }

    /// The lowest unmatched write above `floor` with the call's content and reply.
    pub(super) fn lowest_free(
        &self,
        call: CallId,
        reply: &Reply,
        floor: Revision,
    ) -> Option<usize> {
        self.free(call).find(|write| {
            let logged = &self.replay.logged[*write];
            logged.at > floor && logged.expected.fits(reply)
        })
    }

    /// The unmatched writes with the call's content, in order.
    pub(super) fn free(&self, call: CallId) -> impl Iterator<Item = usize> + '_ {
        let same = self.same_as(call).iter().copied();
        same.filter(|write| self.owners[*write].is_none())
    }
}

/// The revision of the call's own write, if its reply has it.
pub(super) fn reported_place(call: &Call) -> Option<Revision> {
    let reply = call.reply().filter(|_| call.operation.is_write())?;
    let is_own = match (&call.operation, &reply.seen) {
        // These replies may carry the revision of an existing record.
        (Operation::Expire { .. }, _)
        | (_, Seen::Applied(false))
        | (Operation::Delete { .. }, Seen::Deleted(0)) => false,
        _ => true,
    };
    reply.revision.filter(|_| is_own)
}
