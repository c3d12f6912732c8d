//! Reads and restores what a stream remembers for IDMP, for DUMP, RESTORE, exports and imports.

use super::{
    CORRUPT, DEFAULT_LIMITS, Hash, Hashes, Message, PRODUCERS, Producers, Ring, SECONDS, SLOTS,
    hash, last_hash,
};
use crate::layout::prefix_span;
use crate::{Context, Direction, IdempotenceImage, MessageImage, Result};

/// A producer whose last message has not expired.
pub(in crate::types::stream) struct LiveProducer {
    pub(super) hash: Hash,
    pub(super) ring: Ring,
}

impl Producers {
    /// The duration in seconds, and the size.
    pub(in crate::types::stream) fn limits(&self) -> (u64, u64) {
        (self.seconds, self.slot_count)
    }

    /// Whether a new stream would differ. `live` is the result of [`Self::live`].
    pub(in crate::types::stream) fn has_state(&self, live: &[LiveProducer]) -> bool {
        !live.is_empty() || self.limits() != DEFAULT_LIMITS
    }

    pub(in crate::types::stream) fn live(
        &self,
        context: &Context<'_>,
    ) -> Result<Vec<LiveProducer>> {
        let mut live = Vec::new();
        if !self.is_stored {
            return Ok(live);
        }
        for row in context.scan(prefix_span(self.key(&[&[PRODUCERS]])), Direction::Forward) {
            let (key, value) = row?;
            let (hash, ring) = (*last_hash(&key)?, Ring::decode(value)?);
            if !self.has_expired(context, ring.newest_at) {
                live.push(LiveProducer { hash, ring });
            }
        }
        Ok(live)
    }

    /// The messages of a producer that have not expired, oldest first. There is at least one.
    pub(in crate::types::stream) fn messages(
        &self,
        context: &Context<'_>,
        producer: &LiveProducer,
    ) -> Result<Vec<MessageImage>> {
        let (count, mut messages) = (producer.ring.count, Vec::new());
        for number in count - self.live_count(context, &producer.hash, count)?..count {
            let (id, _) = self.slot(context, &producer.hash, number)?;
            let hashes = Hashes {
                producer: producer.hash,
                id: hash(&id),
            };
            let found = self.find(context, hashes)?.ok_or(CORRUPT)?;
            // An import may have replaced it by a later one.
            messages.extend((found.number == number).then(|| MessageImage {
                producer: producer.ring.name.clone(),
                id,
                entry: found.entry,
            }));
        }
        Ok(messages)
    }

    pub(in crate::types::stream) fn read_all(
        &self,
        context: &Context<'_>,
    ) -> Result<Option<IdempotenceImage>> {
        let (live, mut messages) = (self.live(context)?, Vec::new());
        for producer in &live {
            messages.extend(self.messages(context, producer)?);
        }
        Ok(self.has_state(&live).then_some(IdempotenceImage {
            seconds: self.seconds,
            size: self.slot_count,
            messages,
        }))
    }

    /// Returns false if the limits are out of range.
    pub(in crate::types::stream) fn fill(
        &mut self,
        context: &mut Context<'_>,
        image: IdempotenceImage,
    ) -> Result<bool> {
        if !SECONDS.allowed.contains(&image.seconds) || !SLOTS.allowed.contains(&image.size) {
            return Ok(false);
        }
        self.set_limits(context, (image.seconds, image.size))?;
        for message in image.messages {
            self.restore(context, message)?;
        }
        Ok(true)
    }

    /// Remembers a message of a copy, even if its entry is gone. As in Redis, the id of the entry
    /// tells its age, so an old copy does not hide a new message.
    pub(super) fn restore(&mut self, context: &mut Context<'_>, image: MessageImage) -> Result<()> {
        let age = context.unix_millis().saturating_sub(image.entry.millis);
        let message = Message::new(image.producer, image.id);
        if age >= 1_000 * self.seconds || self.entry_of(context, &message)? == Some(image.entry) {
            return Ok(());
        }
        let at = context.environment.asked_at.saturating_sub(age);
        self.remember_since(context, &message, image.entry, at)
    }
}
