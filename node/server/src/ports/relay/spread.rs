//! Requests that need several shards: asks each for its slots, and joins the replies.
//!
//! A shard that no longer serves all that this node's map gives it refuses. Its slots are then asked
//! for again by the newer map, so the replies cover each slot once.

use std::ops::Range;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::join_all;
use kelp_admin::lock::lock;
use kelp_redis::Reply;
use kelp_redis::command::{Command, Property};
use kelp_redis::shard::Joined;
use kelp_redis::table::Flag;
use kelp_state::shard::{SLOT_END, Target};
use kelp_state::{CommandIdentity, GroupId};
use kelp_wire::{Executed, SessionToken, Status};
use tokio::time::{Instant, sleep, timeout_at};

use super::log::wait_for_shard;
use super::{Doubt, Fate, Lease, Origin, Outbound, Page, PageQuery, Query, Service, cancel};
use crate::ports::connections::PortContext;
use crate::ports::connections::scan::cursor::Cursor;
use crate::ports::connections::scan::{ScanJob, half_open};
use crate::ports::failure::Failure;
use crate::ports::shard::is_flush;

/// About the time in which a new map or a new leader becomes known.
const RETRY_PAUSE: Duration = Duration::from_millis(50);

/// The keys of one step of a long DEL, as without shards.
const STEP_KEY_COUNT_MAX: usize = u16::MAX as usize;

/// One such request.
pub(crate) struct Spread {
    pub(crate) port: Arc<PortContext>,
    pub(crate) relay: Arc<Outbound>,
    pub(crate) origin: Origin,
    pub(crate) database: u8,
    pub(crate) identity: Option<CommandIdentity>,
    /// Whether this node gives the parts of a DEL numbers, because the client has no session.
    pub(crate) numbers_deletes: bool,
    /// How long the shards that have executed nothing are asked again.
    pub(crate) retry_time: Duration,
    /// That of the highest shard that has written. In the others it makes a read linearizable.
    pub(crate) token: Mutex<Option<SessionToken>>,
}

impl Spread {
    /// Executes a Redis command other than SCAN.
    pub(crate) async fn command(
        &self,
        command: &Command,
        words: &[Bytes],
    ) -> Result<Reply, Failure> {
        let joined = Joined::of(self.database, command).ok_or_else(Failure::malformed_message)?;
        if !command.is(Property::AtomicPerSlot) {
            // A second SCRIPT LOAD does no harm.
            let is_write = command.has(Flag::Write);
            let flush = is_flush(command).then(|| self.port.access.new_flush_id());
            let query = |slots| {
                Some(Query {
                    flush,
                    ..self.query(slots, words.to_vec())
                })
            };
            let parts = self.cover(is_write, &query).await?;
            let seed = self.port.clock.monotonic().as_nanos();
            return joined
                .join(replies(parts)?, seed)
                .ok_or_else(Failure::malformed_message);
        }
        // A session has one number for all steps.
        let is_stepped = command.may_write() && self.identity.is_none();
        let mut steps = Vec::new();
        for keys in words[1..].chunks(if is_stepped {
            STEP_KEY_COUNT_MAX
        } else {
            usize::MAX
        }) {
            let step = self.by_slot(command, joined, keys).await;
            steps.push(step.map_err(|error| {
                if steps.is_empty() {
                    error
                } else {
                    partial(&error)
                }
            })?);
        }
        joined.join(steps, 0).ok_or_else(Failure::malformed_message)
    }

    /// A page of SCAN, whose cursor in `words` is a key. Returns the next such key, and the keys.
    pub(crate) async fn scan(
        &self,
        words: &[Bytes],
    ) -> Result<(Option<Bytes>, Vec<Bytes>), Failure> {
        let pages = self.pages(words, None).await?;
        let whole = PageQuery {
            entry_count_max: usize::MAX,
            bytes_max: usize::MAX,
            ..PageQuery::default()
        };
        let page = Page::merge(&pages, &whole);
        let keys = page
            .entries()
            .map(|(entry, _)| page.entries.slice_ref(entry.key))
            .collect();
        Ok((Some(page.reached).filter(|key| !key.is_empty()), keys))
    }

    /// A page of an ordered range, and the cursor for the next. `words` are those of KELP.RANGE.
    pub(crate) async fn page(
        &self,
        job: &ScanJob,
        words: &[Bytes],
    ) -> Result<(Page, Bytes), Failure> {
        if job.snapshot.is_some() {
            return Err(Failure::with_status(
                Status::RevisionGone,
                "a split has ended the snapshot; scan again",
            ));
        }
        let (start, end) = half_open(&job.range.start, &job.range.end);
        let query = PageQuery {
            start: start.into(),
            end: end.map(Bytes::from),
            is_reverse: job.range.reverse,
            keys_only: job.keys_only,
            lists_collections: true,
            entry_count_max: job.entry_count_max,
            bytes_max: job.bytes_max,
        };
        let share = query.share_of(self.port.replica.shards.state().map.shards.len());
        let page = Page::merge(&self.pages(words, Some(&share)).await?, &query);
        let cursor = Cursor {
            prefix_bytes: job.prefix_bytes,
            snapshot_id: None,
            last_key: &page.reached,
        };
        let cursor = if page.reached.is_empty() {
            Bytes::new()
        } else {
            cursor.encode()
        };
        Ok((page, cursor))
    }

    async fn pages(&self, words: &[Bytes], page: Option<&PageQuery>) -> Result<Vec<Page>, Failure> {
        let query = |slots| {
            Some(Query {
                page: page.cloned(),
                ..self.query(slots, words.to_vec())
            })
        };
        let parts = self.cover(false, &query).await?.into_iter();
        parts
            .map(|(_, part)| Page::decode(part).ok_or_else(Failure::malformed_message))
            .collect()
    }

    /// Sends each shard its own keys.
    async fn by_slot(
        &self,
        command: &Command,
        joined: Joined,
        keys: &[Bytes],
    ) -> Result<Reply, Failure> {
        let targets: Vec<_> = keys
            .iter()
            .map(|key| Target::of_key(self.database, key))
            .collect();
        let places = |slots: &Range<u16>| -> Vec<usize> {
            (0..keys.len())
                .filter(|at| matches!(targets[*at], Target::Slot(slot) if slots.contains(&slot)))
                .collect()
        };
        let query = |slots| {
            let own = places(&slots).into_iter().map(|at| keys[at].clone());
            let words: Vec<_> = [Bytes::from(command.name)].into_iter().chain(own).collect();
            (words.len() > 1).then(|| self.query(slots, words))
        };
        let parts = self.cover(command.may_write(), &query).await?;
        let order: Vec<_> = parts.iter().flat_map(|(slots, _)| places(slots)).collect();
        match joined.join(replies(parts)?, 0) {
            Some(Reply::Array(values)) if values.len() == keys.len() => {
                let mut ordered = vec![Reply::Null; keys.len()];
                order
                    .into_iter()
                    .zip(values)
                    .for_each(|(at, value)| ordered[at] = value);
                Ok(Reply::Array(ordered))
            }
            Some(sum @ Reply::Integer(_)) => Ok(sum),
            _ => Err(Failure::malformed_message()),
        }
    }

    /// The results for disjoint intervals, which have each slot that `query_of` needs.
    async fn cover(
        &self,
        is_write: bool,
        query_of: &(dyn Fn(Range<u16>) -> Option<Query> + Sync),
    ) -> Result<Vec<(Range<u16>, Bytes)>, Failure> {
        let (mut end, mut done) = (Instant::now() + self.retry_time, Vec::new());
        let mut open: Vec<_> = std::iter::once(0..SLOT_END).collect();
        loop {
            let (state, mut queries) = (self.port.replica.shards.state(), Vec::new());
            for slots in std::mem::take(&mut open) {
                for (number, shard) in &state.map.shards {
                    let shared = slots.start.max(shard.slots.start)..slots.end.min(shard.slots.end);
                    queries.extend(
                        (!shared.is_empty())
                            .then_some(shared)
                            .and_then(query_of)
                            .map(|query| (*number, query)),
                    );
                }
            }
            // A write does not begin while it is known that it cannot be completed.
            let is_up = |(shard, _): &mut (GroupId, Query)| {
                self.relay.down_since(*shard, Service::Part).is_none()
            };
            if is_write && !queries.iter_mut().all(is_up) {
                open.extend(queries.extract_if(.., is_up).map(|(_, query)| query.slots));
            }
            let mut asked = Vec::new();
            for (shard, query) in &queries {
                asked.push(self.ask(query, *shard, is_write, end));
            }
            let mut errors = Vec::new();
            for (result, (shard, query)) in join_all(asked).await.into_iter().zip(&queries) {
                match result {
                    Ok((index, part)) => {
                        let (mut token, epoch) = (lock(&self.token), shard.get().into());
                        *token = token.max(is_write.then_some(SessionToken { epoch, index }));
                        done.push((query.slots.clone(), part));
                    }
                    Err(error) => {
                        if let Some(since) = self.relay.down_since(*shard, Service::Part) {
                            end = end.min(since + self.retry_time);
                        }
                        open.push(query.slots.clone());
                        errors.push(error);
                    }
                }
            }
            let gravity = |error: &Failure| {
                (
                    error.status().executed() != Executed::No,
                    !error.status().is_transient(),
                )
            };
            match errors.into_iter().max_by_key(gravity) {
                None if open.is_empty() => return Ok(done),
                None => {}
                Some(error)
                    if error.status().is_transient() && Instant::now() + RETRY_PAUSE < end =>
                {
                    sleep(RETRY_PAUSE).await;
                }
                Some(error) if is_write && !done.is_empty() => return Err(partial(&error)),
                Some(error) => return Err(error),
            }
        }
    }

    /// Like [`Query::ask`]. Until `end`, it tries to learn the outcome of a DEL whose reply is lost.
    async fn ask(
        &self,
        query: &Query,
        shard: GroupId,
        is_write: bool,
        end: Instant,
    ) -> Result<(u64, Bytes), Failure> {
        let (port, relay) = (&*self.port, &self.relay);
        let is_delete =
            Command::resolve(&query.words).is_ok_and(|own| own.is(Property::DeletesKeys));
        let failed = |cause: String| Failure::with_status(Status::NoLeader, cause);
        if !(is_delete && self.numbers_deletes && shard != port.replica.group) {
            return query.ask(port, relay, shard, self.origin, is_write).await;
        }
        // An idle session would hide why the shard is down.
        wait_for_shard(port, relay, shard).await.map_err(failed)?;
        let mut lease = Lease::of(port, relay, shard, end).await.map_err(failed)?;
        let number = lease.take(1);
        let query = Query {
            identity: Some(number),
            is_numbered: true,
            ..query.clone()
        };
        let unknown = match query.ask(port, relay, shard, self.origin, true).await {
            Err(error) if error.status() == Status::SessionExpired => {
                lease.note_expired();
                return Err(failed(error.status_text()));
            }
            Err(error) if error.is_in_doubt() => error,
            known => return known,
        };
        // A shard deletes all keys of a query or none, so the slot of one decides.
        let target = Target::of_key(self.database, &query.words[1]);
        let mut doubt = Doubt {
            number,
            target,
            fate: None,
        };
        let _known_or_late = timeout_at(end, cancel(port, relay, &mut [&mut doubt])).await;
        match doubt.fate {
            Some(Fate::Executed(reply)) => Failure::of_reply(&reply).map_or(Ok((0, reply)), Err),
            Some(Fate::Cancelled) => Err(failed(format!("shard {shard} takes no write now"))),
            _ => Err(unknown),
        }
    }

    fn query(&self, slots: Range<u16>, words: Vec<Bytes>) -> Query {
        Query {
            slots,
            database: self.database,
            identity: self.identity,
            is_numbered: false,
            page: None,
            flush: None,
            words,
        }
    }
}

fn partial(error: &Failure) -> Failure {
    Failure::with_status(
        Status::OutcomeUnknown,
        format!(
            "it is executed for some slots only: {}",
            error.status_text()
        ),
    )
}

fn replies(parts: Vec<(Range<u16>, Bytes)>) -> Result<Vec<Reply>, Failure> {
    let decoded = parts
        .into_iter()
        .map(|(_, mut part)| Reply::decode(&mut part));
    decoded
        .collect::<Option<_>>()
        .ok_or_else(Failure::malformed_message)
}
