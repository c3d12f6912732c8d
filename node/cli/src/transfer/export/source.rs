//! Finds a node of each shard that pins its state for an export.

use std::time::Duration;

use futures_util::future::{LocalBoxFuture, join_all};
use kelp_client::{Client, ClientError};
use kelp_command::{Exit, Failure, refusal};
use kelp_redis::rdb::{Dialect, RdbPiece, Selection};
use kelp_server::ports::services::backup::{
    ExpectedShard, ExportRequest, RemoteExport, TakeError, Wanted,
};
use kelp_transfer::export::{PinnedShard, Source};
use tokio::time::{Instant, sleep};

use crate::base::connection::Target;
use crate::transfer::backup::{shards, stale_step};

/// How long a step is repeated while a node answers, unless the user has given a timeout. A node
/// flushes its memtables first, and may have to pass millions of deleted keys for one piece.
const SLOW_STEP_TIME_MAX: Duration = Duration::from_secs(30);
const RETRY_PAUSE: Duration = Duration::from_millis(100);

pub(super) struct Cluster(pub(super) Target);

struct Pinned {
    export: RemoteExport,
    is_timeout_given: bool,
}

impl Source for Cluster {
    fn pin<'a>(
        &'a self,
        dialect: Dialect,
        selection: &'a Selection,
    ) -> LocalBoxFuture<'a, Result<Vec<Box<dyn PinnedShard>>, Failure>> {
        let selection = selection.clone();
        Box::pin(pin_all(&self.0, ExportRequest { dialect, selection }))
    }
}

impl PinnedShard for Pinned {
    fn revision(&self) -> u64 {
        self.export.revision
    }

    fn read(&self, number: u64) -> LocalBoxFuture<'_, Result<RdbPiece, Failure>> {
        Box::pin(async move {
            let read = while_slow(self.is_timeout_given, async || {
                self.export.read(number).await
            });
            read.await.map_err(failure)
        })
    }

    fn release(&self) -> LocalBoxFuture<'_, ()> {
        Box::pin(self.export.end())
    }
}

/// Pins all shards at once, so that their moments are close. A cluster that was never split has one.
async fn pin_all(
    target: &Target,
    request: ExportRequest,
) -> Result<Vec<Box<dyn PinnedShard>>, Failure> {
    let (routing, stale) = (shards::find(target).await?, stale_step(target));
    let shard_count = routing.numbers().len();
    if shard_count > 1 && stale.is_some() {
        return Err(Failure::usage(
            "an export of several shards cannot be stale: two could have the same key",
        ));
    }
    let pin = async |shard| {
        let part = (shard_count > 1).then_some(ExpectedShard { shard, shard_count });
        let nodes = match part {
            Some(_) => routing.nodes_of(shard)?,
            None => target.clone(),
        };
        let clients = nodes.endpoints.iter().map(|own| nodes.client_if_up(own));
        let clients = clients.collect::<Result<Vec<_>, _>>()?;
        let step = async || pin_any(&clients, Wanted { stale, part }, &request).await;
        let begun = while_slow(target.is_timeout_given, step).await;
        begun.map_err(failure)?.ok_or_else(|| {
            let advice = "upgrade them, or export with the `kelp` of that release";
            Failure::refused("the nodes run an older release").hint(advice)
        })
    };
    let all = join_all(routing.numbers().into_iter().map(pin)).await;
    if all.iter().any(Result::is_err) {
        join_all(all.iter().flatten().map(RemoteExport::end)).await;
    }
    let is_timeout_given = target.is_timeout_given;
    let boxed = |export| {
        Box::new(Pinned {
            export,
            is_timeout_given,
        }) as Box<dyn PinnedShard>
    };
    all.into_iter().map(|own| own.map(boxed)).collect()
}

/// Uses the first node that works; `None` if all are too old.
async fn pin_any(
    clients: &[Client],
    wanted: Wanted,
    request: &ExportRequest,
) -> Result<Option<RemoteExport>, TakeError> {
    let mut found = Ok(None);
    for client in clients {
        match RemoteExport::begin(client.clone(), wanted, request).await {
            Ok(Some(export)) => return Ok(Some(export)),
            // The other nodes have the same users.
            Err(error) if denial(&error).is_some() => return Err(error),
            Err(error) if !found.as_ref().is_err_and(is_slow) => found = Err(error),
            Ok(None) | Err(_) => {}
        }
    }
    found
}

/// Repeats a step that a node has not finished in time. One that is down is given up at once.
async fn while_slow<T>(
    is_timeout_given: bool,
    step: impl AsyncFn() -> Result<T, TakeError>,
) -> Result<T, TakeError> {
    let end = Instant::now() + SLOW_STEP_TIME_MAX;
    loop {
        let result = step().await;
        if is_timeout_given || Instant::now() >= end || !result.as_ref().is_err_and(is_slow) {
            return result;
        }
        sleep(RETRY_PAUSE).await;
    }
}

fn is_slow(error: &TakeError) -> bool {
    matches!(
        error,
        TakeError::Client(ClientError::Unavailable { reached: true, .. })
    )
}

fn denial(error: &TakeError) -> Option<&str> {
    match error {
        TakeError::Client(ClientError::Refused { message, .. }) => {
            refusal::is_denial(message).then_some(message)
        }
        _ => None,
    }
}

fn failure(error: TakeError) -> Failure {
    if let Some(message) = denial(&error) {
        let needs = "it needs the role read or backup for all keys and databases, or --prefix and \
                     --database for those that the user has";
        return Failure::refused(message).hint(needs);
    }
    match error {
        TakeError::Client(error) => Failure::from(&error),
        error => Failure::caused(Exit::Refused, &error),
    }
}
