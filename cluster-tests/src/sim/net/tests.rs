//! Machines that are stepped by a small driver, as the real one does.

mod bounds;
mod datagrams;
mod mesh;
mod streams;
mod traces;
mod wire;

use std::collections::{BTreeMap, BTreeSet};
use std::future::Future;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use kelp_client::Transport;
use kelp_seams::Monotonic;
use kelp_state::NodeId;
use tokio::runtime::{Builder, Runtime};
use tokio::task::JoinHandle;

use super::{Death, NetProfile, Network};
use crate::sim::{Host, SimRng, Trace};

const TICK: Duration = Duration::from_millis(1);

pub(super) struct World {
    pub(super) network: Network,
    pub(super) trace: Trace,
    pub(super) now: Monotonic,
    machines: BTreeMap<Host, Runtime>,
    tick: Duration,
    frozen: BTreeSet<Host>,
}

pub(super) fn node(id: u16) -> Host {
    Host::Node(NodeId::new(id))
}

pub(super) fn address(host: Host, port: u16) -> SocketAddr {
    SocketAddr::new(host.address(), port)
}

/// Network conditions with every kind of packet fault.
pub(super) fn storm(permille: u64) -> NetProfile {
    NetProfile {
        delay_min: Duration::from_micros(100),
        delay_max: Duration::from_millis(20),
        loss_permille: permille,
        duplicate_permille: permille,
        reorder_permille: permille,
    }
}

impl World {
    pub(super) fn new(seed: u64) -> Self {
        let trace = Trace::hashed();
        Self {
            network: Network::new(SimRng::new(seed), trace.clone()),
            trace,
            now: Monotonic::default(),
            machines: BTreeMap::new(),
            tick: TICK,
            frozen: BTreeSet::new(),
        }
    }

    /// Takes larger steps, for tests of long times.
    pub(super) fn coarse(seed: u64) -> Self {
        Self {
            tick: 10 * TICK,
            ..Self::new(seed)
        }
    }

    /// Starts something on a machine.
    pub(super) fn spawn<F>(&mut self, host: Host, task: F) -> JoinHandle<F::Output>
    where
        F: Future<Output: Send> + Send + 'static,
    {
        self.machine(host).spawn(task)
    }

    pub(super) fn transport(&self, host: Host) -> Arc<dyn Transport> {
        self.network.transport(host)
    }

    fn machine(&mut self, host: Host) -> &Runtime {
        self.machines.entry(host).or_insert_with(|| {
            let mut builder = Builder::new_current_thread();
            builder.enable_time().start_paused(true).build().unwrap()
        })
    }

    /// Does something within the runtime of a machine.
    pub(super) fn within<T>(&mut self, host: Host, act: impl FnOnce() -> T) -> T {
        let _entered = self.machine(host).enter();
        act()
    }

    /// Lets no time pass for a machine until it is thawed.
    pub(super) fn freeze(&mut self, host: Host) {
        self.frozen.insert(host);
    }

    pub(super) fn thaw(&mut self, host: Host) {
        self.frozen.remove(&host);
    }

    /// Ends the process of a machine.
    pub(super) fn kill(&mut self, host: Host, death: Death) {
        self.network.unplug(host, death);
        self.machines.remove(&host);
    }

    pub(super) fn run(&mut self, time: Duration) {
        let until = self.now + time;
        while self.now < until {
            self.tick();
        }
    }

    pub(super) fn tick(&mut self) {
        self.network.advance(self.now);
        let tick = self.tick;
        for (host, machine) in &self.machines {
            if self.frozen.contains(host) {
                continue;
            }
            machine.block_on(async { tokio::time::sleep(tick).await });
        }
        self.now = self.now + tick;
    }

    /// Runs until the task has ended.
    pub(super) fn finish<T>(&mut self, task: JoinHandle<T>, within: Duration) -> T {
        let until = self.now + within;
        while !task.is_finished() {
            assert!(self.now < until, "a task is not done after {within:?}");
            self.tick();
        }
        futures_util::FutureExt::now_or_never(task)
            .expect("the task has ended")
            .expect("the task did not panic")
    }
}
