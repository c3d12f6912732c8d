//! The process of `kelp start`: runs one node, from validated settings to graceful shutdown.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use background::PriorityExecutor;
pub use failure::fenced;
use failure::{end_failure, start_failure};
use faults::Switch;
use futures_util::FutureExt;
use kelp_admin::logs;
use kelp_client::{TokioTransport, Transport};
use kelp_command::{Exit, Failure, progress, system};
use kelp_raft::{SyncMode, SyncModeError};
use kelp_seams::{Clock, OsRng, SystemClock, THREAD_STACK_BYTES, ThreadExecutor};
use kelp_state::NodeId;
use kelp_storage::Seams;
use kelp_storage::seams::RealFs;
pub use options::identity;
use options::node_options;
use set_aside::SetAside;
use shutdown::{Shutdown, ShutdownCause};
use tokio::runtime::Builder;
use tokio::time::timeout;

use crate::base::read_threads::ReadThreads;
use crate::config::{NodeSettings, memory};
use crate::node::{Node, NodeNetwork, NodeOptions, Refusal};
use crate::ports::http::OpenConsole;
use crate::replica::features::KNOWN_FEATURES;
use crate::replica::quarantine::replacement_text;

mod background;
pub mod backups;
pub mod catch_up;
mod failure;
pub mod faults;
pub mod founding;
mod hangup;
mod options;
pub mod origin;
mod ports;
pub mod removal;
pub mod set_aside;
mod shutdown;

/// The time a failed node gets to close its database, so that a hung disk cannot block the exit.
const CLOSE_TIME_MAX: Duration = Duration::from_secs(2);
/// This file marks a directory that holds, or is about to hold, a node's data.
pub const IDENTITY_FILE: &str = crate::node::IDENTITY_FILE;

/// Runs one node until it is signalled, its parent exits, or it fails.
///
/// # Errors
/// `Usage` for unusable certificates or members, `Unavailable` for a taken port or an address that this
/// host does not have, `Refused` for a data directory that is not this node's, in use or not writable,
/// `Failed` for a node or a disk that failed and may work after a new start.
pub fn run(
    settings: &NodeSettings,
    parent: Option<u32>,
    console: OpenConsole,
) -> Result<Exit, Failure> {
    if let Some(parent) = parent {
        die_with(parent)?;
    }
    logs::init(settings.log_format, &settings.log)
        .map_err(|error| Failure::caused(Exit::Usage, &error))?;
    if settings.features != KNOWN_FEATURES {
        tracing::warn!(
            limit = settings.features.newest,
            supported = KNOWN_FEATURES.newest,
            "feature_version_max is set: the node refuses a cluster above it, as an older program does"
        );
    }
    for problem in &settings.warnings {
        tracing::warn!(problem, "an option may not do what is meant");
    }
    let switch = parent.and_then(Switch::of);
    loop {
        if let Some(exit) = run_once(settings, parent.is_some(), switch.as_ref(), console)? {
            return Ok(exit);
        }
    }
}

/// Returns `None` if the node has stopped in order to start again, in another shard.
fn run_once(
    settings: &NodeSettings,
    has_parent: bool,
    switch: Option<&Switch>,
    console: OpenConsole,
) -> Result<Option<Exit>, Failure> {
    let runtime = Builder::new_multi_thread()
        .worker_threads(settings.workers.unwrap_or(workers_per_node(1)))
        .thread_stack_size(THREAD_STACK_BYTES)
        .enable_all()
        .build()
        .map_err(|error| Failure::new(Exit::Refused, format!("cannot start: {error}")))?;
    let end = runtime.block_on(serve(settings, has_parent, switch, console));
    if matches!(end, Ok(None)) {
        // The tasks that are left may hold ports.
        runtime.shutdown_timeout(CLOSE_TIME_MAX);
    } else {
        // Everything essential is closed. Do not let a hung disk block the exit.
        runtime.shutdown_background();
    }
    progress::erase_shown();
    end
}

/// The worker threads for each of `node_count` nodes on this machine. One core per node is left to
/// the log writer, the applier and flushes; a worker for it too was slower (docs/adr/0022).
pub fn workers_per_node(node_count: usize) -> usize {
    (core_count() / node_count).saturating_sub(1).max(1)
}

fn core_count() -> usize {
    std::thread::available_parallelism().map_or(1, usize::from)
}

/// Ties this process to its parent, beyond the pipe that [`Shutdown`] watches.
fn die_with(parent: u32) -> Result<(), Failure> {
    let refused = |error: io::Error| Failure::new(Exit::Refused, format!("--parent: {error}"));
    system::die_with_parent().map_err(refused)?;
    let now = rustix::process::getppid().map(|pid| pid.as_raw_nonzero().get().unsigned_abs());
    if now == Some(parent) {
        Ok(())
    } else {
        Err(refused(io::Error::other("the parent is gone already")))
    }
}

async fn serve(
    settings: &NodeSettings,
    has_parent: bool,
    switch: Option<&Switch>,
    console: OpenConsole,
) -> Result<Option<Exit>, Failure> {
    let mut shutdown = Shutdown::new(has_parent, switch.cloned())
        .map_err(|error| Failure::new(Exit::Refused, format!("cannot start: {error}")))?;
    if let Some(failure) = removal::refuse(&settings.directory) {
        return Err(failure);
    }
    origin::refuse_copy(&settings.directory)?;
    let (clock, transport) = clock_and_transport(switch);
    let options = node_options(settings, Arc::clone(&clock))?;
    let (node, cluster) = (options.node, options.cluster);
    let memory_bytes = memory_ceiling(settings.memory)?;
    let seams = seams_with(clock, ReadThreads::of_machine(core_count(), memory_bytes))?;
    let _hangups = hangup::reload_on_hangup(&options.material)
        .map_err(|error| Failure::new(Exit::Refused, format!("cannot start: {error}")))?;
    let executor = Arc::clone(&seams.executor);
    let health = ports::open_health(settings.health).await?;
    let options = NodeOptions {
        resp_cluster: ports::open_cluster_port(settings, &options.material).await?,
        resp_sentinel: ports::open_sentinel_port(settings, &options.material).await?,
        resp_socket: ports::open_socket(settings, &options.material).await?,
        memory_bytes: Some(memory_bytes),
        backups: backups::schedule(settings.backups.as_ref(), &seams)?,
        console: Some(console),
        ..options
    };
    let network = NodeNetwork::new(transport);
    let running = tokio::select! {
        started = Node::start(options, seams, network) => {
            started.map_err(|error| start_failure(&error))?
        }
        end = shutdown.next() => return Ok(Some(end.exit())),
    };
    let synced = tokio::select! {
        biased;
        synced = running.raft().set_sync_mode(settings.sync) => synced,
        end = shutdown.next() => return Ok(Some(end.exit())),
    };
    if let Err(error) = synced {
        running.stop(settings.stop_grace).await;
        return Err(sync_failure(settings.sync, &error));
    }
    if let Some(health) = &health {
        health.set_source(running.readiness());
    }
    // A failure here, such as a full disk, must not stop the node.
    if let Err(error) = origin::note(&settings.directory) {
        tracing::warn!(%error, "a copy of this data directory would not be noticed");
    }
    let addresses = running.addresses();
    tracing::info!(
        %node,
        %cluster,
        client = %addresses.client,
        peer = %addresses.peer,
        http = %addresses.http,
        resp = addresses.resp.map(tracing::field::display),
        "node serves"
    );
    show_join(&running, settings.log_format);
    SetAside::of(&settings.directory, running.database().id())
        .delete_when_replaced(running.raft(), &executor);
    until_end(running, node, settings, shutdown, &*executor).await
}

async fn until_end(
    running: Node,
    node: NodeId,
    settings: &NodeSettings,
    mut shutdown: Shutdown,
    executor: &dyn kelp_seams::Executor,
) -> Result<Option<Exit>, Failure> {
    tokio::select! {
        end = shutdown.next() => {
            tracing::info!(?end, "node stops");
            tokio::select! {
                () = running.stop(end.grace(settings.stop_grace)) => {}
                _ = shutdown.signal() => tracing::warn!("second signal: exiting at once"),
            }
            Ok(Some(end.exit()))
        }
        end = running.ended() => {
            if end.is_restart {
                running.stop(Duration::ZERO).await;
                return Ok(shutdown.next().now_or_never().map(ShutdownCause::exit));
            }
            let failure = end_failure(&end);
            let damage = running.damage();
            let refusal = running.refusal();
            let closed = kelp_seams::blocking(executor, move || drop(running));
            if timeout(CLOSE_TIME_MAX, closed).await.is_err() {
                tracing::warn!("the node ends without closing its database");
            }
            if let Some(Refusal::NotMember(_)) = refusal {
                removal::mark(&settings.directory, node)
                    .map_err(|error| Failure::directory(&settings.directory, &error))?;
            }
            Err(match (damage, refusal) {
                (Some(damage), _) => failure.hint(replacement_text(damage.kind)),
                (None, Some(refusal)) => failure.hint(removal::help(&refusal)),
                (None, None) => failure,
            })
        }
    }
}

/// The real ones, behind the switch for faults if there is one.
fn clock_and_transport(switch: Option<&Switch>) -> (Arc<dyn Clock>, Arc<dyn Transport>) {
    let (clock, transport) = (Arc::new(SystemClock::new()), Arc::new(TokioTransport));
    match switch {
        Some(switch) => (switch.clock(clock), switch.transport(transport)),
        None => (clock, transport),
    }
}

/// The value of the option `memory`, or what `auto` means here.
fn memory_ceiling(given: Option<u64>) -> Result<u64, Failure> {
    let found = given.map(|bytes| (bytes, "option"));
    let Some((bytes, from)) = found.or_else(memory::automatic) else {
        let text = "cannot read the memory size of the machine: set --memory";
        return Err(Failure::usage(text));
    };
    tracing::info!(mebibytes = bytes >> 20, from, "memory ceiling");
    Ok(bytes)
}

/// On a terminal, shows how far a node without data has caught up.
fn show_join(node: &Node, log_format: logs::LogFormat) {
    if log_format == logs::LogFormat::Human && node.raft().status().applied.is_none() {
        catch_up::show_own(node.raft());
    }
}

fn sync_failure(mode: SyncMode, error: &SyncModeError) -> Failure {
    let exit = match error {
        SyncModeError::NotAlone => Exit::Usage,
        _ => Exit::Failed,
    };
    Failure::new(exit, format!("--sync {mode}: {error}"))
}

/// The real disk, threads and randomness.
pub fn seams(clock: Arc<dyn Clock>) -> Result<Seams, Failure> {
    seams_with(clock, ReadThreads::default())
}

fn seams_with(clock: Arc<dyn Clock>, threads: ReadThreads) -> Result<Seams, Failure> {
    let executor = ThreadExecutor::new(Arc::clone(&clock));
    let executor = executor.with_blocking_threads(threads.total_count());
    let rng = OsRng::open()
        .map_err(|error| Failure::new(Exit::Refused, format!("/dev/urandom: {error}")))?;
    Ok(Seams {
        vfs: Arc::new(RealFs),
        executor: Arc::new(PriorityExecutor(executor)),
        rng: Arc::new(rng),
        clock,
    })
}

#[cfg(test)]
mod tests;
