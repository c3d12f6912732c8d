//! The checks of Redis commands and requests.

use bytes::Bytes;

use super::Rights;
use crate::Request;
use crate::acl::scope::{CHECK_STEPS_MAX, ScopedCall};
use crate::acl::{Denial, KeyAccess, MissingRight};
use crate::command::Command;
use crate::table::{Flag, Spec};

impl Rights {
    /// Checks the name and the keys of a Redis command whose arity is right; `check_in` checks all.
    /// The commands of a script are checked as it runs.
    pub fn check_command(&self, spec: &Spec, arguments: &[Bytes]) -> Result<(), Denial> {
        let checked = self.check_any(|own| Ok(own.check_command(spec, arguments)?));
        checked.map_err(|missing| missing.to_denial())
    }

    /// Like `check_command`, with the channels and databases of a command that runs in `database`.
    pub fn check_in(
        &self,
        database: u8,
        spec: &Spec,
        arguments: &[Bytes],
    ) -> Result<(), MissingRight> {
        let call = ScopedCall {
            database,
            command: spec.command(),
            arguments,
        };
        self.check_within(call, &mut { CHECK_STEPS_MAX })
    }

    /// A part of `check_in` that needs only the first argument, for commands that are parsed in
    /// place. If it returns false, the command may still be allowed.
    #[inline]
    pub fn surely_allow_in(&self, database: u8, spec: &Spec, first_argument: &[u8]) -> bool {
        let root = &self.root;
        root.surely_allow(spec, first_argument)
            && (root.scope.is_all()
                || (root.allow_all_databases() && !spec.has(Flag::PubSub))
                || (spec.group == "string" && root.allow_database(database)))
    }

    /// Checks the watched keys and the commands of a request that starts in `database`. An invalid
    /// command fails later.
    pub fn check_request_in(&self, database: u8, request: &Request) -> Result<(), MissingRight> {
        self.check_request_within(database, request, &mut { CHECK_STEPS_MAX })
    }

    /// Whether a rule about keys is a glob pattern.
    #[inline]
    pub(crate) fn has_globs(&self) -> bool {
        self.glob_count() > 0
    }

    /// The most steps that the keys of a command take in the glob patterns.
    pub(crate) fn glob_work(&self, arguments: &[Bytes]) -> u64 {
        let Ok(command) = Command::resolve_any(arguments) else {
            return 0;
        };
        let (command, arguments) = command.innermost(arguments);
        let keys = command.keys_of(arguments).into_iter();
        (keys.map(Bytes::len).sum::<usize>() * self.glob_count()) as u64
    }

    /// Like `check_in`, and takes the work of matching channels from `steps`.
    pub(crate) fn check_within(
        &self,
        call: ScopedCall<'_>,
        steps: &mut u64,
    ) -> Result<(), MissingRight> {
        if self.added.is_empty() {
            return self.root.check(call, steps);
        }
        let Some((command, arguments)) = call.command.wrapped(call.arguments) else {
            return self.check_any(|own| own.check(call, steps));
        };
        // Another selector may allow the command that it wraps.
        if !call.command.has(Flag::Internal) {
            self.check_any(|own| Ok(own.check_name(call.command, call.arguments)?))?;
        }
        let wrapped = ScopedCall {
            command,
            arguments,
            ..call
        };
        self.check_within(wrapped, steps)
    }

    /// Like `check_request_in`, and takes the work of matching channels from `steps`.
    pub(crate) fn check_request_within(
        &self,
        mut database: u8,
        request: &Request,
        steps: &mut u64,
    ) -> Result<(), MissingRight> {
        let watches = request.watches.iter().filter(|watch| !watch.key.is_empty());
        let is_root_alone = self.added.is_empty();
        if is_root_alone {
            // All names and keys come first: which refusal a request gets is part of the log format.
            for watch in watches.clone() {
                self.root.check_access(&watch.key, KeyAccess::Read)?;
            }
            for logged in &request.commands {
                self.root.check_logged(logged)?;
            }
            if self.root.scope.is_all() {
                return Ok(());
            }
        }
        for watch in watches {
            self.check_any(|own| {
                own.check_access(&watch.key, KeyAccess::Read)?;
                own.scope.check_database(watch.database)
            })?;
        }
        for logged in &request.commands {
            let (Ok(command), arguments) = (Command::resolve_any(logged), &logged[..]) else {
                continue;
            };
            let call = ScopedCall {
                database,
                command,
                arguments,
            };
            if command.has(Flag::Internal) && command.wrapped(arguments).is_none() {
                self.check_any(|own| Ok(own.check_logged(arguments)?))?;
            } else if is_root_alone {
                self.root.scope.check(call, steps)?;
            } else {
                self.check_within(call, steps)?;
            }
            database = command.selected_database(arguments).unwrap_or(database);
        }
        Ok(())
    }
}
