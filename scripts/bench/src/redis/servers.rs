//! Starts the processes of a side. They are killed on drop.

use std::fs::File;
use std::net::{Ipv4Addr, SocketAddr, TcpStream};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, bail};
use kelp_test_kit::{Process, free_address, free_ports, output, poll, redis_line};
use serde_json::Value;

use super::delay::Proxies;
use super::options::Setup;
use crate::cluster::empty_directory;
use crate::cpu;

/// Time for a server to answer or to become idle; both need far less.
const TIMEOUT: Duration = Duration::from_mins(1);
/// Servers are idle if they use no tick of processor time in it.
const IDLE_TIME: Duration = Duration::from_millis(30);

/// A node of Kelp must listen at the port that the others dial, but for the name `localhost` it may
/// use any loopback host. So behind a proxy on 127.0.0.1, it listens on this one.
const HOST_BEHIND_PROXY: Ipv4Addr = Ipv4Addr::new(127, 0, 0, 2);

/// One server, or three.
pub(super) struct Servers {
    directory: PathBuf,
    nodes: Vec<Node>,
    /// For Kelp, the program and the client ports by which the leader is found. On the other sides,
    /// the first node leads and takes all load.
    status: Option<(PathBuf, String)>,
    proxies: Option<Proxies>,
}

struct Node {
    /// Of its Redis port.
    address: SocketAddr,
    process: Process,
}

impl Servers {
    /// Has no nodes yet.
    pub(super) fn new(directory: &Path, setup: &Setup) -> Result<Self> {
        let has_delay = !setup.round_trip.is_zero();
        Ok(Self {
            directory: empty_directory(directory)?,
            nodes: Vec::new(),
            status: None,
            proxies: has_delay
                .then(|| Proxies::new(setup.round_trip))
                .transpose()?,
        })
    }

    /// `kelp dev` cannot put proxies between its nodes, so they are started one by one.
    pub(super) fn start_kelp(&mut self, program: &Path, setup: &Setup) -> Result<()> {
        let authority = self.directory.join("ca");
        let certs = |action| {
            let mut command = Command::new(program);
            command.args(["certs", action, "--ca-dir"]).arg(&authority);
            command
        };
        output(&mut certs("init"))?;
        // Those for clients, peers and HTTP follow each other.
        let first_ports: Vec<_> = (0..setup.node_count).map(|_| free_ports(3)).collect();
        let local = |port: u16| SocketAddr::from((Ipv4Addr::LOCALHOST, port));
        let list =
            |entry: fn(&u16) -> String| Vec::from_iter(first_ports.iter().map(entry)).join(",");
        // As in `kelp dev`, the nodes divide the cores.
        let cores = thread::available_parallelism()?.get() / setup.node_count;
        for (id, &port) in (1..).zip(&first_ports) {
            let bundle = self.directory.join(format!("certs{id}"));
            output(
                certs("issue")
                    .arg(format!("--node={id}"))
                    .arg("--out")
                    .arg(&bundle),
            )?;
            let (mut peer, resp) = (local(port + 1), free_address());
            if let Some(proxies) = &self.proxies {
                peer.set_ip(HOST_BEHIND_PROXY.into());
                proxies.add(local(port + 1), peer)?;
            }
            let mut command = Command::new(program);
            command.args(["start", "--certs"]).arg(bundle);
            command
                .arg("--dir")
                .arg(self.directory.join(format!("data{id}")));
            command.args([
                format!("--client={}", local(port)),
                format!("--peer={peer}"),
                format!("--http={}", local(port + 2)),
                format!("--resp={resp}"),
                format!("--join={}", list(|port| format!("localhost:{}", port + 1))),
                format!("--sync={}", setup.sync_mode),
                format!("--workers={}", cores.saturating_sub(1).max(1)),
            ]);
            self.start_node(&mut command, resp)?;
        }
        self.status = Some((program.to_owned(), list(|port| format!("127.0.0.1:{port}"))));
        let mut addresses = self.nodes.iter().map(|node| node.address);
        addresses.try_for_each(|address| self.wait_for_reply(address, "SET ready 1", "+OK"))
    }

    /// A primary and its replicas, each with an append-only file.
    pub(super) fn start_valkey(&mut self, program: &Path, setup: &Setup) -> Result<()> {
        for number in 1..=setup.node_count {
            let (address, mut command) = (free_address(), Command::new(program));
            command
                .args(["--bind", "127.0.0.1", "--port", &address.port().to_string()])
                .args(["--save", "", "--appendonly", "yes"])
                .args(["--appendfsync", &setup.sync_mode])
                .args(["--repl-diskless-sync-delay", "0"])
                // Without WAITAOF a replica can fall behind, and must not be dropped for that.
                .args(["--client-output-buffer-limit", "replica 0 0 0"])
                .arg("--dir")
                .arg(empty_directory(
                    &self.directory.join(format!("data{number}")),
                )?);
            if let Some(primary) = self.nodes.first() {
                let port = self.route_to(primary.address)?.port();
                command.args(["--replicaof", "127.0.0.1", &port.to_string()]);
            }
            self.start_node(&mut command, address)?;
        }
        let replica_count = setup.node_count - 1;
        let (wait, reply) = (
            format!("WAIT {replica_count} 100"),
            format!(":{replica_count}"),
        );
        self.wait_for_reply(self.nodes[0].address, &wait, &reply)
    }

    /// The processes of [`super::limit`], which are this program again.
    pub(super) fn start_limit(&mut self, setup: &Setup) -> Result<()> {
        // The leader starts last.
        for number in 1..=setup.node_count {
            let (address, mut command) = (free_address(), Command::new(std::env::current_exe()?));
            command.args(["limit", &address.to_string()]);
            command.arg(self.directory.join(format!("data{number}")));
            for follower in self.nodes.iter().filter(|_| number == setup.node_count) {
                command.arg(self.route_to(follower.address)?.to_string());
            }
            self.start_node(&mut command, address)?;
            poll("the limit listens", TIMEOUT, || {
                Ok(TcpStream::connect(address).is_ok())
            })?;
        }
        self.nodes.reverse();
        Ok(())
    }

    /// The addresses that take load. That of the present leader is the first.
    pub(super) fn addresses(&self) -> Result<Vec<SocketAddr>> {
        let Some((program, endpoints)) = &self.status else {
            return Ok(vec![self.nodes[0].address]);
        };
        let arguments = ["status", "--output", "json", "--endpoints", endpoints];
        // Its exit code also reports warnings, which do not matter here.
        let status = Command::new(program).args(arguments).output()?.stdout;
        let leader = serde_json::from_slice::<Value>(&status)?["leader"].as_u64();
        let leader = usize::try_from(leader.context("the cluster has no leader")?)?;
        let mut addresses = Vec::from_iter(self.nodes.iter().map(|node| node.address));
        addresses.rotate_left(leader - 1);
        Ok(addresses)
    }

    /// Waits for compactions or a rewrite of the append-only file, so that they count for the load
    /// that caused them and do not slow another side. Returns the processor time so far, of all
    /// nodes and of the one at `leader`.
    pub(super) fn cpu_when_idle(&self, leader: SocketAddr) -> Result<[Duration; 2]> {
        let read = || -> Result<[Duration; 2]> {
            let (mut of_all, mut of_leader) = (Duration::ZERO, Duration::ZERO);
            for node in &self.nodes {
                let used = cpu::with_children(node.process.id())?;
                of_all += used;
                if node.address == leader {
                    of_leader = used;
                }
            }
            Ok([of_all, of_leader])
        };
        let (begun, mut used) = (Instant::now(), read()?);
        while begun.elapsed() < TIMEOUT {
            thread::sleep(IDLE_TIME);
            if std::mem::replace(&mut used, read()?) == used {
                return Ok(used);
            }
        }
        bail!("the servers stay busy without load");
    }

    fn start_node(&mut self, command: &mut Command, address: SocketAddr) -> Result<()> {
        let log = File::create(self.directory.join(format!("{}.log", self.nodes.len() + 1)))?;
        command
            .stdin(Stdio::null())
            .stdout(log.try_clone()?)
            .stderr(log);
        let process = Process::start(command)?;
        self.nodes.push(Node { address, process });
        Ok(())
    }

    /// The address that another node dials to reach `target`.
    fn route_to(&self, target: SocketAddr) -> Result<SocketAddr> {
        let Some(proxies) = &self.proxies else {
            return Ok(target);
        };
        let entry = free_address();
        proxies.add(entry, target)?;
        Ok(entry)
    }

    fn wait_for_reply(&self, address: SocketAddr, command: &str, expected: &str) -> Result<()> {
        let what = format!(
            "{command} gives {expected}; see the logs in {}",
            self.directory.display()
        );
        poll(&what, TIMEOUT, || {
            let reply = redis_line(&address.to_string(), command);
            Ok(reply.is_ok_and(|reply| reply == expected))
        })
    }
}
