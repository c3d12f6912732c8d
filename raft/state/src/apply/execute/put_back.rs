//! Undoes a pop, unless its key was deleted since (docs/adr/0094).
//!
//! The node sends `kelp.put-back after REVISION PUSH...`. The elements go where they would be if the
//! pop at that revision had not happened: into the key, into its new name, or nowhere.

use bytes::Bytes;
use kelp_redis::command::Command;
use kelp_redis::route::Pop;
use kelp_redis::{KeyName, Request};

use super::Execution;
use super::pop_journal::Destination;
use crate::model::{CommandReply, Deadline, NodeId, ReplyStatus, Revision};
use crate::shard::moved;
use crate::state::StateError;

/// The place of the key in `kelp.put-back PUSH KEY...`.
const KEY_AT: usize = 2;

/// The reply if the key may have been deleted unnoticed. The node logs it.
const TOO_OLD: &[u8] = b"-ERR the pop is too old to tell whether its key was deleted since\r\n";

/// Removes `after REVISION` from a put-back, and returns that revision.
#[inline]
pub(super) fn take_pop_revision(request: &mut Request) -> Option<Revision> {
    let ([words], false) = (&mut request.commands[..], request.is_transaction) else {
        return None;
    };
    let revision = match &words[..] {
        [name, after, revision, _push, _key, ..] if name == "kelp.put-back" && after == "after" => {
            str::from_utf8(revision).ok()?.parse().ok()?
        }
        _ => return None,
    };
    words.drain(1..3);
    Some(Revision::new(revision))
}

/// Whether a node undoes the request if its reply is not delivered.
#[inline]
pub(super) fn may_be_put_back(request: &Request) -> bool {
    let ([words], false) = (&request.commands[..], request.is_transaction) else {
        return false;
    };
    let command = words.first().and_then(|name| Command::find(name));
    command
        .and_then(Command::pop)
        .is_some_and(|pop| pop != Pop::Move)
}

impl Execution<'_> {
    /// Runs the push in `request` at the present place of the key that was `popped`. The reply is 0
    /// if the elements are dropped.
    #[cold]
    pub(super) fn put_back(
        &mut self,
        node: NodeId,
        database: u8,
        request: Request,
        popped: Revision,
    ) -> Result<CommandReply, StateError> {
        let key = request.commands[0][KEY_AT].clone();
        if !self.may_start_request() {
            return Ok(CommandReply::of(ReplyStatus::TryAgain));
        }
        if let Some(served) = self.slots.served
            && let Err(target) = served.check_key(database, &key)
        {
            return Ok(moved(target));
        }
        self.store_overlay();
        let (name, work_before) = (KeyName { database, key }, self.work);
        if self.rules.dates_pop_journal() && !self.knows_endings(&name, popped)? {
            return Ok(CommandReply {
                value: Bytes::from_static(TOO_OLD),
                ..CommandReply::done(self.revision)
            });
        }
        let destination = self.destination_of(name, popped)?;
        // The search counts only for later requests, or a long one would defer this one for ever.
        let search_work = std::mem::replace(&mut self.work, work_before) - work_before;
        let pushed = match destination {
            Some(destination) => self.push_to(node, request, &destination)?,
            None => None,
        };
        self.work += search_work;
        Ok(pushed.unwrap_or_else(|| CommandReply {
            value: Bytes::from_static(b":0\r\n"),
            ..CommandReply::done(self.revision)
        }))
    }

    /// `None` if the key has expired, and is not removed yet.
    fn push_to(
        &mut self,
        node: NodeId,
        mut request: Request,
        Destination { name, deadline }: &Destination,
    ) -> Result<Option<CommandReply>, StateError> {
        request.commands[0][KEY_AT] = name.key.clone();
        let record_key = self.record_key(name.database, &name.key);
        match (self.read_stored(&record_key)?, *deadline) {
            (Some((_, record)), _) if record.is_dead_at(self.now()) => return Ok(None),
            (None, Some(deadline)) => {
                request.is_transaction = true;
                request.commands.push(self.expire_command(name, deadline));
            }
            // A key that exists keeps the TTL that its clients have seen.
            _ => {}
        }
        let reply = self.run_decoded(node, name.database, &request)?;
        if request.is_transaction && reply.status == ReplyStatus::Ok {
            self.forget_deadline(name)?;
        }
        Ok(Some(reply))
    }

    fn expire_command(&self, name: &KeyName, deadline: Deadline) -> Vec<Bytes> {
        let (command, millis) = match deadline {
            Deadline::Clock(at) => ("pexpire", at.get().saturating_sub(self.now().clock.get())),
            Deadline::Date(date) => ("pexpireat", date),
        };
        vec![command.into(), name.key.clone(), millis.to_string().into()]
    }
}
