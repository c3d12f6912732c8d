//! Reports commands to MONITOR, SLOWLOG and LATENCY.

use std::fmt::Write;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use kelp_redis::Reply;
use kelp_redis::arguments::is;
use kelp_redis::command::Command;
use kelp_redis::route::{AclCommand, ConnectionCommand, NodeCommand, Route, ServerCommand};
use kelp_redis::table::Flag;

use super::{Mark, Session};
use crate::observe::logs::AUDIT_TARGET;
use crate::ports::redis_port::clients::{Delivery, SharedMessage};
use crate::ports::redis_port::parameters::{Local, SLOW_MICROS};
use crate::ports::redis_port::slow_commands::shortened;

impl Session {
    pub(super) fn set_monitor(&mut self, is_on: bool) {
        let count = &self.context.registry().clients.monitor_count;
        match (
            std::mem::replace(&mut self.client.details().is_monitor, is_on),
            is_on,
        ) {
            (false, true) => {
                tracing::info!(target: AUDIT_TARGET, by = %self.caller, "a client monitors Redis commands");
                count.fetch_add(1, Ordering::Relaxed);
            }
            (true, false) => drop(count.fetch_sub(1, Ordering::Relaxed)),
            _ => {}
        }
    }

    /// Whether whole commands are wanted. Otherwise SLOWLOG gets the name and the start of the key.
    pub(super) fn is_observed(&self) -> bool {
        self.has_monitors()
            || self.context.parameters.get(Local::SlowMicros) < SLOW_MICROS.cast_unsigned()
    }

    pub(super) fn observe(&mut self, mark: Mark, command: &Command, arguments: &[Bytes]) {
        if !self.is_observed() {
            return;
        }
        let arguments = redacted(command, arguments);
        self.observed.insert(mark.slot, shortened(&arguments));
        if command.has(Flag::Admin) || !self.has_monitors() {
            return;
        }
        let millis = self.context.port.clock.wall().get();
        let mut line = format!(
            "{}.{:03}000 [{} {}]",
            millis / 1_000,
            millis % 1_000,
            self.database,
            self.caller.address()
        );
        for argument in arguments {
            let escaped = argument.escape_ascii().to_string().replace("\\'", "'");
            write!(line, " \"{escaped}\"").expect("a string takes all writes");
        }
        let line = SharedMessage::new(Reply::Simple(line.into()));
        for monitor in self
            .context
            .registry()
            .clients
            .select(|_, details| details.is_monitor)
        {
            monitor.deliver(Delivery::Message(Arc::clone(&line)));
        }
    }

    pub(super) fn note_if_slow(&mut self, mark: &Mark, took: Duration) {
        let (context, observed) = (&self.context, self.observed.remove(&mark.slot));
        let Some(command) = mark.command else { return };
        let unix_seconds = || context.port.clock.wall().get() / 1_000;
        let spike_millis = context.parameters.get(Local::SpikeMillis);
        if spike_millis > 0 && took >= Duration::from_millis(spike_millis) {
            context.slow_commands.add_spike(unix_seconds(), took);
        }
        if took >= Duration::from_micros(context.parameters.get(Local::SlowMicros)) {
            let key =
                Some(Bytes::copy_from_slice(mark.key.as_bytes())).filter(|key| !key.is_empty());
            let arguments = observed.unwrap_or_else(|| {
                command
                    .name
                    .split('|')
                    .map(Bytes::from)
                    .chain(key)
                    .collect()
            });
            let fields = [
                Reply::count(unix_seconds()),
                Reply::count(took.as_micros()),
                Reply::bulks(arguments),
                Reply::bulk(self.caller.address().to_string()),
                Reply::bulk(self.client.details().name.clone()),
            ];
            context
                .slow_commands
                .add(fields, context.parameters.get(Local::SlowCountMax));
        }
    }

    fn has_monitors(&self) -> bool {
        self.context
            .registry()
            .clients
            .monitor_count
            .load(Ordering::Relaxed)
            > 0
    }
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
