//! Sends a batch that the slot rule has refused: one request for each slot, many of them at once.

use std::collections::BTreeMap;

use futures_util::{StreamExt, TryStreamExt, stream};
use kelp_client::Client;
use kelp_redis::cluster::slot_of;
use kelp_redis::{Reply, table};

use super::server::{Command, unexpected};
use super::{Result, send};

/// Half of what a session may have in flight.
const IN_FLIGHT_COUNT_MAX: usize = 512;

/// Whether the reply is that refusal, from the port or from the log.
pub(super) fn is_refusal(reply: &Reply) -> bool {
    matches!(reply, Reply::Error(text) if text.strip_prefix(b"ERR ").unwrap_or(text).starts_with(b"CROSSSLOT"))
}

/// Returns the array of all replies. A command without a single slot runs after all before it.
pub(super) async fn execute(client: &Client, database: u8, commands: &[Command]) -> Result<Reply> {
    let slots: Vec<_> = commands.iter().map(only_slot).enumerate().collect();
    let mut replies = vec![Reply::Null; commands.len()];
    for run in slots.chunk_by(|(_, first), (_, second)| first.is_some() && second.is_some()) {
        let mut groups = BTreeMap::<_, Vec<_>>::new();
        for (at, slot) in run {
            groups.entry(slot).or_default().push(*at);
        }
        let sent = stream::iter(groups.into_values()).map(async |places| {
            let own: Vec<_> = places.iter().map(|at| commands[*at].clone()).collect();
            Ok(places
                .into_iter()
                .zip(execute_group(client, database, &own).await?))
        });
        let done: Result<Vec<_>> = sent
            .buffer_unordered(IN_FLIGHT_COUNT_MAX)
            .try_collect()
            .await;
        for (at, reply) in done?.into_iter().flatten() {
            replies[at] = reply;
        }
    }
    Ok(Reply::Array(replies))
}

/// Halves a request that fails as a whole, as `Server::run` does.
async fn execute_group(client: &Client, database: u8, commands: &[Command]) -> Result<Vec<Reply>> {
    let (mut unsent, mut replies) = (vec![commands], Vec::new());
    while let Some(part) = unsent.pop() {
        match send(client, database, part).await? {
            Reply::Array(own) if own.len() == part.len() => replies.extend(own),
            Reply::Error(text) if text.starts_with(b"ERR") => match part.split_at(part.len() / 2) {
                ([], _) => replies.push(Reply::Error(text)),
                (first, second) => unsent.extend([second, first]),
            },
            other => return Err(unexpected("a request", &other)),
        }
    }
    Ok(replies)
}

fn only_slot(command: &Command) -> Option<usize> {
    let keys = table::resolve(command).ok()?.keys_of(command);
    let mut slots = keys.into_iter().map(|key| slot_of(key));
    slots
        .next()
        .filter(|first| slots.all(|slot| slot == *first))
}
