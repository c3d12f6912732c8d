//! Stops the node after a failed disk write.

use kelp_storage::Database;
use tokio::sync::watch;

use crate::base::events::wait_until_set;

/// Detects a poisoned database. Raft would notice only at its next append or vote.
pub(super) struct WriteFailure {
    failure: watch::Receiver<Option<String>>,
}

impl WriteFailure {
    pub(super) fn new(database: &Database) -> Self {
        let (notify, failure) = watch::channel(None);
        database.on_poisoned(Box::new(move |error| {
            notify.send_replace(Some(error.to_string()));
        }));
        Self { failure }
    }

    /// Resolves with the reason when the database stops writing.
    pub(super) async fn failed(&self) -> String {
        let reason = wait_until_set(&self.failure).await;
        format!("its disk did not take a write: {reason}")
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;
    use std::sync::Arc;

    use futures_util::FutureExt;
    use kelp_seams::{ManualClock, SeededRng, SteppedExecutor};
    use kelp_storage::{
        DatabaseOptions, Fault, FaultFs, FaultOperation, FaultRule, LogNumber, MemFs, Seams,
    };

    use super::*;

    #[test]
    fn a_failed_sync_is_reported_while_raft_is_idle() {
        let faults = FaultFs::over(MemFs::new());
        let clock = Arc::new(ManualClock::new());
        let executor = Arc::new(SteppedExecutor::new(clock.clone()));
        let seams = Seams {
            vfs: Arc::new(faults.clone()),
            clock,
            rng: Arc::new(SeededRng::new(1)),
            executor: executor.clone(),
        };
        let options = DatabaseOptions::for_tests();
        let database = Database::open(Path::new("/data"), options, seams).unwrap();
        let write_failure = WriteFailure::new(&database);
        executor.run_until_idle();
        assert_eq!(write_failure.failed().now_or_never(), None);
        faults.add(FaultRule {
            name: Some("*.wal".to_owned()),
            ..FaultRule::once(Some(FaultOperation::Sync), 0, Fault::Errno(5))
        });
        let log = database.log(LogNumber::new(0)).unwrap();
        log.put_vote(b"vote", Box::new(drop)).unwrap();
        executor.run_until_idle();
        let reason = write_failure.failed().now_or_never().expect("it is known");
        assert!(reason.contains("did not take a write"), "{reason}");
    }
}
