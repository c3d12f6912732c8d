//! What differs for a connection to the cluster-mode port.

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use kelp_redis::arguments::{integer, is};
use kelp_redis::cluster::slot_of;
use kelp_redis::command::{Command, Property};
use kelp_redis::route::{DirectCommand, Route};
use kelp_redis::{Error, Reply, Request, Result, reply_if_in_effect};

use super::{Mark, Session};
use crate::ports::redis_port::node_call::encoded;

impl Session {
    /// The slots whose keys the connection lists; `None` on the ordinary port.
    pub(super) fn own_slots(&self) -> Option<Range<usize>> {
        self.is_cluster.then(|| self.context.own_slots())
    }

    /// The error for a command that names another database than 0.
    pub(super) fn cluster_refusal(&self, command: &Command, arguments: &[Bytes]) -> Option<Error> {
        let is_other = |database: &Bytes| integer(database).is_ok_and(|number| number != 0);
        let subject = if !self.is_cluster {
            return None;
        } else if command.route == Route::Direct(DirectCommand::Select) {
            is_other(&arguments[1]).then(|| command.name.to_uppercase())?
        } else if command.is(Property::DatabaseAfterKey) || command.is(Property::SwapsDatabases) {
            command.name.to_uppercase()
        } else if command.is(Property::DatabaseOption) {
            let mut options = arguments[3..].windows(2);
            options.find(|pair| is(&pair[0], "db") && is_other(&pair[1]))?;
            "Copying to another database".to_owned()
        } else {
            return None;
        };
        Some(Error::new(format!(
            "ERR {subject} is not allowed in cluster mode"
        )))
    }

    /// Replies to KEYS or DBSIZE with a `listing` of the node's own slots.
    pub(super) fn list_own_slots(
        &mut self,
        mark: Mark,
        listing: impl Future<Output = Result<Reply>> + Send + 'static,
    ) {
        let reply = encoded(listing, self.version);
        self.reply_alone(mark, reply, Self::answer_encoded);
    }

    /// FUNCTION LOAD, RESTORE and DELETE. A cluster client sends them to every node and expects each
    /// to succeed, so one that another node has already made is no error.
    pub(super) fn change_libraries(&mut self, mark: Mark, arguments: Vec<Bytes>) {
        let context = Arc::clone(&self.context);
        let call = self.call_of(Request::command(arguments.clone(), self.version));
        let work = async move {
            let executed = context.propose(&call).await?;
            if !executed.reply.starts_with(b"-ERR Library ") {
                return Ok(executed);
            }
            let view = context.view().await?;
            let check = move || {
                view.redis(0)?
                    .read(|store| reply_if_in_effect(store, &arguments))
            };
            let reply = context.on_disk(check).await?;
            Ok(reply.map_or(executed, |reply| call.answered(&reply)))
        };
        self.reply_alone(mark, work, Self::executed);
    }

    /// Whether a message is a keyspace notification that another node delivers, or that names a key
    /// which the user may not read.
    pub(super) fn is_for_others(&self, message: &Reply) -> bool {
        notified_key(message).is_some_and(|(database, key)| {
            !self.may_read(key)
                || database.is_some_and(|database| !self.may_use(database))
                || (self.is_cluster && !self.context.own_slots().contains(&slot_of(key)))
        })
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
