//! When a command of a connection may start, and whether the next one is parsed.
//!
//! The rule: a pipeline has the effects and the replies that its commands would have one at a time.
//! The lane keeps it for reads and writes. Any other command has a [`StartRule`]:
//!
//! ```text
//! rule           starts                            the next command is parsed
//! Pipelined      at once                           at once
//! With           at once, as a part of its run     if it joins the run, or that is answered
//! Last           at once                           when it is answered
//! AfterEarlier   when the earlier ones have run    at once
//! Between        now if those have, else as Alone  when it has started
//! Alone          when they are answered            when it has started, and its task has ended
//! ```
//!
//! This module knows slots, and no commands, clocks or tasks.

#[cfg(test)]
mod tests;

use std::collections::VecDeque;
use std::ops::Range;

use super::state::ReplyOrder;
use crate::ports::shard::Owner;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum StartRule {
    /// The lane orders it by its keys.
    Pipelined,
    /// Only its like may follow.
    With(RunKey),
    /// It may have to be sent again, because its slot may move.
    Last,
    /// It neither changes nor shows what later data commands do: PUBLISH, CLIENT ID.
    AfterEarlier,
    /// Later commands depend on its start, but not on its reply: SUBSCRIBE.
    Between,
    /// It works outside the lane, or changes the connection.
    Alone,
}

/// What the commands of a run have in common.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum RunKey {
    /// They form a batch for one shard, which is sent when all earlier commands are answered.
    Shard(Owner),
    /// They form a batch for each shard. Commands of this shard run between them.
    ParallelShards,
    /// They are equal, and may block.
    Copies,
}

/// `S` is what starts a command that had to wait.
///
/// Invariants:
/// - No command is admitted while an earlier one holds the input. Asserted in `admits`.
/// - A run is answered before the next one begins. Asserted in `join_run`.
/// - At most one task runs alone, and it is of the oldest command. Asserted in `begin_task`.
/// - A command that waits has no reply. Asserted in `next_due`.
/// - No command overtakes another, and none waits forever.
///   Test: `a_pipeline_does_what_its_commands_do_one_at_a_time`.
pub(super) struct Order<S> {
    /// No command is parsed until the slots below this one are answered.
    held_until: u64,
    run: Range<u64>,
    run_key: RunKey,
    /// Whether the input continues with a copy of the last command, which may block.
    is_copy_next: bool,
    /// By slot. Only the last one can hold the input.
    waiting: VecDeque<(u64, StartRule, S)>,
    /// Each command below this slot is answered, or has started after all earlier ones.
    started_until: u64,
    has_task: bool,
}

impl<S> Order<S> {
    pub(super) fn new() -> Self {
        Self {
            held_until: 0,
            run: 0..0,
            run_key: RunKey::Copies,
            is_copy_next: false,
            waiting: VecDeque::new(),
            started_until: 0,
            has_task: false,
        }
    }

    /// Whether the next command may be parsed.
    #[inline]
    pub(super) fn accepts_input(&self, slots: &ReplyOrder) -> bool {
        self.held_until <= slots.next_reply()
            && !self.is_exclusive()
            && (!self.may_block(slots) || self.is_copy_next)
    }

    /// Whether a parsed command may get its slot. If not, it is parsed again after the open batch.
    #[inline]
    pub(super) fn admits(&mut self, rule: StartRule, slots: &ReplyOrder) -> bool {
        assert!(!self.is_exclusive(), "an earlier command holds the input");
        let waits = self
            .open_batch(slots)
            .is_some_and(|key| rule != StartRule::With(key));
        if waits {
            self.held_until = self.held_until.max(self.run.end);
        }
        !waits
    }

    /// Like `admits`, for a command that waits for the replies below `slot`.
    pub(super) fn admits_after(&mut self, slot: u64, slots: &ReplyOrder) -> bool {
        self.held_until = self.held_until.max(slot);
        slot <= slots.next_reply()
    }

    /// Like `admits`, for a login: the earlier commands belong to the former user.
    pub(super) fn admits_login(&mut self, slots: &ReplyOrder) -> bool {
        self.held_until = slots.next_slot();
        slots.len() == 0
    }

    /// Gives a command its turn, and returns whether it starts now. Otherwise it must
    /// [`wait`](Self::wait). A command that has started can take another turn.
    pub(super) fn enter(
        &mut self,
        slot: u64,
        rule: StartRule,
        slots: &ReplyOrder,
        is_lane_idle: bool,
    ) -> bool {
        match rule {
            StartRule::Pipelined => {}
            StartRule::With(key) => self.join_run(slot, key, slots),
            StartRule::Last => self.held_until = self.held_until.max(slot + 1),
            StartRule::AfterEarlier | StartRule::Between
                if is_lane_idle && self.waiting.is_empty() =>
            {
                self.started_until = slot + 1;
            }
            StartRule::AfterEarlier | StartRule::Between | StartRule::Alone => {
                return slot == slots.next_reply();
            }
        }
        true
    }

    /// Takes a turn that starts at once, and only holds back later commands.
    pub(super) fn take_turn(&mut self, slot: u64, rule: StartRule, slots: &ReplyOrder) {
        let starts = self.enter(slot, rule, slots, false);
        assert!(starts, "{rule:?} needs a step");
    }

    /// Keeps `step` for [`Order::next_due`].
    pub(super) fn wait(&mut self, slot: u64, rule: StartRule, step: S) {
        let at = self.waiting.partition_point(|(other, ..)| *other < slot);
        self.waiting.insert(at, (slot, rule, step));
    }

    /// The step of the oldest waiting command, if its turn has come.
    pub(super) fn next_due(&mut self, slots: &ReplyOrder) -> Option<(StartRule, S)> {
        let &(slot, rule, _) = self.waiting.front()?;
        assert!(
            !slots.is_answered(slot),
            "slot {slot} was answered while it waited"
        );
        if rule == StartRule::AfterEarlier {
            self.started_until = self.started_until.max(slots.next_reply());
            while self.started_until < slot && slots.is_answered(self.started_until) {
                self.started_until += 1;
            }
            if self.started_until < slot {
                return None;
            }
            self.started_until = slot + 1;
        } else if slot != slots.next_reply() {
            return None;
        }
        self.waiting.pop_front().map(|(_, rule, step)| (rule, step))
    }

    /// Extends the rule `Alone` until [`Order::end_task`].
    pub(super) fn begin_task(&mut self, slot: u64, slots: &ReplyOrder) {
        assert!(!self.has_task, "slot {slot} starts beside another task");
        assert_eq!(slot, slots.next_reply(), "an earlier command has no reply");
        self.has_task = true;
    }

    pub(super) fn end_task(&mut self) {
        self.has_task = false;
    }

    /// Lets no further command join the batch. Returns whether that may be sent.
    pub(super) fn close_batch(&mut self, slots: &ReplyOrder) -> bool {
        self.held_until = self.held_until.max(self.run.end);
        self.run.start <= slots.next_reply()
    }

    #[inline]
    pub(super) fn expect_copy(&mut self, is_copy_next: bool) {
        self.is_copy_next = is_copy_next;
    }

    pub(super) fn is_copy_next(&self) -> bool {
        self.is_copy_next
    }

    /// Whether a run of copies lacks a reply.
    #[inline]
    pub(super) fn may_block(&self, slots: &ReplyOrder) -> bool {
        slots.next_reply() < self.run.end && matches!(self.run_key, RunKey::Copies)
    }

    pub(super) fn is_in_run(&self, slot: u64) -> bool {
        self.run.contains(&slot)
    }

    /// Whether a command runs alone, or waits for that. Messages then wait too.
    #[inline]
    pub(super) fn is_exclusive(&self) -> bool {
        self.has_task
            || self
                .waiting
                .back()
                .is_some_and(|(_, rule, _)| !matches!(rule, StartRule::AfterEarlier))
    }

    /// The slot of the oldest command that has not started.
    #[inline]
    pub(super) fn first_waiting(&self) -> Option<u64> {
        self.waiting.front().map(|(slot, ..)| *slot)
    }

    pub(super) fn allocated(&self) -> usize {
        self.waiting.capacity() * size_of::<(u64, StartRule, S)>()
    }

    pub(super) fn release(&mut self) {
        self.waiting.shrink_to_fit();
    }

    /// The key of a run for other shards that lacks a reply.
    #[inline]
    pub(super) fn open_batch(&self, slots: &ReplyOrder) -> Option<RunKey> {
        (slots.next_reply() < self.run.end && !matches!(self.run_key, RunKey::Copies))
            .then_some(self.run_key)
    }

    fn join_run(&mut self, slot: u64, key: RunKey, slots: &ReplyOrder) {
        if self.run.end <= slots.next_reply() {
            (self.run.start, self.run_key) = (slot, key);
        }
        assert_eq!(
            self.run_key, key,
            "slot {slot} joins the run {:?}",
            self.run
        );
        self.run = self.run.start.min(slot)..self.run.end.max(slot + 1);
    }
}
