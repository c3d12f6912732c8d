//! The user of one connection, and the decision about each of its requests.
//!
//! A decision that needs a ReadIndex round or a hash returns [`Verdict::Later`]. The connection then
//! leaves the request in its input, polls the gate, and presents the same request again.

mod held;
mod starting;

use std::sync::Arc;
use std::task::{Context, Poll};

use bytes::Bytes;
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use kelp_redis::acl::{MissingRight, Rights};
use kelp_state::access::{Credential, SerialId, User, UserId};

use super::certificate_users::credential_of;
use super::table_watch::TableWatch;
use super::{Access, AccessRefusal, Actor, CONFIRM_FULLY, Peer, PortKind};
use starting::PeerLookup;

/// Whether the check at the gate is the last one of a request. A later variant demands more.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum RightsCheck {
    /// It is checked again on its view or in apply, or it needs no right.
    Repeated,
    /// Only here, so the table should be the newest. It only reports, and is allowed without a leader.
    Final,
    /// Only here, and it affects or observes other clients. It is refused without a leader.
    FinalWithLeader,
}

/// The decision about a request or a login.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Verdict {
    Allowed,
    /// Present it again once [`AccessGate::poll`] is ready.
    Later,
    Refused(AccessRefusal),
}

/// The result of the last wait. It is about the requests that had arrived when the wait began.
enum WaitResult {
    Confirmed,
    /// No leader has answered, within the full time or the brief one.
    Unconfirmed {
        is_final: bool,
    },
    Login(Result<Credential, AccessRefusal>),
    PeerLookup(PeerLookup),
}

/// The access state of one connection.
///
/// Invariant: `user`, if any, is the user of `credential` in the table that `tables` has taken
/// last. Test: `a_connection_stays_while_its_password_does_and_is_closed_with_it`.
/// Test: `a_change_holds_at_once_on_every_node_and_after_a_restart`.
#[expect(clippy::struct_excessive_bools, reason = "independent facts")]
pub struct AccessGate {
    access: Arc<Access>,
    peer: Peer,
    tables: TableWatch,
    /// The credential of a password login, which replaces the certificate.
    login: Option<Credential>,
    credential: Credential,
    user: Option<Arc<User>>,
    /// Set for good once the connection has lost its user.
    is_ended: bool,
    /// Whether changes of the table are put off; see [`AccessGate::hold_default`].
    is_held: bool,
    /// Whether a login, or the lack of one, has been counted.
    is_noted: bool,
    /// Whether the node had not confirmed its table at the last request.
    is_starting: bool,
    /// What the other members said about the credential meanwhile.
    lookup: Option<PeerLookup>,
    waiting: Option<BoxFuture<'static, WaitResult>>,
    waited: Option<WaitResult>,
}

impl AccessGate {
    pub fn new(access: &Arc<Access>, peer: Peer) -> Self {
        let mut gate = Self {
            access: Arc::clone(access),
            peer,
            tables: TableWatch::new(access.tables.clone()),
            login: None,
            credential: Credential::Anonymous,
            user: None,
            is_ended: false,
            is_held: false,
            is_noted: false,
            is_starting: !access.has_confirmed(),
            lookup: None,
            waiting: None,
            waited: None,
        };
        gate.resolve();
        gate
    }

    pub(crate) fn peer(&self) -> &Peer {
        &self.peer
    }

    /// The user; `None` before a login, and once it is off or its credential is removed.
    #[inline]
    pub fn user(&self) -> Option<&Arc<User>> {
        self.user.as_ref()
    }

    /// The user for a check without [`AccessGate::decide`]; `None` until that has counted the login,
    /// and while the node's table may be that of a new member.
    #[inline]
    pub(crate) fn counted_user(&self) -> Option<&Arc<User>> {
        self.user().filter(|_| self.is_noted && !self.is_starting)
    }

    /// The name of the user, for messages.
    pub fn user_name(&self) -> &str {
        self.user().map_or("", |user| user.name())
    }

    /// Whether the connection has lost its user, and must be closed.
    pub(crate) fn is_ended(&self) -> bool {
        self.is_ended
    }

    /// Whether a request waits for its verdict. Later ones must not be taken meanwhile.
    #[inline]
    pub(crate) fn is_waiting(&self) -> bool {
        self.waiting.is_some()
    }

    /// The client, for checks and changes that outlast the request.
    pub fn actor(&self) -> Actor {
        Actor {
            credential: self.credential,
            address: Some(self.peer.address),
        }
    }

    /// The credential to attach to the connection's commands.
    #[inline]
    pub(crate) fn log_credential(&self) -> Credential {
        self.credential
    }

    /// Takes a changed table, and returns whether the connection's user has changed with it. Call it
    /// after input or a view has arrived, and before they are used.
    #[inline]
    pub(crate) fn refresh(&mut self) -> bool {
        self.tables.has_changed() && !self.is_held && self.take_table()
    }

    /// Decides on a request. `check` is the port's one function that knows its right and keys.
    #[inline]
    pub fn decide(
        &mut self,
        check: impl Fn(&Rights) -> Result<RightsCheck, MissingRight>,
    ) -> Verdict {
        // First, because the table of a starting node may lack users that the cluster has.
        if self.is_starting
            && let Some(verdict) = self.hold_back(&check)
        {
            return verdict;
        }
        let verdict = match self.user.as_ref().map(|user| user.rights.advised(&check)) {
            // The later check uses a table that is new enough, so this one needs no round.
            Some(Ok(RightsCheck::Repeated)) if self.is_noted => return Verdict::Allowed,
            Some(Ok(RightsCheck::Repeated)) => Verdict::Allowed,
            Some(Ok(RightsCheck::Final)) => self.allow_if_newest(),
            Some(Ok(RightsCheck::FinalWithLeader)) => self.allow_only_if_newest(),
            Some(Err(refusal)) => {
                let verdict = self.refuse_if_newest(refusal.into());
                self.logged(self.user_name().as_bytes(), verdict)
            }
            None => self.refuse_if_newest(AccessRefusal::NoLogin),
        };
        self.note(&verdict);
        verdict
    }

    /// Checks a read again whose view has arrived. The table is then at least as new as the view.
    pub(crate) fn check_again<E: Into<MissingRight>>(
        &self,
        check: impl Fn(&Rights) -> Result<(), E>,
    ) -> Result<(), AccessRefusal> {
        let user = self.user.as_ref().ok_or(AccessRefusal::NoLogin)?;
        let checked = user.rights.advised(check).map_err(AccessRefusal::from);
        checked.inspect_err(|refusal| {
            self.access
                .log_refusal(&self.peer, user.name().as_bytes(), refusal);
        })
    }

    /// Decides on a login. If it is refused, the connection keeps its user.
    pub fn log_in(&mut self, name: &[u8], password: &[u8]) -> Verdict {
        if self.is_ended {
            return Verdict::Refused(AccessRefusal::NoLogin);
        }
        // While the cluster is open, a client with a certificate may send any password of `default`.
        if name == b"default" && !self.peer.allows_anonymous && self.is_open_legacy() {
            return Verdict::Allowed;
        }
        // Taken, so that the next login is checked against its own password.
        let waited = self
            .waited
            .take_if(|waited| matches!(waited, WaitResult::Login(_)));
        let Some(WaitResult::Login(result)) = waited else {
            let (access, peer) = (Arc::clone(&self.access), self.peer.clone());
            let [name, password] = [name, password].map(Bytes::copy_from_slice);
            return self
                .wait(async move { WaitResult::Login(access.log_in(peer, name, password).await) });
        };
        let table = self.access.table();
        self.is_noted |= result.is_ok();
        let verdict = match result {
            // The user or the password may have been removed while the hash was computed.
            Ok(credential) if self.access.user_of(&table, &credential).is_some() => {
                self.login = Some(credential);
                self.resolve();
                Verdict::Allowed
            }
            Ok(_) => Verdict::Refused(AccessRefusal::WrongLogin),
            Err(refusal) => Verdict::Refused(refusal),
        };
        self.logged(name, verdict)
    }

    /// Takes the credential of an earlier login, for a session of the HTTP port. Requests are then
    /// decided as after [`AccessGate::log_in`]. Returns false, and keeps the connection's user, if the
    /// credential is no longer valid.
    pub fn resume(&mut self, credential: Credential) -> bool {
        let table = self.access.table();
        if self.is_ended || self.access.user_of(&table, &credential).is_none() {
            return false;
        }
        (self.login, self.is_noted) = (Some(credential), true);
        self.resolve();
        true
    }

    /// `Some` once the table is the newest, or no leader confirms it. Until then the request must be
    /// presented again, as after [`Verdict::Later`].
    pub(crate) fn wait_for_table(&mut self) -> Option<()> {
        if self.waited.is_some() {
            return Some(());
        }
        let access = Arc::clone(&self.access);
        self.wait(async move { WaitResult::round(access.confirm_briefly().await, false) });
        None
    }

    /// Returns to the user of a new connection, which may be none.
    pub(crate) fn log_out(&mut self) {
        self.login = None;
        self.resolve();
    }

    /// Call it when further requests have arrived: the last round is older than they are.
    #[inline]
    pub(crate) fn input_came(&mut self) {
        self.waited = None;
    }

    /// Ready when a wait has ended or the table has changed.
    #[inline]
    pub(crate) fn poll(&mut self, context: &mut Context<'_>) -> Poll<()> {
        if let Some(Poll::Ready(waited)) =
            self.waiting.as_mut().map(|wait| wait.poll_unpin(context))
        {
            self.end_wait(waited);
            return Poll::Ready(());
        }
        if self.is_held {
            return Poll::Pending;
        }
        self.tables.poll(context)
    }

    /// Runs `decide` or `log_in` to its end, for a port that serves one request at a time.
    pub async fn settle(
        &mut self,
        decide: impl Fn(&mut Self) -> Verdict,
    ) -> Result<(), AccessRefusal> {
        loop {
            // In each pass, since a round may have brought a newer table.
            self.refresh();
            match decide(self) {
                Verdict::Allowed => return Ok(()),
                Verdict::Refused(refusal) => return Err(refusal),
                Verdict::Later => {
                    if let Some(waiting) = self.waiting.take() {
                        let waited = waiting.await;
                        self.end_wait(waited);
                    }
                }
            }
        }
    }

    /// Counts a denial. The first verdict of a connection without a password counts as its login.
    #[cold]
    fn note(&mut self, verdict: &Verdict) {
        if *verdict != Verdict::Later && !std::mem::replace(&mut self.is_noted, true) {
            match (&self.user, verdict) {
                (None, Verdict::Refused(refusal)) => {
                    self.access.note_not_admitted(&self.peer, refusal);
                }
                _ => self.access.note_admitted(&self.peer, &self.credential),
            }
        }
        if let Verdict::Refused(AccessRefusal::Denied(_)) = verdict {
            self.access.note_denied(&self.peer, self.user_name());
        }
    }

    fn is_open_legacy(&self) -> bool {
        self.user().is_some_and(|user| user.id == UserId::LEGACY)
            && self.tables.peek().user_of(&Credential::Anonymous).is_some()
    }

    fn take_table(&mut self) -> bool {
        let before = self.user.take();
        self.resolve();
        // A certificate whose user is removed must not rise to `legacy` on an open connection.
        let is_legacy = |user: &Arc<User>| user.id == UserId::LEGACY;
        if self.user.as_ref().is_some_and(is_legacy)
            && before.as_ref().is_some_and(|user| !is_legacy(user))
        {
            self.user = None;
        }
        // A client that is about to log in has not used `default`, and loses nothing with it.
        let is_logging_in = !self.is_noted
            && (self.peer.port == PortKind::Client
                || self.waiting.is_some()
                || self.waited.is_some())
            && self.credential == Credential::Anonymous;
        self.is_ended |= before.is_some() && self.user.is_none() && !is_logging_in;
        before.as_ref().map(Arc::as_ptr) != self.user.as_ref().map(Arc::as_ptr)
    }

    /// Finds the credential and the user in the newest table.
    fn resolve(&mut self) {
        let table = self.tables.take();
        let certificate = self.peer.certificate.as_deref();
        let is_revoked = certificate.is_some_and(|certificate| {
            let revoked = &table.trust().revoked;
            revoked.contains_key(&SerialId::of(&certificate.serial))
        });
        // Before the user is looked up, so that a password cannot outlast a revoked certificate.
        self.is_ended |= is_revoked;
        let credential = self.login.or_else(|| match certificate {
            Some(certificate) => credential_of(certificate, self.access.parts.cluster, &table),
            None => self.peer.allows_anonymous.then_some(Credential::Anonymous),
        });
        self.credential = credential.unwrap_or(self.credential);
        let credential = credential.filter(|_| !self.is_ended);
        let user = credential.and_then(|credential| self.access.user_of(&table, &credential));
        self.user = user.cloned();
    }

    /// Without a leader the applied table decides, so that operators can still see the node.
    fn allow_if_newest(&mut self) -> Verdict {
        if self.waited.is_some() || self.access.is_unused() {
            return Verdict::Allowed;
        }
        let access = Arc::clone(&self.access);
        self.wait(async move { WaitResult::round(access.confirm_briefly().await, false) })
    }

    /// A cluster that has never changed a user keeps working without a leader.
    fn allow_only_if_newest(&mut self) -> Verdict {
        if self.tables.peek().revision() == 0 {
            return self.allow_if_newest();
        }
        self.allow_once_confirmed()
    }

    fn allow_once_confirmed(&mut self) -> Verdict {
        match self.waited {
            Some(WaitResult::Confirmed) => Verdict::Allowed,
            Some(WaitResult::Unconfirmed { is_final: true }) => {
                Verdict::Refused(AccessRefusal::Unconfirmed)
            }
            _ => self.confirm_fully(),
        }
    }

    fn confirm_fully(&mut self) -> Verdict {
        let access = Arc::clone(&self.access);
        self.wait(async move { WaitResult::round(access.confirm(CONFIRM_FULLY).await, true) })
    }

    fn refuse_if_newest(&mut self, refusal: AccessRefusal) -> Verdict {
        let has_nothing = self.peer.certificate.is_none() && self.user.is_none();
        if self.is_ended || (has_nothing && !self.peer.allows_anonymous) {
            return Verdict::Refused(refusal);
        }
        match self.waited {
            // Only now is it certain that no acknowledged change has granted the right.
            Some(WaitResult::Confirmed) => Verdict::Refused(refusal),
            Some(WaitResult::Unconfirmed { is_final: true }) if has_nothing => {
                Verdict::Refused(refusal)
            }
            Some(WaitResult::Unconfirmed { is_final: true }) => {
                Verdict::Refused(AccessRefusal::Unconfirmed)
            }
            _ => self.confirm_fully(),
        }
    }

    /// Keeps a refusal for ACL LOG.
    fn logged(&self, user: &[u8], verdict: Verdict) -> Verdict {
        if let Verdict::Refused(refusal) = &verdict {
            self.access.log_refusal(&self.peer, user, refusal);
        }
        verdict
    }

    fn wait(&mut self, wait: impl Future<Output = WaitResult> + Send + 'static) -> Verdict {
        self.waiting = Some(wait.boxed());
        Verdict::Later
    }

    fn end_wait(&mut self, waited: WaitResult) {
        self.waiting = None;
        match waited {
            WaitResult::PeerLookup(lookup) => self.lookup = Some(lookup),
            waited => self.waited = Some(waited),
        }
    }
}

impl WaitResult {
    fn round(is_confirmed: bool, is_final: bool) -> Self {
        if is_confirmed {
            Self::Confirmed
        } else {
            Self::Unconfirmed { is_final }
        }
    }
}
