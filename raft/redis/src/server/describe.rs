//! COMMAND and its subcommands, generated from the table.

use bytes::Bytes;

use crate::arguments::{is, keyword};
use crate::command::Property;
use crate::table::{self, Flag, Keys, Spec};
use crate::{Context, Error, Glob, Reply, Result};

/// The memory of one command's description, with its subcommands.
const DESCRIPTION_WORK: u64 = 64 << 10;

const FLAG_NAMES: [(Flag, &str); 10] = [
    (Flag::Write, "write"),
    (Flag::ReadOnly, "readonly"),
    (Flag::DenyOom, "denyoom"),
    (Flag::Admin, "admin"),
    (Flag::PubSub, "pubsub"),
    (Flag::NoScript, "noscript"),
    (Flag::Blocking, "blocking"),
    (Flag::Loading, "loading"),
    (Flag::Fast, "fast"),
    (Flag::NoAuth, "no_auth"),
];

impl Spec {
    /// Its ACL categories.
    pub fn categories(&self) -> Vec<&'static str> {
        let group = match self.group {
            "generic" => "keyspace",
            "sorted-set" => "sortedset",
            "transactions" => "transaction",
            other => other,
        };
        let is_dangerous = self.has(Flag::Admin) || self.has(Flag::Dangerous);
        let all = [
            ("read", self.has(Flag::ReadOnly) && group != "scripting"),
            ("write", self.has(Flag::Write)),
            (group, group != "server"),
            ("admin", self.has(Flag::Admin)),
            ("fast", self.has(Flag::Fast)),
            ("slow", !self.has(Flag::Fast)),
            ("blocking", self.has(Flag::Blocking)),
            ("dangerous", is_dangerous),
        ];
        all.into_iter()
            .filter_map(|(name, applies)| applies.then_some(name))
            .collect()
    }
}

pub(super) fn top_level() -> impl Iterator<Item = &'static Spec> {
    visible().filter(|spec| !spec.name.contains('|'))
}

pub(crate) fn info(context: &mut Context<'_>, arguments: &[Bytes]) -> Result<Reply> {
    let describe = |spec: Option<&Spec>| spec.map_or(Reply::Null, description);
    let specs = named(context, arguments)?;
    Ok(Reply::array(specs.into_iter().map(describe)))
}

pub(super) fn docs(context: &mut Context<'_>, arguments: &[Bytes]) -> Result<Reply> {
    let known = named(context, arguments)?.into_iter().flatten();
    Ok(Reply::fields(known.map(documentation)))
}

pub(super) fn list(context: &mut Context<'_>, arguments: &[Bytes]) -> Result<Reply> {
    let (filter, value) = match &arguments[2..] {
        [] => (b"pattern".to_vec(), b"*".to_vec()),
        [by, filter, value] if is(by, "filterby") => (keyword(filter), keyword(value)),
        _ => return Err(Error::syntax()),
    };
    context.charge(DESCRIPTION_WORK)?;
    let (pattern, mut names) = (Glob::new(&value), Vec::new());
    for spec in visible() {
        let matches = match &filter[..] {
            b"pattern" => pattern.matches_in(context, spec.name.as_bytes())?,
            b"aclcat" => spec.categories().iter().any(|name| is(&value, name)),
            b"module" => false,
            _ => return Err(Error::syntax()),
        };
        names.extend(matches.then(|| Reply::bulk(spec.name)));
    }
    Ok(Reply::Array(names))
}

pub(super) fn keys(_: &mut Context<'_>, arguments: &[Bytes]) -> Result<Reply> {
    let command = &arguments[2..];
    let named = table::find(&command[0]).ok_or(Error::of("ERR Invalid command specified"))?;
    let spec = table::resolve(command).unwrap_or(named);
    if matches!(spec.keys, Keys::NoKey) || spec.has(Flag::PubSub) {
        return Err(Error::of("ERR The command has no key arguments"));
    }
    if !spec.takes(command.len()) {
        return Err(Error::of(
            "ERR Invalid number of arguments specified for command",
        ));
    }
    let keys = spec.keys_of(command);
    if keys.is_empty() && spec.group != "scripting" {
        return Err(Error::of("ERR Invalid arguments specified for command"));
    }
    let keys = keys.into_iter().cloned().map(Reply::Bulk);
    if is(&arguments[1], "getkeys") {
        return Ok(Reply::array(keys));
    }
    let with_access = |key| Reply::array([key, access(spec)]);
    Ok(Reply::array(keys.map(with_access)))
}

fn visible() -> impl Iterator<Item = &'static Spec> {
    table::all().iter().filter(|spec| !spec.has(Flag::Internal))
}

/// The commands that the arguments name, or all.
fn named(context: &Context<'_>, arguments: &[Bytes]) -> Result<Vec<Option<&'static Spec>>> {
    let specs: Vec<_> = match arguments.get(2..).unwrap_or_default() {
        [] => top_level().map(Some).collect(),
        names => names
            .iter()
            .map(|name| table::find(name).filter(|spec| !spec.has(Flag::Internal)))
            .collect(),
    };
    context.charge(DESCRIPTION_WORK * specs.len() as u64)?;
    Ok(specs)
}

/// The widest access that the command may have to one of its keys.
fn access(spec: &Spec) -> Reply {
    if spec.has(Flag::ReadOnly) {
        Reply::simple_set(["RO", "access"])
    } else {
        Reply::simple_set(["RW", "access", "update"])
    }
}

/// Tips and key specifications are empty. Clients then use the positions, or GETKEYS.
fn description(spec: &Spec) -> Reply {
    let (first, last, step) = match spec.keys {
        Keys::OneKey | Keys::StoreCounted => (1, 1, 1),
        // The first argument of SORT and GEORADIUS is a key, unlike that of MSETEX and XREAD.
        Keys::Found(_)
            if matches!(spec.group, "generic" | "geo")
                && !spec.command().is(Property::WrapsCommand) =>
        {
            (1, 1, 1)
        }
        Keys::Range(first, last, step) => (first, last, step),
        _ => (0, 0, 0),
    };
    let are_movable = matches!(
        spec.keys,
        Keys::Counted(_) | Keys::StoreCounted | Keys::Found(_)
    );
    let flags = FLAG_NAMES
        .into_iter()
        .filter_map(|(flag, name)| spec.has(flag).then_some(name));
    let category = |name: &str| Reply::Simple(format!("@{name}").into());
    Reply::Array(vec![
        Reply::bulk(spec.name),
        Reply::Integer(spec.arity),
        Reply::simple_set(flags.chain(are_movable.then_some("movablekeys"))),
        Reply::count(first),
        Reply::count(last),
        Reply::count(step),
        Reply::Set(spec.categories().into_iter().map(category).collect()),
        Reply::Array(Vec::new()),
        Reply::Array(Vec::new()),
        Reply::Array(spec.children().map(description).collect()),
    ])
}

fn documentation(spec: &Spec) -> (&'static str, Reply) {
    let mut fields = vec![
        ("summary", Reply::bulk(spec.summary)),
        ("since", Reply::bulk(spec.since)),
        ("group", Reply::bulk(spec.group)),
    ];
    if spec.children().next().is_some() {
        let children = spec.children().map(documentation);
        fields.push(("subcommands", Reply::fields(children)));
    }
    (spec.name, Reply::fields(fields))
}
