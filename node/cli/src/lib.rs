//! The command line interface.
//!
//! Each command has one file, in the folder of its kind. It parses its arguments into validated types, writes data to
//! standard output and messages to standard error, and ends with an [`Exit`] code that scripts may rely on. The environment
//! is read here once and handed down.
//!
//! - `data`, `cluster` and `access` have the commands for keys, for members and shards, and for
//!   users. `base` has what they share.
//! - `transfer`, `bench` and `verify` have the commands whose work other crates do.
//! - `host` runs a node or works on its files, and `dev` runs a local cluster.
//! - `help` and `shell` each list all commands, so a new command needs a line in both.
//!
//! A release build does not optimise this crate, and an `async fn` is compiled in the crate that
//! awaits it. So enter the server and `kelp-transfer` through blocking functions or boxed futures.

use std::ffi::OsString;
use std::process::ExitCode;

use clap::error::ErrorKind;
use clap::{CommandFactory, FromArgMatches, Parser, Subcommand};

mod access;
mod base;
mod bench;
mod cluster;
mod completion;
mod dashes;
mod data;
mod dev;
pub mod fuzzing;
mod help;
mod host;
mod man;
mod shell;
mod transfer;
mod verify;

use access::{audit, auth, login, user};
use base::{ClientArgs, Context};
use cluster::{doctor, leader, member, shard, slowlog, status, top, upgrade, usage};
use dashes::ParseError;
use data::{batch, cas, del, expire, get, incr, persist, put, redis, scan, ttl, txn, watch};
use host::{certs, config, debug, health, kube, rebuild, recover, restore, start};
use kelp_command::{Environment, Exit, Failure, terminal};
use transfer::{backup, export, import, undo};

/// Kelp: a replicated, ordered key-value store in one binary.
///
/// Start a cluster of three nodes on this machine with `kelp dev`. In another terminal, write and
/// read through any of its nodes.
#[derive(Debug, Parser)]
#[command(
    name = "kelp",
    version,
    propagate_version = true,
    subcommand_required = true,
    arg_required_else_help = true,
    after_help = EXAMPLES
)]
struct Cli {
    #[command(flatten)]
    client: ClientArgs,
    #[command(subcommand)]
    command: Command,
}

const EXAMPLES: &str = "\
Examples:
  kelp dev                              three nodes on this machine, until Ctrl-C
  kelp put greeting 'hello, kelp'       write a key
  kelp get greeting                     read it back
  kelp scan --prefix user: --limit 10   list keys in order
  kelp status                           show the leader and replication lag
  kelp shell                            type commands at a prompt
  kelp import packages.tsv              write every line of a file
  kelp verify                           kill and cut off nodes, and check every reply

Exit codes: 0 done; 1 not found; 2 usage or configuration; 3 unavailable, nothing was executed;
4 outcome unknown; 5 refused; 130 interrupted; 143 ended by SIGTERM.";

#[derive(Debug, Subcommand)]
enum Command {
    /// Run a cluster on this machine
    Dev(dev::DevArgs),
    /// Run one node of a cluster
    Start(start::StartArgs),
    /// Write a key
    Put(put::PutArgs),
    /// Read a key
    Get(get::GetArgs),
    /// Delete a key, or all with a prefix
    Del(del::DelArgs),
    /// Write or delete a key if a condition holds
    Cas(cas::CasArgs),
    /// Add to the number in a key
    Incr(incr::IncrArgs),
    /// Set a key's time to live (TTL)
    Expire(expire::ExpireArgs),
    /// Show a key's remaining TTL
    Ttl(ttl::TtlArgs),
    /// Remove a key's TTL
    Persist(persist::PersistArgs),
    /// Write and delete several keys atomically
    Batch(batch::BatchArgs),
    /// Run a conditional transaction
    Txn(txn::TxnArgs),
    /// List keys and values in order
    Scan(scan::ScanArgs),
    /// Print changes of keys as they happen
    Watch(watch::WatchArgs),
    /// Run a Redis command
    Redis(redis::RedisArgs),
    /// Run commands at a prompt, with history and completion
    Shell(shell::ShellArgs),
    /// Show the role, lag and health of each node
    Status(status::StatusArgs),
    /// Show, add, promote or remove the members of the cluster
    Member(member::MemberArgs),
    /// Show the leader, or transfer leadership
    Leader(leader::LeaderArgs),
    /// Enforce the slot rule, and split the cluster into shards
    Shard(shard::ShardArgs),
    /// Finish an upgrade that is held
    Upgrade(upgrade::UpgradeArgs),
    /// Show, add, change or remove users
    User(user::UserArgs),
    /// Turn authentication on or off
    Auth(auth::AuthArgs),
    /// Show who changed the cluster or deleted many keys
    Audit(audit::AuditArgs),
    /// Save a user's password for later commands
    Login(login::LoginArgs),
    /// Remove a saved password
    Logout(login::LogoutArgs),
    /// Show the live activity of each node
    Top(top::TopArgs),
    /// Show the busiest keys, the largest keys and the bytes by prefix
    Usage(usage::UsageArgs),
    /// Collect a diagnostic report, without keys or values
    Doctor(doctor::DoctorArgs),
    /// Show recent slow requests
    Slowlog(slowlog::SlowlogArgs),
    /// Check whether the node on this host is ready
    Health(health::HealthArgs),
    /// Prepare, found or shrink a cluster in Kubernetes
    Kube(kube::KubeArgs),
    /// Import records from a file, or data from Redis
    Import(import::ImportArgs),
    /// Export records to a file
    Export(export::ExportArgs),
    /// Back up a running cluster to a directory or S3
    Backup(backup::BackupArgs),
    /// Create a new cluster from a backup
    Restore(restore::RestoreArgs),
    /// Copy deleted keys from the backups into the running cluster
    Undo(undo::UndoArgs),
    /// Rebuild a damaged node from the other nodes
    Rebuild(rebuild::RebuildArgs),
    /// Recover from one node after permanent loss of the majority
    Recover(recover::RecoverArgs),
    /// Inspect the files of a stopped node
    Debug(debug::DebugArgs),
    /// Measure throughput and latency
    Bench(bench::BenchArgs),
    /// Test a cluster under faults, and check every reply
    Verify(verify::VerifyArgs),
    /// Create certificates for nodes and clients
    Certs(certs::CertsArgs),
    /// Show or check the configuration of a node without starting it
    Config(config::ConfigArgs),
    /// Print a completion script for a shell
    Completion(completion::CompletionArgs),
    /// Write the man pages to a directory
    Man(man::ManArgs),
}

/// Runs the command that the process was started with and returns its exit code.
pub fn main() -> ExitCode {
    run(std::env::args_os(), &process_environment).into()
}

#[expect(
    clippy::disallowed_methods,
    reason = "the command line reads the environment here, once, and hands it down"
)]
fn process_environment(variable: &str) -> Option<String> {
    std::env::var(variable).ok()
}

fn run(arguments: impl IntoIterator<Item = OsString>, environment: Environment<'_>) -> Exit {
    let arguments: Vec<_> = arguments.into_iter().collect();
    let parsed = dashes::parse(&command(), &arguments)
        .and_then(|matches| Cli::from_arg_matches(&matches).map_err(ParseError::from));
    let cli = match parsed {
        Ok(cli) => cli,
        Err(refusal) => return refuse(&refusal),
    };
    dispatch(cli, environment).unwrap_or_else(report)
}

/// Prints the message of a failure, if it has one, and returns its exit code.
fn report(failure: Failure) -> Exit {
    let failure = kelp_command::refusal::with_unused_login(failure);
    if !failure.message.is_empty() {
        terminal::message(failure.message);
    }
    failure.exit
}

/// The whole grammar, for parsing, completion scripts and man pages.
fn command() -> clap::Command {
    help::with_topics(Cli::command())
}

fn dispatch(cli: Cli, environment: Environment<'_>) -> Result<Exit, Failure> {
    let context = Context {
        above: cli.client,
        environment,
    };
    match cli.command {
        Command::Dev(args) => dev::run(args, environment),
        Command::Start(args) => start::run(&args, environment),
        Command::Put(args) => put::run(args, context),
        Command::Get(args) => get::run(args, context),
        Command::Del(args) => del::run(args, context),
        Command::Cas(args) => cas::run(args, context),
        Command::Incr(args) => incr::run(args, context),
        Command::Expire(args) => expire::run(args, context),
        Command::Ttl(args) => ttl::run(args, context),
        Command::Persist(args) => persist::run(args, context),
        Command::Batch(args) => batch::run(args, context),
        Command::Txn(args) => txn::run(args, context),
        Command::Scan(args) => scan::run(args, context),
        Command::Watch(args) => watch::run(args, context),
        Command::Redis(args) => redis::run(args, context),
        Command::Shell(args) => shell::run(args, context),
        Command::Status(args) => status::run(args, context),
        Command::Member(args) => member::run(args, context),
        Command::Leader(args) => leader::run(args, context),
        Command::Shard(args) => shard::run(args, context),
        Command::Upgrade(args) => upgrade::run(args, context),
        Command::User(args) => user::run(args, context),
        Command::Auth(args) => auth::run(args, context),
        Command::Audit(args) => audit::run(args, context),
        Command::Login(args) => login::log_in(args, context),
        Command::Logout(args) => login::log_out(&args, &context),
        Command::Top(args) => top::run(args, context),
        Command::Usage(args) => usage::run(args, context),
        Command::Doctor(args) => doctor::run(args, context),
        Command::Slowlog(args) => slowlog::run(args, context),
        Command::Health(args) => health::run(&args, environment),
        Command::Kube(args) => kube::run(args, environment),
        Command::Import(args) => import::run(args, context),
        Command::Export(args) => export::run(args, context),
        Command::Backup(args) => backup::run(args, context),
        Command::Restore(args) => restore::run(&args, environment),
        Command::Undo(args) => undo::run(args, context),
        Command::Rebuild(args) => rebuild::run(args, context),
        Command::Recover(args) => recover::run(&args),
        Command::Debug(args) => debug::run(&args),
        Command::Bench(args) => bench::run(&args, context),
        Command::Verify(args) => verify::run(&args, context),
        Command::Certs(args) => certs::run(args, context),
        Command::Config(args) => config::run(args, environment),
        Command::Completion(args) => completion::run(&args),
        Command::Man(args) => man::run(&args),
    }
}

/// Prints the requested help, or a one-line usage error.
fn refuse(refusal: &ParseError) -> Exit {
    let error = &refusal.error;
    match error.kind() {
        ErrorKind::DisplayHelp | ErrorKind::DisplayVersion => match error.print() {
            Ok(()) => Exit::Done,
            Err(error) => Failure::output(&error).exit,
        },
        ErrorKind::DisplayHelpOnMissingArgumentOrSubcommand => {
            // Print the help. A closed standard error is ignored.
            drop(error.print());
            Exit::Usage
        }
        _ => {
            let hint = refusal.hint.map(|hint| format!("; {hint}"));
            let line = help::other_name(error).unwrap_or_else(|| usage_line(&error.to_string()));
            terminal::message(format!("{line}{}", hint.unwrap_or_default()));
            Exit::Usage
        }
    }
}

/// Condenses clap's multi-line error into one line that points to `--help`.
fn usage_line(text: &str) -> String {
    let paragraphs: Vec<&str> = text.split("\n\n").collect();
    let fault = paragraphs.first().copied().unwrap_or(text);
    let fault = fault.strip_prefix("error: ").unwrap_or(fault);
    let fault = fault.split_whitespace().collect::<Vec<_>>().join(" ");
    let tip = paragraphs
        .iter()
        .filter_map(|paragraph| paragraph.trim().strip_prefix("tip: "))
        .find(|tip| tip.contains("exist"))
        .map_or_default(|tip| format!(" ({})", tip.trim()));
    format!("{fault}{tip}; --help shows what is possible")
}

#[cfg(test)]
mod tests;
