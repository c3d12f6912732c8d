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
use crate::ports::redis_port::input_pass::InputPass;
use crate::ports::redis_port::node::acl::is_default_open;
use crate::ports::redis_port::node::sentinel::check_rights;
use crate::ports::redis_port::replies::Replies;
use crate::ports::redis_port::scheduler::CommandOrder;
use crate::ports::redis_port::state::Queued;

const AUTH: Route = Route::Node(NodeCommand::Connection(ConnectionCommand::Auth));
const HELLO: Route = Route::Node(NodeCommand::Connection(ConnectionCommand::Hello));

const NO_PASSWORD: &str = "ERR AUTH <password> called without any password configured for the \
                           default user. Are you sure your configuration is correct?";

const HELLO_WITHOUT_LOGIN: &str = "NOAUTH HELLO must be called with the client already \
    authenticated, otherwise the HELLO <proto> AUTH <user> <pass> option can be used to \
    authenticate the client and select the RESP protocol version at the same time";

/// Checks the arity and the rights, and returns the command's row. `found` is the row of its name, and
/// becomes that of its subcommand. `None`: it must be presented again.
#[inline]
pub(super) fn allow(
    connection: &mut Connection,
    order: &mut CommandOrder,
    replies: &mut Replies,
    pass: &mut InputPass,
    found: &mut Option<&'static Command>,
    arguments: &Arguments<'_>,
) -> Option<Result<&'static Command>> {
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
    let words = arguments.words();
    let checked = match command.route {
        AUTH => check_auth(connection, order, replies, &words[1..]),
        HELLO => check_hello(connection, order, replies, &words[1..]),
        _ if command.has(Flag::NoAuth) => Some(Ok(())),
        _ => check(connection, pass, command, words),
    };
    Some(checked?.map(|()| command))
}

/// Decides on a command of the right arity. `None`: it must be presented again.
#[inline(never)]
fn check(
    connection: &mut Connection,
    pass: &mut InputPass,
    command: &'static Command,
    arguments: &[Bytes],
) -> Option<Result<()>> {
    let (transaction, database) = (&connection.transaction, connection.database);
    let is_sentinel = connection.is_sentinel();
    let selected = transaction.selected().unwrap_or(database);
    let verdict = connection.login.gate.decide(|rights| {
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
    let verdict = connection.login.gate.with_map(verdict, needs_map);
    let now = || pass.now(&connection.context);
    if connection
        .login
        .waits_for_rights(&verdict, &connection.context, now)
    {
        connection.client.wake();
        return None;
    }
    Login::outcome_of(verdict)
}

/// AUTH [user] password. `None`: it must be presented again.
#[cold]
fn check_auth(
    connection: &mut Connection,
    order: &mut CommandOrder,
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
#[cold]
fn check_hello(
    connection: &mut Connection,
    order: &mut CommandOrder,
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
    order: &mut CommandOrder,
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
