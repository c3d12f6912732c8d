//! The check of each command against the rights of the connection's user. A login is a part of it.
//!
//! The gate's table may lag. Reads and writes are checked again on their view or in apply, so only
//! what the node executes itself, and each refusal, waits for the newest table.

use bytes::Bytes;
use kelp_redis::acl::is_free;
use kelp_redis::command::{Command, Group, Property};
use kelp_redis::route::{ConnectionCommand, NodeCommand, Route};
use kelp_redis::shard::needs_map;
use kelp_redis::table::Flag;
use kelp_wire::Status;

use crate::access::{AccessRefusal, RightsCheck, Verdict};
use crate::ports::failure::{Failure, Result};
use crate::ports::redis_port::answer::FULL;
use crate::ports::redis_port::arguments::Arguments;
use crate::ports::redis_port::connection::Connection;
use crate::ports::redis_port::connection::greetings::Hello;
use crate::ports::redis_port::connection::login::{Login, runs_on_node};
use crate::ports::redis_port::node::acl::is_default_open;
use crate::ports::redis_port::node::sentinel::check_rights;
use crate::ports::redis_port::order::Order;
use crate::ports::redis_port::replies::Replies;
use crate::ports::redis_port::run::parts::Parts;
use crate::ports::redis_port::run::parts::turns::Step;
use crate::ports::redis_port::state::Queued;

const NO_PASSWORD: &str = "ERR AUTH <password> called without any password configured for the \
                           default user. Are you sure your configuration is correct?";

const HELLO_WITHOUT_LOGIN: &str = "NOAUTH HELLO must be called with the client already \
    authenticated, otherwise the HELLO <proto> AUTH <user> <pass> option can be used to \
    authenticate the client and select the RESP protocol version at the same time";

/// Checks the arity and the rights, and returns the command's row. `found` is the row of its name, and
/// becomes that of its subcommand. `None`: it must be presented again.
#[inline]
pub(super) fn allow(
    parts: &mut Parts,
    found: &mut Option<&'static Command>,
    arguments: &Arguments<'_>,
) -> Option<Result<&'static Command>> {
    let connection = &parts.connection;
    // This needs no copy. A transaction may have selected another database.
    if let Some(command) = *found
        && command.takes(arguments.sent.len())
        && !connection.transaction.is_open()
        && connection
            .login
            .is_surely_allowed(connection.database, command, arguments.first())
    {
        return Some(Ok(command));
    }
    let command = match Command::resolve(arguments.words()) {
        Ok(command) => *found.insert(command),
        Err(error) => return Some(Err(error.into())),
    };
    Some(check(parts, command, arguments.words())?.map(|()| command))
}

/// Decides on a command of the right arity, and logs in if it says so. `None`: it must be
/// presented again.
#[inline(never)]
fn check(parts: &mut Parts, command: &'static Command, arguments: &[Bytes]) -> Option<Result<()>> {
    match command.route {
        Route::Node(NodeCommand::Connection(ConnectionCommand::Auth)) => {
            return check_auth(
                &mut parts.connection,
                &mut parts.order,
                &mut parts.replies,
                &arguments[1..],
            );
        }
        Route::Node(NodeCommand::Connection(ConnectionCommand::Hello)) => {
            return check_hello(
                &mut parts.connection,
                &mut parts.order,
                &mut parts.replies,
                &arguments[1..],
            );
        }
        _ if command.has(Flag::NoAuth) => return Some(Ok(())),
        _ => {}
    }
    let (transaction, database) = (&parts.connection.transaction, parts.connection.database);
    let is_sentinel = parts.connection.is_sentinel();
    let selected = transaction.selected().unwrap_or(database);
    let verdict = parts.connection.login.gate.decide(|rights| {
        check_rights(rights, selected, command, arguments, is_sentinel)?;
        let mut checked = if transaction.is_open() {
            RightsCheck::Repeated
        } else {
            last_check(command)
        };
        if command.is_exec() {
            let mut database = database;
            for Queued {
                command, arguments, ..
            } in transaction.queued()
            {
                check_rights(rights, database, command, arguments, is_sentinel)?;
                database = command.selected_database(arguments).unwrap_or(database);
                checked = checked.max(last_check(command));
            }
        }
        Ok(checked)
    });
    let needs_map =
        || Command::resolve(arguments).is_ok_and(|own| needs_map(own.innermost(arguments).0));
    let verdict = parts.connection.login.gate.with_map(verdict, needs_map);
    let now = || parts.pass.now(&parts.context);
    if parts
        .connection
        .login
        .waits_for_rights(&verdict, &parts.context, now)
    {
        parts.connection.client.wake();
        return None;
    }
    Login::outcome_of(verdict)
}

/// AUTH [user] password. `None`: it must be presented again.
fn check_auth(
    connection: &mut Connection,
    order: &mut Order<Step>,
    replies: &mut Replies,
    arguments: &[Bytes],
) -> Option<Result<()>> {
    match arguments {
        [_] if is_default_open(&connection.context) => {
            // Another node may just have set the password.
            connection.login.gate.wait_for_table()?;
            Some(Err(Failure::of(NO_PASSWORD)))
        }
        [password] => log_in(connection, order, replies, b"default", password),
        [user, password] => log_in(connection, order, replies, user, password),
        _ => Some(Err(Failure::SYNTAX)),
    }
}

/// Checks all options of HELLO before its login, so that all apply or none.
fn check_hello(
    connection: &mut Connection,
    order: &mut Order<Step>,
    replies: &mut Replies,
    arguments: &[Bytes],
) -> Option<Result<()>> {
    match Hello::parse(arguments).map(|hello| hello.login) {
        Err(error) => Some(Err(error)),
        Ok(Some((user, password))) => log_in(connection, order, replies, user, password),
        Ok(None) => match connection.login.gate.decide(|_| Ok(RightsCheck::Repeated)) {
            Verdict::Refused(AccessRefusal::NoLogin) => Some(Err(
                Failure::of(HELLO_WITHOUT_LOGIN).caused_by(Status::Refused)
            )),
            verdict => Login::outcome_of(verdict),
        },
    }
}

/// Waits for the replies to all earlier commands, which belong to the former user.
fn log_in(
    connection: &mut Connection,
    order: &mut Order<Step>,
    replies: &mut Replies,
    user: &[u8],
    password: &[u8],
) -> Option<Result<()>> {
    if connection.only_receives() {
        // The command is refused in this state, like most others.
        return Some(Ok(()));
    }
    if connection.transaction.is_open() {
        let text = "ERR Command not allowed inside a transaction";
        return Some(Err(Failure::of(text)));
    }
    if !order.admits_login(&replies.slots) {
        return None;
    }
    let verdict = connection.login.gate.log_in(user, password);
    if verdict == Verdict::Allowed {
        if !connection
            .login
            .take_slot(&connection.context, &connection.client)
        {
            return Some(Err(Failure::of(FULL)));
        }
        connection.follow_user(replies);
    }
    Login::outcome_of(verdict)
}

/// The commands of transactions only lead to a request, which is checked again.
fn last_check(command: &Command) -> RightsCheck {
    if !runs_on_node(command) || is_free(command) || command.group == Group::Transactions {
        RightsCheck::Repeated
    } else if command.is(Property::AffectsOthers) {
        RightsCheck::FinalWithLeader
    } else {
        RightsCheck::Final
    }
}
