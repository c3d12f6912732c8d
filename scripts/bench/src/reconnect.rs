//! How long Redis clients with passwords need after their node is killed.
//!
//! All clients are connected to the leader of three nodes. When it is killed, they all connect to the
//! same other node, which has seen none of their passwords, log in and write a key.

use std::collections::BTreeMap;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::Path;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use clap::Args;
use kelp_client::Client;
use kelp_test_kit::{ClusterNode, DevCluster, Run, output, poll};
use rustix::process::{Resource, getrlimit, setrlimit};
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::{TcpSocket, TcpStream};
use tokio::time::{Instant, sleep, timeout};

use crate::cluster;
use crate::statistics::Samples;

/// A client's pause after a failed attempt, as in common libraries.
const RETRY_PAUSE: Duration = Duration::from_millis(50);

/// Far longer than all clients may take.
const TIMEOUT: Duration = Duration::from_mins(5);

#[derive(Args)]
pub(crate) struct Options {
    /// Number of Redis connections.
    #[arg(long, default_value_t = 5_000, value_parser = clap::value_parser!(u32).range(1..))]
    clients: u32,
    /// Number of users, each with its own password.
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..))]
    users: u32,
    /// Number of loopback addresses from which the clients connect.
    #[arg(long, default_value_t = 100, value_parser = clap::value_parser!(u8).range(1..255))]
    hosts: u8,
    /// Let Kelp generate the passwords, so that they need no slow hash.
    #[arg(long)]
    generated: bool,
}

/// One Redis client.
struct RedisClient {
    host: Ipv4Addr,
    /// AUTH with its user and password.
    login: String,
    /// Why its attempts have failed.
    failures: Vec<String>,
}

type Connection = BufReader<TcpStream>;

#[tokio::main(flavor = "current_thread")]
pub(crate) async fn run(program: &Path, options: &Options) -> Result<()> {
    let mut limit = getrlimit(Resource::Nofile);
    limit.current = limit.maximum;
    setrlimit(Resource::Nofile, limit).context("cannot raise the limit of open files")?;
    let folder = tempfile::tempdir()?;
    let cluster = DevCluster::start(program, &folder.path().join("cluster"))?;
    let measured = timeout(TIMEOUT, measure(options, &cluster)).await;
    measured.context("the clients are not served")??;
    cluster.stop()
}

async fn measure(options: &Options, cluster: &DevCluster) -> Result<()> {
    let admin = Client::builder().endpoints([cluster.node(1)?.client]);
    let admin = admin.timeout(TIMEOUT).build()?;
    let logins = add_users(options, cluster)?;
    let leader = cluster::leader(&admin).await?;
    let leader = cluster.node(leader.context("there is no leader")?)?;
    let other = cluster.node(leader.id % 3 + 1)?;
    output(&mut cluster.command(&["auth", "enable"])?)?;

    let (first, second) = (redis_address(&leader)?, redis_address(&other)?);
    let hosts = (1..=options.hosts).cycle();
    let clients = (0..options.clients).zip(hosts.zip(logins.iter().cycle()));
    let connected = clients.map(|(_, (host, login))| {
        let mut client = RedisClient {
            host: Ipv4Addr::new(127, 0, 0, host),
            login: login.clone(),
            failures: Vec::new(),
        };
        tokio::spawn(async move { (client.connect(first).await, client) })
    });
    let mut moving = Vec::new();
    // Collected first, so that all clients connect at once.
    for connected in connected.collect::<Vec<_>>() {
        let (connection, client) = connected.await?;
        moving.push(tokio::spawn(client.fail_over(connection, second)));
    }
    let memory_before = resident_memory(&other)?;
    let killed = Instant::now();
    cluster.kill(&[leader.id]).await?;
    let mut moved = Vec::new();
    for client in moving {
        moved.push(client.await?);
    }

    let times = Samples::in_milliseconds(moved.iter().map(|(_, at, _)| *at - killed));
    println!(
        "{} clients of {} users are served: the first after {:.0} ms, half after {:.0} ms, all after {:.0} ms",
        options.clients,
        options.users,
        times.percentile(0),
        times.median(),
        times.percentile(100)
    );
    let memory = resident_memory(&other)?;
    println!("memory of their new node: {memory_before} before, {memory} after");
    let mut failures = BTreeMap::<_, usize>::new();
    for failure in moved.iter().flat_map(|(_, _, failures)| failures) {
        *failures.entry(failure).or_default() += 1;
    }
    for (failure, count) in failures {
        println!("{count} attempts failed: {failure}");
    }
    Ok(())
}

/// Adds the users, and returns the AUTH command of each.
fn add_users(options: &Options, cluster: &DevCluster) -> Result<Vec<String>> {
    // Users need a feature version, which a new cluster raises by itself.
    poll("the cluster accepts users", TIMEOUT, || {
        // Authentication cannot be turned on without an administrator.
        let mut command = cluster.command(&["user", "add", "ann", "--role", "admin"])?;
        Ok(Run::of(&mut command, b"")?.is_success())
    })?;
    let mut logins = Vec::new();
    for number in 0..options.users {
        let (name, chosen) = (format!("user{number}"), format!("password{number}"));
        let mut command = cluster.command(&["user", "add", &name, "--rules", "on ~* +@all"])?;
        if !options.generated {
            command.args(["--new-password-file", "-"]);
        }
        let added = Run::of(&mut command, chosen.as_bytes())?;
        ensure!(added.is_success(), "{command:?}: {}", added.text());
        let password = if options.generated {
            added.output.trim()
        } else {
            &chosen
        };
        logins.push(format!("AUTH {name} {password}\r\n"));
    }
    Ok(logins)
}

fn redis_address(node: &ClusterNode) -> Result<SocketAddr> {
    Ok(node.resp.as_ref().context("no Redis port")?.parse()?)
}

fn resident_memory(node: &ClusterNode) -> Result<String> {
    let pid = node.pid.context("the node is down")?;
    let status = std::fs::read_to_string(format!("/proc/{pid}/status"))?;
    let line = status.lines().find_map(|line| line.strip_prefix("VmRSS:"));
    Ok(line.context("no VmRSS")?.trim().to_owned())
}

impl RedisClient {
    /// Waits until `old` ends, then connects to `address`. Also returns when it was served there.
    async fn fail_over(
        mut self,
        mut old: Connection,
        address: SocketAddr,
    ) -> (Connection, Instant, Vec<String>) {
        // A close and a reset mean the same here.
        let _ = old.fill_buf().await;
        drop(old);
        self.failures.clear();
        (self.connect(address).await, Instant::now(), self.failures)
    }

    /// Tries until it has logged in and written a key.
    async fn connect(&mut self, address: SocketAddr) -> Connection {
        loop {
            match self.try_once(address).await {
                Ok(connection) => return connection,
                Err(error) => self.failures.push(error.to_string()),
            }
            sleep(RETRY_PAUSE).await;
        }
    }

    async fn try_once(&self, address: SocketAddr) -> Result<Connection> {
        let socket = TcpSocket::new_v4()?;
        socket.bind((self.host, 0).into())?;
        let mut connection = BufReader::with_capacity(256, socket.connect(address).await?);
        for command in [self.login.as_str(), "SET key value\r\n"] {
            connection.write_all(command.as_bytes()).await?;
            let mut reply = String::new();
            connection.read_line(&mut reply).await?;
            ensure!(reply == "+OK\r\n", "the reply is {reply:?}");
        }
        Ok(connection)
    }
}
