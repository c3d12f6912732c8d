//! Users and their rights on this node: logins, the check of requests, changes and audit records.
//!
//! ```text
//! connection -> AccessGate -> Access -> the applied AccessTable
//!                               |-> Logins (passwords)
//!                               '-> proposer (changes, audit records)
//! ```
//!
//! The applied table may lag. Reads and writes are therefore checked again on their view or in apply.
//! Everything else, and each refusal, first waits for a ReadIndex round (docs/adr/0027). Until a
//! round has succeeded, the node may be a new member, and also asks the others (`lookup`).

mod audit;
mod certificate_users;
mod changes;
mod edit;
mod gate;
mod logins;
mod lookup;
mod openness;
mod passwords;
mod peer;
mod refusal_log;
mod refusals;
mod table_watch;
#[cfg(test)]
mod tests;
mod when_woken;

use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use kelp_raft::ReadError;
use kelp_redis::acl::Refusal;
use kelp_seams::{Clock, Executor, Rng};
use kelp_state::ClusterId;
use kelp_state::access::{AccessTable, Credential, User, UserId};
use tokio::sync::watch;

use crate::observe::AccessMetrics;
use crate::peer::PeerLinks;
use crate::replica::Replica;
use crate::replica::certificates::Certificates;

pub(crate) use crate::observe::PortKind;
pub use audit::AuditEntry;
pub(crate) use audit::{audit_page_in_time, describe_range_deletion, log_records};
pub(crate) use changes::{AccessError, Actor, enable_if_required};
pub(crate) use edit::UserEdit;
pub(crate) use gate::Verdict;
pub use gate::{AccessGate, RightsCheck};
pub(crate) use logins::HASHING_JOB;
pub(crate) use lookup::{USER_LOOKUP, answer_lookup, confirm_at_start, read_any_lookup};
pub(crate) use openness::{Exposure, report_openness};
pub(crate) use peer::Peer;
pub(crate) use refusal_log::RefusalEntry;

use logins::Logins;
use openness::OpenClients;
use refusal_log::RefusalLog;
use refusals::RefusalLines;

/// How long an allowed request waits for the newest table. Status and metrics must stay quick while
/// the leader has just failed.
const CONFIRM_BRIEFLY: Duration = Duration::from_millis(250);

/// How long a refusal or a change waits for it: several elections.
const CONFIRM_FULLY: Duration = Duration::from_secs(2);

/// How long a password waits for its hash: more than the queue of a source that is slowed takes.
const HASH_TIME_MAX: Duration = Duration::from_secs(20);

/// The pause after a failed round: an election takes hundreds of milliseconds.
const ROUND_PAUSE: Duration = Duration::from_millis(20);

/// Why a login or a request is refused. It was not executed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum AccessRefusal {
    /// The connection has no user.
    NoLogin,
    /// The user is unknown or off, or the password is wrong. Clients must not learn which.
    WrongLogin,
    /// The user lacks a right.
    Denied(Box<Refusal>),
    /// This node's table refuses it, but may be outdated.
    Unconfirmed,
    /// Too many logins wait for their hash.
    Busy,
}

impl AccessRefusal {
    /// The message for the client, without an error code.
    pub fn text(&self) -> String {
        match self {
            Self::NoLogin | Self::WrongLogin => {
                "login refused: give a user and its password, or the certificate of a user".into()
            }
            Self::Denied(refusal) => refusal.detailed_text(),
            Self::Unconfirmed => {
                "no leader confirms this node's copy of the users; check the credentials or try again"
                    .into()
            }
            Self::Busy => "too many logins wait on this node; try again".into(),
        }
    }
}

impl From<Box<Refusal>> for AccessRefusal {
    fn from(refusal: Box<Refusal>) -> Self {
        Self::Denied(refusal)
    }
}

pub(crate) struct AccessParts {
    pub(crate) cluster: ClusterId,
    pub(crate) replica: Arc<Replica>,
    pub(crate) links: PeerLinks,
    /// The peer addresses of `--join`.
    pub(crate) seeds: Vec<String>,
    pub(crate) executor: Arc<dyn Executor>,
    pub(crate) rng: Arc<dyn Rng>,
    pub(crate) certificates: Arc<Certificates>,
    pub(crate) clock: Arc<dyn Clock>,
    pub(crate) metrics: Arc<AccessMetrics>,
    pub(crate) exposure: Exposure,
    /// The option `auth`: the node is never open before the cluster has turned authentication on.
    pub(crate) is_required: bool,
}

/// The access control of one node, shared by all ports.
pub struct Access {
    parts: AccessParts,
    tables: watch::Receiver<Arc<AccessTable>>,
    logins: Logins,
    refusal_lines: Mutex<RefusalLines>,
    open_clients: Mutex<OpenClients>,
    refusals: Arc<RefusalLog>,
    /// Lets this node's changes take turns, because all but one concurrent change must be repeated.
    changing: tokio::sync::Mutex<()>,
    /// Whether a round has ever succeeded. Until then an empty table may be that of a new member.
    has_confirmed: AtomicBool,
    /// The highest revision at which another member has shown a table that is not open.
    closed_revision: AtomicU64,
}

impl Access {
    pub(crate) fn new(parts: AccessParts) -> Arc<Self> {
        let refusals = Arc::new(RefusalLog::new(Arc::clone(&parts.replica.clock)));
        let of_apply = Arc::clone(&refusals);
        let raft = &parts.replica.raft;
        raft.on_script_refusal(move |refusal| of_apply.add_of_script(refusal));
        Arc::new(Self {
            tables: parts.replica.raft.access(),
            logins: Logins::start(
                &*parts.executor,
                Arc::clone(&parts.clock),
                &*parts.rng,
                Arc::clone(&parts.metrics),
            ),
            refusal_lines: Mutex::default(),
            open_clients: Mutex::default(),
            refusals,
            changing: tokio::sync::Mutex::default(),
            has_confirmed: AtomicBool::new(false),
            closed_revision: AtomicU64::new(0),
            parts,
        })
    }

    pub fn certificates(&self) -> &Arc<Certificates> {
        &self.parts.certificates
    }

    pub(crate) fn replica_and_links(&self) -> (&Replica, &PeerLinks) {
        (&self.parts.replica, &self.parts.links)
    }

    pub(crate) fn cluster(&self) -> ClusterId {
        self.parts.cluster
    }

    pub(crate) fn executor(&self) -> &dyn Executor {
        &*self.parts.executor
    }

    /// The applied table.
    pub(crate) fn table(&self) -> Arc<AccessTable> {
        Arc::clone(&self.tables.borrow())
    }

    /// The table with all changes that were acknowledged before this call.
    pub(crate) async fn confirmed_table(&self) -> Result<Arc<AccessTable>, AccessRefusal> {
        let is_confirmed = self.confirm(CONFIRM_FULLY).await;
        is_confirmed
            .then(|| self.table())
            .ok_or(AccessRefusal::Unconfirmed)
    }

    /// The user of a credential in `table`, if it may use this node.
    pub(crate) fn user_of<'a>(
        &self,
        table: &'a AccessTable,
        credential: &Credential,
    ) -> Option<&'a Arc<User>> {
        let user = table.user_of(credential);
        user.filter(|user| !self.is_closed_early(table, user))
    }

    /// Whether the option `auth` turns the user off, before the cluster has done so.
    fn is_closed_early(&self, table: &AccessTable, user: &User) -> bool {
        let is_open = matches!(user.id, UserId::DEFAULT | UserId::LEGACY);
        is_open && self.parts.is_required && !table.was_enabled()
    }

    /// Checks a password, against the newest table if a leader answers.
    async fn log_in(
        &self,
        peer: Peer,
        name: Bytes,
        password: Bytes,
    ) -> Result<Credential, AccessRefusal> {
        let name = std::str::from_utf8(&name).unwrap_or_default();
        let result = tokio::time::timeout(HASH_TIME_MAX, self.verify(&peer, name, &password));
        let result = result.await.unwrap_or(Err(AccessRefusal::Busy));
        self.note_password(&peer, &self.table(), name, &result);
        result
    }

    async fn verify(
        &self,
        peer: &Peer,
        name: &str,
        password: &[u8],
    ) -> Result<Credential, AccessRefusal> {
        let mut is_confirmed = !self.is_unused() && self.confirm_briefly().await;
        loop {
            let table = self.table();
            let user = table.user(name).filter(|user| {
                user.id != UserId::DEFAULT || !user.needs_no_password || peer.allows_anonymous
            });
            let user = user.filter(|user| !self.is_closed_early(&table, user));
            let result = self
                .logins
                .verify(peer.address.ip(), name.as_bytes(), user, password);
            let result = result.await;
            if is_confirmed || result != Err(AccessRefusal::WrongLogin) {
                return result;
            }
            if self.confirmed_table().await?.revision() == table.revision() {
                return result;
            }
            is_confirmed = true;
        }
    }

    /// Whether no user was ever changed, so that an allowed request need not wait for a round.
    fn is_unused(&self) -> bool {
        self.tables.borrow().revision() == 0 && self.has_confirmed()
    }

    /// Whether the node has caught up with a leader since its start.
    pub(crate) fn has_confirmed(&self) -> bool {
        self.has_confirmed.load(Ordering::Acquire)
    }

    fn has_leader(&self) -> bool {
        self.parts.replica.leadership.route().is_some()
    }

    async fn confirm_briefly(&self) -> bool {
        self.has_leader() && self.confirm(CONFIRM_BRIEFLY).await
    }

    /// Waits until the table has all changes that were acknowledged before this call.
    async fn confirm(&self, time_max: Duration) -> bool {
        let Replica {
            raft, leadership, ..
        } = &*self.parts.replica;
        let rounds = async {
            while raft.view_alone().is_none() {
                match raft.applied_read_index(time_max).await {
                    Ok(_) => break,
                    Err(ReadError::Stopped) => {
                        // A Redis connection asks again at once, until the node has closed it.
                        tokio::time::sleep(ROUND_PAUSE).await;
                        return false;
                    }
                    Err(_) if leadership.is_lost() => return false,
                    Err(_) => tokio::time::sleep(ROUND_PAUSE).await,
                }
            }
            self.has_confirmed.store(true, Ordering::Release);
            true
        };
        tokio::time::timeout(time_max, rounds).await == Ok(true)
    }
}

/// The address of a client in an audit record.
fn source_text(address: Option<SocketAddr>) -> String {
    address.map_or_default(|address| address.to_string())
}
