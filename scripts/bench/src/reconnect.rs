//! `cargo xtask bench reconnect`: how long Redis clients with passwords need after their node is killed.
//!
//! All clients are connected to the leader of three nodes. When it is killed, they all connect to the
//! same other node, which has seen none of their passwords, log in and write a key.

#![expect(
    clippy::disallowed_methods,
    reason = "the program of a harness opens sockets and reads /proc"
)]
#![expect(
    clippy::print_stdout,
    reason = "the figures go to the person or script that asked"
)]

use std::collections::BTreeMap;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use clap::Parser;
use futures_util::future::join_all;
use kelp_client::{Client, RequestOptions};
use kelp_cluster_tests::{ClusterNode, DevCluster, until};
use kelp_server::administration::{AccessRequest, Changed};
use kelp_server::status_report::StatusReport;
use rustix::process::{Resource, getrlimit, setrlimit};
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::{TcpSocket, TcpStream};
use tokio::time::{Instant, sleep, timeout};

/// A client's pause after a failed attempt, as in common libraries.
const RETRY_PAUSE: Duration = Duration::from_millis(50);

/// Far longer than all clients may take.
const TIMEOUT: Duration = Duration::from_mins(5);

/// Measures how long Redis clients take to log in again after the leader is killed.
#[derive(Parser)]
struct Arguments {
    /// Path of the `kelp` binary.
    #[arg(long)]
    kelp: PathBuf,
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
async fn main() -> Result<()> {
    let arguments = Arguments::parse();
    let mut limit = getrlimit(Resource::Nofile);
    limit.current = limit.maximum;
    setrlimit(Resource::Nofile, limit).context("cannot raise the limit of open files")?;
    let folder = tempfile::tempdir()?;
    let cluster = DevCluster::start(&arguments.kelp, &folder.path().join("cluster"))?;
    let measured = timeout(TIMEOUT, measure(&arguments, &cluster)).await;
    measured.context("the clients are not served")??;
    cluster.stop()
}

async fn measure(arguments: &Arguments, cluster: &DevCluster) -> Result<()> {
    let admin = Client::builder().endpoints([cluster.node(1)?.client]);
    let admin = admin.timeout(TIMEOUT).build()?;
    let logins = add_users(arguments, &admin).await?;
    let report = StatusReport::decode(admin.status().await?.as_bytes())?;
    let leader = cluster.node(report.leader.context("there is no leader")?)?;
    let other = cluster.node(leader.id % 3 + 1)?;
    change(&admin, &AccessRequest::SetAuth { on: true }).await?;

    let (first, second) = (redis_address(&leader)?, redis_address(&other)?);
    let hosts = (1..=arguments.hosts).cycle();
    let clients = (0..arguments.clients).zip(hosts.zip(logins.iter().cycle()));
    let connected = clients.map(|(_, (host, login))| {
        let mut client = RedisClient {
            host: Ipv4Addr::new(127, 0, 0, host),
            login: login.clone(),
            failures: Vec::new(),
        };
        tokio::spawn(async move { (client.connect(first).await, client) })
    });
    let mut moving = Vec::new();
    for connected in join_all(connected).await {
        let (connection, client) = connected?;
        moving.push(tokio::spawn(client.fail_over(connection, second)));
    }
    let memory_before = resident_memory(&other)?;
    let killed = Instant::now();
    cluster.kill(&[leader.id]).await?;
    let moved: Vec<_> = join_all(moving)
        .await
        .into_iter()
        .collect::<Result<_, _>>()?;

    let mut times: Vec<_> = moved.iter().map(|(_, at, _)| *at - killed).collect();
    times.sort_unstable();
    let at = |permille: usize| times[(times.len() - 1) * permille / 1000].as_millis();
    println!(
        "{} clients of {} users are served: the first after {} ms, half after {} ms, all after {} ms",
        arguments.clients,
        arguments.users,
        at(0),
        at(500),
        at(1000)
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
async fn add_users(arguments: &Arguments, admin: &Client) -> Result<Vec<String>> {
    let mut logins = Vec::new();
    for number in 0..arguments.users {
        let (name, chosen) = (format!("user{number}"), format!("password{number}"));
        let mut rules = ["on", "~*", "+@all"].map(str::to_owned).to_vec();
        // Authentication cannot be turned on without an administrator.
        rules.extend((number == 0).then(|| "+@admin".to_owned()));
        rules.extend((!arguments.generated).then(|| format!(">{chosen}")));
        let request = AccessRequest::SetUser {
            name: name.clone(),
            rules,
            exists: None,
            generate_password: arguments.generated,
        };
        // Users need a feature version, which a new cluster raises by itself.
        let changed = until(async || change(admin, &request).await.ok()).await;
        let password = changed.password.unwrap_or(chosen);
        logins.push(format!("AUTH {name} {password}\r\n"));
    }
    Ok(logins)
}

async fn change(admin: &Client, request: &AccessRequest) -> Result<Changed> {
    let options = RequestOptions::default();
    let reply = admin.change_members(&request.encode(), &options).await?;
    Ok(serde_json::from_str(&reply)?)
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
