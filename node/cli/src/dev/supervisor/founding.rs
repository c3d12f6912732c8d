//! Starts the nodes of a new cluster with shards, each when its split is planned. A node that
//! starts earlier exits, because it is no member.

use std::time::Duration;

use kelp_command::Failure;
use tokio::sync::watch;
use tokio::time::sleep;

use super::{Started, Supervisor};
use crate::dev::signals::{Event, Signals};

impl Supervisor {
    /// Creates the shards if they are due, each within `deadline`. Returns an interruption.
    pub(super) async fn found_shards(
        &mut self,
        signals: &mut Signals,
        deadline: Duration,
    ) -> Result<Option<Started>, Failure> {
        let Some(shards) = self.topology.shards.filter(|shards| !shards.is_founded) else {
            return Ok(None);
        };
        let (layout, cluster) = (self.layout.clone(), self.cluster.clone());
        let (sender, mut wanted) = watch::channel(0);
        let mut founding = Box::pin(shards.found(&layout, &cluster, &sender));
        loop {
            tokio::select! {
                founded = &mut founding => return founded.map(|()| None),
                Ok(()) = wanted.changed() => {
                    self.start_intact(*wanted.borrow())?;
                    self.publish().map_err(|error| self.io_failure(&error))?;
                }
                event = signals.next() => {
                    if let Event::End(exit) = event {
                        return Ok(Some(Started::Ended(exit)));
                    }
                    if let Some(failure) = self.first_refusal() {
                        return Started::of_refusal(failure).map(Some);
                    }
                }
                () = sleep(deadline) => return Err(Failure::unavailable(format!(
                    "a shard was not created within {} s: see the logs in {}",
                    deadline.as_secs(),
                    layout.root().display(),
                ))),
            }
        }
    }
}
