//! Keeps replies in command order, as RESP requires.

use std::collections::{BTreeSet, VecDeque};

use bytes::BytesMut;

use super::pops::Undelivered;
use crate::ports::connections::output::Output;

/// Replies in the order of their commands, of which some are not known yet.
///
/// Invariant: the first slot is empty, because its reply is sent as soon as it is known.
#[derive(Default)]
pub(super) struct Slots {
    /// The number of the front.
    first: u64,
    waiting: VecDeque<Option<BytesMut>>,
    bytes: usize,
    /// The slots whose reply is dropped, for CLIENT REPLY.
    silent: BTreeSet<u64>,
    /// Learns where in the output the replies of [`Slots::answer_with`] end.
    pub(super) undelivered: Undelivered,
}

impl Slots {
    /// Opens the slot of the next command.
    pub(super) fn open(&mut self) -> u64 {
        let slot = self.first + u64::try_from(self.waiting.len()).expect("few commands wait");
        self.waiting.push_back(None);
        slot
    }

    /// Sets whether the reply in an open slot is dropped.
    pub(super) fn set_silent(&mut self, slot: u64, is_silent: bool) {
        if is_silent {
            self.silent.insert(slot);
        } else {
            self.silent.remove(&slot);
        }
    }

    pub(super) fn is_silent(&self, slot: u64) -> bool {
        self.silent.contains(&slot)
    }

    /// Passes over a command that is answered at once. No slot may be open.
    pub(super) fn skip(&mut self) {
        debug_assert!(self.waiting.is_empty(), "its reply would overtake others");
        self.first += 1;
    }

    /// Whether no command has come yet.
    pub(super) fn is_unused(&self) -> bool {
        self.first == 0 && self.waiting.is_empty()
    }

    /// The command whose reply is sent next.
    pub(super) fn next_reply(&self) -> u64 {
        self.first
    }

    /// Commands whose reply has not been sent.
    pub(super) fn len(&self) -> usize {
        self.waiting.len()
    }

    /// Bytes of replies that wait for those before them.
    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    /// The memory of the queue, without the replies.
    pub(super) fn allocated(&self) -> usize {
        self.waiting.capacity() * size_of::<Option<BytesMut>>()
    }

    /// Frees the queue if it is empty.
    pub(super) fn release(&mut self) {
        if self.waiting.is_empty() {
            self.waiting.shrink_to_fit();
        }
    }

    /// Encodes a reply into the output, or into its slot if earlier replies are missing. If
    /// `encode` returns `None` it has appended nothing, and the slot stays open.
    pub(super) fn answer<T>(
        &mut self,
        slot: u64,
        output: &mut Output,
        encode: impl FnOnce(&mut BytesMut) -> Option<T>,
    ) -> Option<T> {
        if slot == self.first && self.silent.is_empty() {
            let result = encode(&mut output.bytes)?;
            self.pass(output);
            return Some(result);
        }
        let mut reply = BytesMut::new();
        let result = encode(&mut reply)?;
        self.answer_with(slot, output, reply);
        Some(result)
    }

    /// Like [`answer`](Self::answer), for a reply that was encoded elsewhere.
    pub(super) fn answer_with(&mut self, slot: u64, output: &mut Output, mut reply: BytesMut) {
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
    use super::*;

    #[test]
    fn replies_leave_in_the_order_of_commands_whatever_the_order_of_answers() {
        let mut slots = Slots::default();
        let mut output = Output::default();
        let opened: Vec<u64> = (0..5).map(|_| slots.open()).collect();
        let mut answer = |slots: &mut Slots, number: usize| {
            let answered = slots.answer(opened[number], &mut output, |out| {
                out.extend_from_slice(number.to_string().as_bytes());
                Some(())
            });
            assert_eq!(answered, Some(()));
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
}
