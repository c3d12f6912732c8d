//! Checks a request and the commands of its scripts against the rights of its user, and charges that.

use bytes::Bytes;

use super::Context;
use crate::acl::{CHECK_STEPS_MAX, MissingRight, Rights, ScopedCall, ScriptRefusal};
use crate::table::Spec;
use crate::{Error, Request, Result};

/// The refusals of one request that ACL LOG gets, and that have advice. A script can catch any
/// number of them.
const SCRIPT_REFUSALS_MAX: usize = 16;

/// The work of trying one rule for the advice of such a refusal: it copies all rules of the user.
const TRIED_RULE_WORK: u64 = 256 << 10;

impl Context<'_> {
    #[inline]
    pub(super) fn check_rights(&mut self, rights: &Rights, request: &Request) -> Result<()> {
        let mut steps = CHECK_STEPS_MAX;
        let known = self.request_to_check(request);
        if rights.has_globs() {
            self.charge(known.commands.iter().map(|own| rights.glob_work(own)).sum())?;
        }
        let checked = rights.check_request_within(self.database, &known, &mut steps);
        self.charge(CHECK_STEPS_MAX - steps)?;
        checked.map_err(|missing| {
            self.denial = Some(missing.to_denial());
            Error::new(format!("NOPERM {}", missing.text(rights.user())))
        })
    }

    /// Checks a command of a script, and keeps its refusal for ACL LOG.
    pub(crate) fn check_in_script(&mut self, spec: &Spec, arguments: &[Bytes]) -> Result<()> {
        let Some((missing, rights)) = self.missing_right(spec, arguments)?.zip(self.rights) else {
            return Ok(());
        };
        let mut text = missing.text(rights.user());
        if self.script_refusals.len() < SCRIPT_REFUSALS_MAX {
            let (reason, object) = missing.log_fields();
            self.script_refusals.push(ScriptRefusal {
                user: rights.user().to_owned(),
                reason,
                object,
            });
            if self.rules.advises_in_script_refusals() {
                text = self.advised_text(rights, missing, spec, arguments)?;
            }
        }
        Err(Error::new(format!("ERR ACL failure in script: {text}")))
    }

    fn advised_text(
        &self,
        rights: &Rights,
        missing: MissingRight,
        spec: &Spec,
        arguments: &[Bytes],
    ) -> Result<String> {
        let call = ScopedCall {
            database: self.database,
            command: spec.command(),
            arguments,
        };
        let (mut steps, mut work) = (CHECK_STEPS_MAX, 0);
        let refusal = rights.refusal(missing, &mut |tried| {
            work += TRIED_RULE_WORK + tried.glob_work(arguments);
            tried.check_within(call, &mut steps).err()
        });
        self.charge(work + CHECK_STEPS_MAX - steps)?;
        Ok(refusal.text())
    }

    /// The right that the user lacks for a command of a script. Matching is charged.
    pub(crate) fn missing_right(
        &self,
        spec: &Spec,
        arguments: &[Bytes],
    ) -> Result<Option<MissingRight>> {
        let (Some(rights), mut steps) = (self.rights, CHECK_STEPS_MAX) else {
            return Ok(None);
        };
        let call = ScopedCall {
            database: self.database,
            command: spec.command(),
            arguments: &self.command_to_check(arguments),
        };
        if rights.has_globs() {
            self.charge(rights.glob_work(call.arguments))?;
        }
        let checked = rights.check_within(call, &mut steps);
        self.charge(CHECK_STEPS_MAX - steps)?;
        Ok(checked.err())
    }
}
