//! BGSAVE and LASTSAVE, which are about the backups that the cluster takes itself.

use bytes::Bytes;
use kelp_admin::status_report::ReportedBackups;
use kelp_redis::Reply;
use kelp_redis::arguments::is;

use super::acl::access_error;
use crate::access::Actor;
use crate::ports::failure::{Failure, Result};
use crate::ports::redis_port::RedisContext;
use crate::ports::services::backup::check_backup;
use crate::replica::backups::Start;

pub(crate) async fn background_save(
    context: &RedisContext,
    actor: Actor,
    options: &[Bytes],
) -> Result<Reply> {
    let (start, reply) = match options {
        [] => (Start::UnlessRunning, "Background saving started"),
        [option] if is(option, "schedule") => (Start::AfterRunning, "Background saving scheduled"),
        _ => return Err(Failure::of("ERR syntax error")),
    };
    if backup_status(context).is_none() {
        let text = "ERR BGSAVE needs the option backup_to; every write is on disk without it";
        return Err(Failure::of(text));
    }
    record_backup(context, actor, "bgsave").await?;
    let backups = &context.port.scheduled_backups;
    let started = backups.start(context.replica(), &context.peers.links, start);
    let started = started.await;
    started.map_err(|text| Failure::new(format!("ERR {text}")))?;
    Ok(Reply::simple(reply))
}

/// In Unix seconds; 0 before the first backup. Without backups it is now, because writes are
/// saved continuously.
pub(crate) fn last_save(context: &RedisContext) -> u64 {
    let last_ms = backup_status(context).map(|backups| backups.last_ms.unwrap_or(0));
    last_ms.unwrap_or_else(|| context.port.clock.wall().get()) / 1_000
}

/// `None` without the option `backup_to`.
pub(crate) fn backup_status(context: &RedisContext) -> Option<ReportedBackups> {
    context
        .port
        .scheduled_backups
        .report(context.port.clock.wall())
}

/// Checks the right to take backups, and writes the audit record.
pub(crate) async fn record_backup(
    context: &RedisContext,
    actor: Actor,
    command: &str,
) -> Result<()> {
    let recorded = context
        .port
        .access
        .record(actor, check_backup, command)
        .await;
    recorded.map_err(access_error)
}
