//! All nodes of a cluster get other addresses, one after the other, while it serves clients that check names in
//! certificates: the steps of "Change all addresses" in docs/operations/members.md.
#![expect(
    clippy::disallowed_methods,
    reason = "this test starts programs and replaces their files"
)]

use std::path::PathBuf;
use std::process::Stdio;

use kelp_cluster_tests::{kelp_program, until};
use tokio::process::{Child, Command};

const NODES: [u16; 3] = [1, 2, 3];

/// A host of this machine that no other test uses, so that all ports are free there.
fn host(network: u16, node: u16) -> String {
    let [.., high, low] = std::process::id().to_be_bytes();
    format!("127.{}.{high}.{low}", 30 + network * 10 + node)
}

/// The peer addresses of all nodes in one network.
fn peers(network: u16) -> String {
    NODES
        .map(|node| format!("{}:4801", host(network, node)))
        .join(",")
}

struct Site {
    program: PathBuf,
    folder: PathBuf,
}

impl Site {
    fn command(&self, line: &str) -> Command {
        let mut command = Command::new(&self.program);
        command
            .args(line.split_whitespace())
            .current_dir(&self.folder)
            .stdin(Stdio::null())
            .kill_on_drop(true);
        command
    }

    async fn run(&self, line: &str) -> Result<String, String> {
        let output = self.command(line).output().await;
        let output = output.expect("the program starts");
        let said = |bytes: Vec<u8>| String::from_utf8(bytes).expect("it speaks in UTF-8");
        if output.status.success() {
            Ok(said(output.stdout))
        } else {
            Err(said(output.stderr))
        }
    }

    async fn does(&self, line: &str) -> String {
        let done = self.run(line).await;
        done.unwrap_or_else(|error| panic!("kelp {line}: {error}"))
    }

    /// Asks the node of one network by TLS, as a client on another host has to.
    async fn asks(&self, network: u16, node: u16, line: &str) -> Result<String, String> {
        let endpoint = format!("{}:4800", host(network, node));
        self.run(&format!(
            "{line} --endpoints {endpoint} --timeout 5s \
             --ca app/ca.crt --cert app/client.crt --key app/client.key"
        ))
        .await
    }

    fn start(&self, network: u16, node: u16, join: &str) -> Child {
        let own = host(network, node);
        let line = format!(
            "start --dir data{node} --certs certs{node} --log error,openraft=off \
             --client {own}:4800 --peer {own}:4801 --http {own}:4802 --join {join}"
        );
        let mut command = self.command(&line);
        command.spawn().expect("the program starts")
    }

    async fn certify(&self, node: u16, hosts: &str) {
        let bundle = self.folder.join(format!("certs{node}"));
        if bundle.exists() {
            std::fs::remove_dir_all(&bundle).expect("the bundle can be replaced");
        }
        let line = format!("certs issue --ca-dir ca --node {node} {hosts} --out certs{node}");
        self.does(&line).await;
    }
}

/// Stops a node and waits until it has transferred leadership and closed its files.
async fn stop(mut node: Child) {
    let pid = node.id().and_then(|id| i32::try_from(id).ok());
    let pid = pid.and_then(rustix::process::Pid::from_raw);
    rustix::process::kill_process(pid.expect("it runs"), rustix::process::Signal::TERM)
        .expect("it can be asked");
    assert!(node.wait().await.expect("it ends").success());
}

async fn until_all_are_healthy(site: &Site, network: u16, node: u16) {
    until(async || site.asks(network, node, "status").await.ok()).await;
}

#[tokio::test]
async fn all_nodes_get_other_addresses_while_clients_are_served() {
    let directory = tempfile::tempdir().unwrap();
    let site = Site {
        program: kelp_program().unwrap(),
        folder: directory.path().to_owned(),
    };
    site.does("certs init --ca-dir ca").await;
    site.does("certs issue --ca-dir ca --client app --out app")
        .await;
    let mut nodes = Vec::new();
    for node in NODES {
        site.certify(node, &format!("--host {}", host(0, node)))
            .await;
        nodes.push(site.start(0, node, &peers(0)));
    }
    until_all_are_healthy(&site, 0, 1).await;
    site.asks(0, 1, "put kept value").await.unwrap();

    let mut moved = Vec::new();
    for (node, running) in NODES.into_iter().zip(nodes) {
        let hosts = format!("--host {} --host {}", host(0, node), host(1, node));
        site.certify(node, &hosts).await;
        let join = format!("{},{}", peers(1), peers(0));
        stop(running).await;
        moved.push(site.start(1, node, &join));
        until_all_are_healthy(&site, 1, node).await;
        let read = site.asks(1, node, "get kept").await;
        assert_eq!(read.as_deref(), Ok("value\n"), "node {node}");
    }

    let members = site.asks(1, 1, "member list -o json").await.unwrap();
    for node in NODES {
        let [old, new] = [0, 1].map(|network| format!("\"{}:4801\"", host(network, node)));
        assert!(members.contains(&new), "{members}");
        assert!(!members.contains(&old), "{members}");
    }
    for node in moved {
        stop(node).await;
    }
}
