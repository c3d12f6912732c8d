//! Real processes, killed as `kill -9` does while they are written to.

use std::time::Duration;

use kelp_cluster_tests::chaos::{self, ChaosOptions};
use kelp_test_kit::{kelp_program, quick_or_full};

/// Leaders and others, now and then all at once; half of them come back with a torn log.
const ROUNDS_FULL: u32 = 7;

#[tokio::test]
async fn nothing_acknowledged_is_lost_when_nodes_are_killed_under_load() {
    let directory = tempfile::tempdir().unwrap();
    let rounds = quick_or_full(2, ROUNDS_FULL);
    let least = |in_full_run: u32| u64::from(in_full_run * rounds / ROUNDS_FULL);
    let options = ChaosOptions {
        program: kelp_program().unwrap(),
        directory: directory.path().join("cluster"),
        rounds,
        writers: 12,
        keys_per_writer: 20,
        value_bytes: 100,
        fill: false,
        calm: Duration::from_millis(500),
        seed: 7,
    };
    let report = chaos::run(&options, |line| println!("{line}"))
        .await
        .unwrap();
    assert_eq!(report.violations, []);
    assert_eq!(report.additions.unknown, 0, "each addition was answered");
    assert!(
        report.additions.acknowledged > least(100),
        "{:?}",
        report.additions
    );
    let torn = report.rounds.iter().any(|round| !round.torn.is_empty());
    assert!(torn, "a torn log was among the rounds");
    assert!(
        report.ledger.acknowledged_count() > least(1000),
        "there was load: {:?}",
        report.rounds
    );
}
