//! An operator splits a cluster that serves, and then runs its shards through any node.

mod disasters;

use std::fs;
use std::io::Write as _;
use std::net::TcpListener;

use kelp_test_kit::{
    DevCluster, Kelp, Metrics, Process, free_ports, kelp_program, redis_line, wait_until,
};
use serde_json::Value;

use crate::driver::{program, report_when};

fn address(port: u16) -> String {
    format!("127.0.0.1:{port}")
}

/// Starts or resumes the cluster in `c`. Also returns the program with node 1 as its only endpoint.
/// That comes first, so that its folder still has the logs when a failed test drops the cluster.
fn start(kelp: &Kelp, options: &str) -> (Kelp, DevCluster) {
    let options: Vec<_> = options.split_whitespace().collect();
    let often = [("KELP_SCRUB_INTERVAL", "1s"), ("KELP_SCRUB_RATE", "1GiB")];
    let program = kelp_program().expect("it was built before");
    let cluster = DevCluster::launch(&program, &kelp.path("c"), &options, &often)
        .expect("the cluster starts");
    let first = cluster.node(1).expect("it is never removed");
    (kelp.with_endpoints(&first.client), cluster)
}

/// Issues a new node's certificate as `kelp shard split` has printed, and returns its start command.
fn prepare_node(kelp: &Kelp, printed: &str, id: u16) -> String {
    let printed = printed.replace("\\\n", "");
    let bundle = format!(" n{id}");
    let mut commands = printed
        .lines()
        .filter_map(|line| line.strip_prefix("  kelp "))
        .filter(|line| line.contains(&bundle));
    let mut next = || commands.next().expect("each node has two commands");
    kelp.succeeds(&next().replace("authority", "c/certs"));
    let start = next().replace("/var/lib/kelp", &format!("data{id}"));
    // These replace the printed Redis ports, which the test has not reserved.
    let free = free_ports(2);
    format!(
        "{start} --resp {} --resp-cluster {}",
        address(free),
        address(free + 1)
    )
}

/// Starts a new node by the commands that `kelp shard split` has printed for it.
fn follow_steps(kelp: &Kelp, printed: &str, id: u16, cluster_port: u16) -> Process {
    let start = prepare_node(kelp, printed, id);
    kelp.spawn(&format!(
        "{start} --log error --resp-cluster {}",
        address(cluster_port)
    ))
}

#[expect(clippy::print_stderr, reason = "only a failed test shows it")]
async fn wait_for_output(kelp: &Kelp, line: &str, code: i32, part: &str) {
    let mut last = String::new();
    wait_until(async || {
        let run = kelp.run(line);
        if std::mem::replace(&mut last, run.text()) != last {
            eprintln!("kelp {line}: {:?} {last}", run.code);
        }
        run.code == Some(code) && run.text().contains(part)
    })
    .await;
}

/// Increments a key of slot 12182. Follows `MOVED`, and checks that each write counts once.
fn increment(node: &mut String, count: &mut u64) {
    let reply = redis_line(node, "INCR foo").expect("the node answers");
    if let Some(owner) = reply.strip_prefix("-MOVED 12182 ") {
        owner.clone_into(node);
    } else if !reply.starts_with("-LOADING") {
        *count += 1;
        assert_eq!(reply, format!(":{count}"));
    }
}

#[tokio::test]
async fn a_cancelled_split_ends_its_nodes_and_the_next_one_moves_a_busy_key() {
    let kelp = program();
    let (redis, first, second) = (free_ports(4), free_ports(3) + 1, free_ports(3) + 1);
    let (kelp, _cluster) = start(&kelp, &format!("--nodes 2 --resp-cluster-port {redis}"));
    let split = format!("shard split 0 {},{}", address(first), address(second));
    kelp.check(&split, 5, "kelp shard enable");
    kelp.succeeds("shard enable");
    kelp.check(&format!("{split} --at 0"), 5, "slot");
    kelp.check(&format!("shard split 0 {}", address(first)), 5, "voters");
    kelp.check(
        &format!("shard split 0 {0},{0}", address(first)),
        5,
        "twice",
    );
    kelp.check(
        "shard split 0 a.invalid:4801,A.invalid:4811",
        5,
        "fail together",
    );

    // The second new node is not started, so this split stays pending.
    let printed = kelp.check(&split, 0, "each new node copies").output;
    assert!(printed.contains("cannot be undone"), "{printed}");
    let mut node = follow_steps(&kelp, &printed, 3, redis + 2);
    kelp.check("shard list", 0, "slots 8192-16383 to shard 1 on nodes 3,4");
    kelp.check(&split, 5, "split");
    report_when(&address(first - 1), |report| report.applied.is_some()).await;
    wait_for_output(&kelp, "status", 0, "2 of 2 nodes up").await;
    kelp.succeeds("shard cancel 0");
    wait_until(async || node.child().try_wait().unwrap().is_some()).await;
    kelp.check("shard list", 0, "was aborted");
    wait_for_output(&kelp, "shard list", 0, "serving").await;

    let (mut owner, mut count) = (address(redis), 0);
    increment(&mut owner, &mut count);
    let printed = kelp.succeeds(&format!("{split} --at 12000"));
    let _nodes =
        [(5, redis + 2), (6, redis + 3)].map(|(id, port)| follow_steps(&kelp, &printed, id, port));
    wait_until(async || {
        let before = count;
        increment(&mut owner, &mut count);
        count > before && owner == address(redis + 2)
    })
    .await;
    let list: Value = serde_json::from_str(&kelp.succeeds("shard list -o json")).unwrap();
    assert_eq!(list["shards"][0]["last_slot"], 11_999, "{list}");
    kelp.check("get foo", 0, &count.to_string());
    kelp.check("shard cancel 0", 5, "");
}

#[test]
fn a_node_whose_disk_is_too_small_is_refused_before_it_gets_any_data() {
    let (kelp, _cluster) = start(&program(), "--shards 2 --nodes 1");
    for (shard, id) in [(0, 3), (1, 4)] {
        let peer = address(free_ports(3) + 1);
        let printed = kelp.succeeds(&format!("shard split {shard} {peer}"));
        let start = prepare_node(&kelp, &printed, id) + " --disk-free 1000000GiB";
        let log = kelp.check(&start, 5, "`kelp shard list` shows why").text();
        for unwanted in ["a node leads", "joins a shard", "malformed"] {
            assert!(!log.contains(unwanted), "{log}");
        }
        kelp.check(
            "shard list",
            0,
            &format!("the disk of node {id} is too small"),
        );
    }
}

#[tokio::test]
async fn commands_through_shard_0_change_and_repair_another_shard() {
    let (kelp, cluster) = start(&program(), "--shards 2 --nodes 2");
    kelp.check("shard list", 0, "8192-16383");
    let through = |cluster: &DevCluster, id| kelp.with_endpoints(&cluster.node(id).unwrap().client);
    through(&cluster, 3).succeeds("put foo kept");
    let metrics = Metrics::scrape(&cluster.node(3).unwrap().http)
        .await
        .unwrap();
    assert_eq!(
        metrics.count(r#"kelp_shard_slots{group="1",state="served"}"#),
        Some(8_192)
    );
    assert_eq!(
        metrics.count(r#"kelp_raft_members{group="1",role="voter"}"#),
        Some(2)
    );
    kelp.check("top --every 200ms --times 1 -o json", 0, r#""node":4"#);
    kelp.succeeds("doctor --out findings");
    assert!(kelp.path("findings/node4.metrics").exists());
    let add = format!("member add {}", address(free_ports(3) + 1));
    kelp.check(&add, 2, "--shard");
    kelp.check(&format!("{add} --shard 7"), 5, "no shard 7");
    kelp.check(&format!("{add} --shard 1"), 0, "node 5 may join");
    kelp.check("member list --shard 1", 0, "learner");
    kelp.succeeds("member remove 5");
    kelp.succeeds("dev node add --shard 1 --dir c");
    wait_for_output(&kelp, "status --shard 1", 0, "can lose 1 more").await;
    kelp.check("leader move 6", 0, "node 6 leads");

    let path = kelp.path("c/n3/data/CURRENT");
    let damaged = [fs::read(&path).unwrap()[0] ^ 1];
    let file = fs::File::options().write(true).open(path);
    file.unwrap().write_all(&damaged).unwrap();
    wait_until(async || cluster.node(3).unwrap().pid.is_none()).await;
    wait_for_output(
        &kelp,
        "status",
        1,
        "2 shards; shard 1 can lose 0 more: node 3 is down",
    )
    .await;
    kelp.succeeds("rebuild --dir c/n3/data");
    cluster.stop().unwrap();
    let (_, cluster) = start(&kelp, "");
    wait_for_output(&kelp, "status --shard 1", 0, "can lose 1 more").await;
    through(&cluster, 3).check("get foo", 0, "kept");

    cluster.kill(&[3, 4, 6]).await.unwrap();
    kelp.check("status", 2, "shard 1 has no quorum");
    wait_for_output(&kelp, "status --shard 0", 0, "2 of 2 nodes up").await;
}

#[tokio::test]
async fn an_added_node_gets_free_ports_for_cluster_mode_and_sentinel() {
    let first = free_ports(4);
    let ports = format!(
        "--resp-cluster-port {first} --resp-sentinel-port {}",
        first + 1
    );
    // Node 2 would get the Sentinel port of node 1 and this port, and node 3 this port.
    let _other_program = TcpListener::bind(address(first + 2)).unwrap();
    let (kelp, cluster) = start(&program(), &format!("--nodes 1 {ports}"));
    for id in [2, 3] {
        kelp.succeeds("dev node add --dir c");
        wait_for_output(&kelp, "status", 0, &format!("{id} of {id} nodes up")).await;
    }
    cluster.stop().unwrap();
    let (kelp, _cluster) = start(&kelp, &ports);
    wait_for_output(&kelp, "status", 0, "3 of 3 nodes up").await;
    for kept in [first, first + 1, first + 3] {
        assert_eq!(redis_line(&address(kept), "PING").unwrap(), "+PONG");
    }
}
