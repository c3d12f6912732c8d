//! Moves messages from the client's inbox to its output, as fast as the client reads.
//!
//! A message follows the replies to all commands so far, except to a blocked one. So an invalidation
//! never precedes the value that it invalidates.

use std::time::Duration;

use kelp_redis::Reply;
use kelp_redis::arguments::integer;
use kelp_redis::cluster::slot_of;
use kelp_seams::Monotonic;

use super::connection::Connection;
use super::input_pass::InputPass;
use super::node::clients::Delivery;
use super::node::cluster::division::notified_slots;
use super::replies::Replies;
use super::scheduler::{CommandLane, CommandOrder};
use crate::ports::connections::SMALL_REPLY_BYTES;

/// A client that stays this far behind for this long is closed, as in Redis.
const BEHIND_BYTES: usize = 8 << 20;

const BEHIND_TIME_MAX: Duration = Duration::from_mins(1);

/// A larger message waits while the node's memory overflows. In the inboxes, its subscribers share
/// one copy.
const SHORT_MESSAGE_BYTES: usize = SMALL_REPLY_BYTES;

#[derive(Default)]
pub(super) struct Messages {
    /// Whether the inbox may hold any.
    pub(super) are_waiting: bool,
    behind_since: Option<Monotonic>,
}

impl Messages {
    #[inline]
    pub(super) fn may_send(
        &self,
        connection: &Connection,
        lane: &CommandLane,
        order: &CommandOrder,
        replies: &Replies,
    ) -> bool {
        // In a slot behind a command that then blocks, a message would wait until that ends.
        let may_block = || order.is_exclusive() || order.may_block(&replies.slots);
        self.are_waiting
            && (connection.blocked.is_some() || !may_block())
            && !self.holds_invalidations(connection, lane)
    }

    pub(super) fn send(
        &mut self,
        connection: &mut Connection,
        replies: &mut Replies,
        pass: &mut InputPass,
    ) {
        let is_blocked = connection.blocked.is_some();
        while self.are_waiting && replies.memory.may_serve() && may_copy_next(connection, replies) {
            self.are_waiting = send_next(connection, replies, is_blocked);
        }
        if connection.client.inbox_bytes() < BEHIND_BYTES {
            self.behind_since = None;
            return;
        }
        let now = pass.now(&connection.context);
        if now > *self.behind_since.get_or_insert(now) + BEHIND_TIME_MAX {
            connection.client.kill_as_slow();
        }
    }

    /// With NOLOOP, invalidations wait until the revisions of the connection's writes are known.
    pub(super) fn holds_invalidations(&self, connection: &Connection, lane: &CommandLane) -> bool {
        self.are_waiting && lane.is_writing() && connection.recipient.tracking.is_no_loop()
    }
}

/// Sends the queued messages ahead of the running command, which ends subscriptions.
pub(super) fn send_messages_first(connection: &mut Connection, replies: &mut Replies) {
    let end = replies.memory.output.len() + connection.client.inbox_bytes();
    while replies.memory.output.len() < end {
        if !may_copy_next(connection, replies) {
            return connection.client.kill_as_slow();
        }
        if !send_next(connection, replies, true) {
            return;
        }
    }
}

/// Whether a message is a keyspace notification that another node delivers, or that names a key
/// which the user may not read.
fn is_for_others(connection: &Connection, message: &Reply) -> bool {
    notified_key(message).is_some_and(|(database, key)| {
        !connection.login.may_read(database, key)
            || (connection.is_cluster() && !is_notified_here(connection, key))
    })
}

/// Closes a client that may not listen at the node which has the key now.
fn is_notified_here(connection: &Connection, key: &[u8]) -> bool {
    let client = &connection.client;
    let Some(slots) = notified_slots(&connection.context, client) else {
        client.kill();
        return false;
    };
    slots.contains(&slot_of(key))
}

/// Whether the next message may be copied to the output.
fn may_copy_next(connection: &Connection, replies: &Replies) -> bool {
    !replies.memory.is_overflowing()
        || connection.client.next_delivery_bytes() <= SHORT_MESSAGE_BYTES
}

/// Returns false if there is none.
fn send_next(connection: &mut Connection, replies: &mut Replies, goes_first: bool) -> bool {
    let delivery = connection.client.next_delivery();
    if connection.follow_table(replies) && connection.client.is_quitting() {
        // The user may just have lost the right to this message.
        return false;
    }
    let (login, version) = (&connection.login, connection.version);
    let made = match delivery {
        None => return false,
        Some(Delivery::Message(message)) if is_for_others(connection, &message) => None,
        Some(Delivery::Message(message)) => {
            push(connection, replies, &message, goes_first);
            None
        }
        Some(Delivery::Invalidation(keys, revision)) => {
            let keys = keys.map_or(Reply::Null, Reply::bulks);
            connection
                .recipient
                .route_invalidation(keys, revision, login, version)
        }
        Some(Delivery::Change(key, revision)) => connection
            .recipient
            .route_change(key, revision, login, version),
        // It has subscribed since the redirect. The sender drops its cache when it is closed.
        Some(Delivery::Redirected(_, sender))
            if connection.recipient.mistakes_invalidations(version) =>
        {
            if let Some(sender) = connection.context.registry().clients.get(sender) {
                tracing::warn!(
                    client = sender.id,
                    "closing a Redis client: it redirects invalidations to a subscriber of Sentinel's events"
                );
                sender.kill();
            }
            None
        }
        Some(Delivery::Redirected(keys, _)) => {
            connection.recipient.invalidation(keys, login, version)
        }
    };
    if let Some(message) = made {
        push(connection, replies, &message, goes_first);
    }
    true
}

fn push(connection: &Connection, replies: &mut Replies, message: &Reply, goes_first: bool) {
    let version = connection.version;
    if goes_first || replies.slots.len() == 0 {
        message.encode_into(version, &mut replies.memory.output.bytes);
    } else {
        replies.push(message, version);
    }
}

/// The key of a keyspace notification, with its database if the channel names one.
fn notified_key(message: &Reply) -> Option<(Option<u8>, &[u8])> {
    let Reply::Push(items) = message else {
        return None;
    };
    let [.., Reply::Bulk(channel), Reply::Bulk(payload)] = &items[..] else {
        return None;
    };
    let database = |rest: &[u8]| {
        let number = rest.split(|byte| *byte == b'_').next()?;
        u8::try_from(integer(number).ok()?).ok()
    };
    if let Some(rest) = channel.strip_prefix(b"__keyevent@") {
        return Some((database(rest), payload));
    }
    let rest = channel.strip_prefix(b"__keyspace@")?;
    let key = rest.splitn(2, |byte| *byte == b':').nth(1)?;
    Some((database(rest), key))
}
