//! Whether this follower is far from its leader, so that a round trip costs more than a further message.
//!
//! A busy node delays most replies, so one quick round trip shows that the leader is near.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::Instant;

use crate::base::lock::Lock;

/// How long a quick round trip counts. An idle follower asks its leader about this often.
const NEAR_DURATION: Duration = Duration::from_secs(15);

/// Clones refer to the same observations.
#[derive(Clone)]
pub(super) struct Distance {
    near_time_max: Duration,
    near_until: Arc<Lock<Option<Instant>>>,
}

impl Distance {
    /// A round trip is quick if it takes less than `near_time_max`. The leader is far until then.
    pub(super) fn new(near_time_max: Duration) -> Self {
        Self {
            near_time_max,
            near_until: Arc::default(),
        }
    }

    pub(super) fn is_far(&self) -> bool {
        (self.near_until.lock()).is_none_or(|until| until <= Instant::now())
    }

    /// Times a call to the leader that has just been sent.
    pub(super) fn measure<T, E, F>(&self, call: F) -> impl Future<Output = F::Output> + use<T, E, F>
    where
        F: Future<Output = Result<T, E>>,
    {
        let (distance, sent) = (self.clone(), Instant::now());
        async move {
            let reply = call.await?;
            if sent.elapsed() < distance.near_time_max {
                *distance.near_until.lock() = Some(sent + NEAR_DURATION);
            }
            Ok(reply)
        }
    }
}
