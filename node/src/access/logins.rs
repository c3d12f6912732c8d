//! Verifies passwords.

use std::sync::Arc;

use kelp_raft::access::{Credential, PasswordKind, User, UserId};
use kelp_seams::Executor;

use super::passwords::{PasswordDigest, number_of};
use super::{AccessParts, Peer, Refusal};

pub(super) struct Logins {
    executor: Arc<dyn Executor>,
    /// One hash runs at a time.
    hashing: tokio::sync::Mutex<()>,
}

impl Logins {
    pub(super) fn new(parts: &AccessParts) -> Self {
        Self {
            executor: Arc::clone(&parts.executor),
            hashing: tokio::sync::Mutex::default(),
        }
    }

    /// The credential of a password. A user that is unknown or off takes as long as a wrong password.
    pub(super) async fn verify(
        &self,
        _peer: &Peer,
        user: Option<&Arc<User>>,
        password: &[u8],
    ) -> Result<Credential, Refusal> {
        let (user, digest) = (user.filter(|user| user.is_on), PasswordDigest::of(password));
        let salt = user.map(|user| user.salt).unwrap_or_default();
        let credential = |user: &User, password| match (user.id, password) {
            (UserId::DEFAULT, 0) => Credential::Anonymous,
            (user, password) => Credential::Password { user, password },
        };
        let with_hash = |kind, hash| {
            user.and_then(|user| Some(credential(user, number_of(user, kind, &hash)?)))
        };
        if let Some(user) = user.filter(|user| user.needs_no_password) {
            return Ok(credential(user, 0));
        }
        if let Some(credential) = with_hash(PasswordKind::Generated, digest.quick_hash(&salt)) {
            return Ok(credential);
        }
        let hash = self.hash(digest, salt).await?;
        with_hash(PasswordKind::Chosen, hash).ok_or(Refusal::WrongLogin)
    }

    /// The slow hash of a password, for a change of a user.
    pub(super) async fn hash(
        &self,
        digest: PasswordDigest,
        salt: [u8; 16],
    ) -> Result<[u8; 32], Refusal> {
        let _turn = self.hashing.lock().await;
        let hash = kelp_seams::blocking(&*self.executor, move || digest.slow_hash(&salt));
        hash.await.map_err(|_| Refusal::Busy)
    }
}
