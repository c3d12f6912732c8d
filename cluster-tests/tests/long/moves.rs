//! All nodes of a cluster get other addresses, one after the other, while it serves clients that check names in
//! certificates: the steps of "Change all addresses" in docs/operations/members.md.

use kelp_test_kit::{Kelp, Process, Signal, free_ports, own_host, wait_until};

use crate::driver::program;

const NODES: [u8; 3] = [1, 2, 3];

fn host(network: u8, node: u8) -> String {
    own_host(30 + network * 10 + node)
}

/// The peer addresses of all nodes in one network.
fn peers(network: u8) -> String {
    NODES
        .map(|node| format!("{}:4801", host(network, node)))
        .join(",")
}

/// The flags that reach a node by TLS, as a client on another host has to.
fn reach(network: u8, node: u8) -> String {
    let host = host(network, node);
    format!("--endpoints {host}:4800 --ca app/ca.crt --cert app/client.crt --key app/client.key")
}

fn start(kelp: &Kelp, network: u8, node: u8, join: &str) -> Process {
    let own = host(network, node);
    kelp.spawn(&format!(
        "start --dir data{node} --certs certs{node} --log error,openraft=off \
         --client {own}:4800 --peer {own}:4801 --http {own}:4802 --join {join}"
    ))
}

fn certify(kelp: &Kelp, node: u8, hosts: &str) {
    let bundle = kelp.path(&format!("certs{node}"));
    if bundle.exists() {
        std::fs::remove_dir_all(&bundle).expect("the bundle can be replaced");
    }
    kelp.succeeds(&format!(
        "certs issue --ca-dir ca --node {node} {hosts} --out certs{node}"
    ));
}

/// Stops a node and waits until it has transferred leadership and closed its files.
fn stop(mut node: Process) {
    assert!(node.end(Signal::TERM).expect("it is our child").success());
}

async fn until_all_are_healthy(kelp: &Kelp, network: u8, node: u8) {
    let status = format!("status {}", reach(network, node));
    wait_until(async || kelp.run(&status).is_success()).await;
}

#[tokio::test]
async fn all_nodes_get_other_addresses_while_clients_are_served() {
    let kelp = program();
    kelp.succeeds("certs init --ca-dir ca");
    kelp.succeeds("certs issue --ca-dir ca --client app --out app");
    let mut nodes = Vec::new();
    for node in NODES {
        certify(&kelp, node, &format!("--host {}", host(0, node)));
        nodes.push(start(&kelp, 0, node, &peers(0)));
    }
    until_all_are_healthy(&kelp, 0, 1).await;
    kelp.succeeds(&format!("put kept value {}", reach(0, 1)));

    let mut moved = Vec::new();
    for (node, running) in NODES.into_iter().zip(nodes) {
        let hosts = format!("--host {} --host {}", host(0, node), host(1, node));
        certify(&kelp, node, &hosts);
        let join = format!("{},{}", peers(1), peers(0));
        stop(running);
        moved.push(start(&kelp, 1, node, &join));
        until_all_are_healthy(&kelp, 1, node).await;
        let read = kelp.succeeds(&format!("get kept {}", reach(1, node)));
        assert_eq!(read, "value\n", "node {node}");
    }

    let members = kelp.succeeds(&format!("member list -o json {}", reach(1, 1)));
    for node in NODES {
        let [old, new] = [0, 1].map(|network| format!("\"{}:4801\"", host(network, node)));
        assert!(members.contains(&new), "{members}");
        assert!(!members.contains(&old), "{members}");
    }
    for node in moved {
        stop(node);
    }
}

#[tokio::test]
async fn a_node_on_all_addresses_does_not_take_those_of_the_member_that_it_joins() {
    let (kelp, port) = (program(), free_ports(3));
    kelp.succeeds("certs init --ca-dir ca");
    for node in [1, 3] {
        certify(&kelp, node, &format!("--host {}", host(2, node)));
    }
    let first = format!("{}:4801", host(2, 1));
    let _first = start(&kelp, 2, 1, &first);
    let operator = kelp
        .with_endpoints(&format!("{}:4800", host(2, 1)))
        .with_long_timeout();
    // Node 2 has the same ports as node 3, so it cannot run on this machine.
    let [other, own] = [2, 3].map(|node| format!("{}:{}", host(2, node), port + 1));
    for peer in [&other, &own] {
        operator.succeeds(&format!("member add {peer}"));
    }
    let [client, peer, http] = [0, 1, 2].map(|next| format!("0.0.0.0:{}", port + next));
    let _third = kelp.spawn(&format!(
        "start --dir data3 --certs certs3 --log error --client {client} --peer {peer} --http {http} --join {other},{first}"
    ));
    wait_until(async || operator.run("leader move 3").is_success()).await;
    operator.check("member list", 0, &own);
}
