//! The requests of the client port that need several shards. Each runs alone, in a task.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use kelp_admin::lock::lock;
use kelp_redis::command::Command;
use kelp_redis::table::Flag;
use kelp_redis::{Reply, Request};
use kelp_state::shard::SharedTable;
use kelp_state::{Operation, ReplyStatus};
use kelp_wire::{RespVersion, Scan, Status, WriteOptions};

use super::replies::scan_refusal;
use super::request::deadline_of;
use super::{DeletionAudit, Job, Refusal, RequestMark, redis, translate};
use crate::ports::admission::bulk_delete;
use crate::ports::client_port::answer;
use crate::ports::client_port::read::{add_entry, put_frame};
use crate::ports::connections::mailbox::ServedRead;
use crate::ports::connections::scan::ScanJob;
use crate::ports::failure::Failure;
use crate::ports::relay::{Origin, Spread};
use crate::ports::services::Services;
use crate::ports::shard::{SHARED_ALONE, is_flush};
use crate::replica::proposer::outbox::WriteOutcome;
use crate::replica::shard::{ShardError, TableChange};

/// The other requests of the connection wait meanwhile, and its client tries again by itself.
const RETRY_TIME_MAX: Duration = Duration::from_millis(500);

type Served = Result<ServedRead, Failure>;

/// Makes the jobs for such requests of one client.
pub(super) struct AllShards<'a> {
    pub(super) services: &'a Services,
    pub(super) origin: Origin,
    pub(super) audit: DeletionAudit<'a>,
}

impl AllShards<'_> {
    pub(super) fn job(
        &self,
        mark: RequestMark,
        request: &kelp_wire::Request<'_>,
    ) -> Result<Job, Refusal> {
        match request {
            kelp_wire::Request::Scan(scan) => self.scan(mark, scan),
            kelp_wire::Request::Redis {
                database,
                commands,
                options,
            } => self.redis(mark, *database, commands.to_vec(), options),
            _ => {
                let text = "with several shards, it needs a prefix with a {tag}";
                Err((Status::BadRequest, text.to_owned()))
            }
        }
    }

    fn scan(&self, mark: RequestMark, scan: &Scan<'_>) -> Result<Job, Refusal> {
        let job = ScanJob::new(scan, &self.services.port).map_err(scan_refusal)?;
        let spread = self.spread_in(scan.database, scan.options.deadline);
        Ok(job_of(mark, async move {
            let (page, cursor) = spread.page(&job, &[]).await?;
            let (mut reply, mut frame) = (BytesMut::new(), BytesMut::new());
            for entry in page.entries() {
                add_entry(&mut reply, mark, &mut frame, entry, job.keys_only)
                    .map_err(|(status, text)| Failure::with_status(status, text))?;
            }
            put_frame(&mut reply, mark, &frame, Some((&cursor, page.revision)));
            Ok(ServedRead {
                status: Status::Ok,
                reply,
            })
        }))
    }

    fn redis(
        &self,
        mut mark: RequestMark,
        database: u8,
        mut commands: Vec<Vec<Bytes>>,
        options: &WriteOptions,
    ) -> Result<Job, Refusal> {
        let (command, words) = match redis::resolve(database, &commands).as_deref() {
            Ok(&[only]) => (only, commands.remove(0)),
            Ok(_) => return Err((Status::BadRequest, SHARED_ALONE.to_owned())),
            Err(text) => return Err((Status::BadRequest, text.clone())),
        };
        if let Some((inner, _)) = bulk_delete(command, &words) {
            let what = format!("{} in database {database}", inner.name);
            // Each shard writes its own record of a flush. A second one would take its revision.
            mark = if is_flush(command) {
                self.audit.log_bulk_delete(mark)
            } else {
                self.audit.note_bulk_delete(mark, &what)
            };
        }
        let spread = Spread {
            identity: options
                .session
                .map(translate::identity)
                .filter(|_| command.may_write()),
            ..self.spread_in(database, options.deadline)
        };
        let time_max = deadline_of(options.deadline);
        Ok(job_of(mark, async move {
            if let Some(table) = SharedTable::changed_by(command.innermost(&words).0) {
                return change_table(&spread, mark, (table, command, words), time_max).await;
            }
            let own = match spread.command(command, &words).await {
                Err(failure) if failure.status() == Status::BadRequest => failure.into(),
                result => result?,
            };
            let (value, mut reply) = (
                Reply::Array(vec![own]).encode(RespVersion::V2),
                BytesMut::new(),
            );
            let status = answer::redis_read(&mut reply, mark, &value, *lock(&spread.token));
            Ok(ServedRead { status, reply })
        }))
    }

    fn spread_in(&self, database: u8, deadline: Option<Duration>) -> Spread {
        Spread {
            port: Arc::clone(&self.services.port),
            relay: Arc::clone(&self.services.relay),
            origin: self.origin,
            database,
            identity: None,
            numbers_deletes: false,
            token: Mutex::default(),
            retry_time: RETRY_TIME_MAX.min(deadline_of(deadline) / 2),
        }
    }
}

fn job_of(mark: RequestMark, served: impl Future<Output = Served> + Send + 'static) -> Job {
    let refusal = |failure: Failure| (failure.status(), failure.status_text());
    let work = Box::pin(async move { served.await.map_err(refusal) });
    Job { mark, work }
}

/// Changes the functions in shard 0, and waits until all shards have them.
async fn change_table(
    spread: &Spread,
    mark: RequestMark,
    (table, spec, words): (SharedTable, &Command, Vec<Bytes>),
    time_max: Duration,
) -> Served {
    let request = Request {
        is_transaction: true,
        ..Request::command(words, RespVersion::V2)
    }
    .encode();
    let mut command = Operation::Redis { request }.command(spread.database);
    command.identity = spread.identity;
    let change = TableChange {
        table,
        credential: spread.origin.credential,
        command: &command,
        adds: spec.has(Flag::DenyOom),
    };
    let outcome = spread
        .port
        .replica
        .shards
        .change_table(change, time_max)
        .await;
    let outcome = outcome.map_err(|error| match error {
        ShardError::Refused(text) => Failure::with_status(Status::TooLarge, text),
        ShardError::Unavailable(text) => Failure::with_status(Status::Unavailable, text),
        ShardError::Unknown(text) | ShardError::Unconfirmed(text) => {
            Failure::with_status(Status::OutcomeUnknown, text)
        }
    })?;
    let mut reply = BytesMut::new();
    let status = match &outcome {
        WriteOutcome::Done { reply: done, .. } if done.status == ReplyStatus::Ok => {
            answer::redis_read(&mut reply, mark, &done.value, None)
        }
        _ => answer::write_outcome(&mut reply, mark, &outcome, &spread.port),
    };
    Ok(ServedRead { status, reply })
}
