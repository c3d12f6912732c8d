//! MULTI, EXEC and WATCH.
//!
//! The connection queues and checks. EXEC is one request with the watched revisions, which apply
//! compares. Commands of the node, such as CLIENT SETNAME, run after it if it was executed.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::{Buf, Bytes, BytesMut};
use futures_util::FutureExt;
use kelp_raft::{Revision, StateView};
use kelp_redis::command::Command;
use kelp_redis::route::{ClientCommand, DirectCommand, NodeCommand, Route, TransactionCommand};
use kelp_redis::table::Flag;
use kelp_redis::{Error, Reply, Request, Result, Watch};
use kelp_seams::mutant;
use kelp_wire::RespEncoder;

use super::{Call, Mark, Read, RedisContext, Session};
use crate::base::lock::lock;
use crate::ports::connections::bulk_delete::deletes_much;
use crate::ports::redis_port::execute::Executed;
use crate::ports::redis_port::watches::Key;

/// The memory of a queued command or a watched key, besides its arguments.
const ITEM_BYTES: usize = 160;

/// A queued command of the node counts with its reply, which no work budget limits.
const NODE_REPLY_BYTES: usize = 1 << 20;

/// Apply asks for another check when an unrelated key of the same bucket was removed, which is rare.
/// After this many, EXEC reports a conflict.
const CHECKS_MAX: usize = 8;

const WATCH: Route = Route::Node(NodeCommand::Transaction(TransactionCommand::Watch));

type Queue = Vec<(&'static Command, Vec<Bytes>)>;

#[derive(Default)]
pub(super) struct Transaction {
    /// Set from MULTI on.
    queue: Option<Queue>,
    queue_bytes: usize,
    /// The database of the last queued SELECT.
    pub(super) selected: Option<u8>,
    /// A command was refused, so EXEC must not run the others.
    has_failed: bool,
    watched: Option<Watched>,
}

/// Watched keys, which are in the registry as long as this exists.
struct Watched {
    context: Arc<RedisContext>,
    /// Each key's revision, and that of the view in which it was read. If the read failed, both are
    /// `u64::MAX`, which no key has.
    keys: BTreeMap<Key, (u64, Revision)>,
    bytes: usize,
    gaps: u64,
}

impl Transaction {
    pub(super) fn is_open(&self) -> bool {
        self.queue.is_some()
    }

    pub(super) fn may_write(&self) -> bool {
        if mutant!("exec_by_last_command") {
            let last = self.queue.as_ref().and_then(|queue| queue.last());
            return last.is_some_and(|(command, _)| command.may_write());
        }
        self.writes().next().is_some()
    }

    pub(super) fn queued(&self) -> &[(&'static Command, Vec<Bytes>)] {
        self.queue.as_deref().unwrap_or_default()
    }

    /// The queued commands that may write.
    pub(super) fn writes(&self) -> impl Iterator<Item = &Vec<Bytes>> {
        self.queue
            .iter()
            .flatten()
            .filter(|(command, _)| command.may_write())
            .map(|(_, arguments)| arguments)
    }

    pub(super) fn bytes(&self) -> usize {
        self.queue_bytes + self.watched.as_ref().map_or(0, |watched| watched.bytes)
    }

    /// Queued commands and watched keys.
    pub(super) fn counts(&self) -> (Option<usize>, usize) {
        (
            self.queue.as_ref().map(Vec::len),
            self.watched
                .as_ref()
                .map_or(0, |watched| watched.keys.len()),
        )
    }
}

impl Session {
    pub(super) fn control_transaction(
        &mut self,
        mark: Mark,
        command: &'static Command,
        control: TransactionCommand,
        arguments: &[Bytes],
    ) {
        let result = match (control, self.transaction.is_open()) {
            (TransactionCommand::Exec, _) => return self.exec(mark),
            (TransactionCommand::Watch, _) => return self.watch(mark, command, arguments),
            (TransactionCommand::Multi, true) => {
                Err(Error::of("ERR MULTI calls can not be nested"))
            }
            (TransactionCommand::Multi, false) => {
                self.transaction.queue = Some(Vec::new());
                Ok(())
            }
            (TransactionCommand::Discard, false) => Err(Error::of("ERR DISCARD without MULTI")),
            (TransactionCommand::Discard | TransactionCommand::Unwatch, _) => {
                self.transaction = Transaction::default();
                Ok(())
            }
        };
        self.answer(mark, result.map(|()| Reply::ok()));
    }

    /// Refuses a command, and with it an open transaction.
    pub(super) fn reject(&mut self, mark: Mark, mut error: Error) {
        self.transaction.has_failed = self.transaction.is_open();
        if mark.command.is_some_and(Command::is_exec) {
            self.transaction = Transaction::default();
            error = error.discarding();
        } else if mark.command.is_some_and(|command| command.route == WATCH)
            && self.gate.user().is_some()
        {
            self.fail_watch();
        }
        self.refuse(mark, error);
    }

    pub(super) fn queue(&mut self, mark: Mark, command: &'static Command, arguments: Vec<Bytes>) {
        if command.has(Flag::DenyOom) && self.settings().is_some_and(|settings| settings.is_full) {
            return self.reject(mark, Error::out_of_memory());
        }
        let bytes = if is_of_node(command) {
            NODE_REPLY_BYTES
        } else {
            ITEM_BYTES
        } + mark.bytes
            + size_of_val(&arguments[..]);
        if let Err(error) = self.may_hold(bytes) {
            return self.reject(mark, error);
        }
        self.transaction.queue_bytes += bytes;
        self.transaction.selected = command
            .selected_database(&arguments)
            .or(self.transaction.selected);
        self.transaction
            .queue
            .get_or_insert_default()
            .push((command, arguments));
        self.answer(mark, Ok(Reply::simple("QUEUED")));
    }

    pub(super) fn watch(&mut self, mark: Mark, command: &'static Command, arguments: &[Bytes]) {
        if self.transaction.is_open() {
            return self.answer(
                mark,
                Err(Error::of("ERR WATCH inside MULTI is not allowed")),
            );
        }
        let keys = &arguments[1..];
        if let Err(error) = self.may_hold(keys.iter().map(|key| ITEM_BYTES + key.len()).sum()) {
            self.fail_watch();
            return self.refuse(mark, error);
        }
        let (context, database) = (Arc::clone(&self.context), self.database);
        let (credential, arguments) = (self.gate.actor().credential, arguments.to_vec());
        let watched = self.watched();
        let keys: Vec<_> = keys
            .iter()
            .filter_map(|key| watched.add((database, Bytes::copy_from_slice(key))))
            .collect();
        self.alone(
            mark,
            async move {
                let checked = context.view_for(credential, database, command, &arguments);
                let view = checked.await?.view;
                read_revisions(&context, view, keys).await
            },
            move |session, found| {
                let result = found.map(|found| {
                    session
                        .transaction
                        .watched
                        .as_mut()
                        .map(|watched| watched.keys.extend(found))
                });
                session.answer(mark, result.map(|_| Reply::ok()));
            },
        );
    }

    pub(super) fn exec(&mut self, mark: Mark) {
        let writes = self.transaction.may_write();
        let Some(queue) = self.transaction.queue.take() else {
            return self.answer(mark, Err(Error::of("ERR EXEC without MULTI")));
        };
        let Transaction {
            has_failed,
            watched,
            ..
        } = std::mem::take(&mut self.transaction);
        if has_failed {
            return self.answer(
                mark,
                Err(Error::of(
                    "EXECABORT Transaction discarded because of previous errors.",
                )),
            );
        }
        self.audit_queue(&queue);
        let call = self.transaction_call(&queue, watched.as_ref());
        let absent = watched.filter(|watched| watched.absent().next().is_some());
        let is_simple = !queue.iter().any(|(command, _)| {
            is_of_node(command) || command.route == Route::Direct(DirectCommand::Select)
        });
        // Only trials limit the number of scripts that run on a view.
        let needs_trial = !writes && queue.iter().any(|(command, _)| command.has(Flag::MayWrite));
        if is_simple && absent.is_none() && !needs_trial {
            return if writes {
                self.propose(mark, call);
            } else {
                self.read(mark, Read::Request(call));
            };
        }
        let context = Arc::clone(&self.context);
        let work = async move {
            if let Some(watched) = absent {
                return watched.propose(Arc::unwrap_or_clone(call)).await;
            }
            if writes {
                context.propose(&call).await
            } else {
                context.execute(&call).await
            }
        };
        self.alone(mark, work, move |session, result| match result {
            Ok(Executed { reply, .. })
                if !is_simple && matches!(reply[..], [b'*', b'0'..=b'9', ..]) =>
            {
                session.finish_on_node(mark, queue, reply);
            }
            result => session.executed(mark, result),
        });
    }

    fn watched(&mut self) -> &mut Watched {
        let watched = &mut self.transaction.watched;
        watched.get_or_insert_with(|| Watched::new(&self.context))
    }

    /// After a refused WATCH, a pipelined EXEC must not succeed unwatched.
    fn fail_watch(&mut self) {
        let database = self.database;
        self.watched().add((database, Bytes::new()));
    }

    fn audit_queue(&self, queue: &Queue) {
        let mut database = self.database;
        for (command, arguments) in queue {
            database = command.selected_database(arguments).unwrap_or(database);
            if deletes_much(command, arguments.len() - 1) {
                self.audit_deletion(command, arguments.len() - 1, database);
            }
        }
    }

    fn transaction_call(&self, queue: &Queue, watched: Option<&Watched>) -> Arc<Call> {
        let keys = watched.iter().flat_map(|watched| &watched.keys);
        let commands = queue
            .iter()
            .filter(|(command, _)| !is_of_node(command))
            .map(|(command, arguments)| {
                self.track(command, arguments);
                arguments.clone()
            });
        self.call_of(Request {
            is_transaction: true,
            watches: keys
                .map(|((database, key), (revision, _))| Watch {
                    database: *database,
                    key: key.clone(),
                    revision: *revision,
                })
                .collect(),
            commands: commands.collect(),
            ..Request::command(Vec::new(), self.version)
        })
    }

    /// Runs the node's commands, and inserts their replies into the array `replies`.
    fn finish_on_node(&mut self, mark: Mark, queue: Queue, mut replies: Bytes) {
        replies.advance(
            replies
                .iter()
                .position(|byte| *byte == b'\n')
                .map_or(0, |at| at + 1),
        );
        let (mut parts, mut has_tracking_changed) = (Vec::new(), false);
        for (command, arguments) in queue {
            if let Route::Node(node) = command.route {
                has_tracking_changed |= matches!(
                    node,
                    NodeCommand::Client(ClientCommand::Tracking | ClientCommand::Caching)
                );
                parts.push(self.node_command(mark, command, node, arguments));
                continue;
            }
            if has_tracking_changed {
                self.invalidate_read(command, &arguments);
            }
            self.database = command
                .selected_database(&arguments)
                .unwrap_or(self.database);
            let before = replies.clone();
            Reply::decode(&mut replies);
            parts.push(std::future::ready(before[..before.len() - replies.len()].into()).boxed());
        }
        if let Some(exec) = mark.command {
            self.forget_caching(exec);
        }
        let joined = async move {
            let mut out = BytesMut::new();
            RespEncoder::new(&mut out, mark.version).array(parts.len());
            for part in parts {
                out.unsplit(part.await);
            }
            out
        };
        self.alone(mark, joined, move |session, reply| {
            session.answer_encoded(mark, reply);
        });
    }
}

impl Watched {
    fn new(context: &Arc<RedisContext>) -> Self {
        let gaps = lock(&context.registry().watches).gaps();
        Self {
            context: Arc::clone(context),
            keys: BTreeMap::new(),
            bytes: 0,
            gaps,
        }
    }

    /// Returns the key if it is new.
    fn add(&mut self, key: Key) -> Option<Key> {
        if self.keys.contains_key(&key) {
            return None;
        }
        self.bytes += ITEM_BYTES + key.1.len();
        self.keys
            .insert(key.clone(), (u64::MAX, Revision::new(u64::MAX)));
        lock(&self.context.registry().watches).add(key.clone());
        Some(key)
    }

    /// Proposes a transaction once no absent key was written up to now. Apply checks the rest.
    async fn propose(&self, mut call: Call) -> Result<Executed> {
        for _ in 0..CHECKS_MAX {
            call.request.absent_through = self.context.catch_up().await?.get();
            if self.was_absent_key_written() && !mutant!("watch_only_revisions") {
                break;
            }
            let executed = self.context.propose(&call).await?;
            if !executed.is_blocked {
                return Ok(executed);
            }
        }
        Ok(call.answered(&Reply::NullArray))
    }

    fn absent(&self) -> impl Iterator<Item = (&Key, Revision)> {
        self.keys
            .iter()
            .filter(|(_, (revision, _))| *revision == 0)
            .map(|(key, (_, since))| (key, *since))
    }

    fn was_absent_key_written(&self) -> bool {
        let watches = lock(&self.context.registry().watches);
        watches.gaps() != self.gaps
            || self
                .absent()
                .any(|(key, since)| watches.was_written_after(key, since))
    }
}

impl Drop for Watched {
    fn drop(&mut self) {
        for key in std::mem::take(&mut self.keys).into_keys() {
            lock(&self.context.registry().watches).remove(key);
        }
    }
}

async fn read_revisions(
    context: &RedisContext,
    view: StateView,
    keys: Vec<Key>,
) -> Result<Vec<(Key, (u64, Revision))>> {
    let read = move || {
        let (since, mut view) = (view.revision()?, view.redis(0)?);
        keys.into_iter()
            .map(|key| {
                let revision = view
                    .lookup(key.0, &key.1)?
                    .map_or(0, |value| value.revision);
                Ok((key, (revision, since)))
            })
            .collect()
    };
    context.on_disk(read).await
}

fn is_of_node(command: &Command) -> bool {
    matches!(command.route, Route::Node(_))
}
