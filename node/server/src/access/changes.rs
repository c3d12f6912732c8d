//! Changes of the access table, and audit records of what is no log command.
//!
//! The node checks the client's right on the newest table and derives the change from it. Apply
//! executes it only on that revision; otherwise the node starts again.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use kelp_redis::acl::{Action, Denial, MissingRight, Rights};
use kelp_state::access::{AccessChange, AccessCommand, AccessTable, Credential, User, UserId};
use kelp_state::shard::{FIRST_SHARD, SharedTable};
use kelp_state::{Command, EXACT_FEATURES, MIGRATION_FEATURES, Operation, ReplyStatus};
use tokio::time::{Instant, sleep, timeout_at};

use super::audit::without_keys;
use super::edit::{keep_password_numbers, new_user};
use super::{Access, AccessRefusal, UserEdit, source_text};
use crate::replica::features::members_below;
use crate::replica::proposer::outbox::WriteOutcome;
use crate::replica::shard::{ShardError, ShardReport, TableChange};

/// The time for a change, with its retries: that of a request without a deadline.
const CHANGE_TIME_MAX: Duration = Duration::from_secs(5);

/// How long a change waits for the feature version. The leader polls the members each second.
const FEATURES_TIME_MAX: Duration = Duration::from_secs(2);

/// What waits for a feature version, as an error names it.
const CERTIFICATE_REMOVALS: &str = "removals of a user's certificate from an open cluster";
const NEW_RULES: &str = "selectors, glob patterns of keys and rules with a first argument";

/// The pause before the option `auth` tries again.
const ENABLE_PAUSE: Duration = Duration::from_millis(100);

/// The longest description in an audit record, which bounds each kind of record to about 20 MB.
const DESCRIPTION_BYTES_MAX: usize = 2_048;

/// The client that causes a change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Actor {
    pub credential: Credential,
    /// `None` for the node itself.
    pub(crate) address: Option<SocketAddr>,
}

/// Why a change was not made, or may not have been.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum AccessError {
    /// The client may not do it.
    Refused(AccessRefusal),
    /// It is not valid; the text says why.
    Invalid(String),
    /// It was not executed, and may succeed later.
    Unavailable(String),
    /// It may have been executed.
    Unknown,
    /// It may have been executed, or has not reached all shards; the text says which.
    Unconfirmed(String),
}

impl From<ShardError> for AccessError {
    fn from(error: ShardError) -> Self {
        match error {
            ShardError::Refused(text) => Self::Invalid(text),
            ShardError::Unavailable(text) => Self::Unavailable(text),
            ShardError::Unknown(text) | ShardError::Unconfirmed(text) => Self::Unconfirmed(text),
        }
    }
}

impl From<AccessRefusal> for AccessError {
    fn from(refusal: AccessRefusal) -> Self {
        Self::Refused(refusal)
    }
}

impl Access {
    /// Checks a right of `actor` on the newest table, and returns that table.
    pub(crate) async fn authorize(
        &self,
        actor: Actor,
        check: impl Fn(&Rights) -> Result<(), Denial>,
    ) -> Result<Arc<AccessTable>, AccessError> {
        let no_leader = |_| AccessError::Unavailable("no leader confirms the users".into());
        let table = self.confirmed_table().await.map_err(no_leader)?;
        self.check(&table, actor, check)?;
        Ok(table)
    }

    /// Checks a right of `actor` on `table`.
    pub(crate) fn check<E: Into<MissingRight>>(
        &self,
        table: &AccessTable,
        actor: Actor,
        check: impl Fn(&Rights) -> Result<(), E>,
    ) -> Result<(), AccessRefusal> {
        let user = self.user_of(table, &actor.credential);
        Ok(user.ok_or(AccessRefusal::NoLogin)?.rights.advised(check)?)
    }

    /// The rights of `actor` in the applied table, for a reply that depends on them.
    pub(crate) fn rights_of(&self, actor: Actor) -> Result<Arc<Rights>, AccessRefusal> {
        let table = self.table();
        let user = self.user_of(&table, &actor.credential);
        Ok(Arc::clone(&user.ok_or(AccessRefusal::NoLogin)?.rights))
    }

    /// Makes the change that `derive` returns for the newest table, and records `description`.
    /// Returns the table that it was made on.
    pub(crate) async fn change(
        &self,
        actor: Actor,
        action: Action,
        description: &str,
        derive: impl Fn(&AccessTable) -> Result<AccessChange, AccessError>,
    ) -> Result<Arc<AccessTable>, AccessError> {
        self.change_as(actor, |rights| rights.check(action), description, derive)
            .await
    }

    /// Like `change`, with any check of the client's rights.
    pub(crate) async fn change_as(
        &self,
        actor: Actor,
        check: impl Fn(&Rights) -> Result<(), Denial>,
        description: &str,
        derive: impl Fn(&AccessTable) -> Result<AccessChange, AccessError>,
    ) -> Result<Arc<AccessTable>, AccessError> {
        let until = Instant::now() + CHANGE_TIME_MAX;
        let late = || AccessError::Unavailable("other changes took too long; try again".into());
        let _turn = timeout_at(until, self.changing.lock())
            .await
            .map_err(|_| late())?;
        while Instant::now() < until {
            let table = self.authorize(actor, &check).await?;
            let change = derive(&table)?;
            if change.needed_features() >= MIGRATION_FEATURES {
                self.wait_for_features(MIGRATION_FEATURES, NEW_RULES)
                    .await?;
            }
            if table.is_legacy_on() && !table.certificates_lost_by(&change).is_empty() {
                // Below it, shard 0 would make a removed certificate `legacy`.
                self.wait_for_features(EXACT_FEATURES, CERTIFICATE_REMOVALS)
                    .await?;
            }
            let now = self.parts.replica.raft.now();
            let now = now.clock.get().saturating_add_signed(now.unix_offset);
            let checked = table.check(
                &change,
                now,
                kelp_redis::Rules::at(self.parts.replica.raft.features()),
            );
            checked.map_err(|error| AccessError::Invalid(error.to_string()))?;
            let is_shared = change != AccessChange::Nothing;
            let adds = matches!(change, AccessChange::SetUser(_));
            let command = command(actor, Some(table.revision()), description, change);
            let (replica, left) = (&self.parts.replica, until - Instant::now());
            let (credential, command) = (actor.credential, &command);
            let outcome = if is_shared {
                let table = SharedTable::Access;
                let change = TableChange {
                    table,
                    credential,
                    command,
                    adds,
                };
                replica.shards.change_table(change, left).await?
            } else {
                replica.execute_as(credential, command, left).await
            };
            match outcome {
                WriteOutcome::Done { reply, index } if reply.status == ReplyStatus::Ok => {
                    // The client's next request meets the new table, unless this node is far behind.
                    drop(replica.raft.wait_applied(index, left).await);
                    return Ok(table);
                }
                // The next pass finds the new table, or the reason.
                WriteOutcome::Done { .. } => {}
                WriteOutcome::NotExecuted(_) => {
                    return Err(AccessError::Unavailable("no leader took the change".into()));
                }
                WriteOutcome::Executed | WriteOutcome::Unknown => return Err(AccessError::Unknown),
            }
        }
        Err(late())
    }

    /// Checks a right and writes an audit record, before something that is no log command.
    pub(crate) async fn record(
        &self,
        actor: Actor,
        check: impl Fn(&Rights) -> Result<(), Denial>,
        description: &str,
    ) -> Result<(), AccessError> {
        let nothing = |_: &AccessTable| Ok(AccessChange::Nothing);
        match self.change_as(actor, check, description, nothing).await {
            Err(AccessError::Unknown) => Err(AccessError::Unavailable(
                "no leader confirmed the audit record".into(),
            )),
            result => result.map(drop),
        }
    }

    /// Queues an audit record without waiting. It precedes the writes that this node takes later.
    pub(crate) fn note(&self, actor: Actor, description: &str) {
        self.queue_record(actor, description, AccessChange::Nothing);
    }

    /// Like `note`, for a deletion of many keys. Such records displace no others.
    pub(crate) fn note_deletion(&self, actor: Actor, description: &str) {
        self.queue_record(actor, description, AccessChange::NoteDeletion);
    }

    /// An id for the audit records of one flush in several shards.
    pub(crate) fn new_flush_id(&self) -> u64 {
        self.parts.rng.next_u64()
    }

    fn queue_record(&self, actor: Actor, description: &str, kind: AccessChange) {
        let replica = &self.parts.replica;
        let command = command(actor, None, description, kind);
        let until = replica.clock.monotonic() + CHANGE_TIME_MAX;
        let queued = replica.queue_as(actor.credential, &command, until, false);
        if queued.is_none() {
            let source = source_text(actor.address);
            tracing::warn!(
                source,
                command = &*without_keys(description),
                "the log is too busy for an audit record"
            );
        }
    }

    /// Creates or changes a user. `exists` demands that it does or does not exist yet.
    pub(crate) async fn edit_user(
        &self,
        actor: Actor,
        check: impl Fn(&Rights) -> Result<(), Denial>,
        edit: &UserEdit,
        exists: Option<bool>,
    ) -> Result<(), AccessError> {
        let (name, table) = (edit.name(), self.authorize(actor, &check).await?);
        // Built-in users have no salt before their first change.
        let salt_of = |table: &AccessTable| {
            let salt = table.user(name).map(|user| user.salt);
            salt.filter(|salt| *salt != [0; 16])
        };
        let salt = salt_of(&table).unwrap_or_else(|| self.random());
        let mut hashes = Vec::new();
        for digest in edit.digests() {
            let hash = tokio::time::timeout(super::HASH_TIME_MAX, self.logins.hash(digest, salt));
            hashes.push(hash.await.unwrap_or(Err(AccessRefusal::Busy))?);
        }
        let derive = |table: &AccessTable| {
            let before = table.user(name);
            match (exists, before) {
                (Some(true), None) => return Err(invalid(format!("no user is named '{name}'"))),
                (Some(false), Some(_)) => return Err(invalid(format!("the user '{name}' exists"))),
                _ => {}
            }
            if !hashes.is_empty() && salt_of(table).is_some_and(|newest| newest != salt) {
                let text = "another client has just created this user; try again";
                return Err(AccessError::Unavailable(text.into()));
            }
            let before = before.map_or_else(|| new_user(name), |user| User::clone(user));
            let mut user = User {
                salt: salt_of(table).unwrap_or(salt),
                ..before.clone()
            };
            edit.apply(&mut user, &hashes).map_err(invalid)?;
            keep_password_numbers(&before, &mut user);
            Ok(AccessChange::SetUser(user))
        };
        let changed = self.change_as(actor, check, &edit.describe(), derive).await;
        changed.map(drop)
    }

    /// Adds a password of 256 random bits to `edit`, and returns it.
    pub(crate) fn generate_password(&self, edit: &mut UserEdit) -> String {
        let password = hex::encode(self.random::<32>());
        edit.add_generated(&password);
        password
    }

    /// Removes users, and returns how many existed.
    pub(crate) async fn delete_users(
        &self,
        actor: Actor,
        names: &[String],
    ) -> Result<usize, AccessError> {
        let existing = |table: &AccessTable| {
            let mut existing = names.to_vec();
            existing.retain(|name| table.user(name).is_some());
            existing.sort();
            existing.dedup();
            existing
        };
        let description = format!("delete user {}", names.join(" "));
        let derive = |table: &AccessTable| Ok(AccessChange::DeleteUsers(existing(table)));
        let table = self
            .change(actor, Action::DeleteUser, &description, derive)
            .await?;
        Ok(existing(&table).len())
    }

    /// Turns authentication on or off. A client that would lose its user must leave an administrator
    /// who needs no certificate of a node.
    pub(crate) async fn set_auth(&self, actor: Actor, is_on: bool) -> Result<(), AccessError> {
        let is_open = |user: &User| matches!(user.id, UserId::DEFAULT | UserId::LEGACY);
        let is_administrator = |user: &Arc<User>| {
            let has_own_credential =
                !user.passwords.is_empty() || user.certificates.iter().any(|name| name != "admin");
            user.is_on && !is_open(user) && has_own_credential && user.rights.allow(Action::SetUser)
        };
        let derive = |table: &AccessTable| {
            if !is_on {
                return Ok(AccessChange::Disable);
            }
            let stays = table
                .user_of(&actor.credential)
                .is_some_and(|user| !is_open(user));
            if stays || table.users().any(is_administrator) {
                return Ok(AccessChange::Enable);
            }
            Err(invalid(
                "no user with @admin could log in afterwards: add one with `kelp user add NAME --role \
                 admin`, or run this with the certificate of a node or of `admin` (--certs DIR)",
            ))
        };
        let description = if is_on { "auth enable" } else { "auth disable" };
        self.change(actor, Action::Auth, description, derive)
            .await
            .map(drop)
    }

    /// Bytes from the operating system's generator.
    pub(crate) fn random<const N: usize>(&self) -> [u8; N] {
        let mut bytes = [0; N];
        self.parts.rng.fill(&mut bytes);
        bytes
    }

    /// Waits until this shard has a feature version, and shard 0, which is raised after all others.
    async fn wait_for_features(&self, version: u32, subject: &str) -> Result<(), AccessError> {
        self.wait_for_own_features(version, subject).await?;
        let (replica, shard) = (&self.parts.replica, FIRST_SHARD);
        let has_version = &|report: &ShardReport| report.features >= version;
        if replica.raft.group() == shard || replica.shards.find(shard, has_version).await.is_some()
        {
            return Ok(());
        }
        Err(AccessError::Unavailable(format!(
            "{subject} need feature version {version}, and no node of shard 0 reports it"
        )))
    }

    /// Fails with the members that keep the cluster below a feature version.
    async fn wait_for_own_features(&self, version: u32, subject: &str) -> Result<(), AccessError> {
        let replica = &self.parts.replica;
        if replica
            .raft
            .wait_for_features(version, FEATURES_TIME_MAX)
            .await
        {
            return Ok(());
        }
        let members = members_below(replica, &self.parts.links, version).await;
        if members.is_empty() {
            return Err(AccessError::Unavailable(format!(
                "this node has not reached feature version {version} yet; try again"
            )));
        }
        Err(AccessError::Unavailable(format!(
            "{subject} need feature version {version}, which starts once all members are upgraded \
             and reachable: {}",
            members.join(", ")
        )))
    }
}

/// With the option `auth`, turns authentication on unless the cluster has ever done so.
pub(crate) async fn enable_if_required(access: Arc<Access>) {
    let node = Actor {
        credential: Credential::Node,
        address: None,
    };
    while access.parts.is_required && !access.table().was_enabled() {
        let derive = |table: &AccessTable| {
            let is_done = table.was_enabled();
            (!is_done)
                .then_some(AccessChange::Enable)
                .ok_or(invalid("it is done"))
        };
        let enabled = access.change(node, Action::Auth, "auth enable by the option auth", derive);
        if let Err(error) = enabled.await {
            tracing::debug!(?error, "authentication is not turned on yet");
            sleep(ENABLE_PAUSE).await;
        }
    }
}

fn command(actor: Actor, expected: Option<u64>, text: &str, change: AccessChange) -> Command {
    let command = AccessCommand {
        expected,
        source: source_text(actor.address),
        description: text[..text.floor_char_boundary(DESCRIPTION_BYTES_MAX)].to_owned(),
        change,
    };
    let command = command.encode();
    Operation::Access { command }.command(0)
}

fn invalid(text: impl Into<String>) -> AccessError {
    AccessError::Invalid(text.into())
}
