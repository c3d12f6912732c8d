//! A cluster that commits more slowly than clients write still answers them.

use std::time::Duration;

use super::cluster::{Cluster, Counts, DEADLINE};

/// Floods all nodes with 16 KiB writes at the given commit rate, then stops.
fn check(nodes: u16, kibibytes_per_second: u64) {
    let bytes_per_milli = kibibytes_per_second * 1_024 / 1_000;
    let mut cluster = Cluster::new(nodes, bytes_per_milli, 16 << 10);
    // The first answers of a very slow cluster come too late for most clients.
    cluster.pass(2 * DEADLINE, Cluster::flood);
    let before = cluster.counts();
    cluster.pass(2 * DEADLINE, Cluster::flood);
    let counts = cluster.counts();
    let Counts { done, unknown, .. } = counts;
    let case = format!("{nodes} nodes, {kibibytes_per_second} KiB/s: {before:?}, then {counts:?}");
    let (done, unknown) = (done - before.done, unknown - before.unknown);
    assert!(done > 0 && done >= 2 * unknown, "{case}");

    cluster.pass(DEADLINE, |_| {});
    assert!(
        cluster.is_idle(),
        "nothing is left soon after the load; {case}"
    );
    assert_eq!(
        cluster.repeated_bytes, 0,
        "nothing is committed twice; {case}"
    );
}

#[test]
fn writes_are_acknowledged_however_slow_commits_are() {
    for kibibytes_per_second in [100, 1_000, 10_000] {
        check(3, kibibytes_per_second);
    }
    for kibibytes_per_second in [100, 1_000] {
        check(5, kibibytes_per_second);
    }
}

#[test]
fn nodes_share_what_a_slow_cluster_commits() {
    let mut cluster = Cluster::new(3, 10_000, 16 << 10);
    // One node grows its window before the cluster becomes slow.
    cluster.pass(
        Duration::from_secs(2),
        |cluster| {
            while cluster.write(0, DEADLINE) {}
        },
    );
    cluster.bytes_per_milli = 500;
    let hurry = Duration::from_secs(2);
    let flood = |cluster: &mut Cluster| {
        (0..3).for_each(|node| while cluster.write(node, hurry) {});
    };
    cluster.pass(Duration::from_secs(40), flood);
    let before = cluster.done_by_node();
    cluster.pass(Duration::from_secs(20), flood);
    let after = cluster.done_by_node();
    let done: Vec<_> = after
        .iter()
        .zip(before)
        .map(|(after, before)| after - before)
        .collect();
    let all: usize = done.iter().sum();
    assert!(
        all > 300,
        "half of what is committed is acknowledged: {done:?}"
    );
    assert!(done.iter().all(|done| *done > all / 6), "{done:?}");
}
