//! Reads that have their view: their turn on a blocking thread, and their deadlines.
//!
//! A read that has started cannot be stopped. After its deadline it is refused, and keeps its slot
//! until it ends, so that a hung disk collects no further work.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::BytesMut;
use kelp_seams::Monotonic;
use kelp_wire::Status;

use super::{AT_DISK_COUNT_MAX, Lane, LaneRefusal, Pending};
use crate::ports::connections::disk_read::{ReadClass, ReadLimit, Tried};

/// The time that a read has at least, after its client has made space for the reply.
const AFTER_CLIENT_TIME: Duration = Duration::from_secs(2);

pub(super) struct DiskRead {
    deadline: Monotonic,
    flags: Arc<Flags>,
    /// It was already refused and only waits for its mailbox message.
    pub(super) is_refused: bool,
}

/// What the lane and the thread know of each other. A late update only wastes work.
#[derive(Default)]
struct Flags {
    has_started: AtomicBool,
    is_refused: AtomicBool,
}

impl<M: Copy, R> Lane<M, R> {
    /// Runs the read that [`Lane::next_ready`] has just returned on a blocking thread. The reply
    /// arrives as an outcome.
    pub(crate) fn read_from_disk(
        &mut self,
        mark: M,
        serve: impl Fn(&mut BytesMut, ReadLimit) -> Tried + Send + 'static,
    ) {
        self.read_from_disk_as(ReadClass::Unknown, mark, serve);
    }

    /// Like [`Lane::read_from_disk`], for a read of a known class.
    pub(crate) fn read_from_disk_as(
        &mut self,
        class: ReadClass,
        mark: M,
        serve: impl Fn(&mut BytesMut, ReadLimit) -> Tried + Send + 'static,
    ) {
        self.at_disk_count += 1;
        let flags = Arc::<Flags>::default();
        let at_disk = Some(DiskRead {
            deadline: self.serving_deadline,
            flags: Arc::clone(&flags),
            is_refused: false,
        });
        let pending_request = self.insert_pending(Pending { mark, at_disk });
        let serve = move |reply: &mut BytesMut, limit| {
            if flags.is_refused.load(Ordering::Relaxed) {
                return Ok(Some(Status::Unavailable));
            }
            flags.has_started.store(true, Ordering::Relaxed);
            let tried = serve(reply, limit);
            // Until its next try, it waits for its turn again.
            let is_over = !matches!(tried, Ok(None));
            flags.has_started.store(is_over, Ordering::Relaxed);
            tried
        };
        self.disk_reads
            .start(pending_request, class, Box::new(serve));
    }

    /// Call it while the client has replies to read: reads that wait for that are not late.
    pub(crate) fn wait_for_client(&mut self, now: Monotonic) {
        for (job, _) in &mut self.ready {
            job.deadline = job.deadline.max(now + AFTER_CLIENT_TIME);
        }
    }

    /// Refuses the reads that have their view and are past their deadline.
    pub(super) fn expire_with_view(&mut self, now: Monotonic) {
        self.refuse_with_view(|read| read.deadline <= now, |deadline| deadline <= now);
    }

    /// Refuses the reads that wait for a thread. One that runs, such as a long KEYS, has until its
    /// own deadline, because a retry would take just as long.
    pub(super) fn refuse_unstarted(&mut self) {
        let is_disk_busy = self.at_disk_count >= AT_DISK_COUNT_MAX;
        self.refuse_with_view(
            |read| !read.flags.has_started.load(Ordering::Relaxed),
            |_| is_disk_busy,
        );
    }

    fn refuse_with_view(
        &mut self,
        at_disk: impl Fn(&DiskRead) -> bool,
        ready: impl Fn(Monotonic) -> bool,
    ) {
        let mut refused = Vec::new();
        for (_, pending) in &mut self.pending {
            if let Some(read) = &mut pending.at_disk
                && !read.is_refused
                && at_disk(read)
            {
                read.flags.is_refused.store(true, Ordering::Relaxed);
                read.is_refused = true;
                self.refused_at_disk_count += 1;
                refused.push(pending.mark);
            }
        }
        self.ready.retain(|(job, _)| {
            let is_refused = ready(job.deadline);
            refused.extend(is_refused.then_some(job.mark));
            !is_refused
        });
        for mark in refused {
            self.refuse(mark, LaneRefusal::LateDisk);
        }
    }
}
