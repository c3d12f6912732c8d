//! Alert faults that involve the process or its certificates, and so need real nodes. Samples are
//! taken back to back, but the alert rules see them five seconds apart.

mod certificates;
mod logins;
pub mod program;
mod recording;
mod slow_apply;

use std::io::{Read as _, Write as _};
use std::net::TcpStream;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use kelp_test_kit::{Metrics, output, poll, redis_line};

use self::recording::{HEALTHY_SAMPLES, Recording};
use crate::sim::alerts::Sampled;
use crate::system;

/// Injects the fault and returns the sampled metrics.
pub(crate) type RealCause = fn(&Path) -> Result<Sampled>;

/// The faults that need real nodes, by alert name.
pub(crate) const CAUSES: &[(&str, RealCause)] = &[
    ("KelpNodeRestarts", restarts),
    ("KelpShardDown", lost_shard),
    ("KelpSlowSync", slow_syncs),
    ("KelpSlowApply", slow_apply::paused_scripts),
    ("KelpDescriptors", descriptors),
    ("KelpMemoryShort", huge_reply),
    ("KelpClientsRefused", refused_clients),
    ("KelpLoginsRefused", logins::wrong_passwords),
    ("KelpClusterOpen", logins::open_to_other_hosts),
    ("KelpBackupOld", old_backup),
    ("KelpBackupFails", lost_backup_target),
    ("KelpCertificateExpires", |program| {
        certificates::expiring_node(program, 10)
    }),
    ("KelpCertificateExpiresNow", |program| {
        certificates::expiring_node(program, 1)
    }),
    ("KelpCaExpires", certificates::expiring_ca),
    ("KelpPortCertificateExpires", certificates::expiring_ports),
    ("KelpCertificateFilesRefused", certificates::damaged_files),
];

/// How long a node may take to react, on a busy machine.
const REACTION_TIME_MAX: Duration = Duration::from_secs(30);

const DAY: Duration = Duration::from_hours(24);

fn restarts(program: &Path) -> Result<Sampled> {
    let mut recording = Recording::healthy(program, &[])?;
    for _ in 0..4 {
        recording.cluster.control_node("kill", 1)?;
        recording.cluster.restart(1)?;
        for node in recording.cluster.nodes()? {
            let answers = || Ok(Metrics::scrape_blocking(&node.http).is_ok());
            poll("each node answers", REACTION_TIME_MAX, answers)?;
        }
        recording.sample(2)?;
        // The process start time has a resolution of one second.
        std::thread::sleep(Duration::from_secs(1));
    }
    recording.finish(0)
}

fn lost_shard(program: &Path) -> Result<Sampled> {
    let mut recording = Recording::launch(program, &["--shards", "2", "--nodes", "1"], &[])?;
    recording.sample(HEALTHY_SAMPLES)?;
    recording.mark_fault();
    recording.cluster.control_node("kill", 2)?;
    recording.finish(12)
}

/// C source of a sync that takes a fixed time. It leaves out the disk, whose own stalls would raise
/// the alert before the fault.
const TIMED_SYNC: &str = "#include <unistd.h>\n\
    int fdatasync(int file) { usleep(MILLIS * 1000); return 0; }\n";

/// Compiles [`TIMED_SYNC`], and returns the library's path. `cc` exists because it is also the linker.
fn timed_sync(folder: &Path, millis: u32) -> Result<String> {
    let (source, library) = (folder.join("sync.c"), folder.join(format!("{millis}.so")));
    std::fs::write(&source, TIMED_SYNC)?;
    let mut compile = Command::new("cc");
    compile.args(["-shared", "-fPIC", &format!("-DMILLIS={millis}"), "-o"]);
    output(compile.args([&library, &source]))?;
    Ok(library.to_str().context("a strange path")?.to_owned())
}

/// Needs real nodes: a simulated sync is delayed after the call, where no metric measures it.
fn slow_syncs(program: &Path) -> Result<Sampled> {
    let folder = tempfile::tempdir()?;
    let fast = timed_sync(folder.path(), 1)?;
    let slow = timed_sync(folder.path(), 200)?;
    let mut recording = Recording::start(program, &[("LD_PRELOAD", &fast)])?;
    sample_writes(&mut recording, HEALTHY_SAMPLES)?;
    recording.mark_fault();
    // A vote waits for two syncs.
    let variables = [
        ("LD_PRELOAD", slow.as_str()),
        ("KELP_HEARTBEAT", "500ms"),
        ("KELP_ELECTION_MIN", "2s"),
        ("KELP_ELECTION_MAX", "3s"),
    ];
    let mut recording = recording.restart(&variables)?;
    sample_writes(&mut recording, 70)?;
    recording.finish(0)
}

/// Samples with a write before each.
fn sample_writes(recording: &mut Recording, count: usize) -> Result<()> {
    let endpoint = recording.cluster.node(1)?.client;
    for _ in 0..count {
        let mut put = recording.cluster.command(&["put", "key", "value"])?;
        output(put.args(["--timeout", "60s", "--endpoints", &endpoint]))?;
        recording.sample(1)?;
    }
    Ok(())
}

/// Enough idle connections to make changes in the number of the node's open files negligible.
const IDLE_CLIENTS: usize = 400;

/// Descriptors that are left when all of them are connected.
const DESCRIPTORS_LEFT: usize = 40;

fn descriptors(program: &Path) -> Result<Sampled> {
    let mut recording = Recording::healthy(program, &[])?;
    let pid = recording.cluster.node(1)?.pid.context("node 1 is down")?;
    let open = || system::descriptor_count(pid);
    let wanted = open()? + IDLE_CLIENTS;
    let address = recording.resp()?;
    let connect = |_| TcpStream::connect(&address);
    let clients: Vec<_> = (0..IDLE_CLIENTS).map(connect).collect::<Result<_, _>>()?;
    let has_accepted = || Ok(open()? + DESCRIPTORS_LEFT / 2 >= wanted);
    poll(
        "node 1 accepts its clients",
        REACTION_TIME_MAX,
        has_accepted,
    )?;
    system::limit_descriptors(pid, u64::try_from(wanted + DESCRIPTORS_LEFT)?)?;
    recording.sample(40)?;
    drop(clients);
    recording.finish(0)
}

/// Clients that speak another protocol.
fn refused_clients(program: &Path) -> Result<Sampled> {
    let mut recording = Recording::healthy(program, &[])?;
    for _ in 0..3 {
        let mut client = TcpStream::connect(&recording.cluster.node(1)?.client)?;
        client.write_all(b"GET / HTTP/1.1\r\nhost: kelp\r\n\r\n")?;
        // The node closes the connection, and may reset it because of unread data.
        let _ = client.read_to_end(&mut Vec::new());
        recording.sample(2)?;
    }
    recording.finish(0)
}

/// A client asks a small node for more than its share for one reply.
fn huge_reply(program: &Path) -> Result<Sampled> {
    let recording = Recording::healthy(program, &[("KELP_MEMORY", "1536MiB")])?;
    let (value, keys) = ("v".repeat(60_000), " k".repeat(1_000));
    for (command, expected) in [
        (format!("SET k {value}"), "+OK"),
        (format!("MGET{keys}"), "-OOM"),
    ] {
        let reply = redis_line(&recording.resp()?, &command)?;
        ensure!(reply.starts_with(expected), "{reply}");
    }
    recording.finish(6)
}

/// A backup, and three days without another one.
fn old_backup(program: &Path) -> Result<Sampled> {
    let mut recording = Recording::start(program, &[])?;
    let endpoint = recording.cluster.node(1)?.client;
    let mut backup = recording
        .cluster
        .command(&["backup", "--endpoints", &endpoint])?;
    output(backup.arg(recording.path("backup")))?;
    recording.sample(HEALTHY_SAMPLES)?;
    recording.mark_fault();
    recording.sample_later(12, 3 * DAY)?;
    recording.finish(0)
}

/// A file takes the place of the directory to which the cluster writes its backups.
fn lost_backup_target(program: &Path) -> Result<Sampled> {
    let folder = tempfile::tempdir()?;
    let target = folder.path().join("backups");
    let variable = ("KELP_BACKUP_TO", target.to_str().context("a strange path")?);
    let recording = Recording::healthy(program, &[variable])?;
    std::fs::rename(&target, folder.path().join("away"))?;
    std::fs::write(&target, "")?;
    let http = recording.cluster.node(1)?.http;
    let fails = || Ok(Metrics::scrape_blocking(&http)?.count("kelp_backup_failing") == Some(1));
    poll("backups fail", REACTION_TIME_MAX, fails)?;
    recording.finish(40)
}
