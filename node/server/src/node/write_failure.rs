//! Stops the node after a failed disk write.

use kelp_storage::Database;
use tokio::sync::watch;

/// Holds the exit reason once the database is poisoned. Raft would notice that only at its next append
/// or vote.
pub(super) fn watch(database: &Database) -> watch::Receiver<Option<String>> {
    let (notify, failure) = watch::channel(None);
    database.on_poisoned(Box::new(move |error| {
        notify.send_replace(Some(format!("its disk did not take a write: {error}")));
    }));
    failure
}

#[cfg(test)]
mod tests {
    use std::path::Path;
    use std::sync::Arc;

    use kelp_seams::{ManualClock, SeededRng, SteppedExecutor};
    use kelp_storage::raft::LogNumber;
    use kelp_storage::testing::{Fault, FaultFs, FaultOperation, FaultRule, MemFs};
    use kelp_storage::{DatabaseOptions, Seams};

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
        let write_failure = watch(&database);
        executor.run_until_idle();
        assert_eq!(*write_failure.borrow(), None);
        faults.add(FaultRule {
            name: Some("*.wal".to_owned()),
            ..FaultRule::once(Some(FaultOperation::Sync), 0, Fault::Errno(5))
        });
        let log = database.log(LogNumber::new(0)).unwrap();
        log.put_vote(b"vote", Box::new(drop)).unwrap();
        executor.run_until_idle();
        let reason = write_failure.borrow().clone().expect("it is known");
        assert!(reason.contains("did not take a write"), "{reason}");
    }
}
