//! The disk and the process of one node. A process is a runtime, so a kill ends all its tasks.

use std::io;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures_util::FutureExt;
use kelp_admin::config::quantity::parse_bytes;
use kelp_server::node::{Node, RedisListener, RespOrder, RespOutage};
use kelp_server::security::tls::PortTls;
use kelp_server::testing::local::{LocalCluster, LocalExecutor, LocalNode, VirtualClock, address};
use kelp_storage::seams::Vfs;
use kelp_storage::testing::{Hook, HookedFs, MemFs};
use tokio::runtime::{Builder, Runtime};
use tokio::task::JoinHandle;

pub(crate) const CLUSTER_PORT: u16 = 7_000;
pub(crate) const SENTINEL_PORT: u16 = 26_379;

#[derive(Default)]
pub(crate) struct Machine {
    disk: MemFs,
    pub(crate) is_disk_full: Arc<AtomicBool>,
    pub(crate) process: Option<Process>,
}

pub(crate) struct Process {
    runtime: Runtime,
    /// The start or the stop, while it lasts.
    change: Option<JoinHandle<Option<Node>>>,
    node: Option<Node>,
    pub(crate) executor: Arc<LocalExecutor>,
}

impl Machine {
    pub(crate) fn start(
        &mut self,
        cluster: &LocalCluster,
        number: u8,
        now: Duration,
        options: &str,
    ) {
        assert!(self.process.is_none(), "the node runs already");
        let mut builder = Builder::new_current_thread();
        let runtime = builder.enable_time().start_paused(true).build().unwrap();
        let _inside = runtime.enter();
        let mut node = cluster.prepare(number, Arc::new(VirtualClock::at(now)));
        let space = FreeSpace(Arc::clone(&self.is_disk_full));
        node.seams.vfs = Arc::new(HookedFs::new(self.disk.clone(), space));
        node.options.disk_free_min = 1 << 20;
        let listener = |port| cluster.network.listener(address(number, port));
        let port = RedisListener::cluster_mode(listener(CLUSTER_PORT), PortTls::plaintext());
        node.options.resp_cluster = Some(port.unwrap());
        // With this port, a node that loses its majority closes all its clients.
        if options.contains("sentinel_ports=") {
            let port = RedisListener::sentinel_mode(listener(SENTINEL_PORT), PortTls::plaintext());
            node.options.resp_sentinel = Some(port.unwrap());
        }
        for option in options.split_whitespace() {
            configure(&mut node, option);
        }
        self.process = Some(Process {
            executor: Arc::clone(&node.executor),
            change: Some(runtime.spawn(node.start().map(Some).boxed())),
            node: None,
            runtime,
        });
    }

    pub(crate) fn stop(&mut self, grace: Duration) {
        let process = self.process.as_mut().expect("the node runs");
        let stopped = process.node.take().unwrap().stop(grace);
        process.change = Some(process.runtime.spawn(stopped.map(|()| None).boxed()));
    }

    pub(crate) fn kill(&mut self) {
        // What the node writes while it is dropped goes to the old copy.
        self.disk = self.disk.kill_clone();
        self.process.take().expect("the node runs");
    }

    pub(crate) fn advance(&mut self, time: Duration) {
        let Some(process) = &mut self.process else {
            return;
        };
        process
            .runtime
            .block_on(async { tokio::time::sleep(time).await });
        if let Some(change) = process.change.take_if(|change| change.is_finished()) {
            process.node = change.now_or_never().unwrap().unwrap();
            if process.node.is_none() {
                self.kill();
            }
        }
    }

    /// `None` unless the node runs.
    pub(crate) fn inspect<T>(&self, question: impl FnOnce(&Node) -> T) -> Option<T> {
        let process = self.process.as_ref()?;
        let _inside = process.runtime.enter();
        process.node.as_ref().map(question)
    }
}

fn configure(node: &mut LocalNode, option: &str) {
    let options = &mut node.options;
    let id = options.node.get();
    match option.split_once('=').expect("an option has a value") {
        ("resp_outage", "reconnect") => options.resp_outage = RespOutage::Reconnect,
        ("resp_outage", "errors") => options.resp_outage = RespOutage::Errors,
        ("resp_order", "slot") => options.resp_order = RespOrder::Slot,
        ("upgrade", "hold") => options.holds_upgrade = true,
        ("features", newest) => options.features.newest = newest.parse().unwrap(),
        ("memory", size) => options.memory_bytes = Some(parse_bytes(size).unwrap()),
        ("client_memory", size) => {
            options.limits.held_bytes_max = parse_bytes(size).unwrap().try_into().unwrap();
        }
        ("connections", count) => options.limits.connection_count_max = count.parse().unwrap(),
        ("cluster_ports", count) => {
            options
                .resp_cluster
                .take_if(|_| id > count.parse().unwrap());
        }
        ("sentinel_ports", count) => {
            options
                .resp_sentinel
                .take_if(|_| id > count.parse().unwrap());
        }
        ("cache", "off") => {
            options.database.flush_interval = Duration::from_millis(100);
            options.database.block_cache_bytes = 0;
        }
        _ => panic!("unknown option {option}"),
    }
}

/// Reports no free space while it is set. Writes still succeed, as they do in the reserve.
struct FreeSpace(Arc<AtomicBool>);

impl Hook for FreeSpace {
    fn free_space(&self, _inner: &dyn Vfs, _path: &Path) -> io::Result<u64> {
        Ok(if self.0.load(Ordering::Relaxed) {
            0
        } else {
            1 << 40
        })
    }
}
