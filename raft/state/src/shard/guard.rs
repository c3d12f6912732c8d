//! The slot rule and the served slots as one node has applied them, for the requests that do not
//! go through the log.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};

use kelp_redis::Outcome;
use kelp_redis::shard::{Served, SlotCheck, Violation};

use super::{Findings, SlotRule};
use crate::model::{Revision, StampMillis};

/// Decides what happens to a violation: it is listed during a check, and refused under the rule.
#[derive(Debug, Default)]
pub struct SlotGuard {
    /// Whether either applies.
    is_active: AtomicBool,
    /// The id of the check that runs, or 0.
    check: AtomicU64,
    /// The fields of a [`Served`] in 16 bits each, with the top bit set; 0 while it serves all.
    served: AtomicU64,
    known: Mutex<Known>,
}

#[derive(Debug, Default)]
struct Known {
    rule: SlotRule,
    is_checked: bool,
    /// Those of the check that `rule` names.
    findings: Findings,
}

impl Known {
    /// Drops the findings of any other check.
    fn begin(&mut self, check: Revision) {
        if self.rule.check != check {
            (self.rule.check, self.findings) = (check, Findings::default());
        }
    }
}

impl SlotGuard {
    /// Takes over the rule of a state with this time, before that state becomes visible.
    #[inline]
    pub fn publish(&self, rule: &SlotRule, clock: StampMillis) {
        // No change removes the record.
        if rule.changed.get() == 0 {
            return;
        }
        let mut known = self.lock();
        known.begin(rule.check);
        (known.rule, known.is_checked) = (*rule, rule.is_checked_at(clock));
        let check = if known.is_checked {
            rule.check.get()
        } else {
            0
        };
        self.check.store(check, Ordering::Relaxed);
        self.is_active
            .store(rule.is_enforced || known.is_checked, Ordering::Release);
    }

    /// Takes over what a state serves, before that state becomes visible.
    pub fn publish_served(&self, served: Option<Served>) {
        let bits = served.map_or(0, |served| {
            let flags = 0x8000 | u16::from(served.has_databases);
            let fields = [flags, served.first, served.end, served.paused_end];
            fields
                .into_iter()
                .fold(0, |bits, field| (bits << 16) | u64::from(field))
        });
        self.served.store(bits, Ordering::SeqCst);
    }

    /// What this node's shard serves; `None` if there is no other. A read must ask after it has
    /// taken its view.
    #[inline]
    pub fn served(&self) -> Option<Served> {
        let bits = self.served.load(Ordering::SeqCst);
        let field = |at: u32| ((bits >> (16 * at)) & 0xFFFF) as u16;
        (bits != 0).then(|| Served {
            has_databases: field(3) & 1 == 1,
            first: field(2),
            end: field(1),
            paused_end: field(0),
        })
    }

    /// Whether requests must be checked.
    #[inline]
    pub fn is_active(&self) -> bool {
        self.is_active.load(Ordering::Acquire)
    }

    /// The id of the check that runs.
    #[inline]
    pub fn running_check(&self) -> Option<u64> {
        Some(self.check.load(Ordering::Relaxed)).filter(|check| *check != 0)
    }

    /// Takes a violation by `client`. Returns its error if the request must be refused.
    pub fn refusal(&self, violation: &Violation, client: &str) -> Option<String> {
        let mut known = self.lock();
        if known.is_checked {
            known.findings.add(violation, client);
        }
        known.rule.is_enforced.then(|| violation.to_string())
    }

    /// Lists a violation that apply has found during a check, which may not be published yet.
    pub fn add_applied(&self, check: Revision, violation: &Violation) {
        let mut known = self.lock();
        known.begin(check);
        known.findings.add(violation, "");
    }

    /// The rule, and the findings of its last check since this node started.
    pub fn report(&self) -> (SlotRule, Findings) {
        let known = self.lock();
        (known.rule, known.findings.clone())
    }

    /// What follows a request on a view, if anything must.
    #[inline]
    pub(crate) fn begin(&self) -> Option<SlotCheck> {
        self.is_active()
            .then(|| SlotCheck::new(self.lock().rule.is_enforced).in_shard(self.served()))
    }

    /// Lists what `check` has found, unless the request will run again.
    pub(crate) fn finish(&self, check: SlotCheck, outcome: &mut Outcome) {
        // A script can return any error, but only apply returns the status `Moved`.
        outcome.needs_log |= check.unserved().is_some();
        let is_final = !(outcome.needs_log || outcome.saw_overdue || outcome.is_over_budget);
        if let Some(violation) = check.into_violation_of_script().filter(|_| is_final) {
            // The outcome has the error already.
            self.refusal(&violation, "");
        }
    }

    fn lock(&self) -> MutexGuard<'_, Known> {
        self.known.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
