//! Collects the small writes of one pass over the input, with the reads between them.
//!
//! A group takes the proposer's lock once. Its writes are adjacent in one sub-batch, so no other
//! client comes between them unless apply defers a part. A read within a group needs no sub-batch of
//! its own; a later write to its key starts the next group.
//!
//! Towards all requests outside the group, each of its requests counts as touching every key. So a
//! connection that uses groups keeps a strict order (docs/adr/0045).

use std::collections::BTreeSet;

use bytes::BytesMut;
use kelp_seams::Monotonic;
use kelp_state::access::Credential;

use super::{Footprint, Lane, LaneRefusal, ReadJob, Submitted, ticket_for};
use crate::replica::proposer::GroupHead;
use crate::replica::proposer::holds::GroupPrice;
use crate::replica::proposer::outbox::GroupPart;

/// A group ends at this many requests or bytes. It is then still a small part of a sub-batch, which
/// takes it whole, and holds the proposer's lock for microseconds.
const COUNT_MAX: usize = 512;
const BYTES_MAX: usize = 64 << 10;

/// The longest write for a group. Copying a longer one once more costs more than a lock.
pub(crate) const GROUPED_BYTES_MAX: usize = 16 << 10;

/// Invariants:
/// - The first request is a write. Asserted in `submit_requests`.
/// - No write touches the key of an earlier read. Asserted in `write_in_group`.
///   Transcript: `grouped_reads`.
/// - All requests have the same deadline, and are queued or refused together. Asserted in `clear`.
pub(super) struct Group<M, R> {
    /// Grows whenever the group becomes empty.
    number: u64,
    requests: Vec<Request<M, R>>,
    commands: BytesMut,
    write_count: usize,
    /// Present if writes were paced at its first request.
    price: Option<Box<GroupPrice>>,
    read_keys: BTreeSet<Footprint>,
    pub(super) deadline: Monotonic,
}

enum Request<M, R> {
    /// With its end in `commands`.
    Write(M, usize),
    Read(M, R),
}

impl<M: Copy, R> Lane<M, R> {
    /// Like [`Lane::write`], for at most about [`GROUPED_BYTES_MAX`]. The write waits for
    /// [`Lane::submit_group`], which the caller must reach before it waits for any event.
    pub(crate) fn write_in_group(
        &mut self,
        mark: M,
        footprint: Footprint,
        deadline: Monotonic,
        credential: Credential,
        encode: impl FnOnce(&mut BytesMut),
    ) {
        let joins = self.may_join_group(deadline) && !self.group.has_read(footprint);
        if !(joins || (self.submit_earlier() && !self.is_leaderless())) {
            return self.write(mark, Footprint::Everything, deadline, credential, encode);
        }
        let group = &mut self.group;
        assert!(
            joins || group.is_empty(),
            "a write enters a group that it may not join"
        );
        if !joins {
            group.price = self.replica.proposer.holds.group_price();
        }
        let start = group.commands.len();
        encode(&mut group.commands);
        credential.attach(&mut group.commands, start);
        if let Some(price) = &mut group.price {
            price.add(&group.commands[start..]);
        }
        let end = group.commands.len();
        group.requests.push(Request::Write(mark, end));
        group.write_count += 1;
        group.deadline = deadline;
    }

    /// Like [`Lane::read`]. Behind the writes of a group, a read of one key joins them.
    pub(crate) fn read_in_group(
        &mut self,
        mark: M,
        deadline: Monotonic,
        read: R,
        footprint_of: impl FnOnce(&R) -> Footprint,
    ) {
        if self.may_join_group(deadline)
            && let footprint @ Footprint::Key(_) = footprint_of(&read)
        {
            self.group.requests.push(Request::Read(mark, read));
            self.group.read_keys.insert(footprint);
        } else {
            self.read(mark, Footprint::Everything, deadline, read);
        }
    }

    /// Whether the footprint of the next write can decide whether it joins the group.
    pub(crate) fn has_grouped_reads(&self) -> bool {
        !self.group.read_keys.is_empty()
    }

    /// The number of the group that holds the newest request, if that is in the open one.
    pub(crate) fn open_group(&self) -> Option<u64> {
        (!self.group.is_empty() && self.held.is_empty()).then_some(self.group.number)
    }

    /// Passes the group to the proposer. Returns false if it must wait, as a held write does.
    #[inline]
    pub(crate) fn submit_group(&mut self) -> bool {
        self.group.is_empty() || self.submit_requests()
    }

    fn submit_requests(&mut self) -> bool {
        // The view of an earlier read could otherwise contain these writes.
        if self.awaits_view(Footprint::Everything) {
            return false;
        }
        let (commands, price) = (&self.group.commands, self.group.price.as_deref());
        let Some(payment) = self
            .holding
            .admit(&self.replica, &self.mailbox, commands, price)
        else {
            return false;
        };
        assert!(
            matches!(self.group.requests[0], Request::Write(..)),
            "a group begins with a read"
        );
        let head = GroupHead {
            waiter: &*self.mailbox,
            after_reads: self.piggybacked.waiting_count() > 0,
            deadline: self.group.deadline,
            write_count: self.group.write_count,
        };
        let (mut start, mut writes_left) = (0, head.write_count);
        // Lazy, so that a refused group keeps its requests.
        let requests = std::iter::once(&mut self.group.requests).flat_map(|all| all.drain(..));
        let parts = requests.map(|request| match request {
            Request::Write(mark, end) => {
                let footprint = Footprint::Everything;
                let token = self.writes.insert(Submitted { mark, footprint });
                let mut ticket = ticket_for(&self.mailbox, token);
                ticket.awaits_outcome = (self.is_pop)(&mark);
                writes_left -= 1;
                let commands = &self.group.commands[std::mem::replace(&mut start, end)..end];
                GroupPart::Write(ticket, commands)
            }
            Request::Read(mark, read) => {
                let job = ReadJob::new(mark, Footprint::Everything, head.deadline, read);
                let mut ticket = ticket_for(&self.mailbox, self.piggybacked.insert(job));
                let next_write = u32::try_from(self.writes.vacant_key()).ok();
                ticket.passed_by = next_write.filter(|_| writes_left > 0);
                GroupPart::Read(ticket)
            }
        });
        let proposer = &self.replica.proposer;
        let is_queued = proposer.write_group(&mut self.order, head, parts);
        if is_queued {
            proposer.attach(&*self.mailbox, payment);
            self.group.clear();
        }
        is_queued
    }

    /// Submits the group. Returns whether no request waits in the lane for its turn then.
    pub(crate) fn submit_earlier(&mut self) -> bool {
        self.held.is_empty() && self.submit_group()
    }

    /// Whether the open group takes a request that touches no key of its reads.
    pub(crate) fn may_join_group(&self, deadline: Monotonic) -> bool {
        self.open_group().is_some()
            && self.group.deadline == deadline
            && self.group.len() < COUNT_MAX
            && !self
                .group
                .price
                .as_deref()
                .is_some_and(GroupPrice::is_at_limit)
            && self.group.commands.len() < BYTES_MAX
    }
}

impl<M: Copy, R> Group<M, R> {
    pub(super) fn new() -> Self {
        Self {
            number: 0,
            requests: Vec::new(),
            commands: BytesMut::new(),
            write_count: 0,
            price: None,
            read_keys: BTreeSet::new(),
            deadline: Monotonic::from_nanos(0),
        }
    }

    pub(super) fn len(&self) -> usize {
        self.requests.len()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.requests.is_empty()
    }

    pub(super) fn allocated(&self) -> usize {
        self.requests.capacity() * size_of::<Request<M, R>>() + self.commands.capacity()
    }

    /// Frees the buffers of an empty group.
    pub(super) fn release(&mut self) {
        (self.requests, self.commands) = (Vec::new(), BytesMut::new());
    }

    /// Drops the requests if `keep` refuses them, which it decides by the deadline alone.
    pub(super) fn retain(&mut self, keep: &mut impl FnMut(M, Monotonic, LaneRefusal) -> bool) {
        let count = self.len();
        self.requests.retain(|request| match request {
            Request::Write(mark, _) => keep(*mark, self.deadline, LaneRefusal::LateWrite),
            Request::Read(mark, _) => keep(*mark, self.deadline, LaneRefusal::LateRead),
        });
        if self.len() < count {
            self.clear();
        }
    }

    fn has_read(&self, footprint: Footprint) -> bool {
        match footprint {
            Footprint::Key(_) => self.read_keys.contains(&footprint),
            Footprint::Everything => !self.read_keys.is_empty(),
        }
    }

    fn clear(&mut self) {
        assert!(self.is_empty(), "only a part of the group has left");
        self.number += 1;
        self.commands.clear();
        self.write_count = 0;
        self.price = None;
        self.read_keys.clear();
    }
}
