//! Replies to this node's Redis requests that are too large for an outcome.

use std::collections::BTreeMap;

use bytes::Bytes;

use crate::model::Revision;

/// What one entry can produce.
const BYTES_MAX: usize = 384 << 20;

/// The revisions of 16,384 entries. An older reply belongs to a connection that was closed.
const AGE_MAX: u64 = 1 << 30;

#[derive(Default)]
pub(super) struct LargeReplies {
    replies: BTreeMap<Revision, Bytes>,
    bytes: usize,
}

impl LargeReplies {
    pub(super) fn keep(&mut self, revision: Revision, reply: Bytes) {
        self.bytes += reply.len();
        self.replies.insert(revision, reply);
        while let Some((&oldest, _)) = self.replies.first_key_value()
            && (self.bytes > BYTES_MAX || revision.get() - oldest.get() > AGE_MAX)
        {
            self.take(oldest);
        }
    }

    pub(super) fn take(&mut self, revision: Revision) -> Option<Bytes> {
        self.replies
            .remove(&revision)
            .inspect(|reply| self.bytes -= reply.len())
    }
}
