//! The newest refused logins and requests of all ports of this node, for ACL LOG.

use std::collections::VecDeque;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex};

use kelp_admin::lock::lock;
use kelp_redis::Outcome;
use kelp_redis::acl::ScriptRefusal;
use kelp_seams::Clock;

use super::{Access, AccessRefusal, Peer};

/// The entries that are kept, as in Redis: about 64 KiB.
const ENTRIES_MAX: usize = 128;

/// Equal refusals within this time share an entry, so that one client does not displace the others.
const GROUP_MILLIS: u64 = 60_000;

/// Stands for a name that no user has, which may be a password.
const UNKNOWN_USER: &str = "(unknown)";

pub(crate) struct RefusalLog {
    clock: Arc<dyn Clock>,
    /// The number of the next entry, and the entries, newest first.
    state: Mutex<(u64, VecDeque<RefusalEntry>)>,
}

/// One or more equal refusals.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct RefusalEntry {
    pub(crate) number: u64,
    pub(crate) count: u64,
    /// `auth`, `command` or `key`.
    pub(crate) reason: &'static str,
    /// The command, or the start of the key.
    pub(crate) object: String,
    pub(crate) user: String,
    /// The port and the client of the last one. `None` within a script: the log has no addresses.
    pub(crate) client: Option<(&'static str, SocketAddr)>,
    /// The Unix times of the first and the last one.
    pub(crate) first_millis: u64,
    pub(crate) last_millis: u64,
}

impl Access {
    pub(crate) fn refusals(&self) -> &RefusalLog {
        &self.refusals
    }

    /// Keeps the refusals within the scripts of a request whose reply comes from a view.
    #[inline]
    pub(crate) fn log_script_refusals(&self, outcome: &Outcome) {
        for refusal in &outcome.script_refusals {
            self.refusals.add_of_script(refusal);
        }
    }

    /// Keeps a refusal of a user, or of a login with the name `user`.
    #[cold]
    pub(super) fn log_refusal(&self, peer: &Peer, user: &[u8], refusal: &AccessRefusal) {
        let (reason, object) = match refusal {
            AccessRefusal::WrongLogin => ("auth", "AUTH".to_owned()),
            AccessRefusal::Denied(refusal) => refusal.missing.log_fields(),
            _ => return,
        };
        let user = str::from_utf8(user).ok();
        let user = user.filter(|name| self.table().user(name).is_some());
        let now = self.refusals.clock.wall().get();
        self.refusals.add(RefusalEntry {
            number: 0,
            count: 1,
            reason,
            object,
            user: user.unwrap_or(UNKNOWN_USER).to_owned(),
            client: Some((peer.port.label(), peer.address)),
            first_millis: now,
            last_millis: now,
        });
    }
}

impl RefusalLog {
    pub(super) fn new(clock: Arc<dyn Clock>) -> Self {
        Self {
            clock,
            state: Mutex::default(),
        }
    }

    /// Up to `count` entries, newest first.
    pub(crate) fn newest(&self, count: usize) -> Vec<RefusalEntry> {
        lock(&self.state).1.iter().take(count).cloned().collect()
    }

    pub(crate) fn clear(&self) {
        lock(&self.state).1.clear();
    }

    #[cold]
    pub(super) fn add_of_script(&self, refusal: &ScriptRefusal) {
        let now = self.clock.wall().get();
        self.add(RefusalEntry {
            number: 0,
            count: 1,
            reason: refusal.reason,
            object: refusal.object.clone(),
            user: refusal.user.clone(),
            client: None,
            first_millis: now,
            last_millis: now,
        });
    }

    fn add(&self, mut entry: RefusalEntry) {
        let port = |entry: &RefusalEntry| entry.client.map(|(port, _)| port);
        let (next_number, entries) = &mut *lock(&self.state);
        let equal = entries.iter().position(|old| {
            (old.reason, &old.object, &old.user, port(old))
                == (entry.reason, &entry.object, &entry.user, port(&entry))
                && old.last_millis.abs_diff(entry.last_millis) < GROUP_MILLIS
        });
        if let Some(old) = equal.and_then(|at| entries.remove(at)) {
            (entry.number, entry.first_millis) = (old.number, old.first_millis);
            entry.count += old.count;
        } else {
            entry.number = *next_number;
            *next_number += 1;
        }
        entries.truncate(ENTRIES_MAX - 1);
        entries.push_front(entry);
    }
}

#[cfg(test)]
mod tests {
    use kelp_seams::ManualClock;

    use super::*;

    fn add(log: &RefusalLog, key: usize, millis: u64) {
        log.add(RefusalEntry {
            number: 0,
            count: 1,
            reason: "key",
            object: key.to_string(),
            user: "app".into(),
            client: None,
            first_millis: millis,
            last_millis: millis,
        });
    }

    #[test]
    fn equal_refusals_within_a_minute_share_an_entry() {
        let log = RefusalLog::new(Arc::new(ManualClock::new()));
        for (key, millis) in [(7, 0), (8, 1), (7, 2), (8, 1 + GROUP_MILLIS)] {
            add(&log, key, millis);
        }
        let entries = log.newest(9).into_iter();
        let entries = entries.map(|entry| (entry.number, entry.count, entry.first_millis));
        let expected = [(2, 1, 1 + GROUP_MILLIS), (0, 2, 0), (1, 1, 1)];
        assert_eq!(entries.collect::<Vec<_>>(), expected);
    }

    #[test]
    fn only_the_newest_entries_are_kept() {
        let log = RefusalLog::new(Arc::new(ManualClock::new()));
        (0..=ENTRIES_MAX).for_each(|key| add(&log, key, 0));
        let entries = log.newest(usize::MAX);
        assert_eq!(entries.len(), ENTRIES_MAX);
        assert_eq!(entries[ENTRIES_MAX - 1].object, "1");
    }
}
