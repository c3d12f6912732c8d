//! Keeps replies in command order, as RESP requires.

use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;

use bytes::BytesMut;

use crate::ports::connections::output::Output;
use crate::ports::redis_port::execute::Call;
use crate::ports::redis_port::pops::Undelivered;

/// Replies in the order of their commands, of which some are not known yet.
///
/// Each command and each delayed message has a *slot*, numbered from 0.
///
/// Invariants:
/// - The first slot is empty, because its reply is sent as soon as it is known.
///   Test: `replies_leave_in_the_order_of_commands_whatever_the_order_of_answers`.
/// - `bytes` is the size of the replies in `waiting`, and `silent` names only unanswered slots.
///   Test: `replies_leave_in_the_order_of_commands_whatever_the_order_of_answers`.
///   Test: `client_reply_silences_commands_and_no_messages`.
/// - `repeatable` belongs to the last command. An earlier one would overtake it if it ran again.
///   Test: `only_the_last_command_is_repeated_and_only_once`.
#[derive(Default)]
pub(in crate::ports::redis_port) struct ReplyOrder {
    /// The number of the front.
    first: u64,
    waiting: VecDeque<Option<BytesMut>>,
    bytes: usize,
    /// The slots whose reply is dropped, for CLIENT REPLY.
    silent: BTreeSet<u64>,
    /// Learns where in the output the replies end.
    undelivered: Undelivered,
    mode: ReplyMode,
    /// The slot of the last command.
    last_command: u64,
    /// The request of that command, while it may be repeated.
    repeatable: Option<Arc<Call>>,
    /// The connection closes when the replies before this slot are sent.
    closes_at: Option<u64>,
}

/// The setting of CLIENT REPLY.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(in crate::ports::redis_port) enum ReplyMode {
    #[default]
    On,
    Off,
    /// Off for the next command.
    Skip,
}

impl ReplyOrder {
    /// Opens the slot of the next command.
    #[inline]
    pub(crate) fn open_command(&mut self) -> u64 {
        let slot = self.open();
        self.last_command = slot;
        self.repeatable = None;
        if self.mode != ReplyMode::On {
            self.silent.insert(slot);
            if self.mode == ReplyMode::Skip {
                self.mode = ReplyMode::On;
            }
        }
        slot
    }

    /// Opens a slot for output that answers no command. CLIENT REPLY does not silence it.
    #[inline]
    pub(crate) fn open(&mut self) -> u64 {
        let slot = self.next_slot();
        self.waiting.push_back(None);
        slot
    }

    /// Executes the CLIENT REPLY in `slot`. Only ON has a reply, and SKIP does not end OFF.
    pub(crate) fn set_mode(&mut self, slot: u64, mode: ReplyMode) {
        self.mode = match (mode, self.mode) {
            (ReplyMode::On, _) => ReplyMode::On,
            (ReplyMode::Skip, ReplyMode::On) => ReplyMode::Skip,
            _ => ReplyMode::Off,
        };
        if mode == ReplyMode::On {
            self.force_reply(slot);
        } else {
            self.silent.insert(slot);
        }
    }

    /// Turns replies on for the commands that follow.
    pub(crate) fn reset_mode(&mut self) {
        self.mode = ReplyMode::On;
    }

    /// Whether the next command gets a reply.
    pub(crate) fn is_on(&self) -> bool {
        self.mode == ReplyMode::On
    }

    /// Sends the reply in an open slot, whatever CLIENT REPLY says.
    pub(crate) fn force_reply(&mut self, slot: u64) {
        self.silent.remove(&slot);
    }

    pub(crate) fn is_silent(&self, slot: u64) -> bool {
        self.silent.contains(&slot)
    }

    /// Whether `slot` has its reply, which may still wait for earlier ones.
    pub(crate) fn is_answered(&self, slot: u64) -> bool {
        slot.checked_sub(self.first).is_none_or(|position| {
            let position = usize::try_from(position).expect("few commands wait");
            matches!(self.waiting.get(position), Some(Some(_)))
        })
    }

    /// Whether no command came after the one in `slot`.
    pub(crate) fn is_last(&self, slot: u64) -> bool {
        slot == self.last_command
    }

    /// Keeps the request of the last command, until that is answered or another command comes.
    pub(crate) fn keep_for_repeat(&mut self, call: Arc<Call>) {
        self.repeatable = Some(call);
    }

    /// The kept request of the command in `slot`, if that is still the last one.
    #[inline]
    pub(crate) fn take_repeatable(&mut self, slot: u64) -> Option<Arc<Call>> {
        if self.is_last(slot) {
            self.repeatable.take()
        } else {
            None
        }
    }

    /// Closes the connection without the replies from `slot` on. The earliest such slot counts.
    pub(crate) fn close_at(&mut self, slot: u64) {
        self.closes_at = Some(self.closes_at.unwrap_or(slot).min(slot));
    }

    /// Whether the replies before the slot of [`ReplyOrder::close_at`] are in the output.
    pub(crate) fn has_reached_close(&self) -> bool {
        self.closes_at.is_some_and(|slot| slot <= self.first)
    }

    pub(crate) fn undelivered(&self) -> &Undelivered {
        &self.undelivered
    }

    pub(crate) fn undelivered_mut(&mut self) -> &mut Undelivered {
        &mut self.undelivered
    }

    /// Passes over a command that is answered at once. No slot may be open.
    pub(crate) fn skip(&mut self) {
        assert!(self.waiting.is_empty(), "its reply would overtake others");
        self.first += 1;
    }

    /// Whether no command has come yet.
    pub(crate) fn is_unused(&self) -> bool {
        self.first == 0 && self.waiting.is_empty()
    }

    /// The command whose reply is sent next.
    pub(crate) fn next_reply(&self) -> u64 {
        self.first
    }

    /// The slot that is opened next.
    #[inline]
    pub(crate) fn next_slot(&self) -> u64 {
        self.first + self.waiting.len() as u64
    }

    /// Commands whose reply has not been sent.
    pub(crate) fn len(&self) -> usize {
        self.waiting.len()
    }

    /// Bytes of replies that wait for those before them.
    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    /// The memory of the queue, without the replies.
    pub(crate) fn allocated(&self) -> usize {
        self.waiting.capacity() * size_of::<Option<BytesMut>>()
    }

    /// Frees the queue if it is empty.
    pub(crate) fn release(&mut self) {
        if self.waiting.is_empty() {
            self.waiting.shrink_to_fit();
        }
    }

    /// Encodes a reply into the output, or into its slot if earlier replies are missing.
    #[inline]
    pub(crate) fn answer(
        &mut self,
        slot: u64,
        output: &mut Output,
        encode: impl FnOnce(&mut BytesMut),
    ) {
        if slot == self.first && self.silent.is_empty() {
            encode(&mut output.bytes);
            self.undelivered.queued(slot, output.len());
            return self.pass(output);
        }
        let mut reply = BytesMut::new();
        encode(&mut reply);
        self.answer_with(slot, output, reply);
    }

    /// Like [`answer`](Self::answer), for a reply that was encoded elsewhere.
    pub(crate) fn answer_with(&mut self, slot: u64, output: &mut Output, mut reply: BytesMut) {
        if self.silent.remove(&slot) {
            reply = BytesMut::new();
        }
        if slot == self.first {
            output.append(reply);
            self.undelivered.queued(slot, output.len());
            self.pass(output);
        } else {
            self.keep(slot, reply);
        }
    }

    fn keep(&mut self, slot: u64, reply: BytesMut) {
        let position = usize::try_from(slot - self.first).expect("few commands wait");
        self.bytes += reply.len();
        self.waiting[position] = Some(reply);
    }

    /// Removes the answered first slot and sends the finished replies after it.
    fn pass(&mut self, output: &mut Output) {
        self.waiting.pop_front();
        self.first += 1;
        while let Some(Some(_)) = self.waiting.front() {
            let reply = self.waiting.pop_front().flatten().unwrap_or_default();
            self.bytes -= reply.len();
            output.append(reply);
            self.undelivered.queued(self.first, output.len());
            self.first += 1;
        }
    }
}

#[cfg(test)]
mod tests {
    use kelp_redis::Request;
    use kelp_state::access::Credential;
    use kelp_wire::RespVersion;

    use super::*;

    #[test]
    fn replies_leave_in_the_order_of_commands_whatever_the_order_of_answers() {
        let mut slots = ReplyOrder::default();
        let mut output = Output::default();
        let opened: Vec<u64> = (0..5).map(|_| slots.open()).collect();
        let mut answer = |slots: &mut ReplyOrder, number: usize| {
            slots.answer(opened[number], &mut output, |out| {
                out.extend_from_slice(number.to_string().as_bytes());
            });
            String::from_utf8(output.bytes.to_vec()).unwrap()
        };
        assert_eq!(answer(&mut slots, 2), "");
        assert_eq!(answer(&mut slots, 1), "");
        assert_eq!((slots.len(), slots.bytes()), (5, 2));
        assert_eq!(answer(&mut slots, 0), "012");
        assert_eq!((slots.len(), slots.bytes()), (2, 0));
        assert_eq!(answer(&mut slots, 4), "012");
        assert_eq!(answer(&mut slots, 3), "01234");
        assert_eq!(slots.len(), 0);
        assert_eq!(slots.open(), 5);
    }

    #[test]
    fn client_reply_silences_commands_and_no_messages() {
        let (mut order, mut output) = (ReplyOrder::default(), Output::default());
        for (mode, reply) in [
            (Some(ReplyMode::Skip), "a"),
            (None, "b"),
            (None, "c"),
            (Some(ReplyMode::Off), "d"),
            (Some(ReplyMode::Skip), "e"),
            (None, "f"),
            (None, "g"),
        ] {
            let slot = order.open_command();
            if let Some(mode) = mode {
                order.set_mode(slot, mode);
            }
            order.answer_with(slot, &mut output, reply.into());
        }
        let (message, on) = (order.open(), order.open_command());
        order.set_mode(on, ReplyMode::On);
        order.answer_with(on, &mut output, "i".into());
        order.answer_with(message, &mut output, "h".into());
        assert_eq!(&output.bytes[..], b"chi");
        assert!(order.is_on() && order.silent.is_empty());
    }

    #[test]
    fn only_the_last_command_is_repeated_and_only_once() {
        let call = Arc::new(Call {
            database: 0,
            request: Request::command(vec!["time".into()], RespVersion::V2),
            credential: Credential::Node,
            number: None,
        });
        let mut order = ReplyOrder::default();
        let first = order.open_command();
        order.keep_for_repeat(Arc::clone(&call));
        let second = order.open_command();
        assert!(order.take_repeatable(second).is_none());
        order.keep_for_repeat(call);
        let _message = order.open();
        assert!(order.take_repeatable(first).is_none());
        assert!(order.take_repeatable(second).is_some());
        assert!(order.take_repeatable(second).is_none());
    }

    #[test]
    fn a_close_follows_the_replies_before_the_earliest_failure() {
        let (mut order, mut output) = (ReplyOrder::default(), Output::default());
        let [answered, failed, later] = [(); 3].map(|()| order.open_command());
        order.close_at(failed);
        order.close_at(later);
        assert!(!order.has_reached_close());
        order.answer_with(answered, &mut output, "a".into());
        assert!(order.has_reached_close());
    }
}
