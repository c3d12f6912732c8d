//! `redis.register_function`, with positional or named arguments.

use std::collections::BTreeMap;

use bytes::Bytes;
use kelp_lua::{self as lua, Id, Value, Vm};

use super::api::{ScriptHost, raise};
use super::header::{Flags, INVALID_NAME, is_valid_name};
use super::libraries::Function;
use crate::arguments::keyword;

const REGISTER_STEPS: usize = 20;

/// The functions of a library with their callbacks, by name in lower case.
pub(super) type Registry = BTreeMap<Vec<u8>, (Function, Value)>;

type Parsed<T> = Result<T, &'static str>;

pub(super) fn register(host: &ScriptHost<'_, '_>, vm: &mut Vm<'_>) -> lua::Result {
    let mut registry = host.registry.borrow_mut();
    let Some(registry) = registry.as_mut() else {
        return raise(
            vm,
            "redis.register_function can only be called on FUNCTION LOAD command",
        );
    };
    let parsed = match *vm.arguments() {
        [Value::Table(table)] => named(vm, table),
        [_] => Err(
            "calling redis.register_function with a single argument is only applicable to \
            Lua table (representing named arguments).",
        ),
        [name, callback] => positional(vm, name, callback),
        _ => Err("wrong number of arguments to redis.register_function"),
    };
    let (function, callback) = match parsed {
        Ok((function, _)) if !is_valid_name(&function.name) => return raise(vm, INVALID_NAME),
        Ok(parsed) => parsed,
        Err(problem) => return raise(vm, problem),
    };
    vm.charge(
        REGISTER_STEPS + function.name.len() + function.description.as_ref().map_or(0, Bytes::len),
    )?;
    vm.keep(callback);
    match registry.insert(function.name.to_ascii_lowercase(), (function, callback)) {
        Some(_) => raise(vm, "Function already exists in the library"),
        None => Ok(()),
    }
}

fn positional(vm: &Vm<'_>, name: Value, callback: Value) -> Parsed<(Function, Value)> {
    let name = vm
        .to_text(name)
        .ok_or("first argument to redis.register_function must be a string")?;
    if !matches!(callback, Value::Function(_)) {
        return Err("second argument to redis.register_function must be a function");
    }
    let function = Function {
        name: name.into(),
        flags: Flags::default(),
        description: None,
    };
    Ok((function, callback))
}

fn named(vm: &Vm<'_>, table: Id) -> Parsed<(Function, Value)> {
    let (mut name, mut description, mut callback, mut flags) = (None, None, None, Flags::default());
    let text = |value, problem| vm.to_text(value).map(Bytes::from).ok_or(problem);
    let mut cursor = 0;
    while let Some((key, value)) = vm.next(table, &mut cursor) {
        let key = text(
            key,
            "named argument key given to redis.register_function is not a string",
        )?;
        match (&keyword(&key)[..], value) {
            (b"function_name", _) => {
                name = Some(text(
                    value,
                    "function_name argument given to redis.register_function must be a string",
                )?);
            }
            (b"description", _) => {
                description = Some(text(
                    value,
                    "description argument given to redis.register_function must be a string",
                )?);
            }
            (b"callback", Value::Function(_)) => callback = Some(value),
            (b"callback", _) => {
                return Err(
                    "callback argument given to redis.register_function must be a function",
                );
            }
            (b"flags", Value::Table(list)) => {
                flags = flags_of(vm, list).ok_or("unknown flag given")?;
            }
            (b"flags", _) => {
                return Err("flags argument to redis.register_function must be a table \
                representing function flags");
            }
            _ => return Err("unknown argument given to redis.register_function"),
        }
    }
    let name = name.ok_or("redis.register_function must get a function name argument")?;
    let callback = callback.ok_or("redis.register_function must get a callback argument")?;
    let function = Function {
        name,
        flags,
        description,
    };
    Ok((function, callback))
}

fn flags_of(vm: &Vm<'_>, list: Id) -> Option<Flags> {
    let (mut flags, mut cursor) = (Flags::default(), 0);
    while let Some((Value::Number(_), name)) = vm.next(list, &mut cursor) {
        flags = flags.with(&keyword(&vm.to_text(name)?))?;
    }
    Some(flags)
}
