//! Finds the state that `--until` names, and waits for an archive that has not reached it yet.

use std::time::Duration;

use kelp_backup::{Goal, Point, Scope};
use kelp_command::{Failure, block_on, terminal};
use kelp_raft::Until;
use kelp_seams::{Clock, SystemClock};
use kelp_state::{ClusterId, GroupId};
use kelp_storage::Backup;

use crate::host::restore::origin::Origin;
use crate::transfer::backup::generations;
use crate::transfer::backup::place::Place;

/// The leader archives every five seconds. This also covers the start of a new one.
const REVISION_WAIT_MAX: Duration = Duration::from_secs(30);
/// An idle leader notes each minute that it has no later write.
const TIME_WAIT_MAX: Duration = Duration::from_secs(90);
const POLL_PAUSE: Duration = Duration::from_secs(1);

pub(super) struct Backups {
    pub(super) place: Place,
    pub(super) until: Goal,
    /// Whose backups they must be; `None` accepts any.
    pub(super) cluster: Option<ClusterId>,
}

impl Backups {
    pub(super) fn find(&self, shard: GroupId) -> Result<Origin, Failure> {
        let mut waited = Duration::ZERO;
        loop {
            let found = Origin::find(self.place.of_shard(shard), shard, Some(&self.until));
            let failure = match found {
                Ok(origin) => return self.check_owner(origin.backup()).map(|()| origin),
                Err(failure) => failure,
            };
            let Some((end, wait_max)) = self.lag(shard)? else {
                return Err(failure);
            };
            if waited >= wait_max {
                let which = match shard.get() {
                    0 => String::new(),
                    shard => format!("--shard {shard} "),
                };
                return Err(failure.hint(format!(
                    "`kelp status` says why the archive does not continue, and `{which}--until \
                     revision:{}` copies what it has, without the later writes",
                    end.revision
                )));
            }
            if waited.is_zero() {
                let seconds = wait_max.as_secs();
                terminal::message(format!(
                    "the archive ends with {end}: waiting up to {seconds} s for it to reach --until"
                ));
            }
            block_on(async {
                tokio::time::sleep(POLL_PAUSE).await;
                Ok(())
            })?;
            waited += POLL_PAUSE;
        }
    }

    /// Refuses one revision for several shards.
    pub(super) fn check_holds_for_all_shards(&self) -> Result<(), Failure> {
        match self.until {
            Goal::Number(_) | Goal::Exact(Until::Revision(_)) => Err(Failure::usage(
                "the cluster had several shards, and a revision is that of one: give a time, \
                 SHARD:REVISION for each as `kelp audit` shows it, or --shard",
            )),
            _ => Ok(()),
        }
    }

    /// The end of an intact archive that may still reach `--until`, and how long that can take.
    fn lag(&self, shard: GroupId) -> Result<Option<(Point, Duration)>, Failure> {
        let Place::Generations(repository) = self.place.of_shard(shard) else {
            return Ok(None);
        };
        let Ok(newest) = generations::wait(repository.plan(None)) else {
            return Ok(None);
        };
        self.check_owner(&newest.generation().backup)?;
        if !generations::wait(repository.inventory(Scope::All))?.has_archive() {
            return Ok(None);
        }
        let end = newest.reach();
        let time_ms_max = SystemClock::new().wall().get() + TIME_WAIT_MAX.as_secs() * 1_000;
        Ok(match self.until.of_shard(shard) {
            Ok(Until::Revision(revision)) if revision > end.revision => {
                Some((end, REVISION_WAIT_MAX))
            }
            Ok(Until::Time(time_ms)) if time_ms > time_ms_max => {
                let text = "the time of --until is in the future: check its zone";
                return Err(Failure::usage(text));
            }
            Ok(Until::Time(time_ms)) if time_ms > end.time_ms => Some((end, TIME_WAIT_MAX)),
            _ => None,
        })
    }

    fn check_owner(&self, backup: &Backup) -> Result<(), Failure> {
        let owner = ClusterId::new(backup.owner);
        match self.cluster {
            Some(own) if own != owner => Err(Failure::refused(format!(
                "the backups are of cluster {owner}, and the endpoints of cluster {own}: check both, \
                 or give --other-cluster"
            ))),
            _ => Ok(()),
        }
    }
}
