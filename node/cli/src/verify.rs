//! `kelp verify`: its arguments, and which of them go together. `kelp_verify` runs and checks.

mod folder;
mod hook;
mod local;
mod session;
mod stress;
mod torn_tail;
mod usage;

use std::path::PathBuf;
use std::time::Duration;

use clap::builder::{PossibleValuesParser, TypedValueParser as _};
use clap::{Args, Subcommand, value_parser};
use kelp_admin::config::quantity::parse_duration;
use kelp_client::Consistency;
use kelp_command::{Exit, Failure};
use kelp_redis::cluster::{SLOT_COUNT, slot_of};
use kelp_verify::{FaultKind, Sequence, workload_names};
use kelp_workloads::Target;

use crate::base::{ClientArgs, Context};
use folder::Folder;
use hook::HookProgram;
use session::{Existing, Options};
use stress::StressArgs;

const TIME: Duration = Duration::from_mins(1);
const SELF_TEST_TIME: Duration = Duration::from_secs(15);
const TIME_MIN: Duration = Duration::from_secs(1);

/// The history is in memory, and a call takes about half a KiB.
const CALLS_MAX: u64 = 10_000_000;

/// With seven nodes each, they are within what `kelp dev` runs on one machine.
const SHARDS_MAX: i64 = 6;

/// Older than any cut lasts, so that an isolated node answers.
const SELF_TEST_AGE: Duration = Duration::from_mins(1);

#[derive(Debug, Args)]
#[command(args_conflicts_with_subcommands = true, after_help = EXAMPLES)]
pub(super) struct VerifyArgs {
    #[command(subcommand)]
    command: Option<VerifyCommand>,
    /// Number of nodes of its own cluster [default: 3]
    #[arg(long, value_name = "N", value_parser = value_parser!(u16).range(1..=7), conflicts_with_all = ["endpoints", "redis"])]
    nodes: Option<u16>,
    /// Split its own cluster into this many shards during the run; the keys move each time
    #[arg(long, value_name = "N", value_parser = value_parser!(u32).range(1..=SHARDS_MAX), conflicts_with_all = ["database", "self_test"])]
    shards: Option<u32>,
    /// How long the load runs, such as 90s or 10m [default: 1m]
    #[arg(long, value_name = "DURATION", value_parser = parse_duration)]
    time: Option<Duration>,
    /// Workloads to run [default: all]
    #[arg(long, value_name = "NAMES", value_delimiter = ',', value_parser = PossibleValuesParser::new(workload_names()))]
    workloads: Vec<String>,
    /// Kinds of faults [default: all on its own cluster; kill, halt, partition, one-way and clock
    /// with --hook; else none]
    #[arg(long, value_name = "KINDS", value_delimiter = ',', value_parser = fault_names().map(Named::of))]
    faults: Vec<Named>,
    /// Seed of the requests and faults; the timing is not repeated [default: random]
    #[arg(long, value_name = "N")]
    seed: Option<u64>,
    /// Most calls per second
    #[arg(long, value_name = "N", default_value_t = 1_000, value_parser = value_parser!(u32).range(10..=100_000))]
    rate: u32,
    /// Database of all keys
    #[arg(long, value_name = "N", default_value_t = 0, value_parser = value_parser!(u8).range(0..i64::from(kelp_redis::DATABASE_COUNT)))]
    database: u8,
    /// Test these Redis servers: HOST:PORT,HOST:PORT; with --endpoints, the Redis ports of those
    /// nodes, in the same order
    #[arg(long, value_name = "ADDRS", value_delimiter = ',', value_parser = parse_address)]
    redis: Vec<String>,
    /// Program that injects faults into existing servers: PROGRAM ACTION NODE HOST [ARGUMENT...]
    #[arg(long, value_name = "PROGRAM")]
    hook: Option<PathBuf>,
    /// How long one call of the hook may take
    #[arg(long, value_name = "DURATION", default_value = "15s", value_parser = parse_duration, requires = "hook")]
    hook_timeout: Duration,
    /// Pass stale reads off as linearizable, which must end with "invalid"
    #[arg(long, conflicts_with_all = ["endpoints", "redis", "workloads", "faults"])]
    self_test: bool,
    /// New or empty directory for the results [default: a new one among the temporary files]
    #[arg(long, value_name = "DIR")]
    dir: Option<PathBuf>,
    #[command(flatten)]
    stress: StressArgs,
    #[command(flatten)]
    client: ClientArgs,
}

const EXAMPLES: &str = "\
Starts its own cluster, unless --endpoints or --redis is given. It then writes only below
kelp-verify/{RUN}/, removes those keys in the end, and injects faults only through --hook or with
--faults move. DIR gets report.html, result.json, history.jsonl and files for Elle and Knossos.

Exit codes: 0 valid; 1 invalid; 2 usage; 3 unknown.

Examples:
  kelp verify                                  three nodes, all workloads and faults, one minute
  kelp verify --nodes 5 --time 10m --workloads bank,lock --faults kill,partition
  kelp verify --shards 4                       splits three times, each under a fault
  kelp verify --writers 24 --rounds 20         kills and torn logs under a heavy load
  kelp verify --endpoints A:4800,B:4800,C:4800 --certs DIR --hook ./faults.sh
  kelp verify --redis 127.0.0.1:6379           any Redis server
  kelp verify --self-test                      shows that the checks can fail
  kelp verify check DIR                        checks a saved history again";

#[derive(Debug, Subcommand)]
enum VerifyCommand {
    /// Check a saved history again
    Check {
        /// The directory of a run, or its history.jsonl
        #[arg(value_name = "DIR")]
        path: PathBuf,
        /// Output format [default: table]
        #[arg(short, long, value_enum, value_name = "FORMAT")]
        output: Option<crate::base::OutputFormat>,
    },
}

/// A value of `--faults`; `None` for "none".
#[derive(Clone, Copy, Debug)]
struct Named(Option<FaultKind>);

impl Named {
    #[expect(clippy::needless_pass_by_value, reason = "clap passes the name")]
    fn of(name: String) -> Self {
        Self(FaultKind::ALL.into_iter().find(|kind| kind.name() == name))
    }
}

fn fault_names() -> PossibleValuesParser {
    PossibleValuesParser::new(
        FaultKind::ALL
            .map(FaultKind::name)
            .into_iter()
            .chain(["none"]),
    )
}

fn parse_address(text: &str) -> Result<String, String> {
    match text.trim().rsplit_once(':') {
        Some((host, port))
            if !host.is_empty() && !host.contains(['/', '@']) && port.parse::<u16>().is_ok() =>
        {
            Ok(text.trim().to_owned())
        }
        _ => Err("want HOST:PORT, as in 127.0.0.1:6379".to_owned()),
    }
}

pub(super) fn run(args: &VerifyArgs, context: Context<'_>) -> Result<Exit, Failure> {
    let above = context.above.clone();
    let has_endpoints = args.client.has_endpoints() || above.has_endpoints();
    let has_flags = args.client.has_request_flags() || above.has_request_flags();
    if let Some(VerifyCommand::Check { path, output }) = &args.command {
        if has_endpoints || has_flags {
            return Err(Failure::usage(
                "`kelp verify check` reads a file, and connects to no cluster",
            ));
        }
        return folder::check(path, output.or(above.output()).unwrap_or_default());
    }
    let is_own = !has_endpoints && args.redis.is_empty();
    if is_own && (has_flags || args.hook.is_some()) {
        return Err(Failure::usage(
            "--hook and the options of a connection need --endpoints or --redis",
        ));
    }
    if !is_own && (args.nodes.is_some() || args.shards.is_some() || args.self_test) {
        return Err(Failure::usage(
            "--shards, --nodes and --self-test are for its own cluster: leave out --endpoints",
        ));
    }
    if !is_own && args.stress.stress().is_some() {
        return Err(Failure::usage(
            "--writers is for its own cluster: leave out --endpoints and --redis",
        ));
    }
    let mut options = args.options(is_own, has_endpoints)?;
    options.output = args.client.output().or(above.output()).unwrap_or_default();
    // The nodes inherit the variable.
    options.outage = (context.environment)("KELP_RESP_OUTAGE").filter(|mode| !mode.is_empty());
    let existing = (!is_own)
        .then(|| args.existing(has_endpoints, context, &mut options.target))
        .transpose()?;
    let folder = Folder::create(args.dir.as_deref(), &options.name)?;
    session::run(&options, existing, &folder)
}

impl VerifyArgs {
    fn options(&self, is_own: bool, has_endpoints: bool) -> Result<Options, Failure> {
        let time = self
            .time
            .unwrap_or(if self.self_test { SELF_TEST_TIME } else { TIME });
        if time < TIME_MIN || self.hook_timeout.is_zero() {
            return Err(Failure::usage(
                "--time must be at least 1s, and --hook-timeout above 0",
            ));
        }
        let stress = self.stress.stress();
        let longest = stress.map_or(time, |own| own.time().max(time));
        if longest.as_secs().saturating_mul(self.rate.into()) > CALLS_MAX {
            let millions = CALLS_MAX / 1_000_000;
            return Err(Failure::usage(format!(
                "a run holds at most {millions} million calls: lower --time or --rate"
            )));
        }
        let random = crate::dev::cluster::rng()?;
        let shards = self.shards.unwrap_or(1);
        // The child of a split gets the upper half of the slots.
        let slot_min = SLOT_COUNT - (SLOT_COUNT >> (shards - 1));
        let name =
            std::iter::repeat_with(|| format!("{:012x}", kelp_seams::Rng::next_u64(&random) >> 16))
                .find(|name| slot_of(name.as_bytes()) >= slot_min)
                .expect("the names have no end");
        let workloads = if self.self_test {
            ["register", "monotonic"].map(str::to_owned).into()
        } else {
            self.workloads.clone()
        };
        Ok(Options {
            nodes: self.nodes.unwrap_or(3),
            shards,
            outage: None,
            stress,
            time,
            rate: self.rate,
            seed: self
                .seed
                .unwrap_or_else(|| kelp_seams::Rng::next_u64(&random) % 1_000_000),
            workloads,
            faults: self.fault_kinds(is_own, has_endpoints)?,
            are_faults_named: !self.faults.is_empty(),
            is_self_test: self.self_test,
            output: crate::base::OutputFormat::default(),
            target: Target {
                // With a tag, all workloads keep the slot rule.
                prefix: format!("kelp-verify/{{{name}}}/"),
                database: self.database,
                redis_database: self.database,
                // After a replacement, a client does not know which node it reaches.
                reports_down: is_own && self.sequence() != Some(Sequence::Replacement),
                stale_reads: self.self_test.then_some(SELF_TEST_AGE),
                ..Target::default()
            },
            name,
        })
    }

    fn sequence(&self) -> Option<Sequence> {
        self.stress.stress()?.sequence
    }

    fn fault_kinds(&self, is_own: bool, has_endpoints: bool) -> Result<Vec<FaultKind>, Failure> {
        use FaultKind::{Clock, Halt, Kill, Members, Move, OneWay, Partition};
        let mut kinds: Vec<_> = self.faults.iter().filter_map(|named| named.0).collect();
        if !kinds.is_empty() && kinds.len() < self.faults.len() {
            return Err(Failure::usage("--faults: none goes with no other kind"));
        }
        if self.faults.is_empty() {
            kinds = match (is_own, &self.hook) {
                _ if self.self_test => vec![Partition],
                _ if self.sequence() == Some(Sequence::Rounds(0)) => Vec::new(),
                _ if self.sequence() == Some(Sequence::Replacement) => vec![Kill, Members],
                _ if self.sequence().is_some() => vec![Kill],
                (true, _) => FaultKind::ALL.into(),
                (false, Some(_)) if has_endpoints => vec![Kill, Halt, Partition, OneWay, Clock],
                // Redis does not show whether a cut has had an effect, unless it fails over.
                (false, Some(_)) => vec![Kill, Halt, Clock],
                (false, None) => Vec::new(),
            };
        }
        kinds.sort_unstable();
        kinds.dedup();
        for kind in kinds.iter().filter(|_| !is_own) {
            let problem = match kind {
                Members => "needs the cluster that `kelp verify` starts itself",
                Move | FaultKind::Slow if !has_endpoints => "needs --endpoints",
                Move => continue,
                _ if self.hook.is_none() => "on existing servers needs --hook",
                _ => continue,
            };
            return Err(Failure::usage(format!(
                "--faults: {} {problem}",
                kind.name()
            )));
        }
        if self.hook.is_some() && kinds.iter().all(|kind| *kind == Move) {
            return Err(Failure::usage("--faults names no kind that --hook injects"));
        }
        Ok(kinds)
    }

    /// The servers that the user names. Adds their TLS and login to `target`.
    fn existing(
        &self,
        has_endpoints: bool,
        context: Context<'_>,
        target: &mut Target,
    ) -> Result<Existing, Failure> {
        // A password that was saved for a cluster must not go to another server.
        let resolve = if has_endpoints {
            ClientArgs::resolve
        } else {
            ClientArgs::resolve_without_saved
        };
        let connection = resolve(self.client.clone(), context)?;
        let endpoints = if has_endpoints {
            connection.endpoints
        } else {
            Vec::new()
        };
        if has_endpoints && ![0, endpoints.len()].contains(&self.redis.len()) {
            return Err(Failure::usage(
                "--redis: give one address for each of --endpoints",
            ));
        }
        target.stale_reads = match connection.consistency {
            Consistency::Stale { max_age } if has_endpoints => Some(max_age),
            Consistency::Stale { .. } => {
                return Err(Failure::usage("--consistency needs --endpoints"));
            }
            Consistency::Linearizable => None,
        };
        (target.tls, target.login) = (connection.tls, connection.login);
        let hook = self
            .hook
            .as_deref()
            .map(|path| HookProgram::find(path, self.hook_timeout));
        Ok(Existing {
            endpoints,
            redis: self.redis.clone(),
            timeout: connection.timeout,
            hook: hook.transpose()?,
        })
    }
}
