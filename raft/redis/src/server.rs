//! Commands about the server. The node executes those that describe or configure itself.

pub(crate) mod describe;

use bytes::{Buf, Bytes};

use crate::arguments::keyword;
use crate::layout::{Global, join};
use crate::route::NodeCommand::{Connection, Server, Slow};
use crate::route::{ConnectionCommand, ServerCommand, SlowCommand};
use crate::table::{commands, help};
use crate::{Context, Error, Reply, Result, Rules, script};

commands! {
    Server:
    "bgsave" -1 [NoScript; Free] NoKey, Node(Server(ServerCommand::BackgroundSave)), "1.0.0"
        "Starts a backup to `backup_to`. It needs the right to take backups.";
    "command" -1 [Loading; DescribesTable] NoKey, Container, "2.8.13"
        "Describes all commands.";
    "command|count" 2 [Loading; DescribesTable] NoKey, Stateless => (|_, _| Ok(Reply::count(describe::top_level().count()))), "2.8.13"
        "Counts the commands.";
    "command|docs" -2 [Loading; DescribesTable] NoKey, Stateless => describe::docs, "7.0.0"
        "Returns what commands do.";
    "command|getkeys" -3 [Loading; DescribesTable] NoKey, Stateless => describe::keys, "2.8.13"
        "Returns the keys in a command line.";
    "command|getkeysandflags" -3 [Loading; DescribesTable] NoKey, Stateless => describe::keys, "7.0.0"
        "Returns the keys in a command line and their access.";
    "command|help" 2 [Loading; DescribesTable] NoKey, Stateless => help, "5.0.0"
        "Lists the subcommands.";
    "command|info" -2 [Loading; DescribesTable] NoKey, Stateless => describe::info, "2.8.13"
        "Describes commands.";
    "command|list" -2 [Loading; DescribesTable] NoKey, Stateless => describe::list, "7.0.0"
        "Lists the names of commands.";
    "config" -2 [] NoKey, Container, "2.0.0"
        "Reads and sets parameters.";
    "config|get" -3 [Admin NoScript Loading] NoKey, Node(Server(ServerCommand::ConfigGet)), "2.0.0"
        "Returns the parameters that match.";
    "config|help" 2 [Loading; DescribesTable] NoKey, Stateless => help, "5.0.0"
        "Lists the subcommands.";
    "config|resetstat" 2 [Admin NoScript Loading; AffectsOthers Audited] NoKey, Node(Server(ServerCommand::ConfigResetStatistics)), "2.0.0"
        "Resets this node's counters in INFO.";
    "config|set" -4 [Admin NoScript; AffectsOthers] NoKey, Node(Server(ServerCommand::ConfigSet)), "2.0.0"
        "Sets parameters.";
    "info" -1 [Loading Dangerous; Free] NoKey, Node(Server(ServerCommand::Info)), "1.0.0"
        "Describes this node." { in_script: script::info::info, script_rule: Rules::has_info_in_scripts };
    "kelp.configure" -3 [Write Internal] NoKey, Log => configure, "7.2.0"
        "Changes replicated settings." { right_of: "config|set" };
    "kelp.put-back" -4 [Write Internal] NoKey, Log => put_back, "7.2.0"
        "Runs a push that undoes a pop, even if the store is full.";
    "lastsave" 1 [Loading Fast Dangerous] NoKey, Node(Server(ServerCommand::LastSave)), "1.0.0"
        "Returns the time of the last backup to `backup_to`; without that option the current time, because writes are saved continuously.";
    "latency" -2 [] NoKey, Container, "2.8.13"
        "Reports this node's slow replies.";
    "latency|doctor" 2 [Admin NoScript Loading] NoKey, Node(Slow(SlowCommand::LatencyDoctor)), "2.8.13"
        "Summarizes the latency spikes.";
    "latency|help" 2 [Loading; DescribesTable] NoKey, Stateless => help, "5.0.0"
        "Lists the subcommands.";
    "latency|histogram" -2 [Admin NoScript Loading] NoKey, Node(Server(ServerCommand::LatencyHistogram)), "7.0.0"
        "Returns the distribution of reply times by command.";
    "latency|history" 3 [Admin NoScript Loading] NoKey, Node(Slow(SlowCommand::LatencyHistory)), "2.8.13"
        "Returns the recent latency spikes.";
    "latency|latest" 2 [Admin NoScript Loading] NoKey, Node(Slow(SlowCommand::LatencyLatest)), "2.8.13"
        "Returns the last and the worst latency spike.";
    "latency|reset" -2 [Admin NoScript Loading; AffectsOthers Audited] NoKey, Node(Slow(SlowCommand::LatencyReset)), "2.8.13"
        "Forgets the latency spikes.";
    "lolwut" -1 [Loading Fast] NoKey, Node(Server(ServerCommand::Lolwut)), "5.0.0"
        "Returns the version.";
    "memory" -2 [] NoKey, Container, "4.0.0"
        "Reports sizes.";
    "memory|doctor" 2 [Loading] NoKey, Node(Server(ServerCommand::MemoryDoctor)), "4.0.0"
        "Summarizes this node's memory and disk use.";
    "memory|help" 2 [Loading; DescribesTable] NoKey, Stateless => help, "5.0.0"
        "Lists the subcommands.";
    "memory|stats" 2 [Loading] NoKey, Node(Server(ServerCommand::MemoryStatistics)), "4.0.0"
        "Returns this node's memory and disk use.";
    "module" -2 [] NoKey, Container, "4.0.0"
        "Describes modules, which Kelp does not load.";
    "module|help" 2 [Loading; DescribesTable] NoKey, Stateless => help, "5.0.0"
        "Lists the subcommands.";
    "module|list" 2 [Admin NoScript Loading] NoKey, Node(Server(ServerCommand::ModuleList)), "4.0.0"
        "Returns an empty list.";
    "monitor" 1 [Admin NoScript Loading; AffectsOthers Audited] NoKey: All Read, Node(Connection(ConnectionCommand::Monitor)), "1.0.0"
        "Streams the commands that this node receives.";
    "replconf" -1 [NoScript Loading; Free OutsideTransactions] NoKey, Node(Server(ServerCommand::ReplicationOptions)), "3.0.0"
        "Takes the options that `redis-cli --rdb` sends before SYNC.";
    "role" 1 [NoScript Loading Fast Dangerous] NoKey, Node(Server(ServerCommand::Role)), "2.8.12"
        "Reports a master while the node is ready, because every node takes writes.";
    "slowlog" -2 [] NoKey, Container, "2.2.12"
        "Reports this node's slow commands.";
    "slowlog|get" -2 [Admin Loading; OneOptionalArgument] NoKey, Node(Slow(SlowCommand::LogGet)), "2.2.12"
        "Returns the newest slow commands.";
    "slowlog|help" 2 [Loading; DescribesTable] NoKey, Stateless => help, "5.0.0"
        "Lists the subcommands.";
    "slowlog|len" 2 [Admin Loading] NoKey, Node(Slow(SlowCommand::LogLength)), "2.2.12"
        "Counts the slow commands.";
    "slowlog|reset" 2 [Admin Loading; AffectsOthers Audited] NoKey, Node(Slow(SlowCommand::LogReset)), "2.2.12"
        "Forgets the slow commands.";
    "sync" 1 [NoScript; Free OutsideTransactions] NoKey, Node(Server(ServerCommand::Sync)), "1.0.0"
        "Sends all data as an RDB file, for `redis-cli --rdb`. It needs the right to take backups.";
    "time" 1 [Fast] NoKey, Log => time, "2.6.0"
        "Returns the cluster's time.";
    // A script's own writes are not acknowledged before it ends.
    "wait" 3 [] NoKey, Node(Server(ServerCommand::Wait)), "3.0.0"
        "Waits until other nodes have the earlier writes, and returns their number." { in_script: |_, _| Ok(Reply::Integer(0)) };
    "waitaof" 4 [NoScript] NoKey, Node(Server(ServerCommand::Wait)), "7.2.0"
        "Waits until disks have the earlier writes, and returns their number.";
}

/// Results in the log grow strictly, because rate limiters use them as unique members.
fn time(context: &mut Context<'_>, _: &[Bytes]) -> Result<Reply> {
    /// If the last result is further ahead than this, the wall clocks were set back.
    const AHEAD_MICROS_MAX: u64 = 60_000_000;
    let key = Global::Time.key(&[]);
    let last = context
        .get(&key)?
        .map_or(Ok(0), |mut last| last.try_get_u64())?;
    let now = context.unix_millis().saturating_mul(1_000);
    let micros = if last.abs_diff(now) < AHEAD_MICROS_MAX {
        now.max(last.saturating_add(1))
    } else {
        now
    };
    context.housekeeping(|context| context.put(key, join(&[&micros.to_be_bytes()])))?;
    Ok(Reply::bulks(
        [micros / 1_000_000, micros % 1_000_000].map(|part| part.to_string().into()),
    ))
}

fn configure(context: &mut Context<'_>, arguments: &[Bytes]) -> Result<Reply> {
    let mut settings = context.environment.settings;
    for pair in arguments[1..].as_chunks::<2>().0 {
        if !settings.set(&keyword(&pair[0]), &pair[1])? {
            return Err(Error::syntax());
        }
    }
    crate::eviction::configure(context, settings)
}

fn put_back(context: &mut Context<'_>, arguments: &[Bytes]) -> Result<Reply> {
    context.effects.is_put_back = true;
    context.call(crate::table::resolve(&arguments[1..])?, &arguments[1..])
}
