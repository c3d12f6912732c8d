//! An operator's ordinary mistakes and emergencies, with the real program.

mod backups;
mod certificates;
mod ports;

use std::fs;
use std::path::PathBuf;

use kelp_test_kit::Kelp;

use crate::cluster::{TestCluster, free_address};
use crate::terminal::{Terminal, program};

/// A working directory, and the addresses of a node on it.
struct Host {
    kelp: Kelp,
    client: String,
    peer: String,
    http: String,
    resp: String,
}

impl Host {
    fn new() -> Self {
        let [client, peer, http, resp] = [(); 4].map(|()| free_address().to_string());
        Self {
            kelp: program().with_long_timeout(),
            client,
            peer,
            http,
            resp,
        }
    }

    /// A host whose commands go to the first node of `cluster`.
    fn of(cluster: &TestCluster) -> Self {
        Self {
            client: cluster.nodes[0].member.client.clone(),
            ..Self::new()
        }
    }

    fn path(&self, name: &str) -> PathBuf {
        self.kelp.path(name)
    }

    /// Runs `kelp`, checks its exit code and a part of its output, and returns all of that.
    #[track_caller]
    fn check(&self, line: &str, exit: i32, says: &str) -> String {
        let kelp = self.kelp.with_endpoints(&self.client);
        kelp.check(line, exit, says).text()
    }

    #[track_caller]
    fn run(&self, line: &str) -> String {
        self.check(line, 0, "")
    }

    /// Creates the CA `name`, and the bundle `name`1 of its first node.
    fn certify(&self, name: &str, flags: &str) {
        self.run(&format!("certs init --ca-dir {name}"));
        self.run(&format!(
            "certs issue --ca-dir {name} --node 1 --out {name}1 {flags}"
        ));
    }

    /// Starts a cluster of one. Returns it with its log so far.
    fn start(&self, flags: &str, variables: &[(&str, &str)]) -> (Terminal, String) {
        let (client, peer, http) = (&self.client, &self.peer, &self.http);
        let line = format!(
            "start --client {client} --peer {peer} --http {http} --resp {} {flags} \
             --member id=1,peer={peer},client={client},http={http}",
            self.resp
        );
        let mut node = Terminal::start(self.kelp.with_variables(variables).command(&line));
        let log = node.until("node serves");
        (node, log)
    }
}

#[test]
fn a_misspelt_variable_is_refused_by_the_check_and_by_the_node() {
    let host = Host::new();
    host.certify("ca", "");
    for flags in ["--dir data --certs ca1", "--certs ca1"] {
        let kelp = host.kelp.with_variables(&[("KELP_DATA_DIR", "data")]);
        let messages = kelp.check(&format!("config check {flags}"), 2, "").errors;
        assert!(messages.contains("did you mean KELP_DIR?"), "{messages}");
    }
    let kelp = host.kelp.with_variables(&[("KELP_AUHT", "true")]);
    kelp.check(
        "start --dir data --certs ca1",
        2,
        "KELP_AUHT is not an option",
    );
}

#[test]
fn an_import_refuses_a_spreadsheet_and_counts_repeated_keys() {
    let cluster = TestCluster::start(1);
    let host = Host::of(&cluster);
    fs::write(host.path("in.tsv"), "a\t1\nb\t2\na\tC:\\temp\\new\n").unwrap();
    let text = host.check("import in.tsv", 2, "it has a Windows path");
    assert!(text.contains("nothing was written"), "{text}");
    let text = host.run("import in.tsv --format csv --no-header");
    assert!(text.contains("; 1 record repeated a key"), "{text}");
    assert_eq!(text.lines().count(), 1, "{text}");
    host.check("get a -o raw", 0, r"C:\temp\new");
    host.check("import in.tsv --no-header", 2, "needs --format csv");
}
