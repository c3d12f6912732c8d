//! FCALL and the subcommands of FUNCTION.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;

use super::api::Access;
use super::cache::{COMPILE_WORK, Digest, Program, SourceKind};
use super::engine::{self, Invocation};
use super::libraries::{IndexEntry, Library};
use super::{header, is_flush_mode};
use crate::arguments::{is, keyword, shown};
use crate::number::parse_integer;
use crate::rdb::{self, Decoder, OPCODE_FUNCTION};
use crate::{Context, Environment, Error, Glob, Overlay, Reply, Result, Store, WORK_MAX};

/// The decompressed sources of one payload. The budget could not compile more.
const RESTORE_BYTES_MAX: u64 = WORK_MAX / COMPILE_WORK;

/// What happens to stored libraries when others are added.
#[derive(Clone, Copy, PartialEq)]
enum Policy {
    Append,
    Replace,
    Flush,
}

pub(super) fn call(
    context: &mut Context<'_>,
    arguments: &[Bytes],
    access: Access,
) -> Result<Reply> {
    let entry =
        IndexEntry::find(context, &arguments[1])?.ok_or(Error::of("ERR Function not found"))?;
    let key_count =
        parse_integer(&arguments[2]).ok_or(Error::of("ERR Bad number of keys provided"))?;
    let invocation = Invocation::new(arguments, key_count, access)?;
    let program = entry.program(context)?;
    engine::run_function(context, &program, &entry.function, &invocation)
}

/// Whether an FCALL names a function with the flag `no-writes`.
pub(super) fn forbids_writes(context: &Context<'_>, arguments: &[Bytes]) -> bool {
    let entry = || IndexEntry::find(context, arguments.get(1)?).ok()?;
    entry().is_some_and(|entry| entry.function.flags.forbids_writes())
}

pub(super) fn load(context: &mut Context<'_>, arguments: &[Bytes]) -> Result<Reply> {
    let (options, sources) = arguments[2..].split_at(arguments.len() - 3);
    if let Some(option) = options.iter().find(|option| !is(option, "replace")) {
        return Err(Error::new(format!(
            "ERR Unknown option given: {}",
            shown(option)
        )));
    }
    let name = header::library_name(&sources[0])?;
    if options.is_empty() && Library::find(context, &name)?.is_some() {
        return Err(library_exists(&name));
    }
    install(context, sources, Policy::Replace)?;
    Ok(Reply::Bulk(name))
}

pub(super) fn delete(context: &mut Context<'_>, arguments: &[Bytes]) -> Result<Reply> {
    let library =
        Library::find(context, &arguments[2])?.ok_or(Error::of("ERR Library not found"))?;
    library.remove(context).map(|()| Reply::ok())
}

pub(super) fn flush(context: &mut Context<'_>, arguments: &[Bytes]) -> Result<Reply> {
    if arguments.len() > 3 {
        return Err(Error::subcommand_syntax(arguments));
    }
    if !is_flush_mode(&arguments[2..]) {
        return Err(Error::of(
            "ERR FUNCTION FLUSH only supports SYNC|ASYNC option",
        ));
    }
    Library::remove_all(context).map(|()| Reply::ok())
}

pub(super) fn list(context: &mut Context<'_>, arguments: &[Bytes]) -> Result<Reply> {
    let (mut with_code, mut pattern) = (false, None);
    let mut options = arguments[2..].iter();
    while let Some(option) = options.next() {
        match &keyword(option)[..] {
            b"withcode" if !with_code => with_code = true,
            b"libraryname" if pattern.is_none() => {
                let text = options
                    .next()
                    .ok_or(Error::of("ERR library name argument was not given"))?;
                pattern = Some(Glob::new(&text.to_ascii_lowercase()));
            }
            _ => {
                return Err(Error::new(format!(
                    "ERR Unknown argument {}",
                    shown(option)
                )));
            }
        }
    }
    let mut replies = Vec::new();
    for library in Library::all(context)? {
        if let Some(pattern) = &pattern
            && !pattern.matches_in(context, &library.name.to_ascii_lowercase())?
        {
            continue;
        }
        let code = with_code.then(|| library.source(context)).transpose()?;
        let functions = library.functions.into_iter().map(|function| {
            Reply::fields([
                ("name", Reply::Bulk(function.name)),
                ("description", Reply::optional(function.description)),
                ("flags", Reply::simple_set(function.flags.names())),
            ])
        });
        let fields = [
            ("library_name", Reply::Bulk(library.name)),
            ("engine", Reply::bulk("LUA")),
            ("functions", Reply::Array(functions.collect())),
        ];
        let code = code.map(|code| ("library_code", Reply::Bulk(code)));
        replies.push(Reply::fields(fields.into_iter().chain(code)));
    }
    Ok(Reply::Array(replies))
}

pub(super) fn stats(context: &mut Context<'_>, _: &[Bytes]) -> Result<Reply> {
    let libraries = Library::all(context)?;
    let function_count: usize = libraries
        .iter()
        .map(|library| library.functions.len())
        .sum();
    let counts = Reply::fields([
        ("libraries_count", Reply::count(libraries.len())),
        ("functions_count", Reply::count(function_count)),
    ]);
    Ok(Reply::fields([
        ("running_script", Reply::Null),
        ("engines", Reply::fields([("LUA", counts)])),
    ]))
}

pub(super) fn dump(context: &mut Context<'_>, _: &[Bytes]) -> Result<Reply> {
    let mut body = Vec::new();
    put_libraries(context, &mut body)?;
    Ok(Reply::Bulk(rdb::seal(body)))
}

/// Appends all libraries in the RDB format.
pub(crate) fn put_libraries(context: &Context<'_>, out: &mut Vec<u8>) -> Result<()> {
    for library in Library::all(context)? {
        out.push(OPCODE_FUNCTION);
        rdb::put_string(out, &library.source(context)?);
    }
    Ok(())
}

pub(super) fn restore(context: &mut Context<'_>, arguments: &[Bytes]) -> Result<Reply> {
    if arguments.len() > 4 {
        return Err(Error::subcommand_syntax(arguments));
    }
    let policy = match arguments.get(3).map(|word| keyword(word)).as_deref() {
        None | Some(b"append") => Policy::Append,
        Some(b"replace") => Policy::Replace,
        Some(b"flush") => Policy::Flush,
        _ => {
            return Err(Error::of(
                "ERR Wrong restore policy given, value should be either FLUSH, APPEND or REPLACE.",
            ));
        }
    };
    let sources = sources_in(context, &arguments[2])?;
    install(context, &sources, policy).map(|()| Reply::ok())
}

/// The reply of a successful FUNCTION LOAD, RESTORE or DELETE, if the store already is as that command
/// would leave it. A cluster client sends them to every node, but all nodes share the libraries.
///
/// # Errors
/// The store cannot be read.
pub fn reply_if_in_effect(store: &dyn Store, command: &[Bytes]) -> Result<Option<Reply>> {
    let mut overlay = Overlay::default();
    let context = &Context::new(store, &mut overlay, Environment::new(1, 1), 0);
    let is_stored = |source: &Bytes| match Library::find(context, &header::library_name(source)?)? {
        Some(library) => Ok(library.source(context)? == source),
        None => Ok::<_, Error>(false),
    };
    let reply = || match command {
        [_, action, source] if is(action, "load") => {
            let name = header::library_name(source)?;
            Ok(is_stored(source)?.then_some(Reply::Bulk(name)))
        }
        [_, action, payload, ..] if is(action, "restore") => {
            for source in sources_in(context, payload)? {
                if !is_stored(&source)? {
                    return Ok(None);
                }
            }
            Ok(Some(Reply::ok()))
        }
        [_, action, name] if is(action, "delete") => {
            Ok(Library::find(context, name)?.is_none().then(Reply::ok))
        }
        _ => Ok(None),
    };
    match reply() {
        Err(Error::Reply(_) | Error::OverBudget) => Ok(None),
        other => other,
    }
}

/// The sources in a result of FUNCTION DUMP.
fn sources_in(context: &Context<'_>, payload: &[u8]) -> Result<Vec<Bytes>> {
    let (body, _) = rdb::dump::unsealed(context, payload)?;
    let (mut decoder, mut sources) = (Decoder::new(body, RESTORE_BYTES_MAX), Vec::new());
    while !decoder.is_empty() {
        if !matches!(decoder.byte(), Ok(OPCODE_FUNCTION)) {
            return Err(Error::of("ERR given type is not a function"));
        }
        let source = decoder
            .string()
            .map_err(|_| Error::of("ERR Failed loading library payload"))?;
        context.charge(crate::context::ROW_WORK + source.len() as u64)?;
        sources.push(source);
    }
    Ok(sources)
}

/// Stores all of the libraries or none.
fn install(context: &mut Context<'_>, sources: &[Bytes], policy: Policy) -> Result<()> {
    let (mut added, mut replaced) = (BTreeMap::new(), Vec::new());
    for source in sources {
        let library = compile_library(context, source)?;
        match Library::find(context, &library.name)? {
            Some(old) if policy == Policy::Append => {
                return Err(Error::new(format!(
                    "ERR Library {} already exists",
                    shown(&old.name)
                )));
            }
            old => replaced.extend(old),
        }
        if let Some((duplicate, _)) = added.insert(library.name.clone(), (library, source)) {
            return Err(library_exists(&duplicate.name));
        }
    }
    let mut names = BTreeSet::new();
    for function in added.values().flat_map(|(library, _)| &library.functions) {
        let stays = |old: IndexEntry| policy != Policy::Flush && !added.contains_key(&old.library);
        if !names.insert(function.name.to_ascii_lowercase())
            || IndexEntry::find(context, &function.name)?.is_some_and(stays)
        {
            return Err(Error::new(format!(
                "ERR Function {} already exists",
                shown(&function.name)
            )));
        }
    }
    if policy == Policy::Flush {
        Library::remove_all(context)?;
    } else {
        replaced.iter().try_for_each(|old| old.remove(context))?;
    }
    added
        .values()
        .try_for_each(|(library, source)| library.store(context, source))
}

/// Runs the top level of a library to find its functions.
fn compile_library(context: &mut Context<'_>, source: &[u8]) -> Result<Library> {
    context.charge(COMPILE_WORK * source.len() as u64)?;
    let name = header::library_name(source)?;
    let program = Program::new(SourceKind::Library, Digest::of(source), source)?;
    let functions = engine::functions_of(context, &program)?;
    if functions.is_empty() {
        return Err(Error::of("ERR No functions registered"));
    }
    Ok(Library { name, functions })
}

fn library_exists(name: &[u8]) -> Error {
    Error::new(format!("ERR Library '{}' already exists", shown(name)))
}
