//! `kelp verify`: loads real servers while faults strike them, and checks what the clients saw.
//!
//! ```text
//! Servers ─┐                          ┌─▶ Verdict ─▶ text, JSON, report
//! Plan    ─┼─▶ run ─▶ History ─▶ file ┤
//! Nemesis ─┘                          └─▶ files for Elle and Knossos
//! ```
//!
//! The verdict follows from the history alone, so a saved one gives the same. The crate starts no
//! process and opens no file: a [`Nemesis`] of the caller executes the faults.
//!
//! `run` drives the workloads. Meanwhile `injector` takes faults from `deck`, and `effect` decides
//! whether each one has worked. `verdict` checks the history, and `report` and `elle` render it.

mod catalog;
mod deck;
mod effect;
mod elle;
mod fault;
mod hashes;
mod injector;
mod pause;
mod report;
mod routes;
mod run;
mod servers;
mod stress;
mod verdict;
mod watch_losses;

pub use catalog::{Selection, select, workload_names};
pub use elle::export;
pub use fault::{Action, FaultKind, Nemesis, NewShard};
pub use report::report;
pub use run::{Plan, run};
pub use servers::{Node, Servers, SurveyError};
pub use stress::{Sequence, Stress};
pub use verdict::{Conclusion, Verdict};

/// Nanoseconds as seconds, exact to a microsecond.
fn seconds(nanos: u64) -> f64 {
    std::time::Duration::from_micros(nanos / 1_000).as_secs_f64()
}

/// Node ids as in `n1, n2`.
fn names(nodes: &[u16]) -> String {
    let names: Vec<_> = nodes.iter().map(|node| format!("n{node}")).collect();
    names.join(", ")
}
