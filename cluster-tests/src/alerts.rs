//! Alert faults that involve the process or its certificates, and so need real nodes. Samples are
//! taken back to back, but the alert rules see them five seconds apart.

mod certificates;
mod logins;
pub mod program;
mod slow_apply;

use std::io::{Read as _, Write as _};
use std::net::TcpStream;
use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant, SystemTime};

use anyhow::{Context as _, Result, ensure};
use rustix::process::{Pid, Resource, Rlimit, prlimit};

use crate::DevCluster;
use crate::sim::alerts::Sampled;

/// Injects the fault and returns the sampled metrics.
pub type RealCause = fn(&Path) -> Result<Sampled>;

/// The faults that need real nodes, by alert name.
pub const CAUSES: &[(&str, RealCause)] = &[
    ("KelpNodeRestarts", restarts),
    ("KelpSlowSync", slow_syncs),
    ("KelpSlowApply", slow_apply::paused_scripts),
    ("KelpDescriptors", descriptors),
    ("KelpMemoryShort", huge_reply),
    ("KelpClientsRefused", refused_clients),
    ("KelpLoginsRefused", logins::wrong_passwords),
    ("KelpClusterOpen", logins::open_to_other_hosts),
    ("KelpBackupOld", old_backup),
    ("KelpCertificateExpires", |program| certificate(program, 10)),
    ("KelpCertificateExpiresNow", |program| {
        certificate(program, 1)
    }),
    ("KelpCaExpires", certificates::expiring_ca),
    ("KelpPortCertificateExpires", certificates::expiring_ports),
    ("KelpCertificateFilesRefused", certificates::damaged_files),
];

/// The nominal time between two samples.
const INTERVAL: Duration = Duration::from_secs(5);

/// Samples before the fault.
const HEALTHY_SAMPLES: usize = 12;

/// Timestamp series that rules compare with the current time, which starts at 0 in rule tests.
const TIMES: [&str; 4] = [
    "kelp_node_tls_expiry_timestamp_seconds{certificate=\"cluster_ca\"} ",
    "kelp_node_tls_expiry_timestamp_seconds{certificate=\"client_ports\"} ",
    "kelp_node_certificate_expiry_timestamp_seconds ",
    "kelp_node_last_backup_timestamp_seconds ",
];

const DAY: Duration = Duration::from_hours(24);

fn restarts(program: &Path) -> Result<Sampled> {
    let folder = tempfile::tempdir()?;
    let cluster = DevCluster::start(program, &folder.path().join("cluster"))?;
    let mut sampled = Sampled::new(INTERVAL);
    sample(&cluster, &mut sampled, HEALTHY_SAMPLES)?;
    sampled.fault_after = sampled.count;
    for _ in 0..4 {
        for action in ["kill", "start"] {
            let mut command = Command::new(program);
            command.args(["dev", "node", action, "1", "--dir"]);
            let done = command.arg(folder.path().join("cluster")).status()?;
            ensure!(done.success(), "kelp dev node {action} 1: {done}");
        }
        wait_until_all_answer(&cluster)?;
        sample(&cluster, &mut sampled, 2)?;
        // The process start time has a resolution of one second.
        std::thread::sleep(Duration::from_secs(1));
    }
    cluster.stop()?;
    Ok(sampled.finished())
}

/// C source that delays every sync. `cc` is available because it is also the linker.
const SLOW_SYNC: &str = "#include <unistd.h>\n#include <sys/syscall.h>\n\
    int fdatasync(int file) { usleep(200000); return syscall(SYS_fdatasync, file); }\n";

/// Needs real nodes: a simulated sync is delayed after the call, where no metric measures it.
fn slow_syncs(program: &Path) -> Result<Sampled> {
    let folder = tempfile::tempdir()?;
    let directory = folder.path().join("cluster");
    let mut sampled = Sampled::new(INTERVAL);
    let cluster = DevCluster::start(program, &directory)?;
    written(program, &cluster, &mut sampled, HEALTHY_SAMPLES)?;
    sampled.fault_after = sampled.count;
    cluster.stop()?;
    let (source, library) = (folder.path().join("slow.c"), folder.path().join("slow.so"));
    std::fs::write(&source, SLOW_SYNC)?;
    let mut compile = Command::new("cc");
    compile
        .args(["-shared", "-fPIC", "-o"])
        .arg(&library)
        .arg(&source);
    let compiled = compile.status().context("no C compiler")?;
    ensure!(compiled.success(), "cc: {compiled}");
    // A vote waits for two syncs.
    let variables = [
        ("LD_PRELOAD", library.to_str().context("a strange path")?),
        ("KELP_HEARTBEAT", "500ms"),
        ("KELP_ELECTION_MIN", "2s"),
        ("KELP_ELECTION_MAX", "3s"),
    ];
    let cluster = DevCluster::start_with(program, &directory, &variables)?;
    written(program, &cluster, &mut sampled, 70)?;
    cluster.stop()?;
    Ok(sampled.finished())
}

/// Samples with a write before each.
fn written(
    program: &Path,
    cluster: &DevCluster,
    sampled: &mut Sampled,
    count: usize,
) -> Result<()> {
    let endpoint = cluster.node(1)?.client;
    for _ in 0..count {
        let mut put = Command::new(program);
        let put = put.args([
            "put",
            "key",
            "value",
            "--timeout",
            "60s",
            "--endpoints",
            &endpoint,
        ]);
        ensure!(put.status()?.success(), "a write failed");
        sample(cluster, sampled, 1)?;
    }
    Ok(())
}

fn wait_until_all_answer(cluster: &DevCluster) -> Result<()> {
    let until = Instant::now() + Duration::from_secs(30);
    for node in cluster.nodes()? {
        while ask(&node.http).is_err() {
            ensure!(Instant::now() < until, "node {} does not answer", node.id);
            std::thread::sleep(Duration::from_millis(50));
        }
    }
    Ok(())
}

/// Enough idle connections to make changes in the number of the node's open files negligible.
const IDLE_CLIENTS: usize = 400;

/// Descriptors that are left when all of them are connected.
const DESCRIPTORS_LEFT: usize = 40;

fn descriptors(program: &Path) -> Result<Sampled> {
    let folder = tempfile::tempdir()?;
    let cluster = DevCluster::start(program, &folder.path().join("cluster"))?;
    let mut sampled = Sampled::new(INTERVAL);
    sample(&cluster, &mut sampled, HEALTHY_SAMPLES)?;
    sampled.fault_after = sampled.count;
    let node = cluster.node(1)?;
    let pid = node.pid.context("node 1 is down")?;
    let open = || -> Result<usize> { Ok(std::fs::read_dir(format!("/proc/{pid}/fd"))?.count()) };
    let wanted = open()? + IDLE_CLIENTS;
    let address = node.resp.context("node 1 has no Redis port")?;
    let connect = |_| TcpStream::connect(&address);
    let clients: Vec<_> = (0..IDLE_CLIENTS).map(connect).collect::<Result<_, _>>()?;
    let until = Instant::now() + Duration::from_secs(30);
    while open()? + DESCRIPTORS_LEFT / 2 < wanted {
        ensure!(Instant::now() < until, "node 1 does not accept its clients");
        std::thread::sleep(Duration::from_millis(10));
    }
    let few = u64::try_from(wanted + DESCRIPTORS_LEFT)?;
    let limit = Rlimit {
        current: Some(few),
        maximum: Some(few),
    };
    let pid = Pid::from_raw(i32::try_from(pid)?).context("no process has the number 0")?;
    prlimit(Some(pid), Resource::Nofile, limit)?;
    sample(&cluster, &mut sampled, 40)?;
    drop(clients);
    cluster.stop()?;
    Ok(sampled.finished())
}

/// Replaces the two-year certificate of one node by one of which only `days` are left.
fn certificate(program: &Path, days: u32) -> Result<Sampled> {
    let folder = tempfile::tempdir()?;
    let directory = folder.path().join("cluster");
    let cluster = DevCluster::start(program, &directory)?;
    let mut sampled = Sampled::new(INTERVAL);
    sample(&cluster, &mut sampled, HEALTHY_SAMPLES)?;
    sampled.fault_after = sampled.count;
    cluster.stop()?;
    let certificates = directory.join("certs");
    let bundle = certificates.join("n1");
    std::fs::remove_dir_all(&bundle).with_context(|| bundle.display().to_string())?;
    certificates::write_aged(&certificates, &bundle, days * DAY)?;
    let cluster = DevCluster::start(program, &directory)?;
    sample(&cluster, &mut sampled, 20)?;
    cluster.stop()?;
    Ok(sampled.finished())
}

/// Clients that speak another protocol.
fn refused_clients(program: &Path) -> Result<Sampled> {
    let folder = tempfile::tempdir()?;
    let cluster = DevCluster::start(program, &folder.path().join("cluster"))?;
    let mut sampled = Sampled::new(INTERVAL);
    sample(&cluster, &mut sampled, HEALTHY_SAMPLES)?;
    sampled.fault_after = sampled.count;
    for _ in 0..3 {
        let mut client = TcpStream::connect(&cluster.node(1)?.client)?;
        client.write_all(b"GET / HTTP/1.1\r\nhost: kelp\r\n\r\n")?;
        // The node closes the connection, and may reset it because of unread data.
        let _ = client.read_to_end(&mut Vec::new());
        sample(&cluster, &mut sampled, 2)?;
    }
    cluster.stop()?;
    Ok(sampled.finished())
}

/// A client asks a small node for more than its share for one reply.
fn huge_reply(program: &Path) -> Result<Sampled> {
    let folder = tempfile::tempdir()?;
    let variables = [("KELP_MEMORY", "1536MiB")];
    let cluster = DevCluster::start_with(program, &folder.path().join("cluster"), &variables)?;
    let mut sampled = Sampled::new(INTERVAL);
    sample(&cluster, &mut sampled, HEALTHY_SAMPLES)?;
    sampled.fault_after = sampled.count;
    let address = cluster.node(1)?.resp.context("node 1 has no Redis port")?;
    let mut client = TcpStream::connect(address)?;
    client.set_read_timeout(Some(Duration::from_secs(30)))?;
    let (value, keys) = ("v".repeat(60_000), " k".repeat(1_000));
    client.write_all(format!("SET k {value}\r\nMGET{keys}\r\n").as_bytes())?;
    let mut replies = [0; 9];
    client.read_exact(&mut replies)?;
    ensure!(&replies == b"+OK\r\n-OOM", "{}", replies.escape_ascii());
    sample(&cluster, &mut sampled, 6)?;
    cluster.stop()?;
    Ok(sampled.finished())
}

/// A backup, and three days without another one.
fn old_backup(program: &Path) -> Result<Sampled> {
    let folder = tempfile::tempdir()?;
    let cluster = DevCluster::start(program, &folder.path().join("cluster"))?;
    let mut backup = Command::new(program);
    backup.arg("backup").arg(folder.path().join("backup"));
    let taken = backup
        .args(["--endpoints", &cluster.node(1)?.client])
        .status()?;
    ensure!(taken.success(), "no backup: {taken}");
    let mut sampled = Sampled::new(INTERVAL);
    sample(&cluster, &mut sampled, HEALTHY_SAMPLES)?;
    sampled.fault_after = sampled.count;
    sample_later(&cluster, &mut sampled, 12, 3 * DAY)?;
    cluster.stop()?;
    Ok(sampled.finished())
}

fn sample(cluster: &DevCluster, sampled: &mut Sampled, count: usize) -> Result<()> {
    sample_later(cluster, sampled, count, Duration::ZERO)
}

/// Samples as if the clock had advanced by `passed`.
fn sample_later(
    cluster: &DevCluster,
    sampled: &mut Sampled,
    count: usize,
    passed: Duration,
) -> Result<()> {
    let now = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH)? + passed;
    for _ in 0..count {
        sampled.begin();
        for node in cluster.nodes()? {
            let answer = ask(&node.http).ok();
            let answer = answer.map(|text| since(&text, now.as_secs_f64()));
            sampled.add(&format!("n{}", node.id), answer.as_deref());
        }
    }
    Ok(())
}

/// Makes the timestamps in `text` relative to `now`.
fn since(text: &str, now: f64) -> String {
    let moved = |line: &str| {
        let name = TIMES.into_iter().find(|name| line.starts_with(name))?;
        let time = line.strip_prefix(name)?.parse().unwrap_or(now) - now;
        Some(format!("{name}{time}\n"))
    };
    let lines = text
        .lines()
        .map(|line| moved(line).unwrap_or_else(|| format!("{line}\n")));
    lines.collect()
}

fn ask(address: &str) -> Result<String> {
    let mut stream = TcpStream::connect(address)?;
    stream.set_read_timeout(Some(Duration::from_secs(5)))?;
    stream.write_all(b"GET /metrics HTTP/1.1\r\nhost: kelp\r\nconnection: close\r\n\r\n")?;
    let mut answer = String::new();
    stream.read_to_string(&mut answer)?;
    let (_, body) = answer.split_once("\r\n\r\n").context("no answer")?;
    Ok(body.to_owned())
}
