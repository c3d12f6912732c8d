//! The `coroutine` library. `resume` exchanges the stack of the run with that of the coroutine.

use std::mem;

use super::Functions;
use crate::heap::{Body, Coroutine, Status};
use crate::vm::Thread;
use crate::{Error, Id, Result, Value, Vm};

const SWITCH_STEPS: usize = 8;

pub(super) const FUNCTIONS: Functions = &[
    ("create", |vm| {
        create(vm).and_then(|coroutine| vm.push(coroutine))
    }),
    ("resume", resume),
    ("running", |vm| {
        vm.push(running(vm).map_or(Value::Nil, Value::Coroutine))
    }),
    ("status", |vm| {
        let coroutine = expect_coroutine(vm, vm.argument(1))?;
        vm.push_string(status(vm, coroutine))
    }),
    ("wrap", |vm| {
        let coroutine = create(vm)?;
        let function = vm.native(resume_wrapped, &[coroutine])?;
        vm.push(function)
    }),
    ("yield", |vm| match vm.resumed.last() {
        Some((_, nesting)) if *nesting == vm.nesting => Err(Error::Yield),
        _ => Err(vm.error_at(0, b"attempt to yield across metamethod/C-call boundary")),
    }),
];

fn create(vm: &mut Vm<'_>) -> Result<Value> {
    let function = vm.argument(1);
    let is_lua = match function {
        Value::Function(id) => matches!(vm.heap.functions[id].body, Body::Lua(..)),
        _ => false,
    };
    vm.require(is_lua, 1, "Lua function expected")?;
    let mut coroutine = Coroutine::default();
    coroutine.thread.stack.push(function);
    vm.heap
        .coroutines
        .insert(coroutine, &mut vm.heap.meter)
        .map(Value::Coroutine)
}

fn expect_coroutine(vm: &mut Vm<'_>, value: Value) -> Result<Id> {
    match value {
        Value::Coroutine(id) => Ok(id),
        _ => Err(vm.argument_error(1, "coroutine expected")),
    }
}

fn running(vm: &Vm<'_>) -> Option<Id> {
    vm.resumed.last().map(|(id, _)| *id)
}

fn status(vm: &Vm<'_>, id: Id) -> &'static str {
    match vm.heap.coroutines[id].status {
        Status::Suspended => "suspended",
        Status::Active if running(vm) == Some(id) => "running",
        Status::Active => "normal",
        Status::Dead => "dead",
    }
}

fn resume(vm: &mut Vm<'_>) -> Result {
    let id = expect_coroutine(vm, vm.argument(1))?;
    match run(vm, id, vm.arguments()[1..].to_vec()) {
        Ok(values) => vm.push(true).and_then(|()| vm.push_all(&values)),
        Err(Error::Raised(error)) => vm.push_all(&[false.into(), error]),
        Err(other) => Err(other),
    }
}

fn resume_wrapped(vm: &mut Vm<'_>) -> Result {
    let coroutine = vm.state()[0];
    let id = expect_coroutine(vm, coroutine)?;
    match run(vm, id, vm.arguments().to_vec()) {
        Err(Error::Raised(error)) => Err(vm
            .to_text(error)
            .map_or(Error::Raised(error), |text| vm.error(&*text))),
        other => vm.push_all(&other?),
    }
}

/// Runs a coroutine, and returns the values that it yields or returns.
fn run(vm: &mut Vm<'_>, id: Id, arguments: Vec<Value>) -> Result<Vec<Value>> {
    if vm.heap.coroutines[id].status != Status::Suspended {
        let message = format!("cannot resume {} coroutine", status(vm, id));
        return Err(vm.error_at(0, message.as_bytes()));
    }
    let resumer_bytes = vm.thread.bytes();
    switch(vm, id, Status::Active)?;
    vm.thread.stack.extend(arguments);
    vm.resumed.push((id, vm.nesting + 1));
    let outcome = vm.holding(resumer_bytes, Vm::continue_thread);
    vm.resumed.pop();
    if outcome == Err(Error::Yield) {
        let values = vm.arguments().to_vec();
        return switch(vm, id, Status::Suspended).map(|()| values);
    }
    let Thread { stack, .. } = mem::take(&mut vm.thread);
    switch(vm, id, Status::Dead)?;
    outcome.map(|()| stack)
}

fn switch(vm: &mut Vm<'_>, id: Id, status: Status) -> Result {
    let coroutine = &mut vm.heap.coroutines[id];
    mem::swap(&mut coroutine.thread, &mut vm.thread);
    coroutine.status = status;
    coroutine.thread.shrink();
    vm.heap.meter.count(SWITCH_STEPS);
    if status == Status::Active {
        return Ok(());
    }
    let bytes = coroutine.thread.bytes();
    let before = mem::replace(&mut coroutine.thread_bytes, bytes);
    vm.allocate(bytes.saturating_sub(before))
}
