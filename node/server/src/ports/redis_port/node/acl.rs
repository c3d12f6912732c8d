//! The ACL commands. Users are replicated; the log of refusals belongs to this node.

use std::fmt::Write;
use std::sync::Arc;

use bytes::Bytes;
use kelp_redis::acl::{Action, CATEGORIES, Denial, MissingRight, Rights, Selector, in_category};
use kelp_redis::arguments::{integer, is, shown};
use kelp_redis::route::AclCommand;
use kelp_redis::table::{self, Flag, Spec};
use kelp_redis::{DATABASE_COUNT, Reply};
use kelp_state::access::{AccessTable, Credential, User};

use crate::access::{AccessError, Actor, RefusalEntry, UserEdit};
use crate::ports::connections::VisibleKeys;
use crate::ports::failure::{Failure, Result};
use crate::ports::redis_port::RedisContext;
use crate::ports::redis_port::answer::access_failure;
use crate::ports::services::backup::check_backup;

/// The default and the most bits of ACL GENPASS, as in Redis.
const PASSWORD_BITS: usize = 256;
const PASSWORD_BITS_MAX: usize = 4_096;

/// The entries that ACL LOG returns by default, as in Redis.
const LOG_COUNT: usize = 10;

/// Client libraries parse these numbers of a client. The log does not keep them.
const CLIENT_NUMBERS: &str = "age=0 idle=0 db=0 sub=0 psub=0 ssub=0 multi=-1 qbuf=0 qbuf-free=0 \
                              argv-mem=0 multi-mem=0 obl=0 oll=0 omem=0 tot-mem=0";

/// Whether a connection without a credential has a user, by this node's table.
pub(crate) fn is_default_open(context: &RedisContext) -> bool {
    rights_of(context, Credential::Anonymous).is_ok()
}

/// The rights of a credential, by a table that is at least as new as any view taken before.
pub(crate) fn rights_of(context: &RedisContext, credential: Credential) -> Result<Arc<Rights>> {
    let table = context.port.access.table();
    let user = context.port.access.user_of(&table, &credential);
    user.map(|user| Arc::clone(&user.rights))
        .ok_or(Failure::NO_LOGIN)
}

/// Runs an ACL command other than WHOAMI.
pub(crate) async fn acl(
    context: &RedisContext,
    actor: Actor,
    spec: &Spec,
    command: AclCommand,
    arguments: &[Bytes],
) -> Result<Reply> {
    let rest = &arguments[2..];
    let check = |rights: &Rights| rights.check_command(spec, arguments);
    let table = async || {
        let table = context.port.access.authorize(actor, check).await;
        table.map_err(access_error)
    };
    Ok(match command {
        AclCommand::Help => table::find(b"acl").map_or(Reply::Null, table::help_of),
        AclCommand::Categories => categories(rest.first())?,
        AclCommand::GeneratePassword => generate_password(context, rest.first())?,
        AclCommand::Log => logged_refusals(context, actor, rest.first())?,
        AclCommand::SetUser => set_user(context, actor, &rest[0], &rest[1..]).await?,
        AclCommand::DeleteUser => {
            let names = rest.iter().filter_map(|name| str::from_utf8(name).ok());
            let names: Vec<_> = names.map(str::to_owned).collect();
            let count = context.port.access.delete_users(actor, &names).await;
            Reply::count(count.map_err(access_error)?)
        }
        AclCommand::Users => Reply::bulks(table().await?.users().map(|user| bytes(user.name()))),
        AclCommand::List => Reply::bulks(table().await?.users().map(|user| rules(user).into())),
        AclCommand::GetUser => user(&*table().await?, &rest[0]).map_or(Reply::Null, describe),
        AclCommand::DryRun => dry_run(&*table().await?, &rest[0], &rest[1..])?,
        AclCommand::File => {
            return Err(Failure::of(
                "ERR Kelp has no ACL file: each change of a user is replicated and durable",
            ));
        }
    })
}

/// Creates or changes a user.
pub(crate) async fn set_user(
    context: &RedisContext,
    actor: Actor,
    name: &[u8],
    rules: &[Bytes],
) -> Result<Reply> {
    let edit = UserEdit::parse(name, rules).map_err(|text| Failure::new(format!("ERR {text}")))?;
    let check = |rights: &Rights| rights.check(Action::SetUser);
    let edited = context
        .port
        .access
        .edit_user(actor, check, &edit, None)
        .await;
    edited.map_err(access_error)?;
    Ok(Reply::ok())
}

/// Checks a right of `actor` on the newest table, and returns that table.
pub(crate) async fn authorize(
    context: &RedisContext,
    actor: Actor,
    action: Action,
) -> Result<Arc<AccessTable>> {
    let check = |rights: &Rights| rights.check(action);
    let table = context.port.access.authorize(actor, check).await;
    table.map_err(access_error)
}

/// Refuses a CLIENT KILL that names an unknown user.
pub(crate) fn check_killed_user(context: &RedisContext, filters: &[Bytes]) -> Result<()> {
    let table = context.port.access.table();
    let filter = super::clients::Filter::of_kill(filters)?;
    match filter.users().find(|name| user(&table, name).is_none()) {
        Some(name) => Err(Failure::new(format!("ERR No such user '{}'", shown(name)))),
        None => Ok(()),
    }
}

pub(crate) fn access_error(error: AccessError) -> Failure {
    match error {
        AccessError::Refused(refusal) => access_failure(&refusal),
        AccessError::Invalid(text) => Failure::new(format!("ERR {text}")),
        AccessError::Unavailable(text) => Failure::unavailable(format!("{text}; not executed")),
        AccessError::Unconfirmed(text) => Failure::unknown(text),
        AccessError::Unknown => Failure::unknown(
            "no leader has confirmed the change of the users; it may or may not be executed",
        ),
    }
}

fn generate_password(context: &RedisContext, bits: Option<&Bytes>) -> Result<Reply> {
    let bits = match bits
        .map(|bits| integer(bits))
        .transpose()?
        .map(usize::try_from)
    {
        None => PASSWORD_BITS,
        Some(Ok(bits @ 1..=PASSWORD_BITS_MAX)) => bits,
        Some(_) => {
            return Err(Failure::new(format!(
                "ERR ACL GENPASS argument must be the number of bits for the output password, \
                 a positive number up to {PASSWORD_BITS_MAX}"
            )));
        }
    };
    let random = context.port.access.random::<{ PASSWORD_BITS_MAX / 4 }>();
    let digits = random[..bits.div_ceil(4)].iter();
    let digits = digits.map(|byte| b"0123456789abcdef"[usize::from(byte & 0xF)]);
    Ok(Reply::bulk(digits.collect::<Vec<_>>()))
}

fn logged_refusals(context: &RedisContext, actor: Actor, option: Option<&Bytes>) -> Result<Reply> {
    let log = context.port.access.refusals();
    let count = match option {
        None => LOG_COUNT,
        Some(word) if is(word, "reset") => {
            log.clear();
            return Ok(Reply::ok());
        }
        Some(count) => usize::try_from(integer(count)?).unwrap_or(0),
    };
    let (entries, now) = (log.newest(count), context.port.clock.wall().get());
    let rights = rights_of(context, actor.credential)?;
    let visible = VisibleKeys::of(&rights);
    let entries = entries.into_iter().map(|mut entry| {
        let is_shown = match entry.reason {
            // The log has replaced bytes that are no UTF-8, so a rule could match by mistake.
            "key" if entry.object.contains(char::REPLACEMENT_CHARACTER) => visible.has_all(),
            "key" => entry.object == "*" || visible.has(entry.object.as_bytes()),
            "channel" => rights.allow_channel(entry.object.as_bytes()),
            _ => true,
        };
        if !is_shown {
            entry.object = "(redacted)".into();
        }
        describe_refusal(entry, now)
    });
    Ok(Reply::Array(entries.collect()))
}

fn categories(name: Option<&Bytes>) -> Result<Reply> {
    let names = match name.map(|name| shown(name)) {
        None => CATEGORIES.to_vec(),
        Some(name) => in_category(&name.to_lowercase())
            .ok_or_else(|| Failure::new(format!("ERR Unknown category '{name}'")))?,
    };
    Ok(Reply::bulks(names.into_iter().map(Bytes::from)))
}

fn dry_run(table: &AccessTable, name: &[u8], command: &[Bytes]) -> Result<Reply> {
    let not_found = |what, name| Failure::new(format!("ERR {what} '{}' not found", shown(name)));
    let user = user(table, name).ok_or_else(|| not_found("User", name))?;
    table::find(&command[0])
        .filter(|spec| !spec.has(Flag::Internal))
        .ok_or_else(|| not_found("Command", &command[0]))?;
    let spec = table::resolve(command)?;
    // The command has no connection, so it runs in the first database of any selector.
    let check_in_first = |selector: &Selector| {
        let database = (0..DATABASE_COUNT).find(|own| selector.allow_database(*own));
        user.rights.check_in(database.unwrap_or(0), spec, command)
    };
    let mut added = user.rights.added_selectors().iter();
    let checked = if added.any(|own| check_in_first(own).is_ok()) {
        Ok(())
    } else {
        check_in_first(user.rights.root())
    };
    let checked = checked.and_then(|()| Ok(check_execution(&user.rights, spec, command)?));
    let refused = |missing: MissingRight| Reply::bulk(missing.detailed_text(user.name()));
    Ok(checked.map_or_else(refused, |()| Reply::ok()))
}

/// The rights that a command checks only when it runs.
fn check_execution(rights: &Rights, spec: &Spec, command: &[Bytes]) -> Result<(), Denial> {
    let mut parameters = command.iter().skip(2).step_by(2);
    match spec.name {
        "bgsave" | "sync" => check_backup(rights),
        "config|set" if parameters.any(|name| is(name, "requirepass")) => {
            rights.check(Action::SetUser)
        }
        _ => Ok(()),
    }
}

fn user<'a>(table: &'a AccessTable, name: &[u8]) -> Option<&'a User> {
    Some(table.user(str::from_utf8(name).ok()?)?)
}

/// The line of ACL LIST. A password appears as its number.
fn rules(user: &User) -> String {
    let mut line = format!("user {} {}", user.name(), flags(user).join(" "));
    for password in &user.passwords {
        write!(line, " #{}", password.number).expect("a string takes all writes");
    }
    for name in &user.certificates {
        write!(line, " cert={name}").expect("a string takes all writes");
    }
    format!("{line} {}", user.rights)
}

/// The reply of ACL GETUSER.
fn describe(user: &User) -> Reply {
    let numbers = user.passwords.iter();
    let numbers = numbers.map(|password| password.number.to_string().into());
    let certificates = user.certificates.iter().map(|name| bytes(name));
    let selectors = user.rights.added_selectors().iter();
    let selectors =
        selectors.map(|own| Reply::fields(rule_fields(own).into_iter().chain(database_field(own))));
    let flags = flags(user).into_iter().map(Reply::bulk);
    let login = [
        ("flags", Reply::Set(flags.collect())),
        ("passwords", Reply::bulks(numbers)),
    ];
    let lists = [
        ("selectors", Reply::Array(selectors.collect())),
        ("certificates", Reply::bulks(certificates)),
    ];
    let root = user.rights.root();
    let fields = login.into_iter().chain(rule_fields(root)).chain(lists);
    Reply::fields(fields.chain(database_field(root)))
}

fn rule_fields(selector: &Selector) -> [(&'static str, Reply); 3] {
    let keys = selector.key_rules().iter().map(ToString::to_string);
    let channels = selector.channel_rules();
    let channels = channels.map_or_else(|| "&*".to_owned(), |rules| rules.join(" "));
    [
        ("commands", Reply::bulk(selector.describe_commands())),
        ("keys", Reply::bulk(keys.collect::<Vec<_>>().join(" "))),
        ("channels", Reply::bulk(channels)),
    ]
}

fn database_field(selector: &Selector) -> Option<(&'static str, Reply)> {
    Some(("databases", Reply::bulk(selector.database_rule()?)))
}

fn flags(user: &User) -> Vec<&'static str> {
    let state = if user.is_on { "on" } else { "off" };
    let flags = [Some(state), user.needs_no_password.then_some("nopass")];
    flags.into_iter().flatten().collect()
}

fn describe_refusal(entry: RefusalEntry, now_millis: u64) -> Reply {
    let age = std::time::Duration::from_millis(now_millis.saturating_sub(entry.last_millis));
    let (context, source) = match entry.client {
        Some((port, address)) => ("toplevel", format!("addr={address} port={port}")),
        None => ("lua", "addr=?:0".to_owned()),
    };
    let client = format!("id=0 {source} user={} {CLIENT_NUMBERS}", entry.user);
    Reply::fields([
        ("count", Reply::count(entry.count)),
        ("reason", Reply::bulk(entry.reason)),
        ("context", Reply::bulk(context)),
        ("object", Reply::bulk(entry.object)),
        ("username", Reply::bulk(entry.user)),
        ("age-seconds", Reply::Double(age.as_secs_f64())),
        ("client-info", Reply::bulk(client)),
        ("entry-id", Reply::count(entry.number)),
        ("timestamp-created", Reply::count(entry.first_millis)),
        ("timestamp-last-updated", Reply::count(entry.last_millis)),
    ])
}

fn bytes(text: &str) -> Bytes {
    Bytes::copy_from_slice(text.as_bytes())
}
