//! Replies to this node's Redis requests that are too large for an outcome.

use std::collections::BTreeMap;

use bytes::Bytes;
use kelp_state::Revision;

/// What one entry can produce below feature version 10.
const BYTES_MAX: usize = 384 << 20;

/// The revisions of 16,384 entries. An older reply belongs to a connection that was closed.
const AGE_MAX: u64 = 1 << 30;

#[derive(Default)]
pub(crate) struct LargeReplies {
    replies: BTreeMap<Revision, Bytes>,
    bytes: usize,
    /// A limit of the node below [`BYTES_MAX`].
    pub(crate) bytes_max: Option<usize>,
    /// The newest reply at the last call of `drop_unclaimed`.
    seen: Option<Revision>,
}

impl LargeReplies {
    pub(super) fn keep(&mut self, revision: Revision, reply: Bytes) {
        self.bytes += reply.len();
        self.replies.insert(revision, reply);
        let bytes_max = self
            .bytes_max
            .map_or(BYTES_MAX, |bytes| bytes.min(BYTES_MAX));
        while let Some((&oldest, _)) = self.replies.first_key_value()
            && oldest < revision
            && (self.bytes > bytes_max || revision.get() - oldest.get() > AGE_MAX)
        {
            self.take(oldest);
        }
    }

    /// Drops the replies that were already here at the last call.
    pub(crate) fn drop_unclaimed(&mut self) {
        while let Some((&oldest, _)) = self.replies.first_key_value()
            && Some(oldest) <= self.seen
        {
            self.take(oldest);
        }
        self.seen = self.replies.last_key_value().map(|(newest, _)| *newest);
    }

    pub(crate) fn take(&mut self, revision: Revision) -> Option<Bytes> {
        self.replies
            .remove(&revision)
            .inspect(|reply| self.bytes -= reply.len())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_oldest_replies_are_dropped_beyond_the_limit_but_never_the_newest() {
        let mut replies = LargeReplies {
            bytes_max: Some(10),
            ..LargeReplies::default()
        };
        let held = [(1, 5), (2, 5), (3, 1), (4, 11)].map(|(revision, bytes)| {
            replies.keep(Revision::new(revision), vec![0; bytes].into());
            replies.bytes
        });
        assert_eq!(held, [5, 10, 6, 11]);
    }

    #[test]
    fn an_unclaimed_reply_is_dropped_at_the_second_call() {
        let mut replies = LargeReplies::default();
        for revision in [1, 2] {
            replies.keep(Revision::new(revision), Bytes::from("reply"));
            replies.drop_unclaimed();
        }
        assert_eq!(replies.take(Revision::new(1)), None);
        assert!(replies.take(Revision::new(2)).is_some());
        assert_eq!(replies.bytes, 0);
    }
}
