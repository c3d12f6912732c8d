//! Prints the results.

use std::time::Duration;

use super::load::{Load, Outcome};
use crate::cpu::Usage;
use crate::table::Table;

/// The system under test.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum System {
    Etcd,
    Kelp,
}

impl System {
    fn name(self) -> &'static str {
        match self {
            Self::Etcd => "etcd",
            Self::Kelp => "kelp",
        }
    }
}

/// One measurement.
pub(crate) struct Round {
    pub(crate) system: System,
    pub(crate) outcome: Outcome,
    /// CPU time of the three nodes together.
    pub(crate) nodes_cpu: Duration,
    pub(crate) wake_up_count: u64,
}

/// Prints every round, the mean of each system and a line `ratio N`.
pub(crate) fn print(load: &Load, rounds: &[Round]) {
    println!(
        "{}: {} outstanding over {} connections, values of {} bytes, {} s a round",
        load.mix.name(),
        load.outstanding,
        load.connections,
        load.value_bytes,
        load.duration.as_secs()
    );
    let mut table = Table::new([
        "system",
        "requests/s",
        "p50 us",
        "p99 us",
        "max us",
        "nodes cpu s",
        "load cpu s",
        "cpu us/request",
        "watched/s",
        "wake-ups/request",
    ]);
    for round in rounds {
        table.add(row(round));
    }
    print!("{table}");
    let etcd = mean(rounds, System::Etcd);
    let kelp = mean(rounds, System::Kelp);
    println!("etcd {etcd:.0}/s, kelp {kelp:.0}/s");
    println!("ratio {:.2}", kelp / etcd);
}

pub(crate) fn print_idle(system: System, nodes: &[Usage], duration: Duration) {
    for node in nodes {
        println!(
            "idle node of {}: {:.2} % of a core, {} wake-ups/s",
            system.name(),
            100.0 * node.time.div_duration_f64(duration),
            node.wake_up_count / duration.as_secs().max(1),
        );
    }
}

#[expect(
    clippy::cast_precision_loss,
    reason = "a figure for people needs no more than 53 bits"
)]
fn row(round: &Round) -> [String; 10] {
    let (outcome, nodes_cpu) = (&round.outcome, round.nodes_cpu);

    let cpu = (nodes_cpu + outcome.cpu).as_secs_f64() * 1e6 / outcome.operations.max(1) as f64;
    let watched = outcome.watched as f64 / outcome.elapsed.as_secs_f64();
    [
        round.system.name().to_owned(),
        format!("{:.0}", outcome.operations_per_second()),
        format!("{:.0}", outcome.p50),
        format!("{:.0}", outcome.p99),
        format!("{:.0}", outcome.max),
        format!("{:.2}", nodes_cpu.as_secs_f64()),
        format!("{:.2}", outcome.cpu.as_secs_f64()),
        format!("{cpu:.1}"),
        format!("{watched:.0}"),
        format!(
            "{:.2}",
            round.wake_up_count as f64 / outcome.operations.max(1) as f64
        ),
    ]
}

/// Requests per second over all rounds of `system` together.
#[expect(
    clippy::cast_precision_loss,
    reason = "a rate for people needs no more than 53 bits"
)]
fn mean(rounds: &[Round], system: System) -> f64 {
    let own = || {
        rounds
            .iter()
            .filter(|round| round.system == system)
            .map(|round| &round.outcome)
    };
    let operations: u64 = own().map(|outcome| outcome.operations).sum();
    let elapsed: Duration = own().map(|outcome| outcome.elapsed).sum();
    operations as f64 / elapsed.as_secs_f64()
}
