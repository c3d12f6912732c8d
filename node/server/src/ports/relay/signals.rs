//! What the two ends of a stream tell each other while a command blocks, beside its bytes.

use std::future::poll_fn;
use std::sync::Arc;
use std::task::{Context, Poll};

use kelp_state::CommandIdentity;

use super::trunk::Trunk;

/// They take turns: `Waiting`, `Ready`, `Number`, and then the reply or `Waiting` again.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Signal {
    /// The last number has had no effect, and will have none.
    Waiting,
    /// The command can take an element.
    Ready,
    /// The relaying node lets it try once.
    Number(CommandIdentity),
}

/// One end of the signals of a stream. Once that has ended, none is sent or received.
#[derive(Clone)]
pub(crate) struct Signals {
    trunk: Arc<Trunk>,
    stream: u64,
}

impl Signals {
    pub(super) fn new(trunk: &Arc<Trunk>, stream: u64) -> Self {
        Self {
            trunk: Arc::clone(trunk),
            stream,
        }
    }

    pub(crate) fn send(&self, signal: Signal) {
        self.trunk.try_with_pipe(self.stream, |pipe| {
            if !pipe.is_lost() {
                pipe.unsent_signals.push(signal);
            }
        });
    }

    /// Only one task may wait here. Cancel-safe.
    pub(crate) async fn next(&self) -> Signal {
        poll_fn(|context| self.poll_next(context)).await
    }

    /// Whether the relaying node has stopped to collect.
    pub(crate) fn is_unheard(&self) -> bool {
        self.trunk.is_silent() || self.trunk.is_retired()
    }

    fn poll_next(&self, context: &Context<'_>) -> Poll<Signal> {
        let next = self.trunk.try_with_pipe(self.stream, |pipe| {
            pipe.signal_waker = Some(context.waker().clone());
            pipe.signals.pop_front()
        });
        next.flatten().map_or(Poll::Pending, Poll::Ready)
    }
}
