//! Ends requests: writes the reply, releases their memory, and feeds the metrics and the slow log.

use std::error::Error;
use std::sync::Arc;

use kelp_state::StateError;
use kelp_wire::{FrameError, RequestId, ResponseFields, Status, encode_error};

use super::RequestMark;
use crate::ports::client_port::answer;
use crate::ports::connections::caller::Caller;
use crate::ports::connections::memory_use::MemoryUse;
use crate::ports::connections::scan::ScanFault;
use crate::ports::connections::{Answered, PortContext};

const BROKEN_READ: &str = "this node cannot read its storage; try another node";

/// The status and the text of an error reply.
pub(super) type Refusal = (Status, String);

/// The replies to one client.
pub(super) struct Replies {
    port: Arc<PortContext>,
    pub(super) caller: Caller,
    pub(super) memory_use: MemoryUse,
}

impl Replies {
    pub(super) fn new(port: &Arc<PortContext>, caller: Caller) -> Self {
        Self {
            port: Arc::clone(port),
            caller,
            memory_use: MemoryUse::new(port),
        }
    }

    /// Refuses the request and returns false if the memory budget is exhausted. A connection
    /// that asks for little is always served.
    pub(super) fn admits(&mut self, mark: RequestMark) -> bool {
        let has_budget = self.memory_use.has_budget() || self.memory_use.is_small();
        if !has_budget {
            self.memory_use.note_refusal();
            let text = "this node holds too many bytes of requests and replies; try again";
            self.refuse(mark, Status::Overloaded, text);
        }
        has_budget
    }

    pub(super) fn answer(&mut self, mark: RequestMark, value: &[u8]) {
        answer::value(&mut self.memory_use.output.bytes, mark, value);
        self.finished(mark, Status::Ok);
    }

    pub(super) fn refuse(&mut self, mark: RequestMark, status: Status, text: &str) {
        let out = &mut self.memory_use.output.bytes;
        answer::refusal(out, mark, status, text, &self.port);
        self.finished(mark, status);
    }

    pub(super) fn refuse_read(&mut self, mark: RequestMark, error: &StateError) {
        if let StateError::WrongType(kind) = error {
            return self.refuse(
                mark,
                Status::BadRequest,
                &answer::wrong_type_text(kind.name()),
            );
        }
        if let StateError::TooLarge { .. } = error {
            return self.refuse(mark, Status::TooLarge, &error.to_string());
        }
        if let StateError::Overdue = error {
            return self.refuse(mark, Status::Unavailable, &error.to_string());
        }
        let error: &(dyn Error + 'static) = error;
        tracing::error!(error, "a read failed in the storage engine");
        self.refuse(mark, Status::Unavailable, BROKEN_READ);
    }

    /// Replies to an invalid request.
    pub(super) fn refuse_invalid(&mut self, id: RequestId, opcode: u8, status: Status, text: &str) {
        self.port.metrics.refused(status);
        let fields = ResponseFields::default();
        encode_error(
            &mut self.memory_use.output.bytes,
            id,
            opcode,
            status,
            &fields,
            text,
        );
    }

    /// Sends the one error frame.
    pub(super) fn give_up(&mut self, error: &FrameError) {
        self.port.metrics.refused(error.status());
        error.encode(&mut self.memory_use.output.bytes);
    }

    pub(super) fn finished(&mut self, mark: RequestMark, status: Status) {
        self.memory_use.in_flight_bytes -= mark.bytes;
        let now = self.port.clock.monotonic();
        let elapsed = now.saturating_duration_since(mark.started);
        if !mark.waits {
            let request = Answered {
                operation: mark.opcode.name(),
                status: status.name(),
                bytes: mark.bytes,
                key: mark.key,
                caller: &self.caller,
                took: elapsed,
                is_major: mark.is_major,
            };
            self.port.slow_log.note(request, now);
        }
        self.port
            .metrics
            .finished(mark.opcode, mark.kind, status, elapsed);
    }
}

pub(super) fn scan_refusal(fault: ScanFault) -> Refusal {
    match fault {
        ScanFault::Bad(text) => (Status::BadRequest, text.to_owned()),
        ScanFault::Gone => {
            let text = "the node that the scan began on holds on to its moment for 60 s, and this is \
                        another one or later; scan again";
            (Status::RevisionGone, text.to_owned())
        }
    }
}
