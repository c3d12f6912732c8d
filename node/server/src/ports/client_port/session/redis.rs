//! Redis commands within the binary protocol: checks, the choice of view or log, and the reply.

use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use kelp_redis::command::Command;
use kelp_redis::table::Handler;
use kelp_redis::{DATABASE_COUNT, Error, Request, restore_step};
use kelp_state::{CommandReply, LogIndex, OperationRef, is_digest};
use kelp_wire::{ReadOptions, RedisCommands, RespVersion, Status, WriteOptions};

use super::{RequestMark, Session};
use crate::access::AccessRefusal;
use crate::ports::admission::{Admission, Refusal, bulk_delete, runs_on_view};
use crate::ports::client_port::answer;
use crate::ports::client_port::read::Read;
use crate::ports::connections::mailbox::ServedRead;

impl Session {
    pub(super) fn redis(
        &mut self,
        mut mark: RequestMark,
        database: u8,
        commands: RedisCommands<'_>,
        options: &WriteOptions,
    ) {
        if !self.replies.admits(mark) {
            return;
        }
        let commands = commands.to_vec();
        let specs = match resolve(database, &commands) {
            Ok(specs) => specs,
            Err(text) => return self.replies.refuse(mark, Status::BadRequest, &text),
        };
        let admission = Admission::of(&self.port);
        let request = Request {
            version: RespVersion::V2,
            is_transaction: true,
            is_disk_full: admission.full_disk.is_some(),
            watches: Vec::new(),
            reports_revision: false,
            reports_calls: false,
            listed_slots: None,
            absent_through: 0,
            commands,
        };
        let calls = || specs.iter().zip(&request.commands);
        match calls().find_map(|(spec, words)| admission.refusal(spec, || words)) {
            None => {}
            Some(Refusal::FullDisk(reason)) => {
                return self.replies.refuse(mark, Status::Unavailable, reason);
            }
            Some(Refusal::Upgrade { version }) => {
                let text = format!(
                    "Redis writes need feature version {version}, which starts once all members \
                     are upgraded and reachable"
                );
                return self.replies.refuse(mark, Status::Unavailable, &text);
            }
        }
        let are_reads = calls().all(|(spec, words)| runs_on_view(spec, words[1..].iter()));
        // Only apply tells the slot of a kept script.
        if are_reads && !self.relay.has_kept() {
            let options = ReadOptions {
                deadline: options.deadline,
                ..ReadOptions::default()
            };
            let Some(rights) = self.gate.user().map(|user| Arc::clone(&user.rights)) else {
                return self.deny(mark, &AccessRefusal::NoLogin);
            };
            return self.read(
                mark,
                Read::Redis {
                    database,
                    request,
                    rights,
                    slot_guard: Arc::clone(self.port.replica.raft.slot_guard()),
                    access: Arc::clone(&self.port.access),
                },
                options,
            );
        }
        if let Some((spec, _)) = calls().find_map(|(spec, words)| bulk_delete(spec, words)) {
            let what = format!("{} in database {database}", spec.name);
            mark = self.audit().note_bulk_delete(mark, &what);
        }
        let request = &request.encode();
        self.write(mark, database, OperationRef::Redis { request }, options);
    }

    /// Answers commands that the log has executed. A large reply comes from this node's own apply.
    pub(super) fn reply_redis(&mut self, mark: RequestMark, done: CommandReply, index: LogIndex) {
        if !is_digest(&done) {
            let out = &mut self.replies.memory_use.output.bytes;
            let status = answer::redis_written(out, mark, Some(&done.value), index);
            return self.replies.finished(mark, status);
        }
        let pending_request = self.lane.pending_request(mark);
        let replica = Arc::clone(&self.port.replica);
        let budget = self.port.budget.clone();
        tokio::spawn(async move {
            let mut share = budget.share();
            let value = replica.raft.whole_reply(&done, index).await;
            let value = value.filter(|value| budget.may_keep_reply(value.len()));
            let mut reply = BytesMut::new();
            let status = answer::redis_written(&mut reply, mark, value.as_deref(), index);
            share.set(reply.len());
            pending_request.finish_reserved(ServedRead { status, reply }, Some(share));
        });
    }
}

/// The table row of each command, or the text of the refusal.
pub(super) fn resolve(
    database: u8,
    commands: &[Vec<Bytes>],
) -> Result<Vec<&'static Command>, String> {
    if database >= DATABASE_COUNT {
        return Err(format!(
            "Redis commands need a database below {DATABASE_COUNT}"
        ));
    }
    // Alone, because the revision of its request becomes the id of its rows (docs/adr/0102).
    if let [only] = commands
        && let Some(step) = restore_step(only)
    {
        return Ok(vec![step]);
    }
    let specs = commands
        .iter()
        .map(|command| match Command::resolve(command) {
            Ok(spec) if matches!(spec.handler, Handler::Data(_)) => Ok(spec),
            Ok(spec) => Err(format!("'{}' works only on the Redis port", spec.name)),
            Err(Error::Reply(text)) => Err(String::from_utf8_lossy(&text).into_owned()),
            Err(error) => Err(error.to_string()),
        });
    specs.collect()
}
