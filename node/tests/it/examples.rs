//! The examples of the client crate do what they say, on a cluster of three nodes.

use kelp_client::Client;

use crate::cluster::{TestCluster, runtime};

/// The unmodified examples; their `main` is not called.
#[path = "../../../client/examples/election.rs"]
#[expect(dead_code, reason = "main is for people")]
mod election;
#[path = "../../../client/examples/lock.rs"]
#[expect(dead_code, reason = "main is for people")]
mod lock;
#[path = "../../../client/examples/rate_limiter.rs"]
#[expect(dead_code, reason = "main is for people")]
mod rate_limiter;
#[path = "../../../client/examples/work_queue.rs"]
#[expect(dead_code, reason = "main is for people")]
mod work_queue;

fn on_cluster<T>(run: impl AsyncFnOnce(Client) -> T) -> T {
    let cluster = TestCluster::start(3);
    runtime().block_on(run(cluster.client_of([0, 1, 2], true)))
}

#[test]
fn a_lock_lets_one_holder_write_at_a_time() {
    assert_eq!(on_cluster(lock::run), Ok(30));
}

#[test]
fn each_candidate_leads_once_and_alone() {
    let acts = on_cluster(election::run).expect("served");
    let counts: Vec<usize> = acts.iter().map(Vec::len).collect();
    assert_eq!(counts, [3, 3, 3], "{acts:?}");
}

#[test]
fn each_task_is_done_by_a_surviving_worker() {
    let done = on_cluster(work_queue::run).expect("served");
    assert_eq!(done.len(), 10, "{done:?}");
    let by_living = |result: &[u8]| result == b"by ann" || result == b"by eve";
    assert!(done.iter().all(|(_, result)| by_living(result)), "{done:?}");
}

#[test]
fn calls_beyond_the_limit_wait_for_the_next_window() {
    assert_eq!(on_cluster(rate_limiter::run), Ok([5, 5]));
}
