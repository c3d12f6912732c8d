//! This shard's part of a request that needs several. A node without a Redis port serves them too.

use std::ops::{Bound, Range};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::{Bytes, BytesMut};
use futures_util::FutureExt;
use kelp_redis::command::{Command, Property};
use kelp_redis::route::{DirectCommand, Route};
use kelp_redis::{Glob, Reply, Request};
use kelp_state::shard::{Coverage, SLOT_END, Served};
use kelp_state::{Operation, ReplyStatus, Revision, ScanRange, StateView};
use kelp_wire::{LARGE_VALUE_BYTES_MAX, RespVersion, ScanEntry, Status, VALUE_BYTES_MAX};
use tokio::sync::watch;
use tokio::time::timeout;

use super::Registry;
use super::answer::apply_failure;
use super::execute::{Call, UserView, read_unexpired};
use super::key_count::KeyCount;
use super::read::{Access, KeyFilter, keys};
use super::timeouts::{DEADLINE, REPLY_TIME_MAX};
use crate::access::Actor;
use crate::ports::connections::PortContext;
use crate::ports::connections::connection::start_round;
use crate::ports::connections::disk_read::{ReadClass, ReadLimit, Shortage, Tried};
use crate::ports::connections::lane::LaneRefusal;
use crate::ports::connections::scan::cursor::Cursor;
use crate::ports::connections::scan::{PageEnd, PageReader, ScanJob, ScanRunner, check_range};
use crate::ports::failure::{Failure, Result};
use crate::ports::relay::{self, Accepted, Origin, Page, PageQuery, Query, Service};
use crate::ports::services::Services;
use crate::replica::proposer::outbox::WriteOutcome;

struct Part<'a> {
    port: &'a PortContext,
    registry: &'a Registry,
    origin: Origin,
    query: Query,
    /// The entry of its write.
    index: &'a AtomicU64,
}

/// Serves parts until `stop` is set.
pub(crate) async fn serve_parts(
    services: Arc<Services>,
    registry: Arc<Registry>,
    stop: watch::Receiver<bool>,
) {
    let serve = move |mut accepted: Accepted| {
        let registry = Arc::clone(&registry);
        let served = async move {
            let (query, origin) = (accepted.query().await, accepted.origin);
            let (port, registry, index) = (&*accepted.port, &*registry, &AtomicU64::new(0));
            let result = async {
                Part {
                    port,
                    registry,
                    origin,
                    query: query?,
                    index,
                }
                .run()
                .await
            }
            .await;
            accepted.answer(index.load(Ordering::Relaxed), result).await;
        };
        served.boxed()
    };
    let port = Arc::clone(&services.port);
    relay::accept(port, &services.relay, Service::Part, stop, Arc::new(serve)).await;
}

impl Part<'_> {
    async fn run(&self) -> Result<Bytes> {
        let words = &self.query.words;
        let command = (!words.is_empty())
            .then(|| Command::resolve(words))
            .transpose()?;
        let (replica, view) = (&self.port.replica, move || self.checked_view(command));
        if let Some(page) = &self.query.page {
            return read_unexpired(replica, view, |view| self.page(view, command, page)).await;
        }
        let command = command.ok_or_else(Failure::malformed_message)?;
        let reply = match command.route {
            Route::Direct(DirectCommand::Scan) => {
                return read_unexpired(replica, view, |view| self.scan(view)).await;
            }
            Route::Direct(listing) => {
                read_unexpired(replica, view, |view| self.list(view, listing)).await?
            }
            // Apply checks the keys and the rights.
            _ if command.is(Property::DeletesKeys) => self.write().await?,
            _ if command.may_write() => self.write_to_all_slots(command).await?,
            _ => read_unexpired(replica, view, |view| self.read(view, command)).await?,
        };
        Failure::of_reply(&reply).map_or(Ok(reply), Err)
    }

    async fn page(
        &self,
        UserView { view, rights }: UserView,
        command: Option<&Command>,
        query: &PageQuery,
    ) -> Result<Bytes> {
        let range = ScanRange {
            database: self.query.database,
            start: Bound::Included(query.start.clone()),
            end: query.end.clone().map_or(Bound::Unbounded, Bound::Excluded),
            reverse: query.is_reverse,
        };
        if command.is_none() {
            let checked = rights.advised(|own| {
                check_range(own, range.database, &range.start, &range.end)?;
                own.check_named_database(range.database)
            });
            checked.map_err(|refusal| {
                Failure::with_status(Status::Refused, refusal.detailed_text())
            })?;
        }
        let job = ScanJob {
            range,
            entry_count_max: query.entry_count_max,
            bytes_max: query.bytes_max,
            keys_only: query.keys_only,
            prefix_bytes: 0,
            snapshot: None,
            slots: Some(self.slots()),
        };
        let reader = PageReader {
            started: self.port.clock.monotonic(),
            value_bytes_max: if self.origin.takes_large {
                LARGE_VALUE_BYTES_MAX
            } else {
                VALUE_BYTES_MAX
            },
            reply_bytes_max: usize::MAX,
            runner: ScanRunner::Thread,
        };
        let is_typed = query.lists_collections;
        let read = move |out: &mut BytesMut, _| {
            let mut entries = BytesMut::new();
            let end = job.page(&view, reader, &mut |entry, kind| {
                if is_typed || kind.is_none() {
                    entry.encode_typed(kind, &mut entries);
                }
            })?;
            let PageEnd::Complete { cursor, revision } = end else {
                return Ok(None);
            };
            let reached = Cursor::decode(&cursor).map(|own| cursor.slice_ref(own.last_key));
            Page {
                revision,
                reached: reached.unwrap_or_default(),
                entries: entries.freeze(),
            }
            .encode(out);
            Ok(Some(Status::Ok))
        };
        self.on_disk(ReadClass::Unknown, read).await
    }

    async fn scan(&self, UserView { view, rights }: UserView) -> Result<Bytes> {
        let filter = KeyFilter {
            after: Some(self.query.words[1].clone()).filter(|key| !key.is_empty()),
            slots: Some(self.slots()),
            ..KeyFilter::parse(&self.query.words[2..])?
        };
        let read = move |out: &mut BytesMut, _| {
            Ok(filter
                .page(0, &view, &rights, Access::Disk)?
                .map(|(reached, keys)| {
                    let (mut entries, revision) = (BytesMut::new(), Revision::ABSENT);
                    for key in &keys {
                        ScanEntry {
                            key,
                            value: &[],
                            revision,
                        }
                        .encode(&mut entries);
                    }
                    Page {
                        revision,
                        reached: reached.unwrap_or_default(),
                        entries: entries.freeze(),
                    }
                    .encode(out);
                    Status::Ok
                }))
        };
        self.on_disk(ReadClass::Unknown, read).await
    }

    /// DBSIZE and KEYS.
    async fn list(
        &self,
        UserView { view, rights }: UserView,
        listing: DirectCommand,
    ) -> Result<Bytes> {
        let slots = self.slots();
        if listing != DirectCommand::Keys {
            let count = KeyCount::new(self.port, rights, 0).within_slots(slots);
            return self
                .on_disk(ReadClass::Unknown, move |out, _| {
                    Ok(put(Some(count.reply(&view)?), out))
                })
                .await;
        }
        let pattern = Glob::new(&self.query.words[1]);
        let read = move |out: &mut BytesMut, limit| {
            Ok(put(
                keys(&view, &rights, (0, Some(&slots)), &pattern, limit)?,
                out,
            ))
        };
        self.on_disk(ReadClass::Walk, read).await
    }

    async fn read(&self, UserView { view, rights }: UserView, command: &Command) -> Result<Bytes> {
        let (raft, call) = (&self.port.replica.raft, self.call());
        let eviction = raft.redis_settings().eviction_order();
        if eviction.is_some() && !command.is(Property::NeverTouches) {
            command
                .keys_of(&self.query.words)
                .into_iter()
                .for_each(|key| self.registry.samples.add(0, key));
        }
        let guard = Arc::clone(raft.slot_guard());
        let seed = self.port.clock.monotonic().as_nanos();
        let read = move |out: &mut BytesMut, limit: ReadLimit| {
            let view = view
                .redis(seed)?
                .with_rights(&rights)
                .with_slot_guard(&guard);
            Ok(match limit.execute(view, call.database, &call.request)? {
                Some(outcome) if outcome.needs_log => Some(Status::NotFound),
                outcome => put(outcome.map(|outcome| outcome.reply), out),
            })
        };
        let reply = self.on_disk(ReadClass::Unknown, read).await?;
        if !reply.is_empty() {
            // RANDOMKEY hides the keys of slots that were suspended meanwhile.
            return self.check_slots(Some(command)).map(|()| reply);
        }
        // It has asked for the log.
        self.write()
            .await
            .map_err(|error| Failure::with_status(Status::Unavailable, error.status_text()))
    }

    /// Apply flushes the slots that the shard has by then. They only shrink, so those that it has
    /// afterwards were among them.
    async fn write_to_all_slots(&self, command: &Command) -> Result<Bytes> {
        self.checked_view(Some(command)).await?;
        if let Some(id) = self.query.flush {
            let actor = Actor {
                credential: self.origin.credential,
                address: Some(self.origin.address),
            };
            let flush = if command.is(Property::ClearsDatabase) {
                format!("{} in database {}", command.name, self.query.database)
            } else {
                command.name.to_owned()
            };
            self.port
                .access
                .note_deletion(actor, &format!("{flush}, id {id:016x}"));
        }
        let reply = self.write().await?;
        let is_known = self.view().await.is_ok();
        match self.served() {
            served if is_known && served.paused_end >= self.query.slots.end => Ok(reply),
            _ => Err(Failure::with_status(
                Status::OutcomeUnknown,
                "a split may have moved slots before it was executed",
            )),
        }
    }

    async fn write(&self) -> Result<Bytes> {
        let (replica, call) = (&self.port.replica, self.call());
        let (request, time_max) = call.encode()?;
        let mut command = Operation::Redis { request }.command(call.database);
        command.identity = self.query.identity;
        let command = command.numbered(self.query.identity.filter(|_| self.query.is_numbered));
        let error = |status, what: &str| {
            Failure::with_status(status, format!("shard {} {what}", replica.group))
        };
        let (reply, index) = match replica
            .execute_as(call.credential, &command, time_max)
            .await
        {
            WriteOutcome::Done { reply, index } => (reply, index),
            WriteOutcome::NotExecuted(_) => {
                return Err(error(Status::Unavailable, "takes no write now"));
            }
            WriteOutcome::Executed | WriteOutcome::Unknown => {
                return Err(error(
                    Status::OutcomeUnknown,
                    "may or may not have executed it",
                ));
            }
        };
        let lost = || {
            error(
                Status::OutcomeUnknown,
                "has executed it, but its reply is lost",
            )
        };
        self.index.store(index.get(), Ordering::Relaxed);
        let began = replica.shards.state().origin.map(|own| own.revision);
        let is_inherited = reply.revision != Revision::ABSENT && Some(reply.revision) <= began;
        match reply.status {
            ReplyStatus::Moved => Err(self.unserved()),
            ReplyStatus::TryAgain => Err(error(Status::Unavailable, "is busy")),
            ReplyStatus::SessionExpired => {
                Err(error(Status::SessionExpired, "has forgotten the session"))
            }
            // The kept reply of a DEL from before the split also counts keys of the parent.
            _ if is_inherited && reply.value.starts_with(b":") => Err(lost()),
            ReplyStatus::ExecutedForgotten => Err(lost()),
            _ if reply.value.is_empty() => Err(apply_failure(&reply).unwrap_or_else(lost)),
            _ => replica
                .raft
                .whole_reply(&reply, index)
                .await
                .ok_or_else(lost),
        }
    }

    /// A view on which the shard serves the query, and the rights that allow its command.
    async fn checked_view(&self, command: Option<&Command>) -> Result<UserView> {
        let (view, table) = (self.view().await?, self.port.access.table());
        let user = self.port.access.user_of(&table, &self.origin.credential);
        let rights = &user
            .ok_or_else(|| Failure::with_status(Status::Refused, "the user is gone"))?
            .rights;
        if let Some(command) = command {
            let checked =
                rights.advised(|own| own.check_in(self.query.database, command, &self.query.words));
            checked.map_err(|refusal| refusal.error())?;
        }
        let rights = Arc::clone(rights);
        self.check_slots(command)
            .map(|()| UserView { view, rights })
    }

    fn check_slots(&self, command: Option<&Command>) -> Result<()> {
        let (served, Query { slots, words, .. }) = (self.served(), &self.query);
        let is_served = match command.filter(|command| command.is(Property::AtomicPerSlot)) {
            Some(command) => served
                .check_command(0, command, words, Coverage::Cluster)
                .is_ok(),
            None => (served.first..served.end) == *slots,
        };
        is_served.then_some(()).ok_or_else(|| self.unserved())
    }

    async fn view(&self) -> Result<StateView> {
        let replica = &self.port.replica;
        if let Some(view) = replica.raft.view_alone() {
            return Ok(view);
        }
        let view = timeout(REPLY_TIME_MAX, start_round(replica)).await;
        let late = || {
            Failure::with_status(
                Status::NoLeader,
                format!("no majority of shard {} answers", replica.group),
            )
        };
        view.ok().and_then(Result::ok).ok_or_else(late)
    }

    async fn on_disk(
        &self,
        class: ReadClass,
        read: impl Fn(&mut BytesMut, ReadLimit) -> Tried + Send + 'static,
    ) -> Result<Bytes> {
        let served = timeout(DEADLINE, self.port.disk_reads.read(class, Box::new(read))).await;
        let served = served
            .map_err(|_| Failure::with_status(Status::Unavailable, LaneRefusal::LateDisk.text()))?;
        let served = served.map_err(|error| Failure::of_read(&error))?;
        match Shortage::of(&served) {
            Some(shortage) => Err(Failure::with_status(served.status, shortage.text())),
            None => Ok(served.reply.freeze()),
        }
    }

    fn call(&self) -> Call {
        let mut request = Request::command(self.query.words.clone(), RespVersion::V2);
        request.is_disk_full = self.port.disk_space.refusal().is_some();
        Call {
            database: self.query.database,
            request,
            credential: self.origin.credential,
            number: None,
        }
    }

    fn served(&self) -> Served {
        let whole = Served {
            first: 0,
            end: SLOT_END,
            paused_end: SLOT_END,
            has_databases: true,
        };
        self.port
            .replica
            .raft
            .slot_guard()
            .served()
            .unwrap_or(whole)
    }

    fn slots(&self) -> Range<usize> {
        self.query.slots.start.into()..self.query.slots.end.into()
    }

    fn unserved(&self) -> Failure {
        let text = format!(
            "a split or a recovery has suspended or moved slots of shard {}",
            self.port.replica.group
        );
        Failure::with_status(Status::Unavailable, text)
    }
}

/// Appends the reply of a read that was within its limit.
fn put(reply: Option<Reply>, out: &mut BytesMut) -> Option<Status> {
    reply?.encode_into(RespVersion::V2, out);
    Some(Status::Ok)
}
