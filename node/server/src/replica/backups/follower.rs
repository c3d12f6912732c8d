//! Checks that a follower finds the leader's backups. With a directory of its own, the next leader would
//! begin a second repository, and each would end where its node stopped leading.

use std::time::Duration;

use kelp_admin::lock::lock;
use tokio::time::{Instant, sleep};

use super::{BackupSchedule, BackupTask, POLL_INTERVAL};
use crate::replica::leadership::LeaderLocation;

const CHECK_INTERVAL: Duration = Duration::from_mins(1);
const RETRY_PAUSE: Duration = Duration::from_secs(2);

/// How long a target may fail, or have no generation at all.
const GRACE: Duration = Duration::from_secs(6);

/// How long it may lack the newest one. An NFS client caches a directory for up to a minute.
const CACHE_GRACE: Duration = Duration::from_secs(70);

/// Never ends.
pub(super) async fn check_sharing(task: &BackupTask, schedule: &BackupSchedule) {
    let repository = schedule.repository.of_shard(task.replica.raft.group());
    let (node, target) = (task.replica.raft.status().node, repository.target());
    // The generation that is looked for, and since when.
    let mut lacking: Option<(u64, Instant)> = None;
    let mut found = None::<(u64, Instant)>;
    loop {
        sleep(lacking.map_or(POLL_INTERVAL, |_| RETRY_PAUSE)).await;
        let (leader, last_ms) = {
            let progress = lock(&task.backups.progress);
            (
                progress.node,
                progress.last_ms.filter(|_| progress.failure.is_none()),
            )
        };
        let follows = matches!(
            task.replica.leadership.route(),
            Some(LeaderLocation::Peer(_))
        );
        let Some((leader, last_ms)) = leader
            .zip(last_ms)
            .filter(|(own, _)| follows && *own != node.get())
        else {
            (lacking, *lock(&task.backups.unshared)) = (None, None);
            continue;
        };
        if found.is_some_and(|(found_ms, at)| found_ms == last_ms && at.elapsed() < CHECK_INTERVAL)
        {
            continue;
        }
        let (wanted_ms, since) = *lacking.get_or_insert((last_ms, Instant::now()));
        let (grace, cause) = match repository.generations().await {
            Ok(names)
                if names
                    .iter()
                    .any(|name| name.taken_ms >= wanted_ms.min(last_ms)) =>
            {
                (lacking, found) = (None, Some((last_ms, Instant::now())));
                *lock(&task.backups.unshared) = None;
                continue;
            }
            Ok(names) => (
                if names.is_empty() { GRACE } else { CACHE_GRACE },
                format!(
                    "node {node} does not find the backups of node {leader} in {target}: all nodes must share backup_to"
                ),
            ),
            Err(error) => (
                GRACE,
                format!("node {node} cannot read the backups: {error}"),
            ),
        };
        if since.elapsed() >= grace
            && lock(&task.backups.unshared)
                .replace(cause.clone())
                .is_none()
        {
            tracing::error!(cause, "backups fail if this node becomes the leader");
        }
    }
}
