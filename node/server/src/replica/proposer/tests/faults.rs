//! Writes while links break, leaders change and deadlines pass.

use std::time::Duration;

use kelp_seams::{Rng, SeededRng};

use super::cluster::Cluster;

/// Commit rates: below, at and above the write rate.
const BYTES_PER_MILLI: [u64; 3] = [20, 300, 5_000];

#[test]
fn every_write_executes_at_most_once_and_gets_a_correct_outcome() {
    for seed in 0..30 {
        let rng = SeededRng::new(seed);
        let below = |limit: usize| usize::try_from(rng.next_u64() % limit as u64).unwrap();
        let rate = BYTES_PER_MILLI[below(BYTES_PER_MILLI.len())];
        let mut cluster = Cluster::new(3, rate, 1_000);
        cluster.pass(Duration::from_secs(10), |cluster| {
            let node = below(3);
            match below(1_000) {
                0..300 => {
                    cluster.write(node, Duration::from_millis(below(3_000) as u64));
                }
                300 => cluster.break_link(node),
                301 => cluster.refuse_unsent(node),
                302 => cluster.elect(node, below(4)),
                _ => {}
            }
        });
        cluster.bytes_per_milli = BYTES_PER_MILLI[2];
        cluster.pass(Duration::from_secs(2), |_| {});
        let counts = cluster.counts();
        assert!(cluster.is_idle(), "seed {seed}: {counts:?}");
        assert!(counts.done > 0, "seed {seed}: {counts:?}");
    }
}
