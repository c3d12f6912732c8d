//! MULTI, EXEC and WATCH.
//!
//! The connection queues and checks. EXEC is one request with the watched revisions, which apply
//! compares. Commands of the node, such as CLIENT SETNAME, run after it if it was executed.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::{Buf, Bytes, BytesMut};
use futures_util::FutureExt;
use kelp_raft::{Revision, StateView};
use kelp_redis::table::{Flag, Handler, Spec};
use kelp_redis::{Error, Reply, Request, Result, Watch, arguments};
use kelp_seams::mutant;
use kelp_wire::RespEncoder;

use super::audit::deletes_much;
use super::dispatch::may_write;
use super::{Call, Mark, Read, RedisContext, Session};
use crate::base::lock::lock;
use crate::ports::redis_port::execute::Executed;
use crate::ports::redis_port::watches::Key;

/// The memory of a queued command or a watched key, besides its arguments.
const ITEM_BYTES: usize = 160;

/// A queued command of the node counts with its reply, which no work budget limits.
const NODE_REPLY_BYTES: usize = 1 << 20;

/// Apply asks for another check when an unrelated key of the same bucket was removed, which is rare.
/// After this many, EXEC reports a conflict.
const CHECKS_MAX: usize = 8;

type Queue = Vec<(&'static Spec, Vec<Bytes>)>;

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
            return last.is_some_and(|(spec, _)| may_write(spec));
        }
        self.writes().next().is_some()
    }

    pub(super) fn queued(&self) -> &[(&'static Spec, Vec<Bytes>)] {
        self.queue.as_deref().unwrap_or_default()
    }

    /// The queued commands that may write.
    pub(super) fn writes(&self) -> impl Iterator<Item = &Vec<Bytes>> {
        self.queue
            .iter()
            .flatten()
            .filter(|(spec, _)| may_write(spec))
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
    /// MULTI, DISCARD or UNWATCH.
    pub(super) fn control_transaction(&mut self, command: &str) -> Result<Reply> {
        match (command, self.transaction.is_open()) {
            ("multi", true) => return Err(Error::of("ERR MULTI calls can not be nested")),
            ("multi", false) => self.transaction.queue = Some(Vec::new()),
            ("discard", false) => return Err(Error::of("ERR DISCARD without MULTI")),
            _ => self.transaction = Transaction::default(),
        }
        Ok(Reply::ok())
    }

    /// Refuses a command, and with it an open transaction.
    pub(super) fn reject(&mut self, mark: Mark, mut error: Error) {
        self.transaction.has_failed = self.transaction.is_open();
        if mark.spec.is_some_and(|spec| spec.name == "exec") {
            self.transaction = Transaction::default();
            error = error.discarding();
        } else if mark.spec.is_some_and(|spec| spec.name == "watch") && self.gate.user().is_some() {
            self.fail_watch();
        }
        self.refuse(mark, error);
    }

    pub(super) fn queue(&mut self, mark: Mark, spec: &'static Spec, arguments: Vec<Bytes>) {
        if spec.has(Flag::DenyOom) && self.settings().is_some_and(|settings| settings.is_full) {
            return self.reject(mark, Error::out_of_memory());
        }
        let bytes = if is_of_node(spec) {
            NODE_REPLY_BYTES
        } else {
            ITEM_BYTES
        } + mark.bytes
            + size_of_val(&arguments[..]);
        if let Err(error) = self.may_hold(bytes) {
            return self.reject(mark, error);
        }
        self.transaction.queue_bytes += bytes;
        self.transaction.selected = selected_by(spec, &arguments).or(self.transaction.selected);
        self.transaction
            .queue
            .get_or_insert_default()
            .push((spec, arguments));
        self.answer(mark, Ok(Reply::simple("QUEUED")));
    }

    pub(super) fn watch(&mut self, mark: Mark, spec: &'static Spec, arguments: &[Bytes]) {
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
                let (view, _) = context
                    .view_for((credential, database), spec, &arguments)
                    .await?;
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
        let is_simple = !queue
            .iter()
            .any(|(spec, _)| is_of_node(spec) || spec.name == "select");
        // Only trials limit the number of scripts that run on a view.
        let needs_trial = !writes && queue.iter().any(|(spec, _)| spec.has(Flag::MayWrite));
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
        for (spec, arguments) in queue {
            if spec.name == "select" {
                database = arguments::database(&arguments[1]).unwrap_or(database);
            } else if deletes_much(spec, arguments.len() - 1) {
                self.audit_deletion(spec, arguments.len() - 1, database);
            }
        }
    }

    fn transaction_call(&self, queue: &Queue, watched: Option<&Watched>) -> Arc<Call> {
        let keys = watched.iter().flat_map(|watched| &watched.keys);
        let commands =
            queue
                .iter()
                .filter(|(spec, _)| !is_of_node(spec))
                .map(|(spec, arguments)| {
                    self.track(spec, arguments);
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
        for (spec, arguments) in queue {
            if is_of_node(spec) {
                has_tracking_changed |= matches!(spec.name, "client|tracking" | "client|caching");
                parts.push(self.node_command(mark, spec, arguments));
                continue;
            }
            if has_tracking_changed {
                self.invalidate_read(spec, &arguments);
            }
            if spec.name == "select" {
                self.database = arguments::database(&arguments[1]).unwrap_or(self.database);
            }
            let before = replies.clone();
            Reply::decode(&mut replies);
            parts.push(std::future::ready(before[..before.len() - replies.len()].into()).boxed());
        }
        if let Some(exec) = mark.spec {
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

/// The database that a valid SELECT chooses.
pub(super) fn selected_by(spec: &Spec, arguments: &[Bytes]) -> Option<u8> {
    (spec.name == "select").then(|| arguments::database(&arguments[1]).ok())?
}

fn is_of_node(spec: &Spec) -> bool {
    matches!(spec.handler, Handler::Node)
}
