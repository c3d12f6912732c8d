//! The slot rule while a request runs, where the undeclared keys of scripts show.

use std::cell::{Cell, RefCell};

use bytes::Bytes;
use kelp_seams::mutant;

use super::{Coverage, Scope, Sent, Served, Target, Violation, check_request};
use crate::command::{Command, Group};
use crate::{Context, Error, Request, Result};

/// The start of a script, its whole SHA-1, or the name of a function.
const SCRIPT_BYTES_MAX: usize = 40;

/// Follows one run of a request. It charges no work, so a check that refuses nothing changes no
/// result.
pub struct SlotCheck {
    is_enforced: bool,
    served: Option<Served>,
    unserved: Cell<Option<Target>>,
    progress: RefCell<Progress>,
}

#[derive(Default)]
struct Progress {
    /// `None` once the rule is broken.
    scope: Option<Scope>,
    /// The command that runs a script, and its first argument.
    script: (&'static str, Bytes),
    of_script: Option<Violation>,
}

impl SlotCheck {
    /// If the rule `is_enforced`, a violation rolls the request back.
    pub fn new(is_enforced: bool) -> Self {
        Self {
            is_enforced,
            served: None,
            unserved: Cell::default(),
            progress: RefCell::default(),
        }
    }

    /// Also rolls back a request that this shard does not serve. `None`: there is no other shard.
    #[must_use]
    pub fn in_shard(self, served: Option<Served>) -> Self {
        Self { served, ..self }
    }

    /// What the request was rolled back for, if this shard does not serve it.
    pub fn unserved(&self) -> Option<Target> {
        self.unserved.get()
    }

    /// The violation that no port could see, because only a script has shown it.
    pub fn into_violation_of_script(self) -> Option<Violation> {
        self.progress.into_inner().of_script
    }

    /// Checks the keys that the request names.
    pub(crate) fn begin(&self, database: u8, request: &Request) -> Result<()> {
        match check_request(database, request) {
            Ok(scope) => self.progress.borrow_mut().scope = Some(scope),
            Err(violation) => self.refuse(&violation)?,
        }
        self.check_served(|served| served.check_request(database, request, Coverage::OwnShard))
    }

    /// Sees each command before it runs.
    pub(crate) fn enter(&self, command: &Command, arguments: &[Bytes]) {
        if let (Group::Scripting, Some(script)) = (command.group, arguments.get(1)) {
            let start = script.slice(..script.len().min(SCRIPT_BYTES_MAX));
            self.progress.borrow_mut().script = (command.name, start);
        }
    }

    /// Checks a command that a script calls.
    pub(crate) fn add_call(
        &self,
        database: u8,
        command: &Command,
        arguments: &[Bytes],
    ) -> Result<()> {
        if mutant!("script_leaves_slot") {
            return Ok(());
        }
        let progress = &mut *self.progress.borrow_mut();
        let add = |scope: &mut Scope| scope.add_command(database, command, arguments, Sent::Nested);
        let Some(Err(cause)) = progress.scope.as_mut().map(add) else {
            return self.check_served(|served| {
                served.check_command(database, command, arguments, Coverage::OwnShard)
            });
        };
        let (caller, script) = &progress.script;
        let request = format!("{} in {caller} {}", command.name, script.escape_ascii());
        progress.scope = None;
        self.refuse(progress.of_script.insert(cause.of(request)))
    }

    fn check_served(
        &self,
        check: impl FnOnce(Served) -> std::result::Result<(), Target>,
    ) -> Result<()> {
        self.served.map_or(Ok(()), check).map_err(|target| {
            self.unserved.set(Some(target));
            Error::Abort(target.to_string().into())
        })
    }

    fn refuse(&self, violation: &Violation) -> Result<()> {
        if self.is_enforced {
            return Err(Error::Abort(violation.to_string().into()));
        }
        Ok(())
    }
}

impl Context<'_> {
    /// Whether a command that finds a key by itself may show or change it.
    pub(crate) fn serves(&self, database: u8, key: &[u8]) -> bool {
        let served = self.slots.and_then(|slots| slots.served);
        served.is_none_or(|served| served.check_key(database, key).is_ok())
    }
}
