//! The requests to a node that has not confirmed its table since it started.
//!
//! The table of a new or rebuilt member is empty, and then passes through old revisions. A request
//! that it allows must therefore also be allowed by the newer table of another member.

use std::sync::Arc;
use std::time::Duration;

use kelp_redis::acl::{MissingRight, Rights};
use kelp_state::access::{Credential, UserId};
use tokio::time::Instant;

use super::{AccessGate, RightsCheck, Verdict, WaitResult};
use crate::access::lookup::LookupResult;

/// How long a connection uses an answer: the hello and the requests of one command share it.
const ANSWER_AGE_MAX: Duration = Duration::from_secs(1);

/// The answer of the other members, and what it is valid for.
pub(super) struct PeerLookup {
    result: LookupResult,
    credential: Credential,
    had_leader: bool,
    at: Instant,
}

impl AccessGate {
    /// The verdict on a request that this node's table must not allow alone; `None` if that decides.
    #[cold]
    pub(super) fn hold_back(
        &mut self,
        check: &dyn Fn(&Rights) -> Result<RightsCheck, MissingRight>,
    ) -> Option<Verdict> {
        if self.access.has_confirmed() {
            (self.is_starting, self.lookup) = (false, None);
            // The connection must take the confirmed table first.
            let again = std::future::ready(WaitResult::round(false, false));
            return self.tables.has_changed().then(|| self.wait(again));
        }
        let user = self.user.as_ref()?;
        let (checked, is_admin) = (check(&user.rights).ok()?, user.id == UserId::ADMIN);
        if self.access.parts.replica.leads() {
            return None;
        }
        let has_leader = self.access.has_leader();
        let lookup = self.lookup.as_ref().filter(|lookup| {
            (lookup.credential, lookup.had_leader) == (self.credential, has_leader)
                && lookup.at.elapsed() < ANSWER_AGE_MAX
        });
        let Some(PeerLookup { result, .. }) = lookup else {
            return Some(self.start_lookup(has_leader));
        };
        let is_allowed = match result {
            LookupResult::Newer(user) => {
                user.as_ref()
                    .is_some_and(|user| check(&user.rights).is_ok())
                    && checked != RightsCheck::FinalWithLeader
            }
            LookupResult::NothingNewer => checked != RightsCheck::FinalWithLeader || has_leader,
            LookupResult::Closed => checked != RightsCheck::FinalWithLeader && is_admin,
            LookupResult::NoAnswer => checked != RightsCheck::FinalWithLeader,
        };
        if is_allowed {
            return None;
        }
        let verdict = self.allow_once_confirmed();
        if let Verdict::Refused(refusal) = &verdict
            && !self.is_noted
        {
            self.access.note_not_admitted(&self.peer, refusal);
        }
        Some(verdict)
    }

    /// Lets an allowed request wait until the node has caught up, if it `needs_map`. A new member
    /// would take the cluster for undivided.
    #[inline]
    pub(crate) fn with_map(
        &mut self,
        verdict: Verdict,
        needs_map: impl FnOnce() -> bool,
    ) -> Verdict {
        if self.is_starting && verdict == Verdict::Allowed && needs_map() {
            return self.allow_once_confirmed();
        }
        verdict
    }

    fn start_lookup(&mut self, had_leader: bool) -> Verdict {
        let (access, credential) = (Arc::clone(&self.access), self.credential);
        self.wait(async move {
            WaitResult::PeerLookup(PeerLookup {
                result: access.look_up(credential).await,
                credential,
                had_leader,
                at: Instant::now(),
            })
        })
    }
}
