//! `kelp backup` for each shard in turn. A cluster that was never split has one.

use std::path::Path;

use kelp_client::ClientError;
use kelp_command::{Exit, Failure, block_on, terminal};
use kelp_server::ports::services::backup::{ExpectedShard, RemoteCopy, TakeError, Wanted};
use kelp_state::{GroupId, Revision};
use serde_json::json;

use super::generations::Listed;
use super::place::Place;
use super::{BackupSummary, stale_step};
use crate::base::OutputFormat;
use crate::base::connection::Target;
use crate::base::output::print;
use crate::cluster::shard::routing::{Routing, ShardChoice};
use crate::host::restore::trial;

/// Calls `take` with the nodes and the place of the chosen shard, or of each.
///
/// The order keeps an interrupted backup restorable. Shard 0 has the map, so it follows the shards
/// that have no backup yet. Their parents follow it, and until then keep the keys that they gave away.
pub(super) fn take_each(
    target: &Target,
    choice: ShardChoice,
    place: &Place,
    take: impl Fn(&Target, &Place, Wanted) -> Result<BackupSummary, Failure>,
) -> Result<Vec<BackupSummary>, Failure> {
    let (routing, stale) = (block_on(find(target))?, stale_step(target));
    let mut shards = routing.numbers();
    let shard_count = shards.len();
    if choice.shard.is_some() {
        shards = vec![routing.choose(choice, None)?];
    }
    if shard_count == 1 {
        return Ok(vec![take(target, place, Wanted { stale, part: None })?]);
    }
    let place_of = |shard| place.of_shard(GroupId::new(shard));
    if choice.shard.is_some_and(|shard| place_of(shard).is_used()) {
        let has_all = routing
            .numbers()
            .into_iter()
            .all(|shard| place_of(shard).is_used());
        if !has_all || place.shards()?.len() < shard_count {
            let text = "the earlier backup is kept: it lacks a shard, whose keys it may have from before a split";
            return Err(Failure::refused(text).hint("leave out --shard, or name another directory"));
        }
    }
    shards.sort_by_cached_key(|shard| *shard == 0 || place_of(*shard).is_used());
    let mut summaries = Vec::new();
    for shard in shards {
        let part = Some(ExpectedShard { shard, shard_count });
        let mut nodes = routing.nodes_of(shard)?;
        // The operator chooses the node that supplies the data.
        nodes
            .endpoints
            .sort_by_key(|own| !target.endpoints.contains(own));
        let summary =
            take(&nodes, &place_of(shard), Wanted { stale, part }).map_err(|mut failure| {
                failure.message = format!("shard {shard}: {}", failure.message);
                failure
            });
        summaries.push(BackupSummary {
            shard: Some(shard),
            ..summary?
        });
    }
    summaries.sort_by_key(|summary| summary.shard);
    Ok(summaries)
}

pub(in crate::transfer) async fn find(target: &Target) -> Result<Routing, Failure> {
    let ask = |endpoint| async move {
        let asked = RemoteCopy::shards(&target.client_of(endpoint)?).await;
        match asked {
            Err(TakeError::Client(error @ ClientError::Unavailable { reached: false, .. })) => {
                Err(Failure::from(&error))
            }
            // The copy gets the same refusal, and explains it. No node gives a shard as a whole cluster.
            asked => Ok(asked.ok()),
        }
    };
    Routing::find_by(target, &ask).await
}

/// With `scratch`, each shard is also restored there.
pub(super) fn verify(place: &Place, scratch: Option<&Path>) -> Result<Vec<BackupSummary>, Failure> {
    scratch.map(trial::check_scratch).transpose()?;
    let verify = |(shard, part): (_, Place)| {
        let summary = part.verify()?;
        let replayed = scratch.map(|scratch| trial::run(part, shard, scratch));
        Ok(BackupSummary {
            shard,
            replayed_revision: replayed.transpose()?.map(Revision::get),
            ..summary
        })
    };
    let all: Vec<_> = parts(place)?
        .into_iter()
        .map(verify)
        .collect::<Result<_, Failure>>()?;
    if all.iter().any(|own| own.cluster_id != all[0].cluster_id) {
        return Err(Failure::refused(
            "the shards of this backup are of different clusters",
        ));
    }
    Ok(all)
}

pub(super) fn list(place: &Place) -> Result<Vec<Listed>, Failure> {
    let mut all = Vec::new();
    for (shard, part) in parts(place)? {
        let mut listed = part.list()?;
        if let Some(shard) = shard.filter(|_| listed.is_empty()) {
            terminal::message(format!("shard {shard} has no generation of its own yet"));
        }
        for row in &mut listed {
            row.backup.shard = shard;
        }
        all.extend(listed);
    }
    match place {
        Place::Generations(repository) if all.is_empty() => Err(Failure::refused(format!(
            "{} holds no finished backup",
            repository.target()
        ))),
        _ => Ok(all),
    }
}

/// The place of each shard, and its number if there are several.
fn parts(place: &Place) -> Result<Vec<(Option<u32>, Place)>, Failure> {
    let shards = place.shards()?;
    let part = |shard: &GroupId| {
        (
            (shards.len() > 1).then(|| shard.get()),
            place.of_shard(*shard),
        )
    };
    Ok(shards.iter().map(part).collect())
}

pub(super) fn print_all(
    output: OutputFormat,
    summaries: &[BackupSummary],
) -> Result<Exit, Failure> {
    let text = || summaries.iter().map(BackupSummary::text).collect();
    match summaries {
        [whole] if whole.shard.is_none() => print(output, whole, text),
        _ => print(output, &json!({"shards": summaries}), text),
    }
}
