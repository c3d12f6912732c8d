//! Three etcd nodes on this machine, with etcd's own defaults.

use std::path::Path;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, bail};
use kelp_test_kit::{Process, free_address};

use super::Cluster;
use super::load::{self, Load, Outcome};
use super::mix::Mix;

/// From the start of the first process to the first put; etcd needs one or two seconds.
const START_TIMEOUT: Duration = Duration::from_secs(30);

/// The running nodes.
pub(crate) struct Etcd {
    nodes: Vec<Process>,
    endpoints: Vec<String>,
}

impl Etcd {
    /// Starts three nodes with data under `directory` and waits until each accepts a put.
    pub(crate) fn start(directory: &Path) -> Result<Self> {
        let addresses: [String; 6] = std::array::from_fn(|_| free_address().to_string());
        let (clients, peers) = addresses.split_at(3);
        let cluster: Vec<String> = peers
            .iter()
            .enumerate()
            .map(|(node, peer)| format!("n{node}=http://{peer}"))
            .collect();
        let mut nodes = Vec::new();
        for (node, (client, peer)) in clients.iter().zip(peers).enumerate() {
            let name = format!("n{node}");
            let log = std::fs::File::create(directory.join(format!("{name}.log")))?;
            let mut command = Command::new("etcd");
            command
                .args(["--name", &name, "--initial-cluster", &cluster.join(",")])
                .args(["--initial-cluster-state", "new"])
                .args(["--log-level", "warn", "--logger", "zap"])
                .arg("--data-dir")
                .arg(directory.join(&name))
                .args(["--listen-client-urls", &format!("http://{client}")])
                .args(["--advertise-client-urls", &format!("http://{client}")])
                .args(["--listen-peer-urls", &format!("http://{peer}")])
                .args(["--initial-advertise-peer-urls", &format!("http://{peer}")])
                .stdin(Stdio::null())
                .stdout(Stdio::null())
                .stderr(log);
            let process = Process::start(&mut command);
            nodes.push(process.context("etcd comes with Debian's package etcd-server")?);
        }
        let etcd = Self {
            nodes,
            endpoints: clients.to_vec(),
        };
        etcd.wait_until_up()?;
        Ok(etcd)
    }

    fn wait_until_up(&self) -> Result<()> {
        let start = Instant::now();
        let probe = Load {
            mix: Mix::Writes,
            uses_redis_port: false,
            connections: self.endpoints.len(),
            outstanding: self.endpoints.len(),
            value_bytes: 1,
            keys: 1,
            duration: Duration::from_millis(100),
        };
        loop {
            match load::run(&self.endpoints, &probe) {
                Ok(_) => return Ok(()),
                Err(error) if start.elapsed() > START_TIMEOUT => {
                    bail!(error.context("etcd does not take puts"))
                }
                Err(_) => std::thread::sleep(Duration::from_millis(100)),
            }
        }
    }
}

impl Cluster for Etcd {
    fn process_ids(&self) -> Result<Vec<u32>> {
        Ok(self.nodes.iter().map(Process::id).collect())
    }

    fn load(&self, load: &Load, fill: bool) -> Result<Outcome> {
        if fill {
            load::fill(&self.endpoints, load)?;
        }
        load::run(&self.endpoints, load)
    }
}
