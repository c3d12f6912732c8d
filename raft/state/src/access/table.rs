//! The users and trust decisions at one revision, indexed for the check of a request.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::{CertificateId, Credential, Trust, User, UserId};

/// The most users. Each change copies the indexes, which then takes about a millisecond.
pub const USERS_MAX: usize = 10_000;

/// The most removed certificate names that are remembered. Their rows then have 110 KB.
pub(crate) const REMOVED_CERTIFICATES_MAX: usize = 10_000;

/// The access state without the audit records. The default is that of a new cluster: open.
///
/// Invariants:
/// - The built-in users exist, and `admin` is on, has all rights and has the certificate `admin`.
///   Test: `no_change_removes_a_built_in_user_or_weakens_admin`.
/// - The indexes list each name and each certificate name of `users` once.
///   Test: `the_indexes_follow_a_replaced_and_a_removed_user`.
///   Test: `a_change_from_an_older_table_or_against_an_invariant_is_not_made`.
/// - The number of a user is never reused.
///   Test: `a_new_user_of_an_old_name_inherits_no_connection`.
/// - A certificate name that its user has lost is not `legacy`.
///   Test: `a_removed_certificate_name_has_no_user_until_it_is_given_again`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AccessTable {
    pub(super) revision: u64,
    pub(super) user_last: UserId,
    pub(super) was_enabled: bool,
    users: BTreeMap<UserId, Arc<User>>,
    by_name: BTreeMap<Arc<str>, UserId>,
    by_certificate: BTreeMap<CertificateId, UserId>,
    /// The certificate names that a user had, and none has now.
    pub(super) removed_certificates: Arc<BTreeSet<CertificateId>>,
    trust: Arc<Trust>,
}

impl Default for AccessTable {
    fn default() -> Self {
        let mut table = Self {
            revision: 0,
            user_last: UserId::LEGACY,
            was_enabled: false,
            users: BTreeMap::new(),
            by_name: BTreeMap::new(),
            by_certificate: BTreeMap::new(),
            removed_certificates: Arc::default(),
            trust: Arc::default(),
        };
        for user in User::built_in() {
            table.insert(user);
        }
        table
    }
}

impl AccessTable {
    /// The number of changes so far. At 0, every credential has all rights.
    pub fn revision(&self) -> u64 {
        self.revision
    }

    /// Whether authentication was ever turned on.
    pub fn was_enabled(&self) -> bool {
        self.was_enabled
    }

    /// The users that admit clients which no record names: `default` without a password, and `legacy`.
    pub fn open_users(&self) -> impl Iterator<Item = &Arc<User>> {
        let legacy = self.users.get(&UserId::LEGACY).filter(|user| user.is_on);
        self.user_of(&Credential::Anonymous)
            .into_iter()
            .chain(legacy)
    }

    /// All users, in the order of their names.
    pub fn users(&self) -> impl ExactSizeIterator<Item = &Arc<User>> {
        self.by_name.values().map(|id| &self.users[id])
    }

    /// The user of this name.
    pub fn user(&self, name: &str) -> Option<&Arc<User>> {
        self.users.get(self.by_name.get(name)?)
    }

    /// The user that has this certificate name.
    pub fn user_with_certificate(&self, name: &str) -> Option<&Arc<User>> {
        self.holder_of(CertificateId::of(name))
            .filter(|user| user.certificates.iter().any(|own| own == name))
    }

    /// Whether a user had this certificate name, and none has it now.
    pub fn is_removed_certificate(&self, name: &str) -> bool {
        self.removed_certificates.contains(&CertificateId::of(name))
    }

    /// Whether `legacy` admits the client certificates of the cluster that no user has ever named.
    pub fn is_legacy_on(&self) -> bool {
        self.open_users().any(|user| user.id == UserId::LEGACY)
    }

    /// The user of a credential; `None` if it is off or the credential is no longer valid.
    #[inline]
    pub fn user_of(&self, credential: &Credential) -> Option<&Arc<User>> {
        let with_password = |user, password| {
            self.users.get(user).filter(|user| match password {
                0 => user.needs_no_password,
                _ => user.passwords.iter().any(|own| own.number == password),
            })
        };
        let user = match credential {
            Credential::Anonymous => with_password(&UserId::DEFAULT, 0),
            Credential::Node => self.users.get(&UserId::ADMIN),
            Credential::Password { user, password } => with_password(user, *password),
            Credential::Certificate { serial, .. } if self.trust.revoked.contains_key(serial) => {
                None
            }
            Credential::Certificate {
                name,
                is_of_cluster,
                ..
            } => self.holder_of(*name).or_else(|| {
                let is_legacy = *is_of_cluster && !self.removed_certificates.contains(name);
                self.users.get(&UserId::LEGACY).filter(|_| is_legacy)
            }),
        };
        user.filter(|user| user.is_on)
    }

    /// The CAs and revocations. The pointer changes only when they do.
    pub fn trust(&self) -> &Arc<Trust> {
        &self.trust
    }

    pub(super) fn holder_of(&self, name: CertificateId) -> Option<&Arc<User>> {
        self.users.get(self.by_certificate.get(&name)?)
    }

    pub(super) fn trust_mut(&mut self) -> &mut Trust {
        Arc::make_mut(&mut self.trust)
    }

    /// Adds a user, or replaces the one with its number.
    pub(super) fn insert(&mut self, user: User) {
        self.remove(user.id);
        self.by_name.insert(user.name().into(), user.id);
        for name in &user.certificates {
            self.by_certificate.insert(CertificateId::of(name), user.id);
        }
        self.users.insert(user.id, Arc::new(user));
    }

    pub(super) fn remove(&mut self, id: UserId) {
        if let Some(user) = self.users.remove(&id) {
            self.by_name.remove(user.name());
            for name in &user.certificates {
                self.by_certificate.remove(&CertificateId::of(name));
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use kelp_redis::Rules;

    use super::*;
    use crate::access::{AccessChange, ChangeError};
    use crate::features::EXACT_FEATURES;

    #[test]
    fn no_change_removes_a_built_in_user_or_weakens_admin() {
        let table = AccessTable::default();
        for name in ["default", "admin", "legacy"] {
            let removal = AccessChange::DeleteUsers(vec![name.into()]);
            assert_eq!(
                table.check(&removal, 0, Rules::at(EXACT_FEATURES)),
                Err(ChangeError::BuiltIn(name.into()))
            );
        }
        let check = |change: fn(&mut User)| {
            let mut admin = User::clone(table.user("admin").unwrap());
            change(&mut admin);
            table.check(&AccessChange::SetUser(admin), 0, Rules::at(EXACT_FEATURES))
        };
        assert_eq!(check(|_| ()), Ok(()));
        let refused = Err(ChangeError::Admin);
        assert_eq!(check(|admin| admin.is_on = false), refused);
        assert_eq!(check(|admin| admin.certificates.clear()), refused);
        assert_eq!(
            check(|admin| admin.rights = User::new("admin").rights),
            refused
        );
    }

    #[test]
    fn a_full_list_of_removed_names_refuses_a_removal() {
        let ids = (0..).map(CertificateId).take(REMOVED_CERTIFICATES_MAX);
        let mut table = AccessTable {
            removed_certificates: Arc::new(ids.collect()),
            ..AccessTable::default()
        };
        let user = User {
            certificates: vec!["app".to_owned()],
            ..User::new("app")
        };
        table.change(AccessChange::SetUser(user), 0, Rules::at(EXACT_FEATURES));
        let removal = AccessChange::DeleteUsers(vec!["app".into()]);
        let refused = Err(ChangeError::TooManyRemoved);
        assert_eq!(table.check(&removal, 0, Rules::at(EXACT_FEATURES)), refused);
        table.change(AccessChange::Enable, 0, Rules::at(EXACT_FEATURES));
        assert_eq!(table.check(&removal, 0, Rules::NEWEST), refused);
        let off = AccessChange::SetUser(User::clone(table.user("app").unwrap()));
        assert_eq!(table.check(&off, 0, Rules::NEWEST), Ok(()));
        assert_eq!(table.check(&removal, 0, Rules::at(EXACT_FEATURES)), Ok(()));
        table.change(removal, 0, Rules::at(EXACT_FEATURES));
        assert_eq!(table.removed_certificates.len(), REMOVED_CERTIFICATES_MAX);
    }

    #[test]
    fn the_indexes_follow_a_replaced_and_a_removed_user() {
        let (mut table, id) = (AccessTable::default(), UserId(9));
        for name in ["old", "new"] {
            let certificates = vec![name.to_owned()];
            table.insert(User {
                id,
                certificates,
                ..User::new(name)
            });
            assert_eq!(table.user(name).unwrap().id, id);
            assert_eq!(table.user_with_certificate(name).unwrap().id, id);
            assert_eq!((table.by_name.len(), table.by_certificate.len()), (4, 2));
        }
        table.remove(id);
        assert_eq!(table, AccessTable::default());
    }
}
