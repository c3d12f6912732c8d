//! Sends the writes again for which an entry had no budget (docs/adr/0036).
//!
//! Apply defers such a write and all behind it, up to the first sub-batch whose floor is its own
//! number. A deferred sub-batch stays in the outbox, which keeps the floor of later ones below that.
//! Once all that were sent are answered, the outbox queues everything again under new numbers.
//!
//! A piggybacked read moves with its sub-batch, so it stays between the writes of its connection.

use super::Outbox;
use super::batch::{Batch, Closed, Pending};

/// The writes and piggybacked reads of a sub-batch without a number.
struct Part<T> {
    writes: Batch<T>,
    readers: Vec<T>,
}

impl<T: Clone> Outbox<T, T> {
    /// Whether writes are deferred, and nothing is in flight.
    pub(crate) fn is_requeue_due(&self) -> bool {
        self.has_deferred
            && self
                .closed
                .range(..self.unsent_from())
                .all(|closed| closed.answered)
    }

    /// Takes the waiters of the writes with matching commands, which [`Outbox::requeue`] then drops.
    /// Call it only right before that, and if it is due.
    pub(crate) fn take_waiters(&mut self, is_meant: impl Fn(&[u8]) -> bool) -> Vec<T> {
        assert!(
            self.is_requeue_due(),
            "a write in flight would lose its waiter"
        );
        let closed = self.closed.iter_mut();
        let closed = closed.map(|closed| (&closed.sub_batch.commands[..], &mut closed.pending));
        let mut waiters = Vec::new();
        for (commands, writes) in closed.chain([(&self.open.commands[..], &mut self.open.pending)])
        {
            let mut start = 0;
            for write in writes {
                let own = &commands[start..write.command_end];
                start = write.command_end;
                waiters.extend(write.waiter.take_if(|_| is_meant(own)));
            }
        }
        waiters
    }

    /// Queues deferred writes again, if that is due.
    ///
    /// If they begin with a pipeline, that connection goes behind the others, so that it delays them
    /// by only one entry. `is_same` compares the connections of two waiters.
    pub(crate) fn requeue(&mut self, is_same: impl Fn(&T, &T) -> bool) {
        if !self.is_requeue_due() {
            return;
        }
        let unsent_from = self.unsent_from();
        let parts = self.take_parts();
        self.next_batch -= (parts.len() - 1 - unsent_from) as u64;
        (self.sent, self.bytes, self.has_deferred) = (0, 0, false);
        self.epoch += 1;

        let writes = parts.iter().flat_map(|part| &part.writes.pending);
        let mut waiters = writes.filter_map(|write| write.waiter.as_ref());
        let may_split = 2 * parts.len() <= self.limits.sub_batch_count_max;
        let pipeline = waiters
            .next()
            .filter(|first| may_split && waiters.any(|later| is_same(first, later)))
            .cloned();
        let goes_last = |waiter: &T| pipeline.as_ref().is_some_and(|of| is_same(of, waiter));
        let (first, last): (Vec<_>, Vec<_>) =
            parts.into_iter().map(|part| part.split(goes_last)).unzip();
        for Part { writes, readers } in first.into_iter().chain(last) {
            if writes.pending.is_empty() && readers.is_empty() {
                continue;
            }
            if !readers.is_empty() {
                self.readers.insert(self.next_batch, readers);
            }
            self.bytes += writes.commands.len();
            self.close(writes);
        }
    }

    /// Takes all closed sub-batches, and then the open one.
    fn take_parts(&mut self) -> Vec<Part<T>> {
        let closed = self.closed.drain(..).map(|closed| {
            let writes = Batch {
                commands: closed.sub_batch.commands.into(),
                pending: closed.pending,
                command_count: closed.sub_batch.command_count,
                deadline_first: closed.deadline_first,
            };
            (closed.sub_batch.id.batch.get(), writes)
        });
        let open = std::mem::replace(&mut self.open, Batch::new());
        let part = |(batch, writes)| Part {
            writes,
            readers: self.readers.remove(&batch).unwrap_or_default(),
        };
        closed.chain([(self.next_batch, open)]).map(part).collect()
    }
}

impl<T> Part<T> {
    /// The part that `goes_last` rejects, and the rest. Drops the writes whose client has already got
    /// "unknown".
    fn split(self, goes_last: impl Fn(&T) -> bool) -> (Self, Self) {
        let part = |readers| Self {
            writes: Batch::new(),
            readers,
        };
        let (last, first) = self.readers.into_iter().partition(&goes_last);
        let (mut first, mut last) = (part(first), part(last));
        let mut start = 0;
        for write in self.writes.pending {
            let command = &self.writes.commands[start..write.command_end];
            start = write.command_end;
            match write.waiter.as_ref().map(&goes_last) {
                Some(false) => first.writes.push_again(write, command),
                Some(true) => last.writes.push_again(write, command),
                None => {}
            }
        }
        (first, last)
    }
}

impl<W> Batch<W> {
    fn push_again(&mut self, mut write: Pending<W>, command: &[u8]) {
        self.commands.extend_from_slice(command);
        self.command_count += write.command_count;
        let first = self.deadline_first.unwrap_or(write.deadline);
        self.deadline_first = Some(first.min(write.deadline));
        write.command_end = self.commands.len();
        self.pending.push(write);
    }
}

impl<W> Closed<W> {
    /// Keeps the writes from the command at `position` on, and returns those before it. A write of
    /// several commands is never cut, because it has only commands that need no budget.
    pub(super) fn keep_deferred(&mut self, position: usize) -> Vec<Pending<W>> {
        let mut command_count = 0;
        let executed = self.pending.iter().take_while(|write| {
            let is_executed = (command_count as usize) < position;
            command_count += if is_executed { write.command_count } else { 0 };
            is_executed
        });
        let executed_count = executed.count();
        let executed: Vec<_> = self.pending.drain(..executed_count).collect();
        let start = executed.last().map_or(0, |write| write.command_end);
        for write in &mut self.pending {
            write.command_end -= start;
        }
        self.sub_batch.commands = self.sub_batch.commands.slice(start..);
        self.sub_batch.command_count -= command_count;
        self.is_deferred = true;
        executed
    }
}
