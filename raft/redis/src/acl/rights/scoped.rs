//! The checks that also cover a user's channels and databases.

use bytes::Bytes;

use super::Rights;
use crate::Request;
use crate::acl::scope::{CHECK_STEPS_MAX, ScopedCall};
use crate::acl::{Denial, MissingRight, RuleError};
use crate::command::Command;
use crate::table::{self, Flag, Spec};

impl Rights {
    /// The rules that limit channels and databases; none for a user who has all.
    pub fn scope_rules(&self) -> Vec<String> {
        let channels = self.channel_rules().into_iter().flat_map(|rules| {
            let reset = std::iter::once("resetchannels".to_owned());
            reset.chain(rules)
        });
        channels.chain(self.database_rule()).collect()
    }

    /// Adds the stored form of [`Rights::scope_rules`].
    pub fn with_scope_rules(mut self, rules: &[String]) -> Result<Self, RuleError> {
        for rule in rules {
            let applied = self.scope.apply(rule.as_bytes());
            applied.ok_or(RuleError::Syntax)??;
        }
        Ok(self)
    }

    /// The rules with `&`; `None` for a user who has all channels.
    pub fn channel_rules(&self) -> Option<Vec<String>> {
        self.scope.channel_rules()
    }

    /// Whether a rule matches this channel.
    pub fn allow_channel(&self, channel: &[u8]) -> bool {
        self.scope.allow_channel(channel, &mut { CHECK_STEPS_MAX })
    }

    /// The rule about databases; `None` for a user who has all.
    pub fn database_rule(&self) -> Option<String> {
        self.scope.database_rule()
    }

    /// Whether no rule limits the databases.
    #[inline]
    pub fn allow_all_databases(&self) -> bool {
        self.scope.databases().is_none()
    }

    /// Checks the access to the keys of a database.
    #[inline]
    pub fn check_database(&self, database: u8) -> Result<(), MissingRight> {
        self.scope.check_database(database)
    }

    /// Like `check_database`, for a request that names its database instead of sending SELECT.
    #[inline]
    pub fn check_named_database(&self, database: u8) -> Result<(), MissingRight> {
        let may_select = || table::find(b"select").is_some_and(|row| self.commands.has_row(row));
        if database != 0 && !may_select() {
            return Err(Denial::Command("select").into());
        }
        self.check_database(database)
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

    /// Like `surely_allow`, as a part of `check_in`.
    #[inline]
    pub fn surely_allow_in(&self, database: u8, spec: &Spec, first_argument: &[u8]) -> bool {
        self.surely_allow(spec, first_argument)
            && (self.scope.is_all()
                || (self.allow_all_databases() && !spec.has(Flag::PubSub))
                || (spec.group == "string" && self.check_database(database).is_ok()))
    }

    /// Like `check_request`, with the channels and databases of a request that starts in `database`.
    pub fn check_request_in(&self, database: u8, request: &Request) -> Result<(), MissingRight> {
        self.check_request_within(database, request, &mut { CHECK_STEPS_MAX })
    }

    /// Like `check_in`, and takes the work of matching channels from `steps`.
    pub(crate) fn check_within(
        &self,
        call: ScopedCall<'_>,
        steps: &mut u64,
    ) -> Result<(), MissingRight> {
        self.check_command(call.command, call.arguments)?;
        self.scope.check(call, steps)
    }

    /// Like `check_request_in`, and takes the work of matching channels from `steps`.
    pub(crate) fn check_request_within(
        &self,
        mut database: u8,
        request: &Request,
        steps: &mut u64,
    ) -> Result<(), MissingRight> {
        self.check_request(request)?;
        if self.scope.is_all() {
            return Ok(());
        }
        for watch in request.watches.iter().filter(|watch| !watch.key.is_empty()) {
            self.check_database(watch.database)?;
        }
        for logged in &request.commands {
            let (Ok(command), arguments) = (Command::resolve_any(logged), &logged[..]) else {
                continue;
            };
            if command.has(Flag::Internal) && command.wrapped(arguments).is_none() {
                continue;
            }
            let call = ScopedCall {
                database,
                command,
                arguments,
            };
            self.scope.check(call, steps)?;
            database = command.selected_database(arguments).unwrap_or(database);
        }
        Ok(())
    }
}
