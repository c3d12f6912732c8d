//! Changes of the access table: their encoding as a command, their checks and their effects.

use std::sync::Arc;

use bytes::{BufMut, Bytes, BytesMut};
use kelp_redis::Rules;

use super::stored::{
    Row, authority_row, put_authority, put_list, put_revocation, put_short, read_authority,
    read_list, read_revocation, read_text, removed_certificate_row, revocation_row, user_row,
};
use super::{
    AUTHORITIES_MAX, AccessTable, Authority, CertificateId, REMOVED_CERTIFICATES_MAX,
    REVOCATIONS_MAX, Revocation, SerialId, USERS_MAX, User, UserId,
};
use crate::model::{DecodeError, SliceReader};

/// The body of the log command `access`. It writes an audit record, and may change the table.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AccessCommand {
    /// The revision of the table on which the node has checked the client's rights. On any other,
    /// nothing is executed. Only a command that leaves the table as it is may go without it.
    pub expected: Option<u64>,
    /// The client's address, for the audit record; below 64 KiB.
    pub source: String,
    /// What was requested, for the audit record; below 64 KiB.
    pub description: String,
    /// The change.
    pub change: AccessChange,
}

/// One atomic change.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum AccessChange {
    /// Only the audit record is written.
    Nothing,
    /// Creates a user, or replaces the one of its name. Its certificate names no longer count as
    /// removed. `legacy` does not keep those that it is given.
    SetUser(User),
    /// Removes the users of these names.
    DeleteUsers(Vec<String>),
    /// Turns `default` and `legacy` off. `default` then needs a password.
    Enable,
    /// Gives `default` and `legacy` all rights again, as in a new cluster.
    Disable,
    /// Trusts or distrusts a CA.
    SetAuthority(Authority),
    /// Revokes a certificate.
    Revoke(Revocation),
    /// Only the audit record of a deletion of many keys is written. Such records have their own limit.
    NoteDeletion,
}

impl AccessChange {
    /// The feature version from which members can read it.
    pub fn needed_features(&self) -> u32 {
        Rules::first_version_with(|rules| self.is_known(rules))
    }

    /// Whether a program that has only `rules` can decode it.
    pub(crate) fn is_known(&self, rules: Rules) -> bool {
        match self {
            Self::SetUser(user) if user.rights.needs_selectors() => rules.has_acl_selectors(),
            Self::SetUser(user) if !user.rights.root().scope_rules().is_empty() => {
                rules.has_scoped_users()
            }
            _ => rules.has_access(),
        }
    }

    /// Whether it leaves the table as it is.
    pub(crate) fn is_audit_only(&self) -> bool {
        matches!(self, Self::Nothing | Self::NoteDeletion)
    }
}

/// Why a change is not valid on a table.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum ChangeError {
    /// A built-in user would be removed.
    #[error("The '{0}' user cannot be removed")]
    BuiltIn(String),
    /// The administrator could lock all users out.
    #[error(
        "The 'admin' user stays on, with all rights and the certificate 'admin'; only passwords and \
         other certificates can be changed"
    )]
    Admin,
    /// `legacy` would get a credential.
    #[error(
        "The 'legacy' user has no passwords or certificates of its own; it only takes a \
         certificate that was removed from another user"
    )]
    Legacy,
    /// A certificate name would belong to two users.
    #[error("The certificate '{certificate}' already belongs to the user '{user}'")]
    CertificateTaken {
        /// The name in the certificate.
        certificate: String,
        /// The user that has it.
        user: String,
    },
    /// A removed certificate name could not be remembered, so its certificate could get another user.
    #[error(
        "A cluster remembers at most {REMOVED_CERTIFICATES_MAX} removed certificates; turn the user \
         off, or forget an expired one with `kelp user set legacy --certificate NAME`"
    )]
    TooManyRemoved,
    /// A limit is reached.
    #[error("A cluster has at most {count_max} {what}")]
    TooMany {
        /// The limit.
        count_max: usize,
        /// What is counted.
        what: &'static str,
    },
}

impl AccessCommand {
    /// The encoded body.
    pub fn encode(&self) -> Bytes {
        let mut out = BytesMut::new();
        out.put_u64(self.expected.unwrap_or(u64::MAX));
        put_short(self.source.as_bytes(), &mut out);
        put_short(self.description.as_bytes(), &mut out);
        match &self.change {
            AccessChange::Nothing => out.put_u8(0),
            AccessChange::SetUser(user) => {
                out.put_u8(1);
                user.encode_into(&mut out);
            }
            AccessChange::DeleteUsers(names) => {
                out.put_u8(2);
                put_list(names, &mut out, |name, out| put_short(name.as_bytes(), out));
            }
            AccessChange::Enable => out.put_u8(3),
            AccessChange::Disable => out.put_u8(4),
            AccessChange::SetAuthority(authority) => {
                out.put_u8(5);
                put_authority(authority, &mut out);
            }
            AccessChange::Revoke(revocation) => {
                out.put_u8(6);
                put_revocation(revocation, &mut out);
            }
            AccessChange::NoteDeletion => out.put_u8(7),
        }
        out.freeze()
    }

    /// Reads a body.
    pub fn decode(body: &[u8]) -> Result<Self, DecodeError> {
        let mut reader = SliceReader::new(body, "access command");
        let command = Self {
            expected: Some(reader.u64()?).filter(|revision| *revision != u64::MAX),
            source: read_text(&mut reader)?,
            description: read_text(&mut reader)?,
            change: match reader.u8()? {
                0 => AccessChange::Nothing,
                1 => AccessChange::SetUser(User::read(&mut reader)?),
                2 => AccessChange::DeleteUsers(read_list(&mut reader, USERS_MAX, read_text)?),
                3 => AccessChange::Enable,
                4 => AccessChange::Disable,
                5 => AccessChange::SetAuthority(read_authority(&mut reader)?),
                6 => AccessChange::Revoke(read_revocation(&mut reader)?),
                7 => AccessChange::NoteDeletion,
                _ => return Err(reader.malformed()),
            },
        };
        if command.expected.is_none() && !command.change.is_audit_only() {
            return Err(reader.malformed());
        }
        reader.finish().map(|()| command)
    }
}

impl AccessTable {
    /// Checks that a change keeps the invariants and limits at the Unix time `now`.
    pub fn check(&self, change: &AccessChange, now: u64, rules: Rules) -> Result<(), ChangeError> {
        let count = self.removed_certificates.len() + self.certificates_lost_by(change).len();
        let keeps_all = rules.keeps_removed_certificates()
            || (rules.records_removed_certificates() && self.is_legacy_on());
        if count > REMOVED_CERTIFICATES_MAX && keeps_all {
            return Err(ChangeError::TooManyRemoved);
        }
        match change {
            AccessChange::Nothing
            | AccessChange::NoteDeletion
            | AccessChange::Enable
            | AccessChange::Disable => Ok(()),
            AccessChange::SetUser(user) => self.check_user(user),
            AccessChange::DeleteUsers(names) => names
                .iter()
                .find(|name| self.user(name).is_some_and(|user| user.id.is_built_in()))
                .map_or(Ok(()), |name| Err(ChangeError::BuiltIn(name.clone()))),
            AccessChange::SetAuthority(authority) => {
                let position = self.position_of(authority);
                check_count(position, AUTHORITIES_MAX, "CAs")
            }
            AccessChange::Revoke(_) => {
                let revoked = self.trust().revoked.values();
                let count = revoked.filter(|other| other.not_after >= now).count();
                check_count(count, REVOCATIONS_MAX, "revoked certificates")
            }
        }
    }

    /// The certificate names that a change takes from their users.
    pub fn certificates_lost_by(&self, change: &AccessChange) -> Vec<CertificateId> {
        let (users, kept): (Vec<&str>, &[String]) = match change {
            AccessChange::SetUser(user) => (vec![user.name()], &user.certificates),
            AccessChange::DeleteUsers(names) => (names.iter().map(String::as_str).collect(), &[]),
            _ => return Vec::new(),
        };
        let users = users.into_iter().filter_map(|name| self.user(name));
        let names = users.flat_map(|user| &user.certificates);
        let lost = names.filter(|name| !kept.contains(name));
        lost.map(|name| CertificateId::of(name)).collect()
    }

    /// Makes a checked change that is not only a record, and returns the rows to store.
    pub fn change(&mut self, change: AccessChange, now: u64, rules: Rules) -> Vec<Row> {
        let mut rows = Vec::new();
        if rules.records_removed_certificates() {
            self.update_removed_certificates(&change, &mut rows);
        }
        match change {
            AccessChange::Nothing | AccessChange::NoteDeletion => {}
            AccessChange::SetUser(user) => rows.push(self.set_user(user)),
            AccessChange::DeleteUsers(names) => {
                for name in names {
                    if let Some(id) = self.user(&name).map(|user| user.id) {
                        self.remove(id);
                        rows.push(user_row(id, None));
                    }
                }
            }
            AccessChange::Enable | AccessChange::Disable => {
                let is_on = change == AccessChange::Disable;
                self.was_enabled |= !is_on;
                let [default, _, legacy] = User::built_in();
                for open in [default, legacy] {
                    let mut user = User::clone(self.user(open.name()).expect("it is built in"));
                    (user.is_on, user.needs_no_password) = (is_on, is_on && open.needs_no_password);
                    if is_on {
                        user.passwords.clear();
                        user.rights = open.rights;
                    }
                    rows.push(self.set_user(user));
                }
            }
            AccessChange::SetAuthority(authority) => {
                let position = self.position_of(&authority);
                rows.push(authority_row(position, &authority));
                let authorities = &mut self.trust_mut().authorities;
                match authorities.get_mut(position) {
                    Some(known) => *known = authority,
                    None => authorities.push(authority),
                }
            }
            AccessChange::Revoke(revocation) => {
                let revoked = &mut self.trust_mut().revoked;
                let expired = revoked.extract_if(.., |_, other| other.not_after < now);
                rows.extend(expired.map(|(id, _)| revocation_row(id, None)));
                let id = SerialId::of(&revocation.serial);
                rows.push(revocation_row(id, Some(&revocation)));
                revoked.insert(id, revocation);
            }
        }
        self.revision += 1;
        rows.push(self.header_row());
        rows
    }

    /// Only feature version 22 leaves out the names beyond the limit, while `legacy` is off.
    fn update_removed_certificates(&mut self, change: &AccessChange, rows: &mut Vec<Row>) {
        if let AccessChange::SetUser(user) = change {
            for id in user.certificates.iter().map(|name| CertificateId::of(name)) {
                if self.removed_certificates.contains(&id) {
                    Arc::make_mut(&mut self.removed_certificates).remove(&id);
                    rows.push(removed_certificate_row(id, false));
                }
            }
        }
        let free_count = REMOVED_CERTIFICATES_MAX.saturating_sub(self.removed_certificates.len());
        for id in self
            .certificates_lost_by(change)
            .into_iter()
            .take(free_count)
        {
            Arc::make_mut(&mut self.removed_certificates).insert(id);
            rows.push(removed_certificate_row(id, true));
        }
    }

    fn check_user(&self, user: &User) -> Result<(), ChangeError> {
        let id = self.user(user.name()).map(|known| known.id);
        let has_admin_certificate = user.certificates.iter().any(|name| name == "admin");
        let is_full_admin = || {
            user.is_on && !user.needs_no_password && has_admin_certificate && user.rights.are_all()
        };
        let is_own = |name: &String| !self.is_removed_certificate(name);
        let has_credential = user.needs_no_password
            || !user.passwords.is_empty()
            || user.certificates.iter().any(is_own);
        match id {
            Some(UserId::ADMIN) if !is_full_admin() => return Err(ChangeError::Admin),
            Some(UserId::LEGACY) if has_credential => return Err(ChangeError::Legacy),
            Some(_) => {}
            None if self.user_last.0 == u32::MAX => check_count(USERS_MAX, USERS_MAX, "users")?,
            None => check_count(self.users().len(), USERS_MAX, "users")?,
        }
        for certificate in &user.certificates {
            let holder = self.holder_of(CertificateId::of(certificate));
            if let Some(holder) = holder.filter(|holder| Some(holder.id) != id) {
                return Err(ChangeError::CertificateTaken {
                    certificate: certificate.clone(),
                    user: holder.name().to_owned(),
                });
            }
        }
        Ok(())
    }

    fn set_user(&mut self, mut user: User) -> Row {
        let known = self.user(user.name()).map(|known| known.id);
        user.id = known.unwrap_or_else(|| {
            self.user_last.0 += 1;
            self.user_last
        });
        if user.id == UserId::LEGACY {
            user.certificates.clear();
        }
        let row = user_row(user.id, Some(&user));
        self.insert(user);
        row
    }

    /// The position that a CA has or would get.
    fn position_of(&self, authority: &Authority) -> usize {
        let known = self.trust().authorities.iter();
        known
            .take_while(|known| known.certificate != authority.certificate)
            .count()
    }
}

fn check_count(count: usize, count_max: usize, what: &'static str) -> Result<(), ChangeError> {
    if count < count_max {
        Ok(())
    } else {
        Err(ChangeError::TooMany { count_max, what })
    }
}
