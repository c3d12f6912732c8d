//! A message that the inboxes of several clients share. Its memory counts once.

use std::ops::Deref;
use std::sync::atomic::Ordering;
use std::sync::{Arc, OnceLock};

use kelp_redis::Reply;

use crate::observe::MemoryMetrics;

pub(crate) struct SharedMessage {
    reply: Reply,
    /// Where it is counted, from its first delivery on.
    counted: OnceLock<Arc<MemoryMetrics>>,
}

impl SharedMessage {
    pub(crate) fn new(reply: Reply) -> Arc<Self> {
        let counted = OnceLock::new();
        Arc::new(Self { reply, counted })
    }

    pub(super) fn is_counted(&self) -> bool {
        self.counted.get().is_some()
    }

    /// Counts the message until it is dropped.
    pub(super) fn count(&self, memory: &Arc<MemoryMetrics>) {
        self.counted.get_or_init(|| {
            let bytes = self.allocated();
            memory.subscribers.fetch_add(bytes, Ordering::Relaxed);
            Arc::clone(memory)
        });
    }

    /// With the array of a published message.
    fn allocated(&self) -> usize {
        size_of::<Self>() + 4 * size_of::<Reply>() + self.reply.bytes()
    }
}

impl Deref for SharedMessage {
    type Target = Reply;

    fn deref(&self) -> &Reply {
        &self.reply
    }
}

impl Drop for SharedMessage {
    fn drop(&mut self) {
        if let Some(memory) = self.counted.get() {
            let bytes = self.allocated();
            memory.subscribers.fetch_sub(bytes, Ordering::Relaxed);
        }
    }
}
