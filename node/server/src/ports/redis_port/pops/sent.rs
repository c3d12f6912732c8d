//! What is kept of a pop for the rare case that it is repeated or undone.

use std::sync::Arc;

use kelp_redis::Request;
use kelp_seams::mutant;
use kelp_state::access::Credential;

use super::inverse::{has_elements, has_strings};
use crate::ports::redis_port::execute::Call;

pub(in crate::ports::redis_port) enum SentPop {
    Call(Arc<Call>),
    /// A small pop without a number, as it is in the log. It shares no buffer with the input.
    Encoded {
        request: Box<[u8]>,
        credential: Credential,
        database: u8,
        is_move: bool,
    },
}

impl SentPop {
    /// Whether this node must put back the elements of `reply` if it is not delivered. Those of a
    /// pop with a number belong to the relaying node.
    pub(super) fn owns_elements(&self, reply: &[u8]) -> bool {
        match self {
            Self::Call(call) => {
                let is_own = call.number.is_none() || mutant!("serving_node_puts_back");
                is_own && has_elements(&call.request.commands[0], reply)
            }
            Self::Encoded { is_move, .. } => !is_move && has_strings(reply),
        }
    }

    pub(in crate::ports::redis_port) fn into_call(self) -> Arc<Call> {
        match self {
            Self::Call(call) => call,
            Self::Encoded {
                request,
                credential,
                database,
                ..
            } => Arc::new(Call {
                database,
                request: Request::decode(request.into()).expect("this node has encoded it"),
                credential,
                number: None,
            }),
        }
    }
}

impl From<&Arc<Call>> for SentPop {
    fn from(call: &Arc<Call>) -> Self {
        Self::Call(Arc::clone(call))
    }
}
