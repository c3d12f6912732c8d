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
//! A read that may be [repeated](repeats) for an overdue key holds requests as one in a round does.
//!
//! The lane is protocol-independent: `M` identifies a request, `R` describes a read. Each outcome
//! is returned once by [`Lane::next_outcome`]; [`Lane::next_ready`] returns the reads to serve.

use std::collections::VecDeque;
use std::sync::Arc;

use bytes::BytesMut;
use kelp_raft::ReadError;
use kelp_seams::{Monotonic, mutant};
use kelp_state::access::Credential;
use kelp_state::{StateError, StateView};
use slab::Slab;

use super::PortContext;
use super::disk_read::{ReadClass, ReadLimit, Tried};
use super::mailbox::{Completion, Mailbox};
use crate::replica::Replica;
use crate::replica::proposer::outbox::{ConnectionOrder, WriteOutcome, WriteRefusal};
use crate::replica::proposer::{Ticket, Waiter};
use footprint::Footprint;
use group::Group;
use holding::Holding;
use piggybacked::PiggybackedReads;
use requests::{Held, ReadJob, Submitted, Write};
use rounds::Rounds;
use serving::Serving;

pub(crate) use group::GROUPED_BYTES_MAX;
pub(crate) use pending_request::PendingRequest;
pub(crate) use request_outcome::{LaneRefusal, RequestOutcome};

pub(crate) mod footprint;
mod giving_up;
mod group;
mod holding;
mod pending_request;
mod piggybacked;
mod repeats;
mod request_outcome;
mod requests;
mod rounds;
mod serving;

pub(crate) struct Lane<M, R> {
    replica: Arc<Replica>,
    mailbox: Arc<Mailbox>,
    order: ConnectionOrder,
    writes: Slab<Submitted<M>>,
    piggybacked: PiggybackedReads<M, R>,
    rounds: Rounds<M, R>,
    serving: Serving<M, R>,
    /// Its requests are earlier than those in `held`.
    group: Group<M, R>,
    held: VecDeque<Held<M, R>>,
    holding: Holding,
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
            mailbox: Arc::default(),
            order: ConnectionOrder::default(),
            writes: Slab::new(),
            piggybacked: PiggybackedReads::new(),
            rounds: Rounds::new(),
            serving: Serving::new(port),
            group: Group::new(),
            held: VecDeque::new(),
            holding: Holding::default(),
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

    /// Names the writes that have no deadline once they are sent.
    pub(crate) fn with_pops(self, is_pop: fn(&M) -> bool) -> Self {
        Self { is_pop, ..self }
    }

    /// Names the keys of a read, for a session that gives each read the footprint of all keys.
    pub(crate) fn with_read_keys(mut self, keys_of: fn(&M, &R) -> Footprint) -> Self {
        self.serving.keys_of = Some(keys_of);
        self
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
            + self.rounds.len()
            + self.serving.waiting_count()
            + self.group.len()
            + self.held.len()
            + self.outcomes.len()
    }

    /// Whether its requests fail for lack of a leader.
    #[inline]
    pub(crate) fn is_leaderless(&self) -> bool {
        let leadership = &self.replica.leadership;
        leadership.is_lost() && (!self.mailbox.waits_for_leader() || leadership.is_lost_for_long())
    }

    /// Whether a write has no outcome yet.
    pub(crate) fn is_writing(&self) -> bool {
        !(self.writes.is_empty() && self.group.is_empty() && self.held.is_empty())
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
        // A write passes no held request. It also waits for the view of an earlier read of its
        // keys, which could otherwise contain it.
        let is_next = self.submit_earlier() && !self.awaits_view(footprint);
        let needs_check = is_next && self.replica.proposer.holds.is_active();
        let encode = if is_next && !needs_check {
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
        if needs_check {
            self.release();
        }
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

    /// Whether a read may start although writes of other keys are held before it.
    fn passes_hold(&self, footprint: Footprint) -> bool {
        let overlaps = |held: &Held<M, R>| match held {
            Held::Write(write) => write.footprint.overlaps(footprint),
            Held::Read(job) => job.footprint.overlaps(footprint),
        };
        self.holding.wait.is_some() && self.group.is_empty() && !self.held.iter().any(overlaps)
    }

    fn queue_read(&mut self, job: ReadJob<M, R>) {
        // A held request may be a write that this read must see, so the read queues behind it.
        let held = if self.submit_earlier() || self.passes_hold(job.footprint) {
            self.start_read(job)
        } else {
            Some(job)
        };
        self.held.extend(held.map(Held::Read));
    }

    /// Queues a read of a pinned view, bypassing the ordering rules.
    pub(crate) fn serve_pinned(&mut self, mark: M, deadline: Monotonic, read: R, view: StateView) {
        let job = ReadJob::new(mark, Footprint::Everything, deadline, read);
        self.serving.push_fixed(job, view);
    }

    /// Queues a read of a stale view. It waits for no earlier write.
    pub(crate) fn serve_stale(
        &mut self,
        mark: M,
        footprint: Footprint,
        deadline: Monotonic,
        (read, view): (R, StateView),
    ) {
        let job = ReadJob::new(mark, footprint, deadline, read);
        self.serving.push_repeatable(std::iter::once(job), view);
    }

    /// True when a ReadIndex round should start; [`Lane::begin_round`] takes its readers.
    pub(crate) fn wants_round(&self) -> bool {
        self.rounds.is_due()
    }

    /// The waiting reads share the round that starts now.
    pub(crate) fn begin_round(&mut self) {
        self.rounds.begin();
    }

    /// Takes the result of the round; after a failure its readers wait for another.
    pub(crate) fn end_round(&mut self, result: Result<StateView, ReadError>) {
        let refusal = match result {
            Ok(view) => return self.serving.push_repeatable(self.rounds.end(), view),
            Err(ReadError::Stopped) => LaneRefusal::Stopping,
            Err(_) if self.is_leaderless() => LaneRefusal::Leaderless,
            Err(_) => return self.rounds.retry(),
        };
        for job in self.rounds.abort() {
            self.refuse(job.mark, refusal);
        }
    }

    /// Returns the next outcome. Each is returned once.
    #[inline]
    pub(crate) fn next_outcome(&mut self) -> Option<(M, RequestOutcome)> {
        self.outcomes.pop_front()
    }

    /// The read that [`Lane::next_ready`] returns next.
    pub(crate) fn peek_ready(&self) -> Option<&M> {
        self.serving.peek_ready()
    }

    /// A read that may be served from this view now.
    pub(crate) fn next_ready(&mut self) -> Option<(M, R, Arc<StateView>)> {
        self.serving.next_ready()
    }

    /// Runs the read that [`Lane::next_ready`] has just returned on a blocking thread. The reply
    /// arrives as an outcome, unless `serve` meets an overdue key and the read becomes ready again.
    pub(crate) fn read_from_disk(
        &mut self,
        class: ReadClass,
        ready: (M, R, Arc<StateView>),
        serve: impl Fn(&StateView, &mut BytesMut, ReadLimit) -> Tried + Send + 'static,
    ) {
        self.serving
            .read_from_disk(&self.mailbox, class, ready, serve);
    }

    /// Takes back the read that [`Lane::next_ready`] has just returned, which has met an overdue
    /// key. It becomes ready again with a newer view, or its outcome is that error.
    #[cold]
    pub(crate) fn repeat_later(&mut self, mark: M, read: R, view: &StateView) {
        if !self.serving.repeat_later(&self.mailbox, (mark, read, view)) {
            let outcome = RequestOutcome::Served(Err(StateError::Overdue));
            self.outcomes.push_back((mark, outcome));
        }
    }

    /// Registers a request that another task will finish.
    pub(crate) fn pending_request(&mut self, mark: M) -> PendingRequest {
        self.serving.pending_request(&self.mailbox, mark)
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
                        self.serving.push_fixed(job, view);
                    }
                }
                Completion::PiggybackLost { token } => {
                    // No fallback to a ReadIndex round, which could expose later writes.
                    if let Some(job) = self.piggybacked.remove(slot(token)) {
                        self.refuse(job.mark, self.unless_leaderless(LaneRefusal::PiggybackLost));
                    }
                }
                Completion::Served { token, result } => {
                    if let Some(mark) = self.serving.finish(&self.mailbox, slot(token), &result) {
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
                    if !self.awaits_view(write.footprint)
                        && let Some(payment) =
                            self.holding
                                .admit(&self.replica, &self.mailbox, &write.command, None)
                        && self
                            .submit(write.mark, write.footprint, write.deadline, encode)
                            .is_ok()
                    {
                        self.replica.proposer.attach(&*self.mailbox, payment);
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

    /// The bytes of the queues, which keep their capacity after a long pipeline.
    pub(crate) fn allocated(&self) -> usize {
        let reads = self.piggybacked.capacity() + self.rounds.capacity();
        reads * size_of::<ReadJob<M, R>>()
            + self.serving.allocated()
            + self.writes.capacity() * size_of::<Submitted<M>>()
            + self.group.allocated()
            + self.held.capacity() * size_of::<Held<M, R>>()
            + self.outcomes.capacity() * size_of::<(M, RequestOutcome)>()
            // The mailbox has the other one of the two.
            + 2 * self.completions.capacity() * size_of::<Completion>()
    }

    /// Frees the queues if they are empty.
    pub(crate) fn release_queues(&mut self) {
        if self.in_flight_count() > 0 {
            return;
        }
        self.writes.shrink_to_fit();
        self.piggybacked.shrink_to_fit();
        self.rounds.shrink_to_fit();
        self.serving.shrink_to_fit();
        self.group.release();
        self.held.shrink_to_fit();
        self.outcomes.shrink_to_fit();
        self.completions.shrink_to_fit();
        self.mailbox.shrink();
    }

    /// Whether a read of these keys has no view yet, or may get another one.
    #[inline]
    fn awaits_view(&mut self, footprint: Footprint) -> bool {
        self.rounds.overlap(footprint) || self.serving.overlap(footprint)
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
        if self.is_leaderless() {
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
        let job = if job.needs_round || self.awaits_view(footprint) {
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
        self.rounds.push(job);
        None
    }

    /// Without a leader, that is the better reason for any refusal.
    fn unless_leaderless(&self, refusal: LaneRefusal) -> LaneRefusal {
        if self.is_leaderless() {
            LaneRefusal::Leaderless
        } else {
            refusal
        }
    }

    fn refuse(&mut self, mark: M, refusal: LaneRefusal) {
        self.mailbox.failed();
        self.leave_hold();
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
