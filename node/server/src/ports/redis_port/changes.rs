//! KELP.CHANGES: a watch of the client port, which waits as a blocking command does.

use std::time::Duration;

use kelp_redis::own::changes::ChangesQuery;
use kelp_redis::own::{KeyState, revision_reply};
use kelp_redis::{Kind, Reply};
use kelp_state::{Revision, Trimmed, TypedChange, Watched};
use kelp_wire::Watch;
use tokio::sync::oneshot;
use tokio::time::Instant;

use super::RedisContext;
use super::execute::{Call, Executed};
use super::long_trial::shortage_failure;
use super::node::acl::rights_of;
use super::node::clients::{Client, Interrupt};
use super::registry::WAIT_MAX;
use crate::ports::connections::change_reader::{ChangeFailure, ChangeReader};
use crate::ports::connections::disk_read::Shortage;
use crate::ports::failure::{Failure, Result};

/// How often a majority confirms that nothing has changed. A node that is cut off then returns an
/// error, so its client can continue on another.
const CONFIRM_PERIOD: Duration = Duration::from_secs(2);

/// Returns `None` if `interrupt` is dropped first.
pub(super) async fn changes(
    context: &RedisContext,
    client: &Client,
    call: &Call,
    interrupt: oneshot::Receiver<Interrupt>,
) -> Result<Option<Executed>> {
    let query = ChangesQuery::parse(&call.request.commands[0])?;
    let end = Instant::now() + query.wait.min(WAIT_MAX);
    let watched = Watched {
        database: call.database,
        key: query.prefix,
        is_prefix: true,
    };
    // The reply then includes the writes that were acknowledged before the call.
    let newest = context.catch_up().await?;
    let mut reader = ChangeReader {
        port: &context.port,
        watched: &watched,
        after: query.after.map_or(newest, Revision::new),
        bytes_max: Watch::default().page_bytes_max(),
        takes_large: true,
    };
    reader.check_reached().map_err(error_of)?;
    if !query.wait.is_zero() {
        client.details().is_blocked = true;
        tokio::select! {
            biased;
            waited = wait_for_change(context, &mut reader, end) => waited?,
            ending = interrupt => match ending {
                Ok(ending) => ending.into_result()?,
                Err(_) => return Ok(None),
            },
        }
    }
    let mut share = None;
    let (changes, through) = reader.page(&mut share).await.map_err(error_of)?;
    // The users are published before the changes of their entry, so this sees every earlier one.
    let rights = rights_of(context, call.credential)?;
    let checked = rights.advised(|own| own.check_request_in(call.database, &call.request));
    checked.map_err(|refusal| refusal.error())?;
    let entries = Reply::Array(changes.into_iter().map(entry).collect());
    let mut executed = call.answered(&Reply::Array(vec![revision_reply(through.get()), entries]));
    if let Some(share) = share {
        executed.reply = share.attach(executed.reply);
    }
    Ok(Some(executed))
}

async fn wait_for_change(
    context: &RedisContext,
    reader: &mut ChangeReader<'_>,
    end: Instant,
) -> Result<()> {
    loop {
        let left = end.saturating_duration_since(Instant::now());
        if reader
            .wait(left.min(CONFIRM_PERIOD))
            .await
            .map_err(error_of)?
        {
            return Ok(());
        }
        context.catch_up().await?;
        if left <= CONFIRM_PERIOD {
            return Ok(());
        }
    }
}

fn entry((change, kind): TypedChange) -> Reply {
    let state = KeyState {
        kind: kind.or(change.value.is_some().then_some(Kind::String)),
        revision: change.revision.get(),
        value: change.value,
    };
    state.entry(change.key)
}

fn error_of(failure: ChangeFailure) -> Failure {
    match failure {
        ChangeFailure::Trimmed(Trimmed { kept_from }) => Failure::new(format!(
            "TRIMMED changes are kept from revision {kept_from} on; read the keys again with KELP.RANGE, and continue from its revision"
        )),
        ChangeFailure::Ahead(reached) => Failure::new(format!(
            "TRIMMED this cluster has only reached revision {reached}; read the keys again with KELP.RANGE, and continue from its revision"
        )),
        ChangeFailure::Unserved(target) => target.into(),
        ChangeFailure::NoMemory | ChangeFailure::Abandoned => shortage_failure(Shortage::Busy),
        ChangeFailure::Unreadable(error) => {
            tracing::error!(%error, "a watch cannot read the state");
            Failure::BROKEN_READ
        }
    }
}
