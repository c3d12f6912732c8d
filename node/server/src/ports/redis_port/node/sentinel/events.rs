//! The events by which Sentinel reports a new master, and the channels that are reserved for them.
//!
//! Clients connect, with their passwords, to the address in an event. So each node makes the
//! events for its own subscribers, and drops all other messages on these channels.

use bytes::Bytes;
use kelp_redis::acl::{MissingRight, Rights};
use kelp_redis::command::Command;
use kelp_redis::event_channels::{check_unreserved, is_event_channel};
use kelp_redis::route::{DirectCommand, NodeCommand, Route};
use kelp_redis::subscribers::Topic;
use kelp_seams::Monotonic;

use crate::ports::failure::Failure;
use crate::ports::redis_port::Endpoint;
use crate::ports::redis_port::subscriptions::Message;

/// A change of the node that clients are sent to.
pub(super) struct Switch<'a> {
    pub(super) old: &'a Endpoint,
    pub(super) new: &'a Endpoint,
    pub(super) quorum: usize,
}

impl Switch<'_> {
    /// The events for one master name, which is one word, in the order of Redis Sentinel.
    ///
    /// The old node is reported as down even if it lives: node-redis ignores `+switch-master`.
    /// If it is also the new one, only that event tells its address.
    pub(super) fn events(
        &self,
        name: &str,
        sent: Monotonic,
    ) -> impl Iterator<Item = Message> + use<> {
        let Self { old, new, quorum } = self;
        let skipped_count = if old == new { 2 } else { 0 };
        let old = format!("{name} {} {}", old.host, old.port);
        [
            ("+sdown", format!("master {old}")),
            ("+odown", format!("master {old} #quorum {quorum}/{quorum}")),
            ("+switch-master", format!("{old} {} {}", new.host, new.port)),
        ]
        .into_iter()
        .skip(skipped_count)
        .map(move |(channel, payload)| Message {
            channel: channel.into(),
            payload: payload.into(),
            is_sharded: false,
            sent,
        })
    }
}

/// Like [`Rights::check_in`], but a subscription that can only receive events needs no rule about
/// channels. Clients follow the events with the login of their application.
pub(crate) fn check_rights(
    rights: &Rights,
    database: u8,
    command: &Command,
    arguments: &[Bytes],
    is_sentinel_port: bool,
) -> Result<(), MissingRight> {
    match command.route {
        Route::Node(NodeCommand::Subscribe(_)) if is_sentinel_port => {
            Ok(rights.check_command(command, arguments)?)
        }
        Route::Node(NodeCommand::Subscribe(Topic::Channel)) => {
            let others = arguments.iter().filter(|word| !is_event_channel(word));
            rights.check_in(database, command, &others.cloned().collect::<Vec<_>>())
        }
        _ => rights.check_in(database, command, arguments),
    }
}

/// The error for PUBLISH or SPUBLISH on such a channel. The arity was checked.
pub(crate) fn event_refusal(command: &Command, arguments: &[Bytes]) -> Option<Failure> {
    let is_publish = matches!(command.route, Route::Direct(DirectCommand::Publish(_)));
    let checked = is_publish.then(|| check_unreserved(&arguments[1]))?;
    checked.err().map(Failure::from)
}
