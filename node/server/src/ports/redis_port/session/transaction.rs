//! Runs MULTI, EXEC and WATCH on the `Transaction` of a connection.
//!
//! The connection queues and checks. EXEC is one request with the watched revisions, which apply
//! compares. Commands of the node, such as CLIENT SETNAME, run after it if it was executed.

use std::sync::Arc;

use bytes::{Buf, Bytes, BytesMut};
use futures_util::FutureExt;
use kelp_redis::command::Command;
use kelp_redis::route::{ClientCommand, DirectCommand, NodeCommand, Route, TransactionCommand};
use kelp_redis::shard::check_transaction;
use kelp_redis::table::Flag;
use kelp_redis::{Reply, Request};
use kelp_wire::RespEncoder;

use super::audit::audit_deletion;
use super::{Mark, Session};
use crate::ports::admission::deletes_much;
use crate::ports::failure::{Failure, Result};
use crate::ports::redis_port::execute::{Call, Executed};
use crate::ports::redis_port::read::Read;
use crate::ports::redis_port::state::{Queued, WatchedKeys};
use crate::ports::shard;

pub(super) const WATCH: Route = Route::Node(NodeCommand::Transaction(TransactionCommand::Watch));

impl Session {
    pub(super) fn control_transaction(
        &mut self,
        mark: Mark,
        command: &'static Command,
        control: TransactionCommand,
        arguments: &[Bytes],
    ) {
        let result = match control {
            TransactionCommand::Exec => return self.exec(mark),
            TransactionCommand::Watch => return self.watch(mark, command, arguments),
            TransactionCommand::Multi => self.transaction.begin(),
            TransactionCommand::Discard => self.transaction.discard(),
            // An open transaction queues it, so there are only watched keys to forget.
            TransactionCommand::Unwatch => {
                self.transaction.clear();
                Ok(())
            }
        };
        self.answer(mark, result.map(|()| Reply::ok()));
    }

    /// Refuses a command, and with it an open transaction.
    pub(super) fn reject(&mut self, mark: Mark, mut error: Failure) {
        self.transaction.note_refusal();
        if mark.command.is_some_and(Command::is_exec) {
            self.transaction.clear();
            error = error.discarding();
        } else if mark.command.is_some_and(|command| command.route == WATCH)
            && self.login.gate.user().is_some()
        {
            self.fail_watch();
        }
        self.refuse(mark, error);
    }

    pub(super) fn queue(&mut self, mark: Mark, command: &'static Command, arguments: Vec<Bytes>) {
        if command.has(Flag::DenyOom)
            && self.settings().is_some_and(|settings| settings.is_full)
            && self.is_for_own_shard(command, &arguments)
        {
            return self.reject(mark, kelp_redis::Error::out_of_memory().into());
        }
        let queued = Queued::new(command, arguments, mark.bytes);
        if let Err(error) = self.may_hold(queued.bytes) {
            let error = self.long_transaction_error(&queued).unwrap_or(error);
            return self.reject(mark, error);
        }
        self.transaction.push(queued);
        self.answer(mark, Ok(Reply::simple("QUEUED")));
    }

    fn watch(&mut self, mark: Mark, command: &'static Command, arguments: &[Bytes]) {
        if self.transaction.is_open() {
            return self.answer(
                mark,
                Err(Failure::of("ERR WATCH inside MULTI is not allowed")),
            );
        }
        let keys = &arguments[1..];
        if let Err(error) = self.may_hold(keys.iter().map(WatchedKeys::bytes_of).sum()) {
            self.fail_watch();
            return self.refuse(mark, error);
        }
        let (context, database) = (Arc::clone(&self.context), self.database);
        let (credential, arguments) = (self.login.gate.actor().credential, arguments.to_vec());
        let watched = self.transaction.watch(&context);
        let keys: Vec<_> = keys
            .iter()
            .filter_map(|key| watched.add((database, Bytes::copy_from_slice(key))))
            .collect();
        if self.relay_watch(mark, command, &arguments) {
            return;
        }
        let read = async move {
            let checked = context.view_for(credential, database, command, &arguments);
            let view = checked.await?.view;
            context
                .on_disk(move || WatchedKeys::read(&view, keys))
                .await
        };
        // The revisions must include the connection's earlier writes, and none of its later ones.
        self.alone(mark, read, move |session, seen| {
            let result = seen.map(|seen| {
                if let Some(watched) = session.transaction.watched_mut() {
                    watched.note_read(seen);
                }
                Reply::ok()
            });
            session.answer(mark, result);
        });
    }

    fn exec(&mut self, mut mark: Mark) {
        let writes = self.transaction.may_write();
        let (queue, mut watched) = match self.transaction.finish() {
            Ok(finished) => finished,
            Err(error) => return self.answer(mark, Err(error)),
        };
        if let Some(text) = self.slot_refusal_of_queue(&queue, watched.as_ref()) {
            return self.refuse(mark, Failure::new(text));
        }
        self.hold_until_answered(&mut mark, &queue);
        let call = self.transaction_call(&queue, watched.as_ref());
        if self.relay_transaction(mark, &call, &queue, watched.as_mut()) {
            return;
        }
        self.audit_queue(&queue);
        let absent = watched.filter(WatchedKeys::has_absent);
        // Only trials limit the number of scripts that run on a view.
        let needs_trial = !writes
            && queue
                .iter()
                .any(|queued| queued.command.has(Flag::MayWrite));
        if is_simple(&queue) && absent.is_none() && !needs_trial {
            return if writes {
                kelp_raft::copy_step(mark.held_bytes, || self.propose(mark, call));
            } else {
                self.read(mark, Read::Request(call));
            };
        }
        let context = Arc::clone(&self.context);
        let work = async move {
            if let Some(watched) = absent {
                return watched.propose(Arc::unwrap_or_clone(call)).await;
            }
            if writes {
                context.propose(&call).await
            } else {
                context.execute(&call).await
            }
        };
        self.alone(mark, work, move |session, result| {
            session.finish_transaction(mark, queue, result, Self::executed);
        });
    }

    /// Takes the result of the request of EXEC. `answer` replies if nothing else is left to do.
    pub(super) fn finish_transaction(
        &mut self,
        mark: Mark,
        queue: Vec<Queued>,
        result: Result<Executed>,
        answer: fn(&mut Self, Mark, Result<Executed>),
    ) {
        match result {
            Ok(Executed { reply, .. })
                if !is_simple(&queue) && matches!(reply[..], [b'*', b'0'..=b'9', ..]) =>
            {
                self.finish_on_node(mark, queue, reply);
            }
            result => answer(self, mark, result),
        }
    }

    /// After a refused WATCH, a pipelined EXEC must not succeed unwatched.
    pub(super) fn fail_watch(&mut self) {
        let watched = self.transaction.watch(&self.context);
        watched.add((self.database, Bytes::new()));
    }

    fn slot_refusal_of_queue(
        &self,
        queue: &[Queued],
        watched: Option<&WatchedKeys>,
    ) -> Option<String> {
        shard::refusal(&self.context.port, &self.login.caller, || {
            let keys = watched.map(WatchedKeys::watches).unwrap_or_default();
            let in_request = queue.iter().filter(|queued| !queued.is_of_node());
            check_transaction(
                self.database,
                &keys,
                in_request.map(|queued| &queued.arguments[..]),
            )
        })
    }

    fn audit_queue(&self, queue: &[Queued]) {
        let mut database = self.database;
        for Queued {
            command, arguments, ..
        } in queue
        {
            database = command.selected_database(arguments).unwrap_or(database);
            let (command, arguments) = command.innermost(arguments);
            if deletes_much(command, arguments.len() - 1) {
                let key_count = arguments.len() - 1;
                audit_deletion(&self.context, &self.login, command, key_count, database);
            }
        }
    }

    fn transaction_call(&self, queue: &[Queued], watched: Option<&WatchedKeys>) -> Arc<Call> {
        let in_request = queue.iter().filter(|queued| !queued.is_of_node());
        let commands = in_request.map(|queued| {
            self.recipient.track(queued.command, &queued.arguments);
            queued.arguments.clone()
        });
        self.call_of(Request {
            is_transaction: true,
            watches: watched.map(WatchedKeys::watches).unwrap_or_default(),
            commands: commands.collect(),
            ..Request::command(Vec::new(), self.version)
        })
    }

    /// Runs the node's commands, and inserts their replies into the array `replies`.
    fn finish_on_node(&mut self, mark: Mark, queue: Vec<Queued>, mut replies: Bytes) {
        replies.advance(
            replies
                .iter()
                .position(|byte| *byte == b'\n')
                .map_or(0, |at| at + 1),
        );
        let (mut parts, mut has_tracking_changed) = (Vec::new(), false);
        for Queued {
            command, arguments, ..
        } in queue
        {
            if let Route::Node(node) = command.route {
                has_tracking_changed |= matches!(
                    node,
                    NodeCommand::Client(ClientCommand::Tracking | ClientCommand::Caching)
                );
                parts.push(self.node_command(mark, command, node, arguments));
                continue;
            }
            if has_tracking_changed {
                self.recipient.invalidate_read(command, &arguments);
            }
            self.database = command
                .selected_database(&arguments)
                .unwrap_or(self.database);
            let before = replies.clone();
            Reply::decode(&mut replies);
            parts.push(
                std::future::ready(Ok(before[..before.len() - replies.len()].into())).boxed(),
            );
        }
        if let Some(exec) = mark.command {
            self.forget_caching(exec);
        }
        let joined = async move {
            let mut out = BytesMut::new();
            RespEncoder::new(&mut out, mark.version).array(parts.len());
            for part in parts {
                out.unsplit(
                    part.await
                        .unwrap_or_else(|failure| Reply::from(failure).encode(mark.version)),
                );
            }
            out
        };
        self.reply_alone(mark, joined, Self::answer_encoded);
    }
}

/// Whether no command changes the connection. Later commands must wait for one that does.
fn is_simple(queue: &[Queued]) -> bool {
    !queue.iter().any(|queued| {
        matches!(
            queued.command.route,
            Route::Node(_) | Route::Direct(DirectCommand::Select)
        )
    })
}
