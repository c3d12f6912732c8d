//! Starts the commands with `Route::Node`. Those about the connection end here; the others continue
//! in a [`NodeCall`].

use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use kelp_redis::Reply;
use kelp_redis::arguments::shown;
use kelp_redis::command::{Command, Property};
use kelp_redis::route::{ConnectionCommand, NodeCommand, ServerCommand};
use kelp_redis::table::Flag;

use super::audit::audit_node_command;
use super::{Mark, Session};
use crate::observe::logs::AUDIT_TARGET;
use crate::ports::failure::{Failure, Result};
use crate::ports::redis_port::node_call::{NodeCall, encoded};
use crate::ports::redis_port::state::Subscribed;

impl Session {
    /// Changes the connection now, and returns the rest of the work with the encoded reply. All
    /// earlier commands are answered.
    pub(super) fn node_command(
        &mut self,
        mark: Mark,
        command: &'static Command,
        node: NodeCommand,
        mut arguments: Vec<Bytes>,
    ) -> BoxFuture<'static, Result<BytesMut>> {
        // INFO and CLIENT LIST must show the earlier commands of this pass.
        self.recorder.update_metrics(&self.context);
        self.update_details();
        let version = self.version;
        if let Err(error) = self.admit_node_command(command, &arguments) {
            return encoded(std::future::ready(Err(error)), version);
        }
        let result = match node {
            NodeCommand::Acl(acl) => {
                return encoded(self.node_call(command, arguments).acl(acl), version);
            }
            NodeCommand::AllNodes(all) => {
                return encoded(self.node_call(command, arguments).all_nodes(all), version);
            }
            NodeCommand::Cluster(cluster) => {
                return encoded(self.node_call(command, arguments).cluster(cluster), version);
            }
            NodeCommand::Sentinel(sentinel) => {
                let call = self.node_call(command, arguments);
                return encoded(call.sentinel(sentinel), version);
            }
            NodeCommand::Server(ServerCommand::ReplicationOptions) => {
                self.rdb.configure(&arguments[1..])
            }
            NodeCommand::Server(server) => {
                return encoded(self.node_call(command, arguments).server(server), version);
            }
            NodeCommand::Range => {
                let call = self.node_call(command, arguments);
                return encoded(call.range(self.database, self.origin()), version);
            }
            NodeCommand::Changes => unreachable!("it blocks, and no transaction queues it"),
            NodeCommand::Slow(slow) => {
                // Like the others, it runs when its turn in a transaction has come.
                let context = Arc::clone(&self.context);
                let answer = async move { context.slow_commands.answer(slow, &arguments[2..]) };
                return encoded(answer, version);
            }
            NodeCommand::Client(client) => self.client_command(mark, client, &arguments[2..]),
            NodeCommand::Connection(connection) => {
                self.connection_command(mark, connection, &arguments[1..])
            }
            NodeCommand::Subscribe(topic) => {
                let names = &arguments[1..];
                match self.may_hold(names.iter().map(Subscribed::bytes_of).sum()) {
                    Ok(()) => {
                        let now = self.now();
                        let replies = self
                            .recipient
                            .subscribe(command, topic, names, version, now);
                        self.replies.force_reply(mark.slot);
                        return self.once_counted(replies);
                    }
                    Err(error) => Err(error),
                }
            }
            NodeCommand::Unsubscribe(topic) => {
                let names = arguments.split_off(1);
                let replies = self.recipient.unsubscribe(command, topic, names, version);
                // After these replies, a client in RESP2 would take a message for the reply to a command.
                self.send_messages_first();
                self.replies.force_reply(mark.slot);
                return std::future::ready(Ok(replies)).boxed();
            }
            // Only UNWATCH is queued, and EXEC has already forgotten the keys.
            NodeCommand::Transaction(_) => Ok(Reply::ok()),
        };
        // HELLO and RESET reply in the version that they have set.
        std::future::ready(result.map(|reply| reply.encode(self.version))).boxed()
    }

    pub(super) fn node_call(&self, command: &'static Command, arguments: Vec<Bytes>) -> NodeCall {
        NodeCall {
            context: Arc::clone(&self.context),
            client: Arc::clone(&self.client),
            by: self.login.caller.to_string(),
            actor: self.login.gate.actor(),
            is_cluster: self.is_cluster,
            is_sentinel: self.is_sentinel,
            command,
            arguments,
        }
    }

    /// Checks the rights again, because the command has waited. An allowed one leaves its audit record.
    fn admit_node_command(&self, command: &Command, arguments: &[Bytes]) -> Result<()> {
        if !command.has(Flag::NoAuth) {
            self.login
                .check_again(|own| own.check_in(self.database, command, arguments))?;
        }
        audit_node_command(&self.context, &self.login, command, arguments);
        let count_max = command.arity.unsigned_abs() + 1;
        if command.is(Property::OneOptionalArgument) && arguments.len() as u64 > count_max {
            return Err(Failure::new(format!(
                "ERR unknown subcommand or wrong number of arguments for '{}'. Try {} HELP.",
                shown(&arguments[1]),
                shown(&arguments[0]).to_uppercase()
            )));
        }
        Ok(())
    }

    fn connection_command(
        &mut self,
        mark: Mark,
        command: ConnectionCommand,
        arguments: &[Bytes],
    ) -> Result<Reply> {
        match command {
            // The login was a part of its check.
            ConnectionCommand::Auth => {}
            ConnectionCommand::Hello => return self.hello(arguments),
            ConnectionCommand::WhoAmI => {
                return Ok(Reply::bulk(self.login.gate.user_name().to_owned()));
            }
            ConnectionCommand::Quit => self.client.quit(),
            ConnectionCommand::Reset => {
                if self.recipient.is_subscribed() {
                    self.send_messages_first();
                }
                self.reset();
                self.login.gate.log_out();
                self.show_user();
                self.replies.force_reply(mark.slot);
                return Ok(Reply::simple("RESET"));
            }
            ConnectionCommand::Monitor if mark.command.is_some_and(Command::is_exec) => {
                return Err(Failure::of(
                    "ERR MONITOR isn't allowed for DENY BLOCKING client",
                ));
            }
            ConnectionCommand::Monitor => {
                if self.recipient.start_monitoring() {
                    tracing::info!(target: AUDIT_TARGET, by = %self.login.caller, "a client monitors Redis commands");
                }
            }
        }
        Ok(Reply::ok())
    }
}
