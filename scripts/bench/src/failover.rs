//! Write downtime after a leader failure or a leadership transfer.
//!
//! Three nodes run in network namespaces that `scripts/bench/failover` creates. One client per
//! follower starts a write every 10 ms, without waiting for replies. Downtime is measured from the
//! fault until a write that started after it is acknowledged.

use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use clap::{Args, ValueEnum};
use kelp_client::Client;
use kelp_test_kit::{Process, Signal, output, send_signal};
use tokio::sync::mpsc;
use tokio::time::{MissedTickBehavior, interval, sleep, timeout};

use crate::cluster;
use crate::statistics::Samples;
use crate::table::Table;

const NODES: u8 = 3;

/// Interval between the starts of two writes.
const PROBE_EVERY: Duration = Duration::from_millis(10);

/// A write that waits longer has failed.
const PROBE_TIME_MAX: Duration = Duration::from_secs(15);

/// Far longer than a cluster may take for anything here.
const TIMEOUT: Duration = Duration::from_mins(1);

/// Healthy period before the next fault.
const CALM: Duration = Duration::from_millis(700);

#[derive(Args)]
pub(crate) struct Options {
    /// Prefix of the namespace names; the node id is appended.
    #[arg(long)]
    namespaces: String,
    /// First three octets of the node addresses; the node id is the fourth.
    #[arg(long)]
    network: String,
    /// Number of times each fault is injected.
    #[arg(long, default_value_t = 50, value_parser = clap::value_parser!(u32).range(1..))]
    rounds: u32,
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

/// The nodes, killed on drop.
struct Cluster {
    program: PathBuf,
    options: Options,
    directory: PathBuf,
    processes: Vec<Process>,
    /// The running `kelp leader move` command.
    moving: Option<Process>,
}

#[tokio::main]
pub(crate) async fn run(program: &Path, options: Options) -> Result<()> {
    let rounds = options.rounds;
    let mut faults = options.faults.clone();
    if faults.is_empty() {
        faults = Fault::value_variants().to_vec();
    }
    let temporary = tempfile::tempdir()?;
    let mut cluster = Cluster::start(program, options, temporary.path())?;
    let mut table = Table::new(["the leader", "times", "median", "90 %", "worst"]);
    for fault in faults {
        let mut times = Vec::new();
        for _ in 0..rounds {
            // A run takes many minutes, so a failure must not lose the finished rows.
            let measured = cluster.measure(fault).await;
            times.push(measured.inspect_err(|_| print!("{table}"))?);
        }
        let times = Samples::in_milliseconds(times);
        let at = |percent| format!("{:.0} ms", times.percentile(percent));
        table.add([
            fault.about().to_owned(),
            rounds.to_string(),
            at(50),
            at(90),
            at(100),
        ]);
        eprintln!("{fault:?} is done");
    }
    print!("{table}");
    Ok(())
}

impl Cluster {
    fn start(program: &Path, options: Options, directory: &Path) -> Result<Self> {
        let mut cluster = Self {
            program: program.to_owned(),
            options,
            directory: directory.to_owned(),
            processes: Vec::new(),
            moving: None,
        };
        let ca = directory.join("ca");
        cluster.certs(&["init"], &ca)?;
        for node in 1..=NODES {
            let bundle = cluster.bundle(node);
            let bundle = bundle.to_str().context("a path in words")?;
            let issue = ["issue", "--node", &node.to_string(), "--out", bundle];
            cluster.certs(&issue, &ca)?;
        }
        for node in 1..=NODES {
            let process = cluster.launch(node)?;
            cluster.processes.push(process);
        }
        Ok(cluster)
    }

    fn certs(&self, arguments: &[&str], ca: &Path) -> Result<()> {
        let mut command = Command::new(&self.program);
        command.arg("certs").args(arguments);
        output(command.arg("--ca-dir").arg(ca)).map(drop)
    }

    fn bundle(&self, node: u8) -> PathBuf {
        self.directory.join(format!("certs{node}"))
    }

    fn address(&self, node: u8, port: u16) -> String {
        format!("{}.{node}:{port}", self.options.network)
    }

    fn launch(&self, node: u8) -> Result<Process> {
        let members: Vec<String> = (1..=NODES).map(|node| self.address(node, 4801)).collect();
        let log = std::fs::File::options()
            .create(true)
            .append(true)
            .open(self.directory.join(format!("log{node}")))?;
        let mut command = Command::new("ip");
        // `ip` execs its command, so the child process is the node itself.
        command.args(["netns", "exec"]);
        command.arg(format!("{}{node}", self.options.namespaces));
        command.arg(&self.program).arg("start").arg("--dir");
        command.arg(self.directory.join(format!("data{node}")));
        command.arg("--certs").arg(self.bundle(node));
        command.args(["--insecure", "--join", &members.join(",")]);
        for (port, number) in [("--client", 4800), ("--peer", 4801), ("--http", 4802)] {
            command.args([port, &self.address(node, number)]);
        }
        command.stdin(Stdio::null()).stdout(Stdio::null());
        Process::start(command.stderr(log))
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
            leaders.push(cluster::leader(&client).await?);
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
            Fault::Kill => self.processes[usize::from(leader) - 1]
                .end(Signal::KILL)
                .map(drop),
            Fault::Halt => self.signal(leader, Signal::STOP),
            Fault::Deaf | Fault::Mute => self.cut(leader, fault, "-A"),
            Fault::Move => {
                let mut command = Command::new(&self.program);
                command.args(["leader", "move", "--endpoints", &self.address(leader, 4800)]);
                self.moving = Some(Process::start(command.stdout(Stdio::null()))?);
                Ok(())
            }
            Fault::Stop => self.signal(leader, Signal::TERM),
        }
    }

    fn heal(&mut self, leader: u8, fault: Fault) -> Result<()> {
        match fault {
            Fault::Kill | Fault::Stop => {
                self.processes[usize::from(leader) - 1].child().wait()?;
                self.processes[usize::from(leader) - 1] = self.launch(leader)?;
                Ok(())
            }
            Fault::Halt => self.signal(leader, Signal::CONT),
            Fault::Deaf | Fault::Mute => self.cut(leader, fault, "-D"),
            Fault::Move => {
                let moving = self.moving.take().context("no transfer was started")?;
                ensure!(moving.finish()?.is_success(), "`kelp leader move` failed");
                Ok(())
            }
        }
    }

    fn signal(&self, node: u8, signal: Signal) -> Result<()> {
        send_signal(self.processes[usize::from(node) - 1].id(), signal)
    }

    /// Adds or removes the iptables rules that isolate `node` in one direction.
    fn cut(&self, node: u8, fault: Fault, action: &str) -> Result<()> {
        let (chain, side) = match fault {
            Fault::Deaf => ("INPUT", "--source"),
            _ => ("OUTPUT", "--destination"),
        };
        for other in (1..=NODES).filter(|other| *other != node) {
            let address = format!("{}.{other}", self.options.network);
            let namespace = format!("{}{node}", self.options.namespaces);
            let rule = [action, chain, side, &address, "--jump", "DROP"];
            let mut command = Command::new("ip");
            output(
                command
                    .args(["netns", "exec", &namespace, "iptables"])
                    .args(rule),
            )?;
        }
        Ok(())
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
