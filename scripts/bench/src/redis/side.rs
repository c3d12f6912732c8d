//! One column of the tables: a system that runs, and its measurements.

use std::cell::Cell;
use std::fmt;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context as _, Result};

use super::bullmq;
use super::connections::Connections;
use super::figures::{Row, Sample};
use super::generator::{self, Outcome, Pace, Plan};
use super::loads::{self, Filling, Work};
use super::options::{Options, Setup};
use super::servers::Servers;

const FILL_CONNECTIONS: usize = 4;
const FILL_PIPELINE: u32 = 250;
/// Far longer than it takes to write every key.
const FILL_TIME_MAX: Duration = Duration::from_hours(1);

#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub(super) enum SideKind {
    /// The program of --kelp.
    Kelp,
    /// The same, with KELP.READS STALE on each connection.
    Stale,
    #[value(skip)]
    OtherKelp,
    /// Valkey, with WAITAOF 1 1 behind each request that writes.
    Waitaof,
    /// Valkey. With three nodes, it replies before a replica has the write.
    Valkey,
    /// A replicated and synced log, without state or TLS.
    Limit,
}

impl SideKind {
    pub(super) fn can_run(self, row: Row) -> bool {
        let is_kelp = matches!(self, Self::Kelp | Self::Stale | Self::OtherKelp);
        match self {
            _ if row.connections == Connections::Follower => is_kelp,
            // A lone client would measure the interval of the replicas' reports, which is a second.
            Self::Waitaof => row.connections.count() > 1 || !row.work.writes(),
            Self::Stale | Self::Limit => row.work != Work::Bullmq,
            _ => true,
        }
    }
}

impl fmt::Display for SideKind {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(match self {
            Self::Kelp => "Kelp",
            Self::Stale => "Kelp with stale reads",
            Self::OtherKelp => "Other Kelp",
            Self::Waitaof => "Valkey with WAITAOF",
            Self::Valkey => "Valkey",
            Self::Limit => "Limit",
        })
    }
}

pub(super) struct Side<'a> {
    pub(super) kind: SideKind,
    servers: Servers,
    options: &'a Options,
    /// It seeds the next run, which so uses other keys than the last one left in the caches.
    run_count: Cell<u64>,
}

impl<'a> Side<'a> {
    /// Starts the servers, and writes the data that the chosen loads need.
    pub(super) fn start(
        kind: SideKind,
        kelp: &Path,
        options: &'a Options,
        setup: &Setup,
    ) -> Result<Self> {
        let mut servers = Servers::new(&options.directory.join(format!("{kind:?}")), setup)?;
        let started = match (kind, &options.other_kelp) {
            (SideKind::OtherKelp, Some(other)) => servers.start_kelp(other, setup),
            (SideKind::Kelp | SideKind::Stale | SideKind::OtherKelp, _) => {
                servers.start_kelp(kelp, setup)
            }
            (SideKind::Waitaof | SideKind::Valkey, _) => {
                servers.start_valkey(&options.server, setup)
            }
            (SideKind::Limit, _) => servers.start_limit(setup),
        };
        started.context(kind)?;
        let side = Self {
            kind,
            servers,
            options,
            run_count: Cell::new(0),
        };
        for filling in options.commands().iter().filter_map(|work| work.filling()) {
            match filling {
                Filling::Keys(line) => side.fill(line, options.keys).context(kind)?,
                Filling::Exactly(line, count) => side.fill(line, count).context(kind)?,
                Filling::Consumed(_) => {}
            }
        }
        Ok(side)
    }

    pub(super) fn at_full_speed(&self, row: Row) -> Result<Sample> {
        let (outcome, cpu) = self
            .run(row, Pace::FullSpeed)
            .with_context(|| self.describe(row))?;
        let per_command =
            |time: Duration| time.as_secs_f64() * 1e6 / f64::from(outcome.command_count);
        let [cpu_micros, leader_cpu_micros] = cpu.map(per_command);
        Ok(Sample {
            side: self.kind,
            rate: outcome.rate,
            p50_millis: outcome.latency_millis.median(),
            cpu_micros,
            leader_cpu_micros,
            arrival_rate: f64::NAN,
            p99_millis: f64::NAN,
        })
    }

    /// With random arrivals of `rate` commands per second.
    pub(super) fn p99_millis(&self, row: Row, rate: f64) -> Result<f64> {
        let (outcome, _) = self
            .run(row, Pace::Random(rate))
            .with_context(|| self.describe(row))?;
        Ok(outcome.latency_millis.percentile(99))
    }

    /// Also returns the processor time of all nodes, and of the leader.
    fn run(&self, row: Row, pace: Pace) -> Result<(Outcome, [Duration; 2])> {
        let mut commands_max = u32::MAX;
        if let Some(Filling::Consumed(line)) = row.work.filling() {
            commands_max = self.options.keys;
            self.fill(line, commands_max)?;
        }
        let addresses = self.servers.addresses()?;
        let (targets, pipeline) = (
            row.connections.targets(&addresses)?,
            row.connections.pipeline(),
        );
        let waits_for_aof = self.kind == SideKind::Waitaof;
        let before = self.servers.cpu_when_idle(addresses[0])?;
        let outcome = match row.work {
            Work::Bullmq => bullmq::run(&targets, pipeline, waits_for_aof, self.options)?,
            Work::Commands(load) => {
                self.run_count.update(|count| count + 1);
                let plan = Plan {
                    load,
                    targets,
                    pipeline,
                    waits_for_aof,
                    reads_stale: self.kind == SideKind::Stale,
                    time: self.options.time,
                    commands_max,
                    pace,
                    seed: self.run_count.get(),
                };
                generator::run(&plan, self.options)?
            }
        };
        let after = self.servers.cpu_when_idle(addresses[0])?;
        Ok((
            outcome,
            [0, 1].map(|place| after[place].saturating_sub(before[place])),
        ))
    }

    fn fill(&self, line: &'static str, count: u32) -> Result<()> {
        let leader = self.servers.addresses()?[0];
        let plan = Plan {
            load: &loads::write("filling", line),
            targets: vec![leader; FILL_CONNECTIONS],
            pipeline: FILL_PIPELINE,
            waits_for_aof: false,
            reads_stale: false,
            time: FILL_TIME_MAX,
            commands_max: count,
            pace: Pace::Filling,
            seed: 0,
        };
        generator::run(&plan, self.options)?;
        self.servers.cpu_when_idle(leader).map(drop)
    }

    fn describe(&self, row: Row) -> String {
        format!(
            "{}: {}, connections: {}",
            self.kind,
            row.work.name(),
            row.connections
        )
    }
}
