//! The libraries that Redis offers to scripts, except `redis` itself.
//!
//! Every loop charges steps, and every buffer is checked against the memory limit as it grows.
//! Nothing recurses to a depth that a script chooses.

mod base;
mod bit;
mod coroutine;
mod format;
mod json;
mod json_decode;
mod math;
mod msgpack;
mod output;
mod pattern;
mod search;
mod string;
mod structs;
mod table;

pub(crate) use json::JsonOptions;

use crate::vm::Native;
use crate::{Id, Result, Value, Vm};

type Functions = &'static [(&'static str, Native)];

/// `os.clock` reports steps as if this many took a second.
const STEPS_PER_SECOND: f64 = 1e8;
const OS: Functions = &[("clock", |vm| vm.push(vm.steps() as f64 / STEPS_PER_SECOND))];

pub(crate) fn install(vm: &mut Vm<'_>) -> Result {
    let globals = table_of(vm, base::FUNCTIONS)?;
    vm.use_globals(globals);
    vm.set_field(globals, "_G", Value::Table(globals))?;
    base::install_iterators(vm)?;
    add(vm, "table", table::FUNCTIONS)?;
    add(vm, "coroutine", coroutine::FUNCTIONS)?;
    add(vm, "bit", bit::FUNCTIONS)?;
    add(vm, "struct", structs::FUNCTIONS)?;
    add(vm, "os", OS)?;
    let string = add(vm, "string", string::FUNCTIONS)?;
    vm.string_metatable = vm.table(Vec::new())?;
    vm.set_field(vm.string_metatable, "__index", Value::Table(string))?;
    let math = add(vm, "math", math::FUNCTIONS)?;
    vm.set_field(math, "pi", std::f64::consts::PI.into())?;
    vm.set_field(math, "huge", f64::INFINITY.into())?;
    let json = add(vm, "cjson", json::FUNCTIONS)?;
    vm.set_field(json, "null", Value::Null)?;
    let msgpack = add(vm, "cmsgpack", msgpack::FUNCTIONS)?;
    for (table, name, text) in [
        (globals, "_VERSION", "Lua 5.1"),
        (json, "_NAME", "cjson"),
        (json, "_VERSION", "2.1.0"),
        (msgpack, "_NAME", "cmsgpack"),
        (msgpack, "_VERSION", "lua-cmsgpack 0.4.0"),
    ] {
        let text = vm.string(text)?;
        vm.set_field(table, name, text)?;
    }
    Ok(())
}

fn add(vm: &mut Vm<'_>, name: &str, functions: Functions) -> Result<Id> {
    let table = table_of(vm, functions)?;
    vm.set_field(vm.globals(), name, Value::Table(table))?;
    Ok(table)
}

fn table_of(vm: &mut Vm<'_>, functions: Functions) -> Result<Id> {
    let table = vm.table(Vec::new())?;
    for (name, native) in functions {
        let function = vm.native(*native, &[])?;
        vm.set_field(table, name, function)?;
    }
    Ok(table)
}

/// Returns the number of keys, and the largest key if all are positive integers.
fn shape(vm: &Vm<'_>, table: Id) -> (usize, Option<usize>) {
    let (mut cursor, mut count, mut largest) = (0, 0, Some(0));
    while let Some((key, _)) = vm.next(table, &mut cursor) {
        count += 1;
        largest = match key {
            Value::Number(key) if key >= 1.0 && libm::floor(key) == key => {
                largest.map(|largest| (key as u32 as usize).max(largest))
            }
            _ => None,
        };
    }
    (count, largest)
}
