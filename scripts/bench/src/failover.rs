//! `cargo xtask bench failover`: write downtime after a leader failure or a leadership transfer.
//!
//! Three nodes run in network namespaces that the script creates. One client per follower starts a
//! write every 10 ms, without waiting for replies. Downtime is measured from the fault until a
//! write that started after it is acknowledged.

#![expect(
    clippy::disallowed_methods,
    reason = "the program of a harness reads the clock and starts processes"
)]
#![expect(
    clippy::print_stdout,
    reason = "the figures go to the person or script that asked"
)]

use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use clap::{Parser, ValueEnum};
use kelp_client::Client;
use rustix::process::{Pid, Signal};
use serde::Deserialize;
use tokio::sync::mpsc;
use tokio::time::{MissedTickBehavior, interval, sleep, timeout};

const NODES: u8 = 3;

/// Interval between the starts of two writes.
const PROBE_EVERY: Duration = Duration::from_millis(10);

/// A write that waits longer has failed.
const PROBE_TIME_MAX: Duration = Duration::from_secs(15);

/// Far longer than a cluster may take for anything here.
const TIMEOUT: Duration = Duration::from_mins(1);

/// Healthy period before the next fault.
const CALM: Duration = Duration::from_millis(700);

/// Measures write downtime after a leader fault. Needs the namespaces of `cargo xtask bench failover`.
#[derive(Parser)]
struct Arguments {
    /// Path of the `kelp` binary.
    #[arg(long)]
    kelp: PathBuf,
    /// Prefix of the namespace names; the node id is appended.
    #[arg(long)]
    namespaces: String,
    /// First three octets of the node addresses; the node id is the fourth.
    #[arg(long)]
    network: String,
    /// Number of times each fault is injected.
    #[arg(long, default_value_t = 50)]
    rounds: usize,
    /// Faults to inject, separated by commas; all by default.
    #[arg(long, value_delimiter = ',')]
    faults: Vec<Fault>,
}

/// A fault injected into the leader.
#[derive(Clone, Copy, Debug, ValueEnum)]
enum Fault {
    Kill,
    Halt,
    /// Drop packets from the other nodes to the leader.
    Deaf,
    /// Drop packets from the leader to the other nodes.
    Mute,
    /// Transfer leadership.
    Move,
    /// Stop the leader with SIGTERM.
    Stop,
}

impl Fault {
    const ALL: [Self; 6] = [
        Self::Kill,
        Self::Halt,
        Self::Deaf,
        Self::Mute,
        Self::Move,
        Self::Stop,
    ];

    fn about(self) -> &'static str {
        match self {
            Self::Kill => "killed (`SIGKILL`)",
            Self::Halt => "halted (`SIGSTOP`)",
            Self::Deaf => "hears no other node",
            Self::Mute => "is heard by no other node",
            Self::Move => "hands over (`kelp leader move`)",
            Self::Stop => "is stopped (`SIGTERM`)",
        }
    }
}

/// The part of a node's status that matters here.
#[derive(Deserialize)]
struct Report {
    leader: Option<u16>,
}

struct Cluster {
    arguments: Arguments,
    directory: PathBuf,
    processes: Vec<Child>,
    /// The running `kelp leader move` command.
    moving: Option<Child>,
}

#[tokio::main]
async fn main() -> Result<()> {
    let arguments = Arguments::parse();
    let rounds = arguments.rounds;
    let mut faults = arguments.faults.clone();
    if faults.is_empty() {
        faults = Fault::ALL.to_vec();
    }
    let temporary = tempfile::tempdir()?;
    let mut cluster = Cluster::start(arguments, temporary.path())?;
    println!("| the leader | times | median | 90 % | worst |\n|---|---:|---:|---:|---:|");
    for fault in faults {
        let mut times = Vec::with_capacity(rounds);
        for _ in 0..rounds {
            times.push(cluster.measure(fault).await?);
        }
        times.sort_unstable();
        let at = |permille: usize| times[(times.len() - 1) * permille / 1000].as_millis();
        println!(
            "| {} | {rounds} | {} ms | {} ms | {} ms |",
            fault.about(),
            at(500),
            at(900),
            at(1000)
        );
    }
    Ok(())
}

impl Cluster {
    fn start(arguments: Arguments, directory: &Path) -> Result<Self> {
        let mut cluster = Self {
            arguments,
            directory: directory.to_owned(),
            processes: Vec::new(),
            moving: None,
        };
        let authority = directory.join("ca");
        cluster.certs(&["init"], &authority)?;
        for node in 1..=NODES {
            let bundle = cluster.bundle(node);
            let bundle = bundle.to_str().context("a path in words")?;
            let issue = ["issue", "--node", &node.to_string(), "--out", bundle];
            cluster.certs(&issue, &authority)?;
        }
        for node in 1..=NODES {
            let process = cluster.launch(node)?;
            cluster.processes.push(process);
        }
        Ok(cluster)
    }

    fn certs(&self, arguments: &[&str], authority: &Path) -> Result<()> {
        let mut command = Command::new(&self.arguments.kelp);
        command.arg("certs").args(arguments);
        command.arg("--ca-dir").arg(authority);
        let output = command.output().context("kelp certs")?;
        ensure!(output.status.success(), "{command:?}: {output:?}");
        Ok(())
    }

    fn bundle(&self, node: u8) -> PathBuf {
        self.directory.join(format!("certs{node}"))
    }

    fn address(&self, node: u8, port: u16) -> String {
        format!("{}.{node}:{port}", self.arguments.network)
    }

    fn launch(&self, node: u8) -> Result<Child> {
        let members: Vec<String> = (1..=NODES).map(|node| self.address(node, 4801)).collect();
        let log = std::fs::File::options()
            .create(true)
            .append(true)
            .open(self.directory.join(format!("log{node}")))?;
        let mut command = Command::new("ip");
        // `ip` execs its command, so the child process is the node itself.
        command.args(["netns", "exec"]);
        command.arg(format!("{}{node}", self.arguments.namespaces));
        command.arg(&self.arguments.kelp).arg("start").arg("--dir");
        command.arg(self.directory.join(format!("data{node}")));
        command.arg("--certs").arg(self.bundle(node));
        command.args(["--insecure", "--join", &members.join(",")]);
        for (port, number) in [("--client", 4800), ("--peer", 4801), ("--http", 4802)] {
            command.args([port, &self.address(node, number)]);
        }
        command.stdin(Stdio::null()).stdout(Stdio::null());
        Ok(command.stderr(log).spawn()?)
    }

    fn client(&self, node: u8) -> Result<Client> {
        let builder = Client::builder().endpoints([self.address(node, 4800)]);
        Ok(builder.timeout(PROBE_TIME_MAX).build()?)
    }

    /// The leader, once all nodes serve and follow the same one.
    async fn settled(&self) -> Result<u8> {
        let settled = async {
            loop {
                if let Ok(Some(leader)) = self.agreed().await {
                    return leader;
                }
                sleep(PROBE_EVERY).await;
            }
        };
        let leader = timeout(TIMEOUT, settled).await;
        leader.with_context(|| format!("the cluster does not settle within {TIMEOUT:?}"))
    }

    async fn agreed(&self) -> Result<Option<u8>> {
        let mut leaders = Vec::new();
        for node in 1..=NODES {
            let client = self.client(node)?;
            client.put(format!("settled/{node}"), "").await?;
            let report: Report = serde_json::from_str(&client.status().await?)?;
            leaders.push(report.leader);
        }
        leaders.dedup();
        match leaders[..] {
            [Some(leader)] => Ok(Some(u8::try_from(leader)?)),
            _ => Ok(None),
        }
    }

    /// Injects a fault once and returns the write downtime.
    async fn measure(&mut self, fault: Fault) -> Result<Duration> {
        self.settled().await?;
        sleep(CALM).await;
        let leader = self.settled().await?;
        let (sender, mut acknowledged) = mpsc::unbounded_channel();
        let mut probes = Vec::new();
        for node in (1..=NODES).filter(|node| *node != leader) {
            let client = self.client(node)?;
            client.put("probe", "").await?;
            probes.push(tokio::spawn(probe(client, sender.clone())));
        }
        sleep(CALM).await;
        self.inject(leader, fault)?;
        let struck = Instant::now();
        let waited = async {
            while let Some((begun, answered)) = acknowledged.recv().await {
                if begun > struck {
                    return Some(answered - struck);
                }
            }
            None
        };
        let waited = timeout(TIMEOUT, waited).await;
        probes.iter().for_each(tokio::task::JoinHandle::abort);
        self.heal(leader, fault)?;
        let waited = waited.with_context(|| format!("no write within {TIMEOUT:?}: {fault:?}"))?;
        waited.context("the probes ended")
    }

    fn inject(&mut self, leader: u8, fault: Fault) -> Result<()> {
        match fault {
            Fault::Kill => {
                let process = &mut self.processes[usize::from(leader) - 1];
                process.kill()?;
                process.wait()?;
                Ok(())
            }
            Fault::Halt => self.signal(leader, Signal::STOP),
            Fault::Deaf | Fault::Mute => self.cut(leader, fault, "-A"),
            Fault::Move => {
                let mut command = Command::new(&self.arguments.kelp);
                command.args(["leader", "move", "--endpoints", &self.address(leader, 4800)]);
                self.moving = Some(command.stdout(Stdio::null()).spawn()?);
                Ok(())
            }
            Fault::Stop => self.signal(leader, Signal::TERM),
        }
    }

    fn heal(&mut self, leader: u8, fault: Fault) -> Result<()> {
        match fault {
            Fault::Kill | Fault::Stop => {
                self.processes[usize::from(leader) - 1].wait()?;
                self.processes[usize::from(leader) - 1] = self.launch(leader)?;
                Ok(())
            }
            Fault::Halt => self.signal(leader, Signal::CONT),
            Fault::Deaf | Fault::Mute => self.cut(leader, fault, "-D"),
            Fault::Move => {
                let moving = self.moving.take().context("nobody asked for a leader")?;
                let output = moving.wait_with_output()?;
                ensure!(output.status.success(), "`kelp leader move` failed");
                Ok(())
            }
        }
    }

    fn signal(&self, node: u8, signal: Signal) -> Result<()> {
        let id = self.processes[usize::from(node) - 1].id();
        let id = Pid::from_raw(i32::try_from(id)?).context("process id 0")?;
        Ok(rustix::process::kill_process(id, signal)?)
    }

    /// Adds or removes the iptables rules that isolate `node` in one direction.
    fn cut(&self, node: u8, fault: Fault, action: &str) -> Result<()> {
        let (chain, side) = match fault {
            Fault::Deaf => ("INPUT", "--source"),
            _ => ("OUTPUT", "--destination"),
        };
        for other in (1..=NODES).filter(|other| *other != node) {
            let address = format!("{}.{other}", self.arguments.network);
            let namespace = format!("{}{node}", self.arguments.namespaces);
            let rule = [action, chain, side, &address, "--jump", "DROP"];
            let status = Command::new("ip")
                .args(["netns", "exec", &namespace, "iptables"])
                .args(rule)
                .status()?;
            ensure!(status.success(), "iptables {rule:?}: {status}");
        }
        Ok(())
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        for process in &mut self.processes {
            // It may have ended already.
            let _ = process.kill();
            let _ = process.wait();
        }
    }
}

/// Starts writes at a fixed rate and reports when each started and was acknowledged.
async fn probe(client: Client, sender: mpsc::UnboundedSender<(Instant, Instant)>) {
    let mut beat = interval(PROBE_EVERY);
    beat.set_missed_tick_behavior(MissedTickBehavior::Burst);
    loop {
        beat.tick().await;
        let (client, sender) = (client.clone(), sender.clone());
        tokio::spawn(async move {
            let begun = Instant::now();
            if client.put("probe", "").await.is_ok() {
                // The receiver is dropped when the measurement ends.
                let _ = sender.send((begun, Instant::now()));
            }
        });
    }
}
