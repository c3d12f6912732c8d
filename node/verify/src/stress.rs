//! What a run on a cluster of its own can have beyond its plan.

use std::time::Duration;

use kelp_workloads::BulkOptions;

use crate::injector::REPLACEMENT_STEPS;

/// A round or a step usually takes less, without its calm.
const STEP_TIME: Duration = Duration::from_secs(5);

/// Under the bulk load, a node may need a copy of a large state.
pub(crate) const CATCH_UP_TIME_MAX: Duration = Duration::from_mins(1);

/// The bulk load, and the faults that need it.
#[derive(Clone, Copy, Debug)]
pub struct Stress {
    /// The size of the load.
    pub bulk: BulkOptions,
    /// Replaces the random faults. The load lasts for the time of the plan, or until this ends.
    pub sequence: Option<Sequence>,
    /// The least time between two of its faults. The most is twice that.
    pub calm: Duration,
}

/// A fixed sequence of faults.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Sequence {
    /// So many rounds of kills and torn logs.
    Rounds(u32),
    /// Every node of three is replaced, under kills.
    Replacement,
}

impl Stress {
    /// An estimate of how long the sequence takes.
    pub fn time(&self) -> Duration {
        let steps = self.sequence.map_or(0, |sequence| match sequence {
            Sequence::Rounds(count) => count,
            Sequence::Replacement => REPLACEMENT_STEPS,
        });
        let step = self.calm.saturating_mul(2).saturating_add(STEP_TIME);
        step.saturating_mul(steps)
    }
}
