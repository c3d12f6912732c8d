//! What every runner works with: the lane, the order, the replies and the connection.

mod answers;
pub(crate) mod turns;

use std::sync::Arc;

use kelp_redis::command::Command;
use kelp_redis::table::Keys;
use kelp_seams::Monotonic;
use kelp_wire::RespArguments;

use super::incoming::memory_of;
use crate::observe::RequestKind;
use crate::ports::connections::KeyStart;
use crate::ports::connections::lane::Lane;
use crate::ports::failure::Result;
use crate::ports::redis_port::RedisContext;
use crate::ports::redis_port::connection::Connection;
use crate::ports::redis_port::connection::login::Login;
use crate::ports::redis_port::listener::{PortMode, ServerKind};
use crate::ports::redis_port::mark::{Mark, Wait};
use crate::ports::redis_port::order::Order;
use crate::ports::redis_port::pass::Pass;
use crate::ports::redis_port::plan::facts::NodeFacts;
use crate::ports::redis_port::read::Read;
use crate::ports::redis_port::replies::Replies;
use crate::ports::redis_port::timeouts::DEADLINE;

use turns::{Step, Tasks};

/// The work after which other connections get a turn: a millisecond or two.
pub(crate) const TURN_WORK_MAX: u64 = 512 << 10;

pub(crate) struct Parts {
    pub(crate) context: Arc<RedisContext>,
    pub(crate) connection: Connection,
    pub(crate) lane: Lane<Mark, Read>,
    pub(crate) order: Order<Step>,
    pub(crate) replies: Replies,
    pub(crate) tasks: Tasks,
    pub(crate) pass: Pass,
    pub(crate) time_slice: TimeSlice,
}

/// The work since the connection's task last let others run.
#[derive(Default)]
pub(crate) struct TimeSlice(u64);

impl Parts {
    pub(crate) fn new(context: Arc<RedisContext>, login: Login, mode: PortMode) -> Self {
        let lane = Lane::waiting_for_proposer(&context.port)
            .with_pops(|mark: &Mark| mark.wait == Wait::Pop)
            .with_read_keys(|mark, read: &Read| super::view::footprint_of_read(*mark, read));
        if context.outage.reconnects() {
            lane.mailbox().stop_at_failure();
            // A cluster client can use another node.
            lane.mailbox()
                .wait_for_leader(mode.kind != ServerKind::Cluster);
        }
        Self {
            connection: Connection::new(
                Arc::clone(&context),
                login,
                mode,
                Arc::clone(lane.mailbox()),
            ),
            lane,
            order: Order::new(),
            replies: Replies::new(&context),
            tasks: Tasks::new(),
            pass: Pass::default(),
            time_slice: TimeSlice::default(),
            context,
        }
    }

    /// Opens the reply slot of a command, and counts its memory until it is answered.
    pub(crate) fn open(
        &mut self,
        command: Option<&'static Command>,
        arguments: RespArguments<'_>,
        bytes: usize,
    ) -> Mark {
        let has_key = command
            .is_some_and(|command| matches!(command.keys, Keys::OneKey | Keys::Range(1, ..)));
        let mark = Mark {
            slot: self.replies.slots.open_command(),
            command,
            kind: command.map_or(RequestKind::Other, |command| {
                self.connection.kind_of(command)
            }),
            version: self.connection.version,
            wait: Wait::Read,
            started: self.now(),
            bytes,
            held_bytes: memory_of(arguments, bytes),
            key: KeyStart::of(arguments.get(1).filter(|_| has_key).unwrap_or_default()),
            is_major: false,
            is_relayed: false,
        };
        if let Some(numbers) = &mut self.connection.numbers {
            numbers.slot = mark.slot;
        }
        self.pass.last_command = command;
        self.replies.memory.in_flight_bytes += mark.held_bytes;
        if self.replies.slots.len() == 1 {
            self.replies.clock.begin(mark.started);
        }
        mark
    }

    /// The time of this pass.
    #[inline]
    pub(crate) fn now(&mut self) -> Monotonic {
        self.pass.now(&self.context)
    }

    #[inline]
    pub(crate) fn facts(&mut self) -> &NodeFacts {
        self.pass.facts(&self.context)
    }

    /// The deadline of the writes of this pass.
    pub(crate) fn write_deadline(&mut self) -> Monotonic {
        self.now() + self.context.outage.time_max(DEADLINE)
    }

    /// See [`Connection::may_hold`].
    pub(crate) fn may_hold(&self, more: usize) -> Result<()> {
        self.connection.may_hold(more, &self.replies.memory)
    }

    /// Updates what CLIENT LIST shows.
    #[inline]
    pub(crate) fn update_details(&mut self) {
        let last_command = self
            .pass
            .last_command
            .take()
            .map(|command| (command.name, self.now()));
        let mut details = self.connection.client.details();
        details.last_command = last_command.or(details.last_command);
        (details.database, details.version) = (self.connection.database, self.connection.version);
        (details.queued, details.watched) = self.connection.transaction.counts();
    }

    #[inline]
    pub(crate) fn end_pass(&mut self) {
        self.tasks.end_pass();
        self.replies.recorder.update_metrics(&self.context);
        if self.pass.is_used() {
            self.update_details();
        }
        self.pass.end();
    }

    #[inline]
    pub(crate) fn allocated(&self) -> usize {
        let slots = &self.replies.slots;
        self.lane.allocated()
            + slots.allocated()
            + slots.undelivered().bytes()
            + self.order.allocated()
    }

    pub(crate) fn release_queues(&mut self) {
        self.lane.release_queues();
        self.replies.slots.release();
        self.order.release();
    }
}

impl TimeSlice {
    pub(crate) fn add(&mut self, work: u64) {
        self.0 += work;
    }

    pub(crate) fn is_used(&self) -> bool {
        self.0 >= TURN_WORK_MAX
    }
}
