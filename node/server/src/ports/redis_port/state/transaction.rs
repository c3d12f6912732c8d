//! The commands that a connection has queued since MULTI, and the keys that it watches.

use std::sync::Arc;

use bytes::Bytes;
use kelp_redis::arguments::is;
use kelp_redis::command::Command;
use kelp_redis::route::{
    AclCommand, ClientCommand, ClusterCommand, ConnectionCommand, NodeCommand, Route, ServerCommand,
};
use kelp_seams::mutant;

use super::WatchedKeys;
use crate::ports::failure::{Failure, Result};
use crate::ports::redis_port::RedisContext;

/// The memory of a queued command, besides its arguments.
const QUEUED_BYTES: usize = 160;

/// A queued command of the node counts with its reply, which no work budget limits.
const NODE_REPLY_BYTES: usize = 1 << 20;

/// Invariants:
/// - Commands are queued, and a refusal counts, only between MULTI and its end. Asserted in `push`.
///   Transcript: `transactions`.
/// - That end, by EXEC or DISCARD, also forgets the watched keys. Either without MULTI keeps them.
///   Transcript: `watch_lifetime`.
/// - After a refusal, EXEC gets none of the commands.
///   Transcript: `transactions`.
#[derive(Default)]
pub(in crate::ports::redis_port) struct Transaction {
    open: Option<Open>,
    watched: Option<WatchedKeys>,
}

/// What a transaction has from MULTI on.
#[derive(Default)]
struct Open {
    queue: Vec<Queued>,
    bytes: usize,
    /// The database of the last queued SELECT.
    selected: Option<u8>,
    has_broadcast: bool,
    /// The first queued command of the node that no write may follow, and that no read may follow.
    before_writes: Option<&'static Command>,
    before_reads: Option<&'static Command>,
    has_failed: bool,
    /// The refusal that EXEC reports.
    cause: Option<Box<Failure>>,
}

/// A command that has passed its checks and waits for EXEC.
#[derive(Clone)]
pub(in crate::ports::redis_port) struct Queued {
    pub(crate) command: &'static Command,
    /// The name comes first.
    pub(crate) arguments: Vec<Bytes>,
    /// Its memory.
    pub(crate) bytes: usize,
}

impl Transaction {
    /// MULTI.
    pub(crate) fn begin(&mut self) -> Result<()> {
        if self.is_open() {
            return Err(Failure::of("ERR MULTI calls can not be nested"));
        }
        self.open = Some(Open::default());
        Ok(())
    }

    /// DISCARD.
    pub(crate) fn discard(&mut self) -> Result<()> {
        if !self.is_open() {
            return Err(Failure::of("ERR DISCARD without MULTI"));
        }
        self.clear();
        Ok(())
    }

    /// EXEC: ends the transaction, and returns its commands and the keys that must be unchanged.
    pub(crate) fn finish(&mut self) -> Result<(Vec<Queued>, Option<WatchedKeys>)> {
        let open = self
            .open
            .take()
            .ok_or(Failure::of("ERR EXEC without MULTI"))?;
        let watched = self.watched.take();
        if let Some(cause) = open.cause {
            return Err(cause.discarding());
        }
        if open.has_failed {
            return Err(Failure::of(
                "EXECABORT Transaction discarded because of previous errors.",
            ));
        }
        Ok((open.queue, watched))
    }

    /// Forgets the queued commands and the watched keys.
    pub(crate) fn clear(&mut self) {
        *self = Self::default();
    }

    /// Queues a command. The transaction is open.
    pub(crate) fn push(&mut self, queued: Queued) {
        let open = self.open.as_mut().expect("commands are queued after MULTI");
        open.bytes += queued.bytes;
        open.selected = queued
            .command
            .selected_database(&queued.arguments)
            .or(open.selected);
        open.has_broadcast |= matches!(
            queued.command.route,
            Route::Node(NodeCommand::Client(ClientCommand::Tracking))
        ) && queued.arguments.iter().any(|word| is(word, "bcast"));
        if let Route::Node(node) = queued.command.route {
            if concerns_writes(node) {
                open.before_writes.get_or_insert(queued.command);
            }
            if concerns_all(node) {
                open.before_reads.get_or_insert(queued.command);
            }
        }
        open.queue.push(queued);
    }

    /// Refuses to queue a data command behind one of the node, if their order makes a difference.
    pub(crate) fn check_order(&self, command: &Command) -> Result<()> {
        let earlier = self.open.as_ref().and_then(|open| {
            let before_writes = open.before_writes.filter(|_| command.may_write());
            open.before_reads.or(before_writes)
        });
        let Some(earlier) = earlier.filter(|_| !matches!(command.route, Route::Node(_))) else {
            return Ok(());
        };
        let [earlier, later] =
            [earlier.name, command.name].map(|name| name.replace('|', " ").to_uppercase());
        Err(Failure::new(format!(
            "ERR in a transaction, {earlier} runs after the data commands, so {later} cannot follow it; \
             send {earlier} before MULTI, or queue it last"
        )))
    }

    /// Records that a command was refused.
    pub(crate) fn note_refusal(&mut self) {
        if let Some(open) = &mut self.open {
            open.has_failed = true;
        }
    }

    /// Keeps the first refusal of a relayed transaction, whose client sees only the reply to EXEC.
    pub(crate) fn note_cause(&mut self, cause: &Failure) {
        if let Some(open) = &mut self.open {
            open.cause.get_or_insert_with(|| Box::new(cause.clone()));
        }
    }

    #[inline]
    pub(crate) fn is_open(&self) -> bool {
        self.open.is_some()
    }

    /// The database of the next queued command, if a queued SELECT has chosen one.
    pub(crate) fn selected(&self) -> Option<u8> {
        self.open.as_ref()?.selected
    }

    /// Whether a CLIENT TRACKING with BCAST is queued.
    pub(crate) fn has_broadcast(&self) -> bool {
        self.open.as_ref().is_some_and(|open| open.has_broadcast)
    }

    pub(crate) fn queued(&self) -> &[Queued] {
        self.open.as_ref().map_or(&[], |open| &open.queue)
    }

    pub(crate) fn may_write(&self) -> bool {
        if mutant!("exec_by_last_command") {
            let last = self.queued().last();
            return last.is_some_and(|queued| queued.command.may_write());
        }
        self.writes().next().is_some()
    }

    /// The queued commands that may write.
    pub(crate) fn writes(&self) -> impl Iterator<Item = &Vec<Bytes>> {
        let writes = self
            .queued()
            .iter()
            .filter(|queued| queued.command.may_write());
        writes.map(|queued| &queued.arguments)
    }

    /// The watched keys, which start empty.
    pub(crate) fn watch(&mut self, context: &Arc<RedisContext>) -> &mut WatchedKeys {
        self.watched
            .get_or_insert_with(|| WatchedKeys::new(context))
    }

    pub(crate) fn watched_mut(&mut self) -> Option<&mut WatchedKeys> {
        self.watched.as_mut()
    }

    pub(crate) fn bytes(&self) -> usize {
        self.open.as_ref().map_or(0, |open| open.bytes)
            + self.watched.as_ref().map_or(0, WatchedKeys::bytes)
    }

    /// The numbers of queued commands and of watched keys.
    pub(crate) fn counts(&self) -> (Option<usize>, usize) {
        (
            self.open.as_ref().map(|open| open.queue.len()),
            self.watched.as_ref().map_or(0, WatchedKeys::count),
        )
    }
}

impl Queued {
    /// `sent_bytes` is the length of the command as it was sent.
    pub(crate) fn new(command: &'static Command, arguments: Vec<Bytes>, sent_bytes: usize) -> Self {
        let fixed_bytes = match command.route {
            Route::Node(_) => NODE_REPLY_BYTES,
            _ => QUEUED_BYTES,
        };
        Self {
            command,
            bytes: fixed_bytes + sent_bytes + size_of_val(&arguments[..]),
            arguments,
        }
    }

    /// Whether the node executes it after the request, of which it is no part.
    pub(crate) fn is_of_node(&self) -> bool {
        matches!(self.command.route, Route::Node(_))
    }
}

/// Whether the command shows the effects of writes, or changes what they do.
fn concerns_writes(command: NodeCommand) -> bool {
    use ClusterCommand::{CountKeysInSlot, GetKeysInSlot, SlotStatistics};
    use ServerCommand::{ConfigSet, Info, MemoryStatistics};
    matches!(
        command,
        NodeCommand::Cluster(CountKeysInSlot | GetKeysInSlot | SlotStatistics)
            | NodeCommand::Range
            | NodeCommand::Server(ConfigSet | Info | MemoryStatistics)
            | NodeCommand::Subscribe(_)
    )
}

/// Whether the command changes the rights, the replies or the statistics of any later one.
fn concerns_all(command: NodeCommand) -> bool {
    matches!(
        command,
        NodeCommand::Acl(AclCommand::DeleteUser | AclCommand::SetUser)
            | NodeCommand::Connection(ConnectionCommand::Auth | ConnectionCommand::Hello)
            | NodeCommand::Server(ServerCommand::ConfigResetStatistics)
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    fn opened(lines: &[&'static str]) -> Transaction {
        let mut transaction = Transaction::default();
        transaction.begin().unwrap();
        for line in lines {
            let arguments: Vec<_> = line.split(' ').map(Bytes::from).collect();
            let command = Command::resolve(&arguments).unwrap();
            transaction.push(Queued::new(command, arguments, line.len()));
        }
        transaction
    }

    #[test]
    fn exec_gets_the_commands_in_order_and_ends_the_transaction() {
        let mut transaction = opened(&["set a 1", "client id", "get a"]);
        assert!(transaction.begin().is_err());
        assert!(transaction.may_write());
        assert!(transaction.bytes() > NODE_REPLY_BYTES);
        let (queue, _) = transaction.finish().unwrap();
        let names = queue.iter().map(|queued| queued.command.name);
        assert!(names.eq(["set", "client|id", "get"]));
        assert_eq!((transaction.counts(), transaction.bytes()), ((None, 0), 0));
        assert!(transaction.finish().is_err() && transaction.discard().is_err());
    }

    #[test]
    fn the_last_valid_select_chooses_the_database() {
        let mut transaction = opened(&["select 3", "select 4", "select x", "get a"]);
        assert_eq!(transaction.selected(), Some(4));
        assert!(!transaction.may_write());
        transaction.discard().unwrap();
        assert_eq!(transaction.selected(), None);
    }
}
