//! Certificates that expire, are replaced and are revoked in a running cluster.
//!
//! TLS has a clock of its own here, so that months pass while Raft keeps the real time.

mod ports;
mod replacement;

use std::fs;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use kelp_admin::certs::{Authority, Bundle, NodeRequest, describe};
use kelp_client::{Tls, TokioTransport, Transport as _};
use kelp_seams::{Clock, ManualClock, SystemClock, WallMillis};
use kelp_server::replica::features::KNOWN_FEATURES;
use kelp_server::security::tls::{CertificateFiles, TlsMaterial};
use kelp_state::{ClusterId, NodeId};
use kelp_test_kit::{Kelp, Metrics};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::runtime::Runtime;

use crate::cluster::{ClusterOptions, TestCluster, rng, runtime, wait_until};
use crate::terminal::program;

const CLUSTER: ClusterId = ClusterId::new([7; 16]);
const DAY: Duration = Duration::from_hours(24);

/// The certificate directories of a test, and their clock.
struct Files {
    /// Its folder holds the directories.
    program: Kelp,
    clock: Arc<ManualClock>,
    start: WallMillis,
}

impl Files {
    fn new() -> Self {
        let files = Self {
            program: program(),
            clock: Arc::new(ManualClock::new()),
            start: SystemClock::new().wall(),
        };
        files.set_day(0);
        files
    }

    fn set_day(&self, day: u64) {
        self.clock
            .set_wall(WallMillis::new(self.start.get() + day * 86_400_000));
    }

    fn path(&self, name: &str) -> PathBuf {
        self.program.path(name)
    }

    fn authority(&self, name: &str, days: u32) -> Authority {
        let authority = Authority::generate_for(CLUSTER, days * DAY, &*self.clock, &rng()).unwrap();
        authority.write(&self.path(name)).unwrap();
        authority
    }

    fn issue_node(&self, authority: &Authority, node: u16, days: u32) {
        let request = NodeRequest {
            lifetime: days * DAY,
            ..NodeRequest::local(NodeId::new(node))
        };
        let bundle = authority.issue_node(&request, &*self.clock, &rng());
        self.install(&format!("n{node}"), &bundle.unwrap());
    }

    fn issue_nodes(&self, authority: &Authority, days: u32) {
        (1..=3).for_each(|node| self.issue_node(authority, node, days));
    }

    fn issue_client(&self, authority: &Authority, name: &str, days: u32) {
        let bundle = authority.issue_client(name, days * DAY, &*self.clock, &rng());
        self.install(name, &bundle.unwrap());
    }

    /// Moves the files into place one by one, as an operator does.
    fn install(&self, name: &str, bundle: &Bundle) {
        bundle.write(&self.path("issued")).unwrap();
        fs::create_dir_all(self.path(name)).unwrap();
        let files = fs::read_dir(self.path("issued")).unwrap();
        for file in files.map(Result::unwrap) {
            fs::rename(file.path(), self.path(name).join(file.file_name())).unwrap();
        }
    }

    fn tls(&self, name: &str) -> Tls {
        Tls::from_directory_with_clock(self.path(name), self.clock.clone()).unwrap()
    }
}

/// Three nodes that follow the directories `n1` to `n3`.
struct Certified {
    cluster: TestCluster,
    options: Vec<CertificateFiles>,
    files: Files,
    runtime: Runtime,
}

impl Certified {
    fn start(files: Files, configure: impl Fn(u16, &mut CertificateFiles, &Files)) -> Self {
        let options = (1..=3).map(|node| {
            let mut options = CertificateFiles::new(files.path(&format!("n{node}")));
            configure(node, &mut options, &files);
            options
        });
        let options: Vec<_> = options.collect();
        let open = |options| TlsMaterial::open(options, files.clock.clone()).unwrap();
        let materials = options.iter().cloned().map(open).collect();
        let cluster = TestCluster::start_certified(3, ClusterOptions::default(), materials);
        cluster.wait_for_leader();
        let nodes = Self {
            cluster,
            options,
            files,
            runtime: runtime(),
        };
        let raised = format!("feature_version{{group=\"0\"}} {}", KNOWN_FEATURES.newest);
        (0..3).for_each(|at| nodes.wait_for_metric(at, &raised));
        nodes
    }

    /// Nodes whose certificates come from the CA `name`, all for 100 days.
    fn with_authority(name: &str) -> (Authority, Self) {
        let files = Files::new();
        let authority = files.authority(name, 100);
        files.issue_nodes(&authority, 100);
        (authority, Self::start(files, |_, _, _| {}))
    }

    /// Restarts a follower from its files and its data, so that it needs new peer connections.
    fn restart_follower(&mut self) {
        let at = (self.cluster.wait_for_leader() + 1) % 3;
        self.cluster.stop(at);
        let material = TlsMaterial::open(self.options[at].clone(), self.files.clock.clone());
        self.cluster.materials[at] = material.unwrap();
        self.cluster.start_node(at);
        self.cluster.wait_for_leader();
    }

    /// Does what SIGHUP does, and waits until the node presents the certificate in its files.
    fn reload(&self, at: usize) {
        let material = &self.cluster.materials[at];
        let serial = describe(&self.options[at].certs.join("node.crt"))
            .unwrap()
            .serial;
        material.request_reload();
        wait_until(|| material.summary().serial == serial);
    }

    fn wait_for_metric(&self, at: usize, line: &str) {
        let http = &self.cluster.nodes[at].member.http;
        wait_until(|| Metrics::scrape_blocking(http).is_ok_and(|metrics| metrics.0.contains(line)));
    }

    /// Runs `kelp` against the first node, checks its exit code and a part of its output, and
    /// returns all of that.
    fn check(&self, line: &str, code: i32, part: &str) -> String {
        let endpoint = &self.cluster.nodes[0].member.client;
        let kelp = self.files.program.with_endpoints(endpoint);
        kelp.check(line, code, part).text()
    }

    fn kelp(&self, line: &str) -> String {
        self.check(line, 0, "")
    }

    fn trust(&self, file: &str) {
        self.kelp(&format!("certs trust {file}"));
    }

    fn refuses(&self, line: &str, reason: &str) {
        self.check(line, 5, reason);
    }
}
