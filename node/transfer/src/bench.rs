//! The load of `kelp bench`: measures throughput and latency.
//!
//! Each client is one connection with a fixed number of requests in flight. All run on one thread,
//! because the cluster may share the machine. Without `--rate` the load is closed-loop. With it,
//! latency counts from the scheduled send time, which avoids coordinated omission.

mod load;
mod report;
mod request;
mod watcher;
mod workload;

use kelp_command::{Exit, Failure, block_on};
pub use load::{Connect, Load, Span};
pub use report::Report;
pub use workload::{Distribution, Setup};

/// Sends the load until its span is over.
pub fn run<'a>(load: &'a Load<'a>) -> Result<Report, Failure> {
    let measured = block_on(async {
        let connections = load.connect(load.setup.clients).await?;
        let watchers = load.connect(load.setup.watchers).await?;
        if load.fills_first {
            load.fill(&connections).await?;
        }
        tokio::select! {
            measured = load.measure(&connections, &watchers) => {
                load::check_allowed(&connections)?;
                load::check_allowed(&watchers).map(|()| measured)
            }
            _ = tokio::signal::ctrl_c() => Err(Failure::new(Exit::Interrupted, "interrupted")),
        }
    })?;
    Ok(Report::new(load.setup.clone(), &measured))
}
