//! What differs for a connection to the cluster-mode port.

use std::ops::Range;
use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use kelp_redis::arguments::{integer, is};
use kelp_redis::cluster::slot_of;
use kelp_redis::table::Spec;
use kelp_redis::{Error, Reply, Request, reply_if_in_effect};

use super::{Mark, Session};

impl Session {
    /// The slots whose keys the connection lists; `None` on the ordinary port.
    pub(super) fn own_slots(&self) -> Option<Range<usize>> {
        self.is_cluster.then(|| self.context.own_slots())
    }

    /// The error for a command that names another database than 0.
    pub(super) fn cluster_refusal(&self, spec: &Spec, arguments: &[Bytes]) -> Option<Error> {
        let is_other = |database: &Bytes| integer(database).is_ok_and(|number| number != 0);
        let subject = match self.is_cluster.then_some(spec.name)? {
            "select" if is_other(&arguments[1]) => "SELECT",
            "move" => "MOVE",
            "swapdb" => "SWAPDB",
            "copy"
                if arguments[3..]
                    .windows(2)
                    .any(|pair| is(&pair[0], "db") && is_other(&pair[1])) =>
            {
                "Copying to another database"
            }
            _ => return None,
        };
        Some(Error::new(format!(
            "ERR {subject} is not allowed in cluster mode"
        )))
    }

    /// The encoded reply to a command that the cluster-mode port answers in its own way.
    pub(super) fn cluster_command(
        &self,
        spec: &'static Spec,
        arguments: Vec<Bytes>,
    ) -> BoxFuture<'static, BytesMut> {
        let (context, is_cluster, version) =
            (Arc::clone(&self.context), self.is_cluster, self.version);
        let credential = self.gate.actor().credential;
        async move {
            let result = if is_cluster {
                context.cluster_command(credential, spec, arguments).await
            } else {
                Err(Error::of("ERR This instance has cluster support disabled"))
            };
            result.unwrap_or_else(Reply::from).encode(version)
        }
        .boxed()
    }

    /// KEYS and DBSIZE.
    pub(super) fn list_own_slots(
        &mut self,
        mark: Mark,
        spec: &'static Spec,
        arguments: Vec<Bytes>,
    ) {
        let reply = self.cluster_command(spec, arguments);
        self.alone(mark, reply, move |session, reply| {
            session.answer_encoded(mark, reply);
        });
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
        self.alone(mark, work, move |session, result| {
            session.executed(mark, result);
        });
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
