//! Moves messages from the client's inbox to its output, as fast as the client reads.
//!
//! A message follows the replies to all commands so far, except to a blocked one. So an invalidation
//! never precedes the value that it invalidates.

use std::time::Duration;

use kelp_redis::Reply;
use kelp_redis::arguments::integer;
use kelp_redis::cluster::slot_of;
use kelp_seams::Monotonic;

use super::Session;
use crate::ports::connections::SMALL_REPLY_BYTES;
use crate::ports::redis_port::clients::Delivery;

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

impl Session {
    pub(super) fn send_messages(&mut self) {
        // In a slot behind a command that then blocks, a message would wait until that ends.
        let may_block = self.pops.tries.may_block(self.replies.next_reply());
        if !self.messages.are_waiting
            || ((self.tasks.pause_input() || may_block) && !self.tasks.is_blocking())
            || self.holds_invalidations()
        {
            return;
        }
        while self.messages.are_waiting && self.memory_use.may_serve() && self.may_copy_next() {
            self.messages.are_waiting = self.send_next(self.tasks.is_blocking());
        }
        if self.client.inbox_bytes() < BEHIND_BYTES {
            self.messages.behind_since = None;
            return;
        }
        let now = self.now();
        if now > *self.messages.behind_since.get_or_insert(now) + BEHIND_TIME_MAX {
            self.client.kill_as_slow();
        }
    }

    /// Sends the queued messages ahead of the running command, which ends subscriptions.
    pub(super) fn send_messages_first(&mut self) {
        let end = self.memory_use.output.len() + self.client.inbox_bytes();
        while self.memory_use.output.len() < end {
            if !self.may_copy_next() {
                return self.client.kill_as_slow();
            }
            if !self.send_next(true) {
                return;
            }
        }
    }

    /// With NOLOOP, invalidations wait until the revisions of the connection's writes are known.
    pub(super) fn holds_invalidations(&self) -> bool {
        self.messages.are_waiting && self.lane.is_writing() && self.recipient.tracking.is_no_loop()
    }

    /// Whether a message is a keyspace notification that another node delivers, or that names a key
    /// which the user may not read.
    fn is_for_others(&self, message: &Reply) -> bool {
        notified_key(message).is_some_and(|(database, key)| {
            !self.login.may_read(key)
                || database.is_some_and(|database| !self.login.may_use(database))
                || (self.is_cluster && !self.context.own_slots().contains(&slot_of(key)))
        })
    }

    /// Whether the next message may be copied to the output.
    fn may_copy_next(&self) -> bool {
        !self.memory_use.is_overflowing()
            || self.client.next_delivery_bytes() <= SHORT_MESSAGE_BYTES
    }

    /// Returns false if there is none.
    fn send_next(&mut self, goes_first: bool) -> bool {
        let delivery = self.client.next_delivery();
        if self.follow_table() && self.client.is_quitting() {
            // The user may just have lost the right to this message.
            return false;
        }
        let (login, version) = (&self.login, self.version);
        let made = match delivery {
            None => return false,
            Some(Delivery::Message(message)) if self.is_for_others(&message) => None,
            Some(Delivery::Message(message)) => {
                self.push(&message, goes_first);
                None
            }
            Some(Delivery::Invalidation(keys, revision)) => {
                let keys = keys.map_or(Reply::Null, Reply::bulks);
                self.recipient
                    .route_invalidation(keys, revision, login, version)
            }
            Some(Delivery::Change(key, revision)) => {
                self.recipient.route_change(key, revision, login, version)
            }
            // Any user can redirect to it, and a library that ignores the channel of a message
            // would take the name of a key for an event.
            Some(Delivery::Redirected(_)) if self.recipient.follows_sentinel() => None,
            Some(Delivery::Redirected(keys)) => self.recipient.invalidation(keys, login, version),
        };
        if let Some(message) = made {
            self.push(&message, goes_first);
        }
        true
    }

    fn push(&mut self, message: &Reply, goes_first: bool) {
        let output = &mut self.memory_use.output;
        if goes_first || self.replies.len() == 0 {
            return message.encode_into(self.version, &mut output.bytes);
        }
        let slot = self.replies.open();
        self.replies
            .answer_with(slot, output, message.encode(self.version));
        self.memory_use.waiting_bytes = self.replies.bytes();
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
