//! Load of every kind that the dashboards show.

use std::io::{Read as _, Write as _};
use std::net::{TcpStream, UdpSocket};
use std::process::Stdio;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::JoinHandle;
use std::time::Duration;

use anyhow::{Result, ensure};
use kelp_test_kit::{DevCluster, Process};
use serde::Deserialize;

/// Pause between two rounds of the rarer operations.
const ROUND_PAUSE: Duration = Duration::from_millis(200);

/// Read timeout of Redis connections.
const ANSWER_TIME_MAX: Duration = Duration::from_secs(1);

/// A datagram with one valid and one invalid line; see docs/formats/heartbeat.md.
const TELEMETRY: &[u8] = b"\xa1\x05\x00\x12queue.depth=3\nlies";

/// A node's entry in `cluster.json`.
#[derive(Deserialize)]
struct Node {
    peer: String,
    resp: Option<String>,
}

pub(super) struct Load {
    bench: Process,
    others: Vec<JoinHandle<()>>,
    stop: Arc<AtomicBool>,
}

/// Puts load on all nodes until stopped; `kelp bench` runs for at most `limit`.
pub(super) fn start(cluster: &DevCluster, limit: Duration) -> Result<Load> {
    let limit_text = format!("{}s", limit.as_secs());
    let mut bench = cluster.command(&["bench", "--clients", "6", "--pipeline", "8"])?;
    bench.args(["--reads", "50", "--keys", "5000", "--value-bytes", "16KiB"]);
    bench
        .args(["--duration", &limit_text])
        .stdout(Stdio::null());
    let bench = Process::start(&mut bench)?;
    let stop = Arc::new(AtomicBool::new(false));
    let mut others = vec![rare_operations(cluster, Arc::clone(&stop))?];
    for node in Vec::<Node>::deserialize(&cluster.file()?["nodes"])? {
        let (address, stopped) = (node.peer, Arc::clone(&stop));
        others.push(std::thread::spawn(move || telemetry(&address, &stopped)));
        if let Some(address) = node.resp {
            let stopped = Arc::clone(&stop);
            others.push(std::thread::spawn(move || redis(&address, &stopped)));
        }
    }
    Ok(Load {
        bench,
        others,
        stop,
    })
}

impl Load {
    /// Stops the load. Fails if `kelp bench` has already exited.
    pub(super) fn stop(mut self) -> Result<()> {
        let ended = self.bench.child().try_wait()?;
        drop(self.bench);
        self.stop.store(true, Ordering::Relaxed);
        for other in self.others {
            other.join().expect("a load ends without panic");
        }
        ensure!(ended.is_none(), "kelp bench ended: {ended:?}");
        Ok(())
    }
}

/// Scans, deletes, reads of absent keys and a request that is refused, each by the command line.
/// While a node is down some fail, which is wanted: dashboards show errors.
fn rare_operations(cluster: &DevCluster, stop: Arc<AtomicBool>) -> Result<JoinHandle<()>> {
    let too_long = "k".repeat(40_000);
    let arguments: [&[&str]; 5] = [
        &["put", "one", "1"],
        &["scan", "--limit", "10"],
        &["get", "absent"],
        &["del", "one"],
        &["get", &too_long],
    ];
    let mut commands = arguments
        .iter()
        .map(|words| cluster.command(words))
        .collect::<Result<Vec<_>>>()?;
    Ok(std::thread::spawn(move || {
        while !stop.load(Ordering::Relaxed) {
            for command in &mut commands {
                let _ = command.stdout(Stdio::null()).stderr(Stdio::null()).status();
            }
            std::thread::sleep(ROUND_PAUSE);
        }
    }))
}

/// Sends telemetry datagrams to a node, as a local application would.
fn telemetry(address: &str, stop: &AtomicBool) {
    let Ok(socket) = UdpSocket::bind("127.0.0.1:0") else {
        return;
    };
    while !stop.load(Ordering::Relaxed) {
        let _ = socket.send_to(TELEMETRY, address);
        std::thread::sleep(ROUND_PAUSE);
    }
}

/// Sends commands to one Redis port and reconnects after errors.
fn redis(address: &str, stop: &AtomicBool) {
    while !stop.load(Ordering::Relaxed) {
        let _ = talk(address, stop);
        std::thread::sleep(ROUND_PAUSE);
    }
}

fn talk(address: &str, stop: &AtomicBool) -> Result<()> {
    let mut stream = TcpStream::connect(address)?;
    stream.set_read_timeout(Some(ANSWER_TIME_MAX))?;
    let mut answer = [0; 4096];
    while !stop.load(Ordering::Relaxed) {
        // The last command fails on purpose: the value is not an integer.
        stream.write_all(b"SET redis word\r\nGET redis\r\nINCR counter\r\nINCR redis\r\n")?;
        let read = stream.read(&mut answer)?;
        ensure!(read > 0, "the node has closed the connection");
        std::thread::sleep(Duration::from_millis(5));
    }
    Ok(())
}
