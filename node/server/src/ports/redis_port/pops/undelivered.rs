//! The popped elements of one connection whose replies the socket has not taken completely.

use std::collections::BTreeMap;

use super::{BySlot, Popped};

/// Invariant: `bytes` is the size of all replies in `by_slot`.
/// Test: `an_element_is_kept_until_the_last_byte_of_its_reply_is_written`.
#[derive(Default)]
pub(in crate::ports::redis_port) struct Undelivered {
    /// Each reply, with the value of `sent` at its end once it is in the output.
    by_slot: BySlot<(Popped, Option<u64>)>,
    bytes: usize,
    /// The bytes that were written to the socket.
    sent: u64,
}

impl Undelivered {
    pub(in crate::ports::redis_port) fn is_empty(&self) -> bool {
        self.by_slot.is_empty()
    }

    pub(in crate::ports::redis_port) fn bytes(&self) -> usize {
        self.bytes
    }

    /// Call it before the slot is answered.
    pub(in crate::ports::redis_port) fn insert(&mut self, slot: u64, popped: Popped) {
        self.bytes += popped.bytes();
        self.by_slot.insert(slot, (popped, None));
    }

    pub(in crate::ports::redis_port) fn remove(&mut self, slot: u64) -> Option<Popped> {
        let (popped, _) = self.by_slot.remove(slot)?;
        self.bytes -= popped.bytes();
        Some(popped)
    }

    /// Records that the reply of `slot` is the end of an output with `unsent_bytes`.
    #[inline]
    pub(in crate::ports::redis_port) fn queued(&mut self, slot: u64, unsent_bytes: usize) {
        if let Some((_, end)) = self.by_slot.get_mut(slot) {
            *end = Some(self.sent + unsent_bytes as u64);
        }
    }

    /// Forgets the replies that are complete with these bytes.
    pub(in crate::ports::redis_port) fn sent(&mut self, bytes: usize) {
        self.sent += bytes as u64;
        while let Some(&(slot, (_, Some(end)))) = self.by_slot.first()
            && end <= self.sent
        {
            self.remove(slot);
        }
    }

    pub(in crate::ports::redis_port) fn into_popped(self) -> BTreeMap<u64, Popped> {
        let all = self.by_slot.into_entries();
        all.map(|(slot, (popped, _))| (slot, popped)).collect()
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use bytes::Bytes;
    use kelp_redis::Request;
    use kelp_state::access::Credential;
    use kelp_wire::RespVersion;

    use super::*;
    use crate::ports::connections::output::Output;
    use crate::ports::redis_port::execute::Call;
    use crate::ports::redis_port::state::ReplyOrder;

    #[test]
    fn an_element_is_kept_until_the_last_byte_of_its_reply_is_written() {
        let call = Arc::new(Call {
            database: 0,
            request: Request::command(vec!["lpop".into(), "q".into()], RespVersion::V2),
            credential: Credential::Node,
            number: None,
        });
        let reply = Bytes::from("$1\r\na\r\n");
        let (mut slots, mut output) = (ReplyOrder::default(), Output::default());
        let [first, second, other, _unanswered, last] = [(); 5].map(|()| slots.open());
        for slot in [last, other, second, first] {
            if slot != other {
                let popped = Popped::of(&call, &reply, None).unwrap();
                slots.undelivered_mut().insert(slot, popped);
            }
            slots.answer_with(slot, &mut output, reply.clone().into());
        }
        let kept = [6, 1, 6, 1, 7].map(|bytes| {
            slots.undelivered_mut().sent(bytes);
            slots.undelivered().bytes() / reply.len()
        });
        assert_eq!(kept, [3, 2, 2, 1, 1]);
        let popped: BTreeMap<_, _> = std::mem::take(slots.undelivered_mut()).into_popped();
        assert!(popped.into_keys().eq([last]));
    }
}
