//! Requests that need no more ordering: reads that have their view, and work of other tasks.
//!
//! A read that has started cannot be stopped. After its deadline it is refused, and keeps its slot
//! until it ends, so that a hung disk collects no further work.
//!
//! A read whose view is from a round, or stale, is *repeatable*: see [`super::repeats`]. The view of
//! a piggybacked read needs no repeat, because its entry was stamped after the read had arrived.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::BytesMut;
use kelp_seams::Monotonic;
use kelp_state::{StateError, StateView};
use kelp_wire::Status;
use slab::Slab;

use super::repeats::{Repeats, Stage, Started};
use super::{Footprint, Mailbox, PendingRequest, ReadJob, Submitted};
use crate::ports::connections::PortContext;
use crate::ports::connections::disk_read::{DiskReads, ReadClass, ReadLimit, Tried};
use crate::ports::connections::mailbox::ServedRead;
use crate::replica::Replica;

/// The time that a read has at least, after its client has made space for the reply.
const AFTER_CLIENT_TIME: Duration = Duration::from_secs(2);

/// Concurrent disk reads per connection. Enough to keep a disk busy, but few, so that one
/// connection does not take the threads or the budget of all.
const AT_DISK_COUNT_MAX: usize = 8;

/// Invariant: a read stops being repeatable only after all earlier ones, so the repeat of one can
/// move the views of all later ones. Transcript: `expired_reads`.
pub(super) struct Serving<M, R> {
    replica: Arc<Replica>,
    disk_reads: Arc<DiskReads>,
    /// The keys of a read, if its footprint says less.
    pub(super) keys_of: Option<fn(&M, &R) -> Footprint>,
    /// Ordered by turn.
    ready: VecDeque<Ready<M, R>>,
    /// How many of them are repeatable.
    repeatable_count: usize,
    next_turn: u64,
    repeats: Repeats<M, R>,
    /// Requests that wait for the disk, another node or a timer.
    pending: Slab<Pending<M>>,
    /// How many of them are disk reads.
    at_disk_count: usize,
    /// How many pending reads were already refused.
    refused_at_disk_count: usize,
    /// The read that [`Self::next_ready`] returned last.
    last: Taken,
}

struct Ready<M, R> {
    job: ReadJob<M, R>,
    /// The reads of a round share its view, and so read its clock and position once.
    view: Arc<StateView>,
    turn: u64,
    is_repeatable: bool,
}

/// What the lane remembers of a read while its session tries it.
#[derive(Clone, Copy)]
struct Taken {
    footprint: Footprint,
    deadline: Monotonic,
    turn: u64,
    is_repeatable: bool,
}

/// A pending request whose reply another task will deliver.
struct Pending<M> {
    mark: M,
    /// Set for a disk read, and for a read that waits for the clock. Other tasks keep their deadlines themselves.
    at_disk: Option<DiskRead>,
}

struct DiskRead {
    deadline: Monotonic,
    /// False while it waits for the clock.
    needs_thread: bool,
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
    pub(super) fn new(port: &PortContext) -> Self {
        Self {
            replica: Arc::clone(&port.replica),
            disk_reads: Arc::clone(&port.disk_reads),
            keys_of: None,
            ready: VecDeque::new(),
            repeatable_count: 0,
            next_turn: 0,
            repeats: Repeats::new(),
            pending: Slab::new(),
            at_disk_count: 0,
            refused_at_disk_count: 0,
            last: Taken {
                footprint: Footprint::Everything,
                deadline: Monotonic::from_nanos(0),
                turn: 0,
                is_repeatable: false,
            },
        }
    }

    /// Adds a read that must keep its view.
    pub(super) fn push_fixed(&mut self, job: ReadJob<M, R>, view: StateView) {
        self.push(job, Arc::new(view), false);
    }

    pub(super) fn push_repeatable(
        &mut self,
        jobs: impl Iterator<Item = ReadJob<M, R>>,
        view: StateView,
    ) {
        let view = Arc::new(view);
        for job in jobs {
            self.push(job, Arc::clone(&view), true);
        }
    }

    pub(super) fn peek_ready(&self) -> Option<&M> {
        self.ready.front().map(|ready| &ready.job.mark)
    }

    pub(super) fn next_ready(&mut self) -> Option<(M, R, Arc<StateView>)> {
        if self.at_disk_count >= AT_DISK_COUNT_MAX
            || (!self.repeats.is_empty() && self.holds_after_settling(Self::is_next_delayed))
        {
            return None;
        }
        let ready = self.ready.pop_front()?;
        self.repeatable_count -= usize::from(ready.is_repeatable);
        self.last = Taken {
            footprint: ready.job.footprint,
            deadline: ready.job.deadline,
            turn: ready.turn,
            is_repeatable: ready.is_repeatable,
        };
        Some((ready.job.mark, ready.job.read, ready.view))
    }

    /// Whether a read of these keys may get a newer view, and so could see later writes.
    #[inline]
    pub(super) fn overlap(&mut self, footprint: Footprint) -> bool {
        self.has_repeatable() && self.holds_after_settling(|own| own.has_repeatable_of(footprint))
    }

    #[inline]
    pub(super) fn has_repeatable(&self) -> bool {
        self.repeatable_count > 0 || !self.repeats.is_empty()
    }

    /// Whether a read waits for a thread or for the clock.
    pub(super) fn has_unstarted(&self) -> bool {
        let mut reads = self
            .pending
            .iter()
            .filter_map(|(_, own)| own.at_disk.as_ref());
        reads.any(|read| !read.flags.has_started.load(Ordering::Relaxed))
    }

    pub(super) fn pending_request(&mut self, mailbox: &Arc<Mailbox>, mark: M) -> PendingRequest {
        let at_disk = None;
        self.insert_pending(mailbox, Pending { mark, at_disk })
    }

    /// Removes a pending request whose result has come. Returns `None` if it was already refused, or
    /// is repeated.
    pub(super) fn finish(
        &mut self,
        mailbox: &Arc<Mailbox>,
        token: usize,
        result: &Result<ServedRead, StateError>,
    ) -> Option<M> {
        let Pending { mark, at_disk } = self.pending.remove(token);
        self.at_disk_count -= usize::from(at_disk.as_ref().is_some_and(|read| read.needs_thread));
        if at_disk.is_some_and(|read| read.is_refused) {
            self.refused_at_disk_count -= 1;
            return None;
        }
        let Some(read) = self.repeats.remove(token) else {
            return Some(mark);
        };
        match (read.stage, result) {
            (Stage::AtDisk { view, .. }, Err(StateError::Overdue)) => {
                self.await_clock(mailbox, read.turn, read.job, &view);
            }
            (Stage::AwaitsClock { asked_at }, Ok(_)) => {
                let view = self.replica.raft.state().view().asked_at(asked_at);
                self.repeat(read.turn, read.job, view);
            }
            _ => return Some(mark),
        }
        None
    }

    /// Lets the read that [`Self::next_ready`] has just returned wait for the clock. Returns false
    /// if it is not repeatable.
    pub(super) fn repeat_later(
        &mut self,
        mailbox: &Arc<Mailbox>,
        (mark, read, view): (M, R, &StateView),
    ) -> bool {
        let last = self.last;
        if last.is_repeatable {
            let job = ReadJob::new(mark, last.footprint, last.deadline, read);
            self.await_clock(mailbox, last.turn, job, view);
        }
        last.is_repeatable
    }

    /// Runs the read that [`Self::next_ready`] has just returned on a blocking thread.
    pub(super) fn read_from_disk(
        &mut self,
        mailbox: &Arc<Mailbox>,
        class: ReadClass,
        (mark, read, view): (M, R, Arc<StateView>),
        serve: impl Fn(&StateView, &mut BytesMut, ReadLimit) -> Tried + Send + 'static,
    ) {
        let (last, mut delays_next) = (self.last, false);
        if last.is_repeatable {
            let job = ReadJob::new(mark, last.footprint, last.deadline, read);
            let (view, keys) = (Arc::clone(&view), self.keys(&job));
            self.repeats.insert(Started {
                token: self.pending.vacant_key(),
                turn: last.turn,
                job,
                stage: Stage::AtDisk { view, keys },
            });
            delays_next = self.is_next_delayed();
        }
        self.at_disk_count += 1;
        let flags = Arc::<Flags>::default();
        let at_disk = Some(DiskRead {
            deadline: last.deadline,
            needs_thread: true,
            flags: Arc::clone(&flags),
            is_refused: false,
        });
        let pending_request = self.insert_pending(mailbox, Pending { mark, at_disk });
        let serve = move |reply: &mut BytesMut, limit| {
            if flags.is_refused.load(Ordering::Relaxed) {
                return Ok(Some(Status::Unavailable));
            }
            flags.has_started.store(true, Ordering::Relaxed);
            if delays_next {
                // The other reads of the view then run side by side, even if the index is on disk.
                view.may_be_overdue_on_disk()?;
            }
            let tried = serve(&view, reply, limit);
            // Until its next try, it waits for its turn again.
            let is_over = !matches!(tried, Ok(None));
            flags.has_started.store(is_over, Ordering::Relaxed);
            tried
        };
        self.disk_reads
            .start(pending_request, class, Box::new(serve));
    }

    pub(super) fn wait_for_client(&mut self, now: Monotonic) {
        for Ready { job, .. } in &mut self.ready {
            job.deadline = job.deadline.max(now + AFTER_CLIENT_TIME);
        }
    }

    /// Refuses the reads that have their view and are past their deadline, and returns them.
    pub(super) fn refuse_late(&mut self, now: Monotonic) -> Vec<M> {
        self.refuse_with_view(|read| read.deadline <= now, |deadline| deadline <= now)
    }

    /// Refuses the reads that wait for a thread or for the clock. One that runs, such as a long KEYS, has until its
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
        self.at_disk_count > 0 || !self.ready.is_empty() || !self.repeats.is_empty()
    }

    pub(super) fn allocated(&self) -> usize {
        self.ready.capacity() * size_of::<Ready<M, R>>()
            + self.repeats.allocated()
            + self.pending.capacity() * size_of::<Submitted<M>>()
    }

    pub(super) fn shrink_to_fit(&mut self) {
        self.ready.shrink_to_fit();
        self.repeats.shrink_to_fit();
        self.pending.shrink_to_fit();
    }

    #[inline]
    fn push(&mut self, job: ReadJob<M, R>, view: Arc<StateView>, is_repeatable: bool) {
        self.ready.push_back(Ready {
            job,
            view,
            turn: self.next_turn,
            is_repeatable,
        });
        self.next_turn += 1;
        self.repeatable_count += usize::from(is_repeatable);
    }

    fn keys(&self, job: &ReadJob<M, R>) -> Footprint {
        self.keys_of
            .map_or(job.footprint, |keys_of| keys_of(&job.mark, &job.read))
    }

    fn is_next_delayed(&self) -> bool {
        let next = self.ready.front().filter(|next| next.is_repeatable);
        next.is_some_and(|next| self.repeats.delay(next.turn, self.keys(&next.job)))
    }

    fn has_repeatable_of(&self, footprint: Footprint) -> bool {
        let overlaps =
            |own: &Ready<M, R>| own.is_repeatable && own.job.footprint.overlaps(footprint);
        self.repeats.overlap(footprint)
            || (self.repeatable_count > 0 && self.ready.iter().any(overlaps))
    }

    /// Views are checked for overdue keys only when a request would otherwise wait.
    #[inline(never)]
    fn holds_after_settling(&mut self, must_wait: impl Fn(&Self) -> bool) -> bool {
        must_wait(self) && {
            self.settle();
            must_wait(self)
        }
    }

    /// Fixes the views of the oldest repeatable reads, as far as they have no overdue key.
    fn settle(&mut self) {
        for ready in self.ready.iter_mut().filter(|ready| ready.is_repeatable) {
            while self
                .repeats
                .first_turn()
                .is_some_and(|turn| turn < ready.turn)
            {
                if !self.repeats.settle_first() {
                    return;
                }
            }
            if ready.view.may_be_overdue() {
                return;
            }
            ready.is_repeatable = false;
            self.repeatable_count -= 1;
        }
        while self.repeats.settle_first() {}
    }

    fn await_clock(
        &mut self,
        mailbox: &Arc<Mailbox>,
        turn: u64,
        job: ReadJob<M, R>,
        view: &StateView,
    ) {
        let (token, asked_at) = (self.pending.vacant_key(), view.request_time());
        let at_disk = Some(DiskRead {
            deadline: job.deadline,
            needs_thread: false,
            flags: Arc::default(),
            is_refused: false,
        });
        let mark = job.mark;
        let pending = self.insert_pending(mailbox, Pending { mark, at_disk });
        self.repeats.insert(Started {
            token,
            turn,
            job,
            stage: Stage::AwaitsClock { asked_at },
        });
        let replica = Arc::clone(&self.replica);
        tokio::spawn(async move {
            let reached = replica.reach_time(asked_at).await;
            pending.finish(reached.map(|()| ServedRead {
                status: Status::Ok,
                reply: BytesMut::new(),
            }));
        });
    }

    /// Returns a read to its place with `view`, which is the newest state. The later reads get that
    /// state too, each with the time of its own request.
    fn repeat(&mut self, turn: u64, job: ReadJob<M, R>, view: StateView) {
        let mut view = Arc::new(view);
        let at = self.ready.partition_point(|other| other.turn < turn);
        let ready = Ready {
            job,
            view: Arc::clone(&view),
            turn,
            is_repeatable: true,
        };
        self.ready.insert(at, ready);
        self.repeatable_count += 1;
        for later in self.ready.range_mut(at..).filter(|own| own.is_repeatable) {
            let asked_at = later.view.request_time();
            if asked_at != view.request_time() {
                view = Arc::new(StateView::clone(&view).asked_at(asked_at));
            }
            later.view = Arc::clone(&view);
        }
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
        for (token, pending) in &mut self.pending {
            if let Some(read) = &mut pending.at_disk
                && !read.is_refused
                && at_disk(read)
            {
                read.flags.is_refused.store(true, Ordering::Relaxed);
                read.is_refused = true;
                self.refused_at_disk_count += 1;
                self.repeats.remove(token);
                refused.push(pending.mark);
            }
        }
        self.ready.retain(|read| {
            let is_refused = ready(read.job.deadline);
            refused.extend(is_refused.then_some(read.job.mark));
            self.repeatable_count -= usize::from(is_refused && read.is_repeatable);
            !is_refused
        });
        refused
    }
}
