//! Counts the bytes that a request holds, so that apply can limit them (docs/adr/0040).
//!
//! The work budget alone would allow 512 MiB. The counts decide replies, so they are part of the
//! log format: they are sums of lengths, and never depend on when a buffer is really freed.

use std::cell::Cell;

use crate::command::{Command, Property};
use crate::table::Flag;
use crate::{Error, Event, Result};

/// The limit of apply for the rows, messages and reply of a request, and for what one of its commands
/// collects. It is what release 0.2.0 allows a request to write, and to return.
pub const HELD_BYTES_MAX: usize = 128 << 20;

/// What one request holds besides its pending writes.
pub(super) struct Held {
    pub(super) bytes_max: usize,
    /// Messages, and the replies of the commands that have ended.
    result_bytes: usize,
    /// Whether the newest command keeps what it reads.
    is_collecting: bool,
    /// What that command has read.
    read_bytes: Cell<usize>,
    is_exceeded: Cell<bool>,
}

impl Held {
    pub(super) fn unlimited() -> Self {
        Self {
            bytes_max: usize::MAX,
            result_bytes: 0,
            is_collecting: false,
            read_bytes: Cell::new(0),
            is_exceeded: Cell::new(false),
        }
    }

    pub(super) fn start_command(&mut self, command: &Command) {
        self.is_collecting = if command.has(Flag::Write) {
            command.is(Property::CollectsReads)
        } else {
            !command.is(Property::PassesValues)
        };
        self.read_bytes.set(0);
    }

    pub(super) fn read_bytes(&self) -> usize {
        self.read_bytes.get()
    }

    /// Counts a read of the running command.
    pub(super) fn add_read(&self, bytes: usize) -> Result<()> {
        self.read_bytes.update(|sum| sum + bytes);
        self.fail_if(self.read_bytes.get() > self.bytes_max && self.is_collecting)
    }

    pub(super) fn add_reply(&mut self, bytes: usize) {
        self.result_bytes += bytes;
    }

    pub(super) fn add_events(&mut self, events: &[Event]) {
        self.result_bytes += events.iter().map(Event::message_bytes).sum::<usize>();
    }

    /// Fails if the results are over the limit, together with the pending writes of the request.
    pub(super) fn check(&self, written_bytes: usize) -> Result<()> {
        self.fail_if(self.result_bytes + written_bytes > self.bytes_max)
    }

    /// Whether this limit, and not the work budget, has ended the request.
    pub(super) fn is_exceeded(&self) -> bool {
        self.is_exceeded.get()
    }

    fn fail_if(&self, is_over: bool) -> Result<()> {
        if is_over {
            self.is_exceeded.set(true);
            return Err(Error::OverBudget);
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use kelp_wire::RespVersion;

    use crate::testing::{self, Server, last_without, numbered, split};
    use crate::{Outcome, Reply, Rules};

    /// Eight values, and a little for their keys.
    const BYTES_MAX: usize = 8 * VALUE_BYTES + 1_000;
    const VALUE_BYTES: usize = 10_000;

    /// The strings `s0` to `s39`, and the list `l` with as many elements.
    fn server() -> Server {
        let (mut server, value) = (Server::new(), "x".repeat(VALUE_BYTES));
        server.run_each(&format!("set s# {value}"), 0..40);
        server.run_each(&format!("rpush l {value}"), 0..40);
        server
    }

    fn transaction(server: &mut Server, lines: &[String]) -> Outcome {
        let request = testing::transaction(lines.iter().map(|line| split(line)).collect());
        server.with(|context| context.with_held_bytes_max(BYTES_MAX).execute(&request))
    }

    fn on_strings(command: &str, count: usize) -> Vec<String> {
        vec![format!("{command} {}", numbered("s#", 0..count).join(" "))]
    }

    fn script(count: usize, call: &str) -> Vec<String> {
        let body = format!("local v = redis.call('get', 's0') for i = 1, {count} do {call} end");
        vec![format!("eval \"{body}\" 0")]
    }

    #[test]
    fn a_request_over_the_limit_ends_early_and_changes_nothing() {
        let requests: [fn(usize) -> Vec<String>; 8] = [
            |count| numbered("copy s# c#", 0..count),
            |count| numbered("setrange c# 9999 x", 0..count),
            |count| numbered("getdel s#", 0..count),
            |count| on_strings("mget", count),
            |count| vec![format!("lpop l {count}")],
            |count| vec![format!("lrange l 1 {count}")],
            |count| script(count, "redis.call('set', i, v)"),
            |count| script(count, "redis.call('publish', i, v)"),
        ];
        for request in requests {
            let (mut server, lines) = (server(), request(39));
            if lines[0].starts_with("setrange") {
                // Later versions do not store the zeros.
                server.features = last_without(Rules::splits_medium_strings);
            }
            let outcome = transaction(&mut server, &lines);
            let text = outcome.reply.encode(RespVersion::V2);
            assert!(text.starts_with(b"-ERR the request needs over 81000 bytes"));
            assert!(outcome.is_over_budget && outcome.events.is_empty());
            let (reads, writes) = server.cost;
            assert!(reads <= 30 && writes == 0, "{lines:?}: {:?}", server.cost);
            assert!(transaction(&mut server, &request(9)).is_over_budget);
            assert!(!transaction(&mut server, &request(8)).is_over_budget);
        }
    }

    #[test]
    fn values_that_are_only_passed_or_replaced_do_not_count() {
        for lines in [
            on_strings("del", 40),
            on_strings("exists", 40),
            on_strings("bitop or", 40),
            numbered("keys *", 0..1),
            numbered("lrem l 0 absent", 0..1),
            numbered("append s0 x", 0..40),
            script(40, "redis.call('get', 's' .. i)"),
            script(40, "redis.call('del', 'c') redis.call('set', 'c', v)"),
        ] {
            let outcome = transaction(&mut server(), &lines);
            assert!(outcome.reply.bytes() < VALUE_BYTES, "{lines:?}");
            assert!(!outcome.is_over_budget, "{lines:?}");
        }
    }

    #[test]
    fn keyspace_notifications_count() {
        let (mut server, key) = (Server::new(), "k".repeat(VALUE_BYTES));
        let lines = numbered(&format!("set {key} #"), 0..10);
        assert!(!transaction(&mut server, &lines).is_over_budget);
        server.run("kelp.configure notify-keyspace-events KEA");
        assert!(transaction(&mut server, &lines).is_over_budget);
    }

    #[test]
    fn a_short_reply_in_a_transaction_does_not_keep_its_value() {
        let mut server = server();
        let outcome = transaction(&mut server, &numbered("getrange s# 0 1", 0..2));
        assert_eq!(outcome.reply, Reply::bulks(["xx", "xx"].map(Bytes::from)));
        assert!(server.store.rows.values().all(Bytes::is_unique));
    }
}
