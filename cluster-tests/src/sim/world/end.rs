//! The end of a run: heal all faults, wait for convergence, and check the history.

use std::time::Duration;

use kelp_history::{KeyLimits, check_keys, check_log_order};
use kelp_state::shard::FIRST_SHARD;

use super::World;
use crate::sim::{Failure, states, workload};

/// Time limit for a healed cluster to converge.
const CONVERGE_DEADLINE: Duration = Duration::from_mins(1);

/// Time limit for a healed cluster to finish its membership changes.
const SETTLE_DEADLINE: Duration = Duration::from_mins(1);

/// One key may be skipped for having too many calls per this many checked keys. Usually none is; a
/// workload that exceeds this needs more keys.
const CHECKED_PER_SKIPPED: u64 = 10;

/// How long a last read may take: there are as many as a run has keys.
const READ_DEADLINE: Duration = Duration::from_mins(1);

impl World {
    /// Heals all faults and waits until all members run and vote, and removed nodes have exited.
    ///
    /// # Errors
    /// [`Failure::Unsettled`], a panic or a violated invariant.
    pub(crate) fn settle(&mut self) -> Result<(), Failure> {
        self.note("settle");
        self.heal_all();
        let settled = self.pass_until_caught_up(SETTLE_DEADLINE, |world| {
            world.cluster.now().as_nanos() % 50_000_000 == 0 && world.cluster.is_settled()
        })?;
        if settled || self.cluster.may_halt() {
            return Ok(());
        }
        let statuses = self.cluster.statuses();
        Err(Failure::Unsettled(format!("{statuses:#?}")))
    }

    /// Waits until all nodes have applied the same entries, and compares their records.
    pub(super) fn converge(&mut self) -> Result<(), Failure> {
        self.note("converge");
        let equal = self.pass_until(CONVERGE_DEADLINE, |world| {
            world.cluster.now().as_nanos() % 50_000_000 == 0 && world.all_equal()
        })?;
        if equal {
            return states::compare(&self.cluster, &self.cluster.ids()).map_err(Failure::Apart);
        }
        if self.cluster.may_halt() {
            self.note("halted apart");
            return Ok(());
        }
        let statuses = self.cluster.statuses();
        Err(Failure::Apart(format!("{statuses:#?}")))
    }

    /// Whether all nodes have applied the same, but for the damaged ones, which may be out.
    fn all_equal(&self) -> bool {
        let histories: Vec<_> = self
            .cluster
            .nodes()
            .filter(|node| !self.cluster.is_damaged(node.id()))
            .map(|node| {
                node.observe(|inside| {
                    let status = inside.raft.status();
                    let chain = inside.raft.state().view().chain_hash();
                    (status.last_log == status.applied)
                        .then(|| (status.applied, chain.ok().map(|hash| hash.to_string())))
                })
                .flatten()
            })
            .collect();
        histories
            .iter()
            .all(|history| *history == histories[0] && history.is_some())
    }

    pub(super) fn last_reads(&mut self) -> Result<(), Failure> {
        self.note("last reads");
        for workload in self.workloads.clone() {
            let reads = workload.last_reads(&self.env.of(&*workload));
            let receiver = self.cluster.spawn_client(reads);
            let mut outcome = None;
            let mut answered = None;
            // Keep waiting while reads make progress.
            while outcome.is_none() && answered != Some(self.acknowledged()) {
                answered = Some(self.acknowledged());
                outcome = self.pass_until_some(READ_DEADLINE, |_| receiver.try_recv().ok())?;
            }
            match outcome {
                Some(Ok(())) => {}
                // The replies of a halted cluster are still checked as part of the history.
                _ if self.cluster.may_halt() => self.note("halted without all last reads"),
                Some(Err(violation)) => return Err(violation.into()),
                None => return Err(Failure::NoLastReads(workload.name())),
            }
        }
        Ok(())
    }

    pub(super) fn check(&mut self) -> Result<(), Failure> {
        for workload in &self.workloads {
            self.env.verify(&**workload)?;
        }
        let history = self.env.history();
        check_log_order(history, self.log_of(FIRST_SHARD))?;
        self.keys = check_keys(history, KeyLimits::default())?;
        let (checked, passed_over) = (self.keys.keys, self.keys.passed_over);
        if passed_over > checked / CHECKED_PER_SKIPPED {
            return Err(Failure::Void(format!(
                "{passed_over} keys were passed over, only {checked} were checked"
            )));
        }
        let acknowledged = self.acknowledged();
        if acknowledged < workload::ACKNOWLEDGED_PER_MINUTE_MIN {
            return Err(self.void(&format!("only {acknowledged} operations were acknowledged")));
        }
        let missing = self.kinds_missing();
        if missing > 0 {
            return Err(self.void(&format!("{missing} more kinds of faults had to strike")));
        }
        let under_faults = self.under_faults.unwrap_or(u64::MAX);
        if under_faults < workload::acknowledged_under_faults_min(self.plan.phases.chaos) {
            let lack = format!("only {under_faults} operations were acknowledged under faults");
            return Err(self.void(&lack));
        }
        Ok(())
    }

    /// The failure of a run that proves too little, with the figures that show why.
    fn void(&self, lack: &str) -> Failure {
        let counts = self.env.tally().counts();
        let struck = self.nemeses.iter();
        let struck = struck.map(|nemesis| (nemesis.kind().name(), nemesis.count()));
        Failure::Void(format!(
            "{lack}; {} refused, {} unknown, workloads {:?}, faults {:?}",
            counts.failed,
            counts.unknown,
            self.plan.workloads,
            struck.collect::<Vec<_>>()
        ))
    }
}
