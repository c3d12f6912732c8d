//! Reports commands to the metrics, MONITOR, SLOWLOG and LATENCY.

use std::collections::BTreeMap;
use std::fmt::{Display, Write};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use kelp_redis::arguments::is;
use kelp_redis::command::Command;
use kelp_redis::route::{AclCommand, ConnectionCommand, NodeCommand, Route, ServerCommand};
use kelp_redis::table::Flag;
use kelp_redis::{Reply, table};
use kelp_seams::Monotonic;
use kelp_wire::RespLimits;

use crate::observe::{Activity, CommandResult, RequestKind};
use crate::ports::connections::caller::Caller;
use crate::ports::redis_port::RedisContext;
use crate::ports::redis_port::command_meta::CommandMeta;
use crate::ports::redis_port::commands::label_of;
use crate::ports::redis_port::connection::Connection;
use crate::ports::redis_port::node::clients::{Client, Delivery, SharedMessage};
use crate::ports::redis_port::node::parameters::{Local, SLOW_MICROS};
use crate::ports::redis_port::slot_use::SlotUse;
use crate::ports::redis_port::slow_commands::{Shortened, SlowEntry};
use crate::ports::redis_port::state::ReplyOrder;

/// Invariant: a command is in `observed` at most from its start until [`Recorder::note_if_slow`].
/// Asserted in `observe`.
#[derive(Default)]
pub(crate) struct Recorder {
    /// The newest finished commands that the metrics do not have yet, and their count.
    uncounted: Option<(Finished, u64)>,
    /// What this pass has done and the metrics do not have yet.
    pub(crate) activity: Activity,
    pub(crate) slot_use: SlotUse,
    /// The commands in flight by slot, while SLOWLOG has a lowered threshold.
    observed: BTreeMap<u64, Shortened>,
}

/// Commands that are equal in this are counted together.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) struct Finished {
    /// The index in the command table.
    pub(crate) command: Option<usize>,
    pub(crate) kind: RequestKind,
    pub(crate) result: CommandResult,
    pub(crate) started: Monotonic,
}

impl Recorder {
    /// Counts a command in the metrics, at the end of the pass at the latest.
    #[inline]
    pub(crate) fn count(&mut self, context: &RedisContext, finished: Finished) {
        match &mut self.uncounted {
            Some((same, count)) if *same == finished => *count += 1,
            _ => {
                self.count_finished(context);
                self.uncounted = Some((finished, 1));
            }
        }
    }

    pub(crate) fn update_metrics(&mut self, context: &RedisContext) {
        self.count_finished(context);
        if self.activity != Activity::default() {
            let activity = std::mem::take(&mut self.activity);
            context.metrics.activity.add(activity);
        }
    }

    fn count_finished(&mut self, context: &RedisContext) {
        let Some((finished, count)) = self.uncounted.take() else {
            return;
        };
        let now = context.port.clock.monotonic();
        let elapsed = now.saturating_duration_since(finished.started);
        let spec = finished.command.map(|index| &table::all()[index]);
        let Finished { kind, result, .. } = finished;
        if let Some(spec) = spec {
            context.statistics.finished(spec, result, elapsed, count);
            self.activity.commands += count * u64::from(result != CommandResult::Refusal);
        }
        let label = label_of(spec);
        context
            .metrics
            .finished(label, kind, result, elapsed, count);
    }

    /// Shows a command to MONITOR, and keeps it for SLOWLOG. `slots` may not have its slot yet.
    pub(crate) fn observe(
        &mut self,
        connection: &Connection,
        slots: &ReplyOrder,
        slot: u64,
        command: &Command,
        arguments: &[Bytes],
    ) {
        let (context, caller) = (&connection.context, &connection.login.caller);
        let database = connection.database;
        let oldest = self.observed.keys().next();
        assert!(
            oldest.is_none_or(|slot| !slots.is_answered(*slot)),
            "slot {oldest:?} is answered"
        );
        let arguments = redacted(command, arguments);
        self.observed.insert(slot, Shortened::of(&arguments));
        if command.has(Flag::Admin) || !has_monitors(context) {
            return;
        }
        show_to_monitors(context, database, &caller.address(), &arguments);
    }

    pub(crate) fn note_if_slow(
        &mut self,
        context: &RedisContext,
        client: &Client,
        caller: &Caller,
        meta: &CommandMeta,
        took: Duration,
    ) {
        let observed = if self.observed.is_empty() {
            None
        } else {
            self.observed.remove(&meta.slot)
        };
        let Some(command) = meta.command else { return };
        let unix_seconds = || context.port.clock.wall().get() / 1_000;
        let spike_millis = context.parameters.get(Local::SpikeMillis);
        if spike_millis > 0 && took >= Duration::from_millis(spike_millis) {
            context.slow_commands.add_spike(unix_seconds(), took);
        }
        if took >= Duration::from_micros(context.parameters.get(Local::SlowMicros)) {
            let entry = SlowEntry {
                unix_seconds: unix_seconds(),
                took,
                name: command.name,
                key: meta.key,
                words: observed,
                address: caller.address(),
                client_name: client.details().name.clone(),
            };
            context
                .slow_commands
                .add(entry, context.parameters.get(Local::SlowCountMax));
        }
    }
}

/// Whether whole commands are wanted. Otherwise SLOWLOG gets the name and the start of the key.
#[inline]
pub(crate) fn is_observed(context: &RedisContext) -> bool {
    has_monitors(context) || context.parameters.get(Local::SlowMicros) < SLOW_MICROS.cast_unsigned()
}

/// Sends one line to each client that has sent MONITOR.
pub(crate) fn show_to_monitors(
    context: &RedisContext,
    database: u8,
    source: &dyn Display,
    arguments: &[Bytes],
) {
    let millis = context.port.clock.wall().get();
    let (seconds, millis) = (millis / 1_000, millis % 1_000);
    let mut line = format!("{seconds}.{millis:03}000 [{database} {source}]");
    for argument in arguments {
        // Only the payload of RESTORE is longer, and its text would have up to 512 MiB.
        let shown = &argument[..argument.len().min(RespLimits::LARGE.bulk_bytes_max)];
        let escaped = shown.escape_ascii().to_string().replace("\\'", "'");
        write!(line, " \"{escaped}\"").expect("a string takes all writes");
    }
    let line = SharedMessage::new(Reply::Simple(line.into()));
    let clients = &context.registry().clients;
    for monitor in clients.select(|_, details| details.is_monitor) {
        monitor.deliver(Delivery::Message(Arc::clone(&line)));
    }
}

pub(crate) fn has_monitors(context: &RedisContext) -> bool {
    let count = &context.registry().clients.monitor_count;
    count.load(Ordering::Relaxed) > 0
}

/// The command without its credentials.
fn redacted(command: &Command, arguments: &[Bytes]) -> Vec<Bytes> {
    let Route::Node(node) = command.route else {
        return arguments.to_vec();
    };
    let is_secret = |at: usize| match node {
        NodeCommand::Connection(ConnectionCommand::Auth) => at > 0,
        NodeCommand::Acl(AclCommand::SetUser) => at > 1,
        NodeCommand::Acl(AclCommand::DryRun) => at > 3,
        NodeCommand::Connection(ConnectionCommand::Hello) => arguments[at.saturating_sub(2)..at]
            .iter()
            .any(|before| is(before, "auth")),
        NodeCommand::Server(ServerCommand::ConfigSet) => {
            at > 0
                && ["requirepass", "masterauth"]
                    .iter()
                    .any(|name| is(&arguments[at - 1], name))
        }
        _ => false,
    };
    (0..)
        .zip(arguments)
        .map(|(at, argument)| {
            if is_secret(at) {
                "(redacted)".into()
            } else {
                argument.clone()
            }
        })
        .collect()
}
