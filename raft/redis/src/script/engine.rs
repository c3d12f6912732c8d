//! Runs a program in the interpreter of this thread, and turns its end into a reply.
//!
//! Nothing of a run is left for the next one. FCALL therefore starts at a checkpoint after the top
//! level of its library, or runs that again. Both give the same result and steps (docs/adr/0081).

use std::cell::Cell;
use std::fmt::Display;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};

use bytes::Bytes;
use kelp_lua::{self as lua, Limit, Lua, RunOptions, Value, Vm};
use kelp_wire::RespVersion;

use super::api::{Access, Edition, Globals, ScriptHost};
use super::cache::{Program, TOP_LEVELS_BYTES_MAX, TopLevel};
use super::convert::until_zero;
use super::header::Flags;
use super::libraries::Function;
use super::register::Registry;
use super::result::{ITEM_BYTES, build, measure};
use crate::{Context, Error, Reply, Result};

/// The work of one step. A script that only computes reaches its step limit before the budget.
const STEP_WORK: u64 = 4;
/// Steps of a library's top level, which each FCALL is charged: about 10 ms.
const LOAD_STEPS_MAX: u64 = 1_000_000;
/// A shorter top level registers a few functions, and is not worth the memory of a checkpoint.
const KEPT_STEPS_MIN: u64 = 256;
/// The memory of a function in a registry, besides its texts.
const REGISTERED_BYTES: usize = 256;

const UNUSED_OPTIONS: &str =
    "ERR options of cjson end with the call; set them in each script or function that needs them";

type Interpreter = Cell<Option<Box<(Lua, Globals)>>>;

thread_local! {
    /// One for each [`Edition`], made at its first use.
    static INTERPRETERS: [Interpreter; 2] = const { [const { Cell::new(None) }; 2] };
}

/// The arguments of EVAL, EVALSHA or FCALL.
pub(super) struct Invocation<'a> {
    keys: &'a [Bytes],
    values: &'a [Bytes],
    is_read_only: bool,
}

impl<'a> Invocation<'a> {
    /// `access` is the most that the command allows.
    pub(super) fn new(arguments: &'a [Bytes], key_count: i64, access: Access) -> Result<Self> {
        let key_count = usize::try_from(key_count)
            .map_err(|_| Error::of("ERR Number of keys can't be negative"))?;
        let (keys, values) = arguments[3..].split_at_checked(key_count).ok_or(Error::of(
            "ERR Number of keys can't be greater than number of args",
        ))?;
        Ok(Self {
            keys,
            values,
            is_read_only: matches!(access, Access::ReadOnly),
        })
    }

    /// A script with flags is refused before it starts, and one without at its first write.
    fn access(&self, context: &Context<'_>, flags: Option<Flags>) -> Result<Access> {
        match flags {
            None if self.is_read_only => Ok(Access::ReadOnly),
            None if context.is_full => Ok(Access::NoGrowth),
            Some(flags) if flags.forbids_writes() => Ok(Access::ReadOnly),
            Some(flags) if context.is_full && !flags.allows_full_store() => {
                Err(Error::out_of_memory())
            }
            Some(_) if self.is_read_only => Err(Error::of(
                "ERR Can not execute a script with write flag using *_ro command.",
            )),
            _ => Ok(Access::Full),
        }
    }

    fn tables(&self, vm: &mut Vm<'_>) -> lua::Result<[Value; 2]> {
        let mut table = |items: &[Bytes]| {
            let mut elements = Vec::with_capacity(items.len());
            for item in items {
                elements.push(vm.string(&item[..])?);
            }
            vm.table(elements).map(Value::Table)
        };
        Ok([table(self.keys)?, table(self.values)?])
    }
}

pub(super) fn run_script(
    context: &mut Context<'_>,
    program: &Program,
    invocation: &Invocation<'_>,
) -> Result<Reply> {
    let access = invocation.access(context, program.flags)?;
    run(context, access, RunOptions::default(), 0, |vm, host, _| {
        let [keys, values] = invocation.tables(vm)?;
        vm.replace_field(vm.globals(), "KEYS", keys)?;
        vm.replace_field(vm.globals(), "ARGV", values)?;
        let main = vm.load(&program.chunk)?;
        let result = vm.call(main, &[]);
        reply(vm, host, result, &program.digest)
    })
}

pub(super) fn run_function(
    context: &mut Context<'_>,
    program: &Program,
    function: &Function,
    invocation: &Invocation<'_>,
) -> Result<Reply> {
    let access = invocation.access(context, Some(function.flags))?;
    let (kept, was_cached) =
        program.top_level(Edition::of(context), || save_top_level(context, program));
    let free = kept
        .as_ref()
        .filter(|_| was_cached && context.is_cached_work_free());
    let free_steps = free.map_or(0, |kept| kept.checkpoint.steps());
    let (options, protects) = (
        RunOptions::default(),
        context.rules.protects_library_state(),
    );
    run(context, access, options, free_steps, |vm, host, globals| {
        let call = |vm: &mut Vm<'_>, registry: &Registry| {
            let entry = registry.get(&function.name.to_ascii_lowercase());
            let (_, callback) = entry.ok_or_else(|| host.fail(Error::Corrupt("function")))?;
            vm.use_globals(globals.function);
            if protects {
                vm.protect_sealed();
            }
            let tables = invocation.tables(vm)?;
            let result = vm.call(*callback, &tables);
            reply(vm, host, result, &function.name.escape_ascii())
        };
        if let Some(kept) = &kept
            && let Some(result) = vm.continue_from(&kept.checkpoint, |vm| call(vm, &kept.registry))
        {
            return result;
        }
        let registry = run_top_level(vm, host, globals, program)?;
        call(vm, &registry)
    })
}

/// Runs a top level, which can reach neither the request nor `math` and `cjson`. After `None` each
/// call runs it, and reports its failure if there is one.
fn save_top_level(context: &mut Context<'_>, program: &Program) -> Option<TopLevel> {
    let host = ScriptHost::new(context, Access::ReadOnly);
    let saved = interpret(&host, &RunOptions::default(), |vm, globals| {
        let registry = run_top_level(vm, &host, globals, program).ok()?;
        let registered = registry.values().map(|(function, _)| {
            let description_bytes = function.description.as_ref().map_or(0, Bytes::len);
            REGISTERED_BYTES + 2 * function.name.len() + description_bytes
        });
        let bytes = (vm.checkpoint_bytes() + registered.sum::<usize>()) as u64;
        (vm.steps() >= KEPT_STEPS_MIN && bytes <= TOP_LEVELS_BYTES_MAX).then(|| TopLevel {
            checkpoint: vm.checkpoint(),
            registry,
            bytes,
        })
    });
    saved.ok()?
}

/// The functions that a library registers, sorted by name.
pub(super) fn functions_of(context: &mut Context<'_>, program: &Program) -> Result<Vec<Function>> {
    let options = RunOptions {
        steps_max: LOAD_STEPS_MAX,
        ..RunOptions::default()
    };
    run(
        context,
        Access::ReadOnly,
        options,
        0,
        |vm, host, globals| {
            let message = match run_top_level(vm, host, globals, program) {
                Ok(registry) => return Ok(registry.into_values().map(|entry| entry.0).collect()),
                Err(lua::Error::Raised(error)) => error_text(vm, error)?,
                Err(lua::Error::Limit(Limit::Steps)) => b"ERR FUNCTION LOAD timeout".to_vec(),
                Err(other) => return Err(other),
            };
            Err(host.fail(Error::new(
                [b"ERR Error registering functions: ", &message[..]].concat(),
            )))
        },
    )
}

fn run_top_level(
    vm: &mut Vm<'_>,
    host: &ScriptHost<'_, '_>,
    globals: &Globals,
    program: &Program,
) -> lua::Result<Registry> {
    host.registry.replace(Some(Registry::new()));
    vm.use_globals(globals.library);
    let main = vm.load(&program.chunk)?;
    vm.call(main, &[])?;
    vm.seal();
    Ok(host.registry.take().unwrap_or_default())
}

/// Runs `body` in the interpreter of this thread, and catches a panic.
fn interpret<T>(
    host: &ScriptHost<'_, '_>,
    options: &RunOptions,
    body: impl FnOnce(&mut Vm<'_>, &Globals) -> T,
) -> std::thread::Result<T> {
    catch_unwind(AssertUnwindSafe(|| {
        let edition = host.edition();
        let kept = INTERPRETERS.with(|all| all[edition as usize].take());
        let mut interpreter = kept.unwrap_or_else(|| {
            let installed = Lua::new(|vm| Globals::install(vm, edition));
            Box::new(installed.expect("the libraries are within the limits"))
        });
        let (lua, globals) = &mut *interpreter;
        let ended = lua.run(host, options, |vm| body(vm, globals));
        INTERPRETERS.with(|all| all[edition as usize].set(Some(interpreter)));
        ended
    }))
}

/// The first `free_steps` are not charged.
fn run<T>(
    context: &mut Context<'_>,
    access: Access,
    options: RunOptions,
    free_steps: u64,
    body: impl FnOnce(&mut Vm<'_>, &ScriptHost<'_, '_>, &Globals) -> lua::Result<T>,
) -> Result<T> {
    // Steps are charged afterwards, so a small budget must limit them here.
    let budget_steps = context.environment.work_max / STEP_WORK + free_steps;
    let options = RunOptions {
        seed: context.random(),
        steps_max: options.steps_max.min(budget_steps),
        ..options
    };
    let outer = (context.database, context.version, context.is_nested);
    (context.version, context.is_nested) = (RespVersion::V2, true);
    let host = ScriptHost::new(context, access);
    let ended = interpret(&host, &options, |vm, globals| {
        (body(vm, &host, globals), vm.steps())
    });
    let (failure, is_in_command) = (host.failure.take(), host.is_in_command.get());
    (context.database, context.version, context.is_nested) = outer;
    let abort =
        |cause: &dyn Display| Error::Abort(format!("ERR {cause}; nothing was changed").into());
    let (result, steps) = match ended {
        Ok(ended) => ended,
        // A defect of the interpreter affects all replicas alike. One of the store may not.
        Err(panic) if is_in_command => resume_unwind(panic),
        Err(_) => return Err(abort(&"the Lua interpreter failed")),
    };
    let work = steps.min(options.steps_max).saturating_sub(free_steps) * STEP_WORK;
    context.release(work);
    let charged = context.charge(work);
    if options.steps_max == budget_steps && matches!(result, Err(lua::Error::Limit(Limit::Steps))) {
        return Err(Error::OverBudget);
    }
    match result.map_err(|error| failure.unwrap_or_else(|| abort(&error))) {
        result @ (Ok(_) | Err(Error::Reply(_))) => charged.and(result),
        fatal => fatal,
    }
}

fn reply(
    vm: &mut Vm<'_>,
    host: &ScriptHost<'_, '_>,
    result: lua::Result<Value>,
    name: &dyn Display,
) -> lua::Result<Reply> {
    let Err(lua::Error::Raised(error)) = result else {
        let value = result?;
        if host.has_only_set_options(vm) {
            return Ok(Reply::Error(UNUSED_OPTIONS.into()));
        }
        host.charge_reply(ITEM_BYTES * measure(vm, value, 0)?)?;
        return Ok(vm.uncounted(|vm| build(vm, value, host.version(), 0)));
    };
    let position = match vm.position(0).or_else(|| vm.position(1)) {
        Some((source, line)) => format!("{}:{line}", String::from_utf8_lossy(&source)),
        None => "=[C]:-1".into(),
    };
    let mut text = error_text(vm, error)?;
    text.extend(format!(" script: {name}, on {position}.").bytes());
    Ok(Reply::Error(text.into()))
}

fn error_text(vm: &mut Vm<'_>, error: Value) -> lua::Result<Vec<u8>> {
    let (code, message) = match error {
        Value::Table(table) => ("", vm.field(table, "err")),
        other => ("ERR ", vm.display(other)?),
    };
    let message = vm
        .to_text(message)
        .unwrap_or_else(|| "ERR unknown error".into());
    Ok([code.as_bytes(), until_zero(&message)].concat())
}
