//! Orders the in-flight writes and reads of one connection.
//!
//! Writes of a connection execute in the order of arrival. A read sees every earlier write to its
//! keys and no later one, and of two reads of a key the later one sees no older state. Requests that
//! touch different keys do not wait for each other (docs/adr/0012):
//!
//! ```text
//! write -> no read of its keys is in a round:   to the proposer          otherwise: held
//! read  -> writes collect in the proposer, or its last one is unsent:
//!            piggybacks on them, unless a read of its keys is in a round
//!          nothing before it that touches its keys is in flight:
//!            next ReadIndex round                                        otherwise: held
//! held  -> released in order, as soon as the first one need not wait
//! ```
//!
//! So a busy node needs no ReadIndex rounds: the log entry of its writes proves that the reads are
//! up to date. A piggybacked read does not delay later writes: if they touch the same keys, the
//! proposer ends the sub-batch after the read. A [`group`] takes several requests there at once.
//!
//! The lane is protocol-independent: `M` identifies a request, `R` describes a read. Each outcome
//! is returned once by [`Lane::next_outcome`]; [`Lane::next_ready`] returns the reads to serve.

use std::collections::VecDeque;
use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use kelp_raft::StateView;
use kelp_raft::access::Credential;
use kelp_seams::{Monotonic, mutant};
use slab::Slab;

use super::PortContext;
use super::disk_read::DiskReads;
use super::mailbox::{Completion, Mailbox};
use crate::replica::Replica;
use crate::replica::proposer::outbox::{ConnectionOrder, WriteOutcome, WriteRefusal};
use crate::replica::proposer::{Ticket, Waiter};
use disk_reads::DiskRead;
use footprint::Footprint;
use group::Group;
use piggybacked::PiggybackedReads;

pub(crate) use group::GROUPED_BYTES_MAX;
pub(crate) use pending_request::PendingRequest;
pub(crate) use request_outcome::{LaneRefusal, RequestOutcome};

mod capacity;
mod disk_reads;
pub(crate) mod footprint;
mod giving_up;
mod group;
mod leaving;
mod pending_request;
mod piggybacked;
mod request_outcome;
mod rounds;

/// Concurrent disk reads per connection. Enough to keep a disk busy, but few, so that one
/// connection does not take the threads or the budget of all.
const AT_DISK_COUNT_MAX: usize = 8;

/// A pending request whose reply another task will deliver.
struct Pending<M> {
    mark: M,
    /// Set for a disk read. Other tasks keep their deadlines themselves.
    at_disk: Option<DiskRead>,
}

/// A write that was passed to the proposer.
struct Submitted<M> {
    mark: M,
    footprint: Footprint,
}

struct Write<M> {
    mark: M,
    footprint: Footprint,
    command: Bytes,
    deadline: Monotonic,
}

struct ReadJob<M, R> {
    mark: M,
    footprint: Footprint,
    /// Whether it must use a ReadIndex round instead of piggybacking.
    needs_round: bool,
    read: R,
    deadline: Monotonic,
    /// Set only by [`PiggybackedReads`].
    is_refused: bool,
}

impl<M, R> ReadJob<M, R> {
    fn new(mark: M, footprint: Footprint, deadline: Monotonic, read: R) -> Self {
        Self {
            mark,
            footprint,
            needs_round: false,
            read,
            deadline,
            is_refused: false,
        }
    }
}

enum Held<M, R> {
    Write(Write<M>),
    Read(ReadJob<M, R>),
}

pub(crate) struct Lane<M, R> {
    replica: Arc<Replica>,
    disk_reads: Arc<DiskReads>,
    mailbox: Arc<Mailbox>,
    order: ConnectionOrder,
    writes: Slab<Submitted<M>>,
    piggybacked: PiggybackedReads<M, R>,
    /// Reads for the next ReadIndex round.
    waiting: Vec<ReadJob<M, R>>,
    /// Reads of the round in flight.
    running: Vec<ReadJob<M, R>>,
    /// The reads of a round share its view, and so read its clock and position once.
    ready: VecDeque<(ReadJob<M, R>, Arc<StateView>)>,
    /// Requests that wait for the disk, another node or a timer.
    pending: Slab<Pending<M>>,
    /// How many of them are disk reads.
    at_disk_count: usize,
    /// How many of those were already refused.
    refused_at_disk_count: usize,
    /// The deadline of the read that [`Lane::next_ready`] returned last.
    serving_deadline: Monotonic,
    /// Its requests are earlier than those in `held`.
    group: Group<M, R>,
    held: VecDeque<Held<M, R>>,
    /// Whether writes wait here, instead of being refused, while the proposer is full.
    waits_for_proposer: bool,
    /// See [`Ticket::awaits_outcome`].
    is_pop: fn(&M) -> bool,
    outcomes: VecDeque<(M, RequestOutcome)>,
    completions: Vec<Completion>,
}

impl<M: Copy, R> Lane<M, R> {
    pub(crate) fn new(port: &PortContext) -> Self {
        Self {
            replica: Arc::clone(&port.replica),
            disk_reads: Arc::clone(&port.disk_reads),
            mailbox: Arc::default(),
            order: ConnectionOrder::default(),
            writes: Slab::new(),
            piggybacked: PiggybackedReads::new(),
            waiting: Vec::new(),
            running: Vec::new(),
            ready: VecDeque::new(),
            pending: Slab::new(),
            at_disk_count: 0,
            refused_at_disk_count: 0,
            serving_deadline: Monotonic::from_nanos(0),
            group: Group::new(),
            held: VecDeque::new(),
            waits_for_proposer: false,
            is_pop: |_| false,
            outcomes: VecDeque::new(),
            completions: Vec::new(),
        }
    }

    /// A lane whose writes wait for the proposer until their deadline, for clients without retry.
    pub(crate) fn waiting_for_proposer(port: &PortContext) -> Self {
        Self {
            waits_for_proposer: true,
            ..Self::new(port)
        }
    }

    pub(crate) fn replica(&self) -> &Replica {
        &self.replica
    }

    pub(crate) fn mailbox(&self) -> &Arc<Mailbox> {
        &self.mailbox
    }

    /// Requests whose outcome has not been returned yet.
    pub(crate) fn in_flight_count(&self) -> usize {
        self.writes.len()
            + self.piggybacked.waiting_count()
            + (self.pending.len() - self.refused_at_disk_count)
            + self.waiting.len()
            + self.running.len()
            + self.ready.len()
            + self.group.len()
            + self.held.len()
            + self.outcomes.len()
    }

    /// Whether a write has no outcome yet.
    pub(crate) fn is_writing(&self) -> bool {
        !(self.writes.is_empty() && self.group.is_empty() && self.held.is_empty())
    }

    /// True while a request can expire here or waits for capacity.
    pub(crate) fn is_timed(&self) -> bool {
        !(self.waiting.is_empty()
            && self.running.is_empty()
            && self.at_disk_count == 0
            && self.group.is_empty()
            && self.held.is_empty()
            && self.piggybacked.is_empty()
            && self.ready.is_empty())
    }

    /// Queues a write. `encode` appends its commands to the given buffer.
    pub(crate) fn write(
        &mut self,
        mark: M,
        footprint: Footprint,
        deadline: Monotonic,
        credential: Credential,
        encode: impl FnOnce(&mut BytesMut),
    ) {
        let encode = |buffer: &mut BytesMut| {
            let start = buffer.len();
            encode(buffer);
            credential.attach(buffer, start);
        };
        // A write passes no held request. It also waits for the round of an earlier read of its
        // keys, whose view could otherwise contain it.
        let encode = if self.submit_earlier() && !self.is_in_round(footprint) {
            match self.submit(mark, footprint, deadline, encode) {
                Ok(()) => return,
                Err(encode) => encode,
            }
        } else {
            encode
        };
        let mut command = BytesMut::new();
        encode(&mut command);
        self.held.push_back(Held::Write(Write {
            mark,
            footprint,
            command: command.freeze(),
            deadline,
        }));
    }

    pub(crate) fn read(&mut self, mark: M, footprint: Footprint, deadline: Monotonic, read: R) {
        self.queue_read(ReadJob::new(mark, footprint, deadline, read));
    }

    /// Like [`Lane::read`], but forces a ReadIndex round, whose result also serves stale reads.
    pub(crate) fn read_in_round(
        &mut self,
        mark: M,
        footprint: Footprint,
        deadline: Monotonic,
        read: R,
    ) {
        self.queue_read(ReadJob {
            needs_round: true,
            ..ReadJob::new(mark, footprint, deadline, read)
        });
    }

    fn queue_read(&mut self, job: ReadJob<M, R>) {
        // A held request may be a write that this read must see, so the read queues behind it.
        let held = if self.submit_earlier() {
            self.start_read(job)
        } else {
            Some(job)
        };
        self.held.extend(held.map(Held::Read));
    }

    /// Queues a read that already has its view, bypassing the ordering rules.
    pub(crate) fn serve(&mut self, mark: M, deadline: Monotonic, read: R, view: StateView) {
        let job = ReadJob::new(mark, Footprint::Everything, deadline, read);
        self.ready.push_back((job, Arc::new(view)));
    }

    /// Returns the next outcome. Each is returned once.
    #[inline]
    pub(crate) fn next_outcome(&mut self) -> Option<(M, RequestOutcome)> {
        self.outcomes.pop_front()
    }

    /// The read that [`Lane::next_ready`] returns next.
    pub(crate) fn peek_ready(&self) -> Option<&M> {
        self.ready.front().map(|(job, _)| &job.mark)
    }

    /// A read that may be served from this view now.
    pub(crate) fn next_ready(&mut self) -> Option<(M, R, Arc<StateView>)> {
        if self.at_disk_count >= AT_DISK_COUNT_MAX {
            return None;
        }
        let (job, view) = self.ready.pop_front()?;
        self.serving_deadline = job.deadline;
        Some((job.mark, job.read, view))
    }

    /// Registers a request that another task will finish.
    pub(crate) fn pending_request(&mut self, mark: M) -> PendingRequest {
        self.insert_pending(Pending {
            mark,
            at_disk: None,
        })
    }

    fn insert_pending(&mut self, request: Pending<M>) -> PendingRequest {
        let token = self.pending.insert(request);
        let token = u32::try_from(token).expect("few are pending");
        PendingRequest::new(token, Arc::clone(&self.mailbox))
    }

    /// Handles the mailbox messages from the proposer, the applier and disk reads. Returns whether
    /// one of them was `Wake`.
    pub(crate) fn take_completions(&mut self) -> bool {
        let mut is_woken = false;
        let mut completions = std::mem::take(&mut self.completions);
        self.mailbox.take(&mut completions);
        for completion in completions.drain(..) {
            match completion {
                Completion::Wake => is_woken = true,
                Completion::Written { token, outcome } => {
                    let mark = self.writes.remove(slot(token)).mark;
                    self.outcomes
                        .push_back((mark, RequestOutcome::Written(outcome)));
                }
                Completion::View { token, view } => {
                    if let Some(job) = self.piggybacked.remove(slot(token)) {
                        self.ready.push_back((job, Arc::new(view)));
                    }
                }
                Completion::PiggybackLost { token } => {
                    // No fallback to a ReadIndex round, which could expose later writes.
                    if let Some(job) = self.piggybacked.remove(slot(token)) {
                        self.refuse(job.mark, self.unless_leaderless(LaneRefusal::PiggybackLost));
                    }
                }
                Completion::Served { token, result } => {
                    let Pending { mark, at_disk } = self.pending.remove(slot(token));
                    self.at_disk_count -= usize::from(at_disk.is_some());
                    if at_disk.is_some_and(|read| read.is_refused) {
                        self.refused_at_disk_count -= 1;
                    } else {
                        self.outcomes
                            .push_back((mark, RequestOutcome::Served(result)));
                    }
                }
            }
        }
        self.completions = completions;
        is_woken
    }

    /// Releases held requests in order, until one must still wait.
    pub(crate) fn release(&mut self) {
        if !self.submit_group() {
            return;
        }
        while let Some(held) = self.held.pop_front() {
            let held = match held {
                Held::Write(write) => {
                    let encode = |buffer: &mut BytesMut| buffer.extend_from_slice(&write.command);
                    let is_submitted = !self.is_in_round(write.footprint)
                        && self
                            .submit(write.mark, write.footprint, write.deadline, encode)
                            .is_ok();
                    if is_submitted {
                        continue;
                    }
                    Held::Write(write)
                }
                Held::Read(job) => match self.start_read(job) {
                    Some(job) => Held::Read(job),
                    None => continue,
                },
            };
            // Later requests were never compared with this one, so none of them may pass it.
            self.held.push_front(held);
            return;
        }
    }

    fn is_written(&self, footprint: Footprint) -> bool {
        let mut writes = self.writes.iter();
        writes.any(|(_, write)| write.footprint.overlaps(footprint))
    }

    /// Passes a write to the proposer. Returns `encode` if the write must wait.
    fn submit<E: FnOnce(&mut BytesMut)>(
        &mut self,
        mark: M,
        footprint: Footprint,
        deadline: Monotonic,
        encode: E,
    ) -> Result<(), E> {
        if self.replica.leadership.is_lost() {
            self.refuse(mark, LaneRefusal::Leaderless);
            return Ok(());
        }
        let token = self.writes.insert(Submitted { mark, footprint });
        let mut ticket = self.ticket(token);
        ticket.awaits_outcome = (self.is_pop)(&mark);
        // A piggybacked read gets its view at the end of its sub-batch, so a later write to its
        // keys must go into the next one.
        let after_reads = self.piggybacked.overlap(footprint) && !mutant!("join_ridden_batch");
        let proposer = &self.replica.proposer;
        let queued = proposer.write(&mut self.order, after_reads, deadline, ticket, encode);
        if let Err(encode) = queued {
            self.writes.remove(token);
            if self.waits_for_proposer {
                return Err(encode);
            }
            let outcome = WriteOutcome::NotExecuted(WriteRefusal::Overloaded);
            self.outcomes
                .push_back((mark, RequestOutcome::Written(outcome)));
        }
        Ok(())
    }

    /// Piggybacks a read on unsent writes or adds it to the next round. Returns it if it must wait.
    fn start_read(&mut self, job: ReadJob<M, R>) -> Option<ReadJob<M, R>> {
        let footprint = job.footprint;
        // Behind a read of its keys that waits for a round, it must not piggyback: that round could
        // end with a newer view than the one of this later read.
        let job = if job.needs_round || self.is_in_round(footprint) {
            job
        } else {
            let token = self.piggybacked.insert(job);
            let ticket = self.ticket(token);
            if self.replica.proposer.piggyback(&mut self.order, ticket) {
                return None;
            }
            self.piggybacked.withdraw(token)
        };
        // A round covers only what is committed when it starts. So it must start after the earlier
        // writes to these keys have ended, and after the earlier reads have their views.
        if self.is_written(footprint) || self.piggybacked.overlap(footprint) {
            return Some(job);
        }
        self.waiting.push(job);
        None
    }

    /// Without a leader, that is the better reason for any refusal.
    fn unless_leaderless(&self, refusal: LaneRefusal) -> LaneRefusal {
        if self.replica.leadership.is_lost() {
            LaneRefusal::Leaderless
        } else {
            refusal
        }
    }

    fn refuse(&mut self, mark: M, refusal: LaneRefusal) {
        self.mailbox.failed();
        self.outcomes
            .push_back((mark, RequestOutcome::Refused(refusal)));
    }

    fn ticket(&self, token: usize) -> Ticket {
        ticket_for(&self.mailbox, token)
    }
}

fn ticket_for(mailbox: &Arc<Mailbox>, token: usize) -> Ticket {
    Ticket {
        waiter: Arc::clone(mailbox) as Arc<dyn Waiter>,
        token: u32::try_from(token).expect("requests in flight are bounded"),
        awaits_outcome: false,
        passed_by: None,
    }
}

fn slot(token: u32) -> usize {
    usize::try_from(token).expect("a u32 fits into usize on every supported target")
}
