//! Requests that need no more ordering: reads that have their view, and work of other tasks.
//!
//! A read that has started cannot be stopped. After its deadline it is refused, and keeps its slot
//! until it ends, so that a hung disk collects no further work.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::BytesMut;
use kelp_raft::StateView;
use kelp_seams::Monotonic;
use kelp_wire::Status;
use slab::Slab;

use super::{Mailbox, PendingRequest, ReadJob, Submitted};
use crate::ports::connections::disk_read::{DiskReads, ReadClass, ReadLimit, Tried};

/// The time that a read has at least, after its client has made space for the reply.
const AFTER_CLIENT_TIME: Duration = Duration::from_secs(2);

/// Concurrent disk reads per connection. Enough to keep a disk busy, but few, so that one
/// connection does not take the threads or the budget of all.
const AT_DISK_COUNT_MAX: usize = 8;

pub(super) struct Serving<M, R> {
    disk_reads: Arc<DiskReads>,
    /// The reads of a round share its view, and so read its clock and position once.
    ready: VecDeque<(ReadJob<M, R>, Arc<StateView>)>,
    /// Requests that wait for the disk, another node or a timer.
    pending: Slab<Pending<M>>,
    /// How many of them are disk reads.
    at_disk_count: usize,
    /// How many of those were already refused.
    refused_at_disk_count: usize,
    /// The deadline of the read that [`Self::next_ready`] returned last.
    last_deadline: Monotonic,
}

/// A pending request whose reply another task will deliver.
struct Pending<M> {
    mark: M,
    /// Set for a disk read. Other tasks keep their deadlines themselves.
    at_disk: Option<DiskRead>,
}

struct DiskRead {
    deadline: Monotonic,
    flags: Arc<Flags>,
    /// It was already refused and only waits for its mailbox message.
    is_refused: bool,
}

/// What the lane and the thread know of each other. A late update only wastes work.
#[derive(Default)]
struct Flags {
    has_started: AtomicBool,
    is_refused: AtomicBool,
}

impl<M: Copy, R> Serving<M, R> {
    pub(super) fn new(disk_reads: Arc<DiskReads>) -> Self {
        Self {
            disk_reads,
            ready: VecDeque::new(),
            pending: Slab::new(),
            at_disk_count: 0,
            refused_at_disk_count: 0,
            last_deadline: Monotonic::from_nanos(0),
        }
    }

    pub(super) fn push(&mut self, job: ReadJob<M, R>, view: StateView) {
        self.ready.push_back((job, Arc::new(view)));
    }

    pub(super) fn push_all(&mut self, jobs: impl Iterator<Item = ReadJob<M, R>>, view: StateView) {
        let view = Arc::new(view);
        self.ready.extend(jobs.map(|job| (job, Arc::clone(&view))));
    }

    pub(super) fn peek_ready(&self) -> Option<&M> {
        self.ready.front().map(|(job, _)| &job.mark)
    }

    pub(super) fn next_ready(&mut self) -> Option<(M, R, Arc<StateView>)> {
        if self.at_disk_count >= AT_DISK_COUNT_MAX {
            return None;
        }
        let (job, view) = self.ready.pop_front()?;
        self.last_deadline = job.deadline;
        Some((job.mark, job.read, view))
    }

    pub(super) fn pending_request(&mut self, mailbox: &Arc<Mailbox>, mark: M) -> PendingRequest {
        let at_disk = None;
        self.insert_pending(mailbox, Pending { mark, at_disk })
    }

    /// Removes a pending request whose reply has come. Returns `None` if it was already refused.
    pub(super) fn finish(&mut self, token: usize) -> Option<M> {
        let Pending { mark, at_disk } = self.pending.remove(token);
        self.at_disk_count -= usize::from(at_disk.is_some());
        if at_disk.is_some_and(|read| read.is_refused) {
            self.refused_at_disk_count -= 1;
            return None;
        }
        Some(mark)
    }

    /// Runs the read that [`Self::next_ready`] has just returned on a blocking thread.
    pub(super) fn read_from_disk(
        &mut self,
        mailbox: &Arc<Mailbox>,
        class: ReadClass,
        mark: M,
        serve: impl Fn(&mut BytesMut, ReadLimit) -> Tried + Send + 'static,
    ) {
        self.at_disk_count += 1;
        let flags = Arc::<Flags>::default();
        let at_disk = Some(DiskRead {
            deadline: self.last_deadline,
            flags: Arc::clone(&flags),
            is_refused: false,
        });
        let pending_request = self.insert_pending(mailbox, Pending { mark, at_disk });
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

    pub(super) fn wait_for_client(&mut self, now: Monotonic) {
        for (job, _) in &mut self.ready {
            job.deadline = job.deadline.max(now + AFTER_CLIENT_TIME);
        }
    }

    /// Refuses the reads that have their view and are past their deadline, and returns them.
    pub(super) fn refuse_late(&mut self, now: Monotonic) -> Vec<M> {
        self.refuse_with_view(|read| read.deadline <= now, |deadline| deadline <= now)
    }

    /// Refuses the reads that wait for a thread. One that runs, such as a long KEYS, has until its
    /// own deadline, because a retry would take just as long.
    pub(super) fn refuse_unstarted(&mut self) -> Vec<M> {
        let is_disk_busy = self.at_disk_count >= AT_DISK_COUNT_MAX;
        self.refuse_with_view(
            |read| !read.flags.has_started.load(Ordering::Relaxed),
            |_| is_disk_busy,
        )
    }

    /// The requests that have no outcome yet.
    pub(super) fn waiting_count(&self) -> usize {
        self.ready.len() + (self.pending.len() - self.refused_at_disk_count)
    }

    pub(super) fn has_reads(&self) -> bool {
        self.at_disk_count > 0 || !self.ready.is_empty()
    }

    pub(super) fn allocated(&self) -> usize {
        self.ready.capacity() * size_of::<ReadJob<M, R>>()
            + self.pending.capacity() * size_of::<Submitted<M>>()
    }

    pub(super) fn shrink_to_fit(&mut self) {
        self.ready.shrink_to_fit();
        self.pending.shrink_to_fit();
    }

    fn insert_pending(&mut self, mailbox: &Arc<Mailbox>, request: Pending<M>) -> PendingRequest {
        let token = self.pending.insert(request);
        let token = u32::try_from(token).expect("few are pending");
        PendingRequest::new(token, Arc::clone(mailbox))
    }

    fn refuse_with_view(
        &mut self,
        at_disk: impl Fn(&DiskRead) -> bool,
        ready: impl Fn(Monotonic) -> bool,
    ) -> Vec<M> {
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
        refused
    }
}
