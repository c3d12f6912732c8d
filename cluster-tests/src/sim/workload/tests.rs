//! Runs the workloads against a single node without faults.

use std::sync::Arc;
use std::time::Duration;

use kelp_server::testing::local::{LocalCluster, VirtualClock};
use kelp_state::NodeId;
use kelp_test_kit::quick_or_full;
use tokio::sync::watch;
use tokio::time::timeout;

use super::{Env, EnvParts, Workload, all, named};
use crate::sim::SimRng;

/// Runs one workload for `time`, then its final reads and its check.
async fn run(workload: Arc<dyn Workload>, seed: u64, time: Duration) -> Env {
    let clock = Arc::new(VirtualClock::at(Duration::ZERO));
    let cluster = LocalCluster::new(1, 1);
    let node = cluster.prepare(1, Arc::clone(&clock) as _).start().await;
    let network = cluster.network;
    let (stop, stopped) = watch::channel(false);
    let env = Env::new(EnvParts {
        transports: Arc::new(move |_| Arc::new(network.clone())),
        nodes: vec![NodeId::new(1)],
        clients: 5,
        nodes_leave: false,
        target: super::target(None),
        rng: SimRng::new(seed),
        clock,
        stop: stopped,
    });
    let clients: Vec<_> = workload
        .clients(&env.of(&*workload))
        .into_iter()
        .map(tokio::spawn)
        .collect();
    tokio::time::sleep(time).await;
    stop.send_replace(true);
    for client in clients {
        let ended = timeout(Duration::from_secs(2), client).await;
        ended
            .expect("clients end soon")
            .expect("clients do not panic");
    }
    workload
        .last_reads(&env.of(&*workload))
        .await
        .expect("the node serves");
    node.stop(Duration::from_secs(5)).await;
    env
}

#[tokio::test(start_paused = true)]
async fn every_workload_does_enough_and_finds_nothing_wrong_with_a_node_that_nothing_happens_to() {
    for workload in all().into_iter().step_by(quick_or_full(5, 1)) {
        let env = run(Arc::clone(&workload), 1, Duration::from_secs(6)).await;
        let counts = env.tally().counts();
        env.verify(&*workload).expect("nothing is wrong");
        let enough = super::ACKNOWLEDGED_PER_MINUTE_MIN / 10;
        assert!(
            counts.acknowledged >= enough,
            "{}: {counts:?}",
            workload.name()
        );
    }
}

#[tokio::test(start_paused = true)]
async fn a_seed_decides_what_is_asked() {
    let asked = async |seed| {
        let register = named("register").expect("it is one of them");
        let env = run(register, seed, Duration::from_secs(2)).await;
        env.history().calls()
    };
    let first = asked(7).await;
    assert_eq!(asked(7).await, first);
    assert_ne!(asked(8).await, first);
}
