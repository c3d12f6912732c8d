//! Waits until a new or rebuilt node has caught up, by the members' reports.

use std::time::Duration;

use kelp_command::progress::{Measure, Progress};
use kelp_command::{Exit, Failure};
use kelp_server::process::catch_up::{CHECK_INTERVAL, Stage};
use tokio::time::{Instant, sleep};

use super::status::query_members;
use crate::base::connection::Target;

/// A node that has been added.
pub(crate) struct Join {
    pub(crate) node: u16,
    /// It is done when it has caught up, and does not become a voter.
    pub(crate) stays_learner: bool,
    /// How long the node or the cluster may be silent; `None` is no limit.
    pub(crate) silence_max: Option<Duration>,
}

impl Join {
    /// Waits until the node has joined.
    ///
    /// # Errors
    /// `Unavailable` after `silence_max`; `Refused` if the node is removed or a right is missing.
    pub(crate) async fn wait(&self, target: &Target) -> Result<(), Failure> {
        let name = format!("node {}", self.node);
        let progress = Progress::start(&format!("waiting for {name}"), Measure::Time);
        let (mut heard, mut committed_before) = (Instant::now(), u64::MAX);
        loop {
            let stage = match query_members(target).await {
                Ok((_, answers)) => Stage::of(self.node, &answers),
                Err(failure) if failure.exit == Exit::Unavailable => Stage::Waiting,
                Err(failure) => return Err(failure),
            };
            stage.show(&progress, &name);
            match stage {
                Stage::Voter => return Ok(()),
                Stage::NoMember => {
                    let text = format!("{name} was removed before it had joined");
                    return Err(Failure::refused(text));
                }
                // Under load a learner is always a little behind the newest commit.
                Stage::Applying { done, .. } if self.stays_learner && done >= committed_before => {
                    return Ok(());
                }
                Stage::Applying { total, .. } => {
                    (heard, committed_before) = (Instant::now(), total);
                }
                Stage::Copying { .. } => heard = Instant::now(),
                Stage::Waiting
                    if self
                        .silence_max
                        .is_some_and(|max| Instant::now() > heard + max) =>
                {
                    let text = format!("{name} has not joined yet; see `kelp status`");
                    return Err(Failure::unavailable(text));
                }
                Stage::Waiting => {}
            }
            sleep(CHECK_INTERVAL).await;
        }
    }
}
