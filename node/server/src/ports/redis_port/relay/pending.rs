//! One relayed call, from its client to its result.
//!
//! ```text
//! Unsent -> Sent -> Done
//!   ^        | the exchange breaks
//!   |        +-> it has no effect, or has not arrived: Unsent
//!   |        +-> it has no number: Done, with an unknown outcome
//!   '--------'-> Doubtful, until a cancel shows that it was executed or never will be
//! ```

use std::collections::VecDeque;
use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use kelp_redis::command::{Command, Group};
use kelp_redis::route::{NodeCommand, Opcode, Route};
use kelp_redis::table::Flag;
use kelp_seams::mutant;
use kelp_state::shard::Target;
use kelp_state::{CommandIdentity, ReplyStatus, Revision};
use kelp_wire::{RespEncoder, RespVersion};

use crate::ports::failure::{Failure, Result};
use crate::ports::redis_port::RedisContext;
use crate::ports::redis_port::answer::apply_failure;
use crate::ports::redis_port::execute::{Call, Executed};
use crate::ports::redis_port::plan::has_block_option;
use crate::ports::redis_port::pops::{Hold, Popped, RETRY_TIME_MAX, warn_of_loss};
use crate::ports::relay::{Broken, Doubt, Fate, Lease, cancel};

/// A longer MSET may be several commands of the log, which one number cannot cover.
pub(crate) const NUMBERED_WORDS_MAX: usize = 1 << 16;

pub(super) struct Pending {
    pub(super) call: Arc<Call>,
    pub(super) target: Target,
    pub(super) nature: Nature,
    pub(super) state: State,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Nature {
    Read,
    /// It changes nothing, but needs the session of a numbered round: a script, WATCH or a wait.
    BoundRead,
    Write,
    Pop,
    /// No number covers it, and a second try would differ.
    Unrepeatable,
}

pub(super) enum State {
    Unsent,
    Sent(Sent),
    /// It blocks, and its node has no number for it.
    Waiting,
    Doubtful(Doubt),
    Done(Result<Bytes>),
}

#[derive(Default)]
pub(super) struct Sent {
    position: u64,
    number: Option<CommandIdentity>,
    /// The replies QUEUED that precede its own.
    queued_count: usize,
}

impl Nature {
    fn of(command: &Command, call: &Call) -> Self {
        let commands = &call.request.commands;
        let may_write = |words: &Vec<Bytes>| Command::resolve(words).is_ok_and(Command::may_write);
        match command.route {
            _ if call.request.is_transaction && commands.iter().any(may_write) => Self::Write,
            Route::Node(NodeCommand::Transaction(_)) => Self::BoundRead,
            Route::Opcode(Opcode::MultiSet) if commands[0].len() > NUMBERED_WORDS_MAX => {
                Self::Unrepeatable
            }
            _ if command.pop().is_some() => Self::Pop,
            _ if command.may_write() => Self::Write,
            _ if starts_now(command, &commands[0]) && may_block(command, &commands[0]) => {
                Self::Unrepeatable
            }
            _ if command.group == Group::Scripting || command.has(Flag::Blocking) => {
                Self::BoundRead
            }
            _ => Self::Read,
        }
    }

    pub(super) fn wants_numbers(self) -> bool {
        matches!(self, Self::BoundRead | Self::Write | Self::Pop)
    }

    pub(super) fn only_reads(self) -> bool {
        matches!(self, Self::Read | Self::BoundRead)
    }
}

impl Pending {
    pub(super) fn new(command: &Command, call: Arc<Call>, target: Target) -> Self {
        Self {
            nature: Nature::of(command, &call),
            call,
            target,
            state: State::Unsent,
        }
    }

    /// Appends it to `out`, which begins at the position `start` of its exchange.
    pub(super) fn send(&mut self, number: Option<CommandIdentity>, start: u64, out: &mut BytesMut) {
        let (request, mut encoder) = (&self.call.request, RespEncoder::new(out, RespVersion::V2));
        for words in &request.commands {
            encoder.array(words.len());
            for word in words {
                encoder.bulk(word);
            }
        }
        if request.is_transaction {
            encoder.array(1);
            encoder.bulk(b"exec");
        }
        self.state = State::Sent(Sent {
            position: start + out.len() as u64,
            number,
            queued_count: usize::from(request.is_transaction) * request.commands.len(),
        });
    }

    /// A call that waits may now be executed under this number.
    pub(super) fn permit(&mut self, number: CommandIdentity) {
        self.state = State::Sent(Sent {
            number: Some(number),
            ..Sent::default()
        });
    }

    /// Returns whether its next reply is that of a queued command.
    pub(super) fn takes_queued(&mut self) -> bool {
        let State::Sent(
            sent @ Sent {
                queued_count: 1.., ..
            },
        ) = &mut self.state
        else {
            return false;
        };
        sent.queued_count -= 1;

        true
    }

    /// Its exchange has ended.
    pub(super) fn lose(&mut self, broken: &Broken, doubt: &Failure) {
        self.state = match &self.state {
            State::Sent(sent)
                if broken.may_have_executed(sent.position) && !self.nature.only_reads() =>
            {
                match sent.number.filter(|_| self.nature.wants_numbers()) {
                    Some(_) if mutant!("resend_without_cancel") => State::Unsent,
                    Some(number) => State::Doubtful(Doubt {
                        number,
                        target: self.target,
                        fate: None,
                    }),
                    None => State::Done(Err(doubt.clone())),
                }
            }
            State::Sent(_) | State::Waiting => State::Unsent,
            _ => return,
        };
    }

    /// Takes the result of its cancel. Returns a pop that has none yet, which no client waits for now.
    pub(super) fn settle(&mut self, unknown: &Failure) -> Option<Self> {
        let State::Doubtful(doubt) = &mut self.state else {
            return None;
        };
        let is_open = doubt.fate.is_none();
        let next = match doubt.fate.take() {
            Some(Fate::Cancelled) => State::Unsent,
            Some(Fate::Executed(reply)) => State::Done(Ok(reply)),
            Some(Fate::Other(reply)) if reply.status != ReplyStatus::SessionExpired => {
                State::Done(Err(apply_failure(&reply).unwrap_or_else(|| unknown.clone())))
            }
            _ => State::Done(Err(unknown.clone())),
        };
        let state = std::mem::replace(&mut self.state, next);
        let is_pop = self.nature == Nature::Pop;
        if is_pop && !is_open && self.is_in_doubt() {
            warn_of_loss(&Failure::of("its shard has not kept the reply"));
        }
        (is_pop && is_open).then(|| Self {
            call: Arc::clone(&self.call),
            state,
            ..*self
        })
    }

    pub(super) fn is_numbered(&self) -> bool {
        matches!(
            self.state,
            State::Sent(Sent {
                number: Some(_),
                ..
            }) | State::Waiting
        )
    }

    /// Whether it gets its reply also if its node is left.
    pub(super) fn is_recoverable(&self) -> bool {
        self.nature.only_reads() || (self.nature.wants_numbers() && self.is_numbered())
    }

    pub(super) fn is_done(&self) -> bool {
        matches!(self.state, State::Done(_))
    }

    pub(super) fn is_in_doubt(&self) -> bool {
        matches!(&self.state, State::Done(Err(failure)) if failure.is_in_doubt())
    }

    pub(super) fn has_written(&self) -> bool {
        matches!(self.state, State::Done(Ok(_))) || self.is_in_doubt()
    }

    pub(super) fn into_result(self) -> Option<Result<Executed>> {
        let State::Done(result) = self.state else {
            return None;
        };
        Some(result.map(|reply| {
            let (reply, journaled) = match self.nature {
                Nature::Pop => split_revision(reply),
                _ => (reply, None),
            };
            Executed {
                reply,
                is_blocked: false,
                position: None,
                journaled,
            }
        }))
    }
}

/// Separates the reply to a pop from the revision that its shard has put before it. No reply to a pop
/// begins with an integer by itself.
fn split_revision(reply: Bytes) -> (Bytes, Option<Revision>) {
    let split = reply.strip_prefix(b"*2\r\n:").and_then(|rest| {
        let (digits, rest) = rest.split_at(rest.iter().position(|byte| *byte == b'\r')?);
        let revision: i64 = str::from_utf8(digits).ok()?.parse().ok()?;
        Some((reply.slice_ref(rest.get(2..)?), revision.cast_unsigned()))
    });
    match split {
        Some((inner, revision)) => (inner, Some(Revision::new(revision))),
        None => (reply, None),
    }
}

/// Ends when each doubtful call has its fate.
pub(super) async fn cancel_all(context: &RedisContext, calls: &mut VecDeque<Pending>) {
    let doubts = calls.iter_mut().filter_map(|own| match &mut own.state {
        State::Doubtful(doubt) => Some(doubt),
        _ => None,
    });
    let mut doubts: Vec<_> = doubts.collect();
    cancel(&context.port, &context.services.relay, &mut doubts).await;
}

/// Undoes pops that no client waits for, the last one first. `lease` has their numbers.
pub(super) fn put_back_all(
    context: &Arc<RedisContext>,
    mut pops: VecDeque<Pending>,
    lease: Option<Lease>,
    holds: Vec<Hold>,
) {
    if pops.is_empty() {
        return;
    }
    let shared = Arc::clone(context);
    context.put_backs.spawn(async move {
        let _known_or_late =
            tokio::time::timeout(RETRY_TIME_MAX, cancel_all(&shared, &mut pops)).await;
        drop(lease);
        let unknown = Failure::unknown("its shard does not answer");
        while let Some(mut pop) = pops.pop_back() {
            if pop.settle(&unknown).is_some() {
                warn_of_loss(&unknown);
            } else if let State::Done(Ok(reply)) = &pop.state
                && pop.nature == Nature::Pop
                && let (reply, journaled) = split_revision(reply.clone())
                && let Some(popped) = Popped::of(&pop.call, &reply, journaled)
            {
                popped.push(&shared).await;
            }
        }
        drop(holds);
    });
}

pub(crate) fn may_block(command: &Command, arguments: &[Bytes]) -> bool {
    match command.route {
        Route::BlockingIfAsked => has_block_option(arguments.iter()),
        route => matches!(
            route,
            Route::Blocking(_) | Route::Node(NodeCommand::Changes)
        ),
    }
}

/// Whether it may have waited for what is new since its arrival, which another shard cannot know.
pub(crate) fn starts_now(command: &Command, arguments: &[Bytes]) -> bool {
    command.route == Route::Node(NodeCommand::Changes)
        || (command.route == Route::BlockingIfAsked && arguments.iter().any(|word| word == "$"))
}
