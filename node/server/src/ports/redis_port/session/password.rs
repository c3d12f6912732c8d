//! CONFIG SET requirepass by a client that is `default` itself.
//!
//! The change ends each login of `default`. The client that has made it knows the new password, so
//! the node logs it in with that, and it stays connected as in Redis. It gains no right by this: it
//! could send AUTH.

use bytes::Bytes;
use kelp_redis::arguments::is;
use kelp_redis::command::Command;
use kelp_redis::route::{NodeCommand, ServerCommand};

use super::{Mark, Session};

impl Session {
    /// Runs a CONFIG SET outside a transaction.
    pub(super) fn configure(
        &mut self,
        mark: Mark,
        command: &'static Command,
        arguments: Vec<Bytes>,
    ) {
        let mut pairs = arguments[2..].chunks_exact(2);
        let password = pairs.find(|pair| is(&pair[0], "requirepass"));
        let password = password.map(|pair| pair[1].clone());
        self.after_earlier(mark, move |session| {
            let node = NodeCommand::Server(ServerCommand::ConfigSet);
            let reply = session.node_command(mark, command, node, arguments);
            // Until the work has ended, the connection runs no command and gets no message.
            let login = password.and_then(|password| session.login.gate.hold_default(password));
            let work = async move {
                let reply = reply.await;
                let credential = match login {
                    Some(login) if reply.is_ok() => login.await,
                    _ => None,
                };
                (reply, credential)
            };
            session.alone(mark, work, move |session, (reply, credential)| {
                session.answer_work(mark, reply);
                if session.login.gate.end_hold(credential) {
                    session.follow_user();
                }
            });
        });
    }
}
