//! INFO in a script. It has only fields that are equal on all replicas, and its text is part of the
//! log format.

use bytes::Bytes;

use super::api::VERSION;
use crate::arguments::is;
use crate::context::ROW_WORK;
use crate::{Context, Reply, Result};

/// Formatting all sections takes about as long as scanning this many rows.
const INFO_WORK: u64 = 16 * ROW_WORK;

/// The named sections, or all. Unknown names are ignored, as in Redis.
pub(crate) fn info(context: &Context<'_>, arguments: &[Bytes]) -> Result<Reply> {
    let names = &arguments[1..];
    context.charge(INFO_WORK + ROW_WORK * names.len() as u64)?;
    let has = |word: &str| names.iter().any(|name| is(name, word));
    let has_all = names.is_empty() || has("default") || has("all") || has("everything");
    let settings = context.environment.settings;
    let micros = context.unix_millis().saturating_mul(1_000);
    let server = format!(
        "redis_version:{}\r\nredis_mode:standalone\r\nserver_time_usec:{micros}",
        VERSION.0
    );
    let memory = format!(
        "maxmemory:{}\r\nmaxmemory_policy:{}",
        settings.maxmemory,
        settings.policy()
    );
    let sections = [
        ("Server", server.as_str()),
        ("Memory", memory.as_str()),
        ("Persistence", "loading:0\r\naof_enabled:1"),
        ("Replication", "role:master\r\nconnected_slaves:0"),
        ("Cluster", "cluster_enabled:0"),
    ];
    let texts: Vec<_> = sections
        .iter()
        .filter(|(title, _)| has_all || has(title))
        .map(|(title, lines)| format!("# {title}\r\n{lines}\r\n"))
        .collect();
    Ok(Reply::text(texts.join("\r\n")))
}
