//! Hashes of passwords (`docs/formats/access.md`).

use argon2::{Algorithm, Argon2, Params, Version};
use kelp_state::access::{PasswordKind, User};
use sha2::{Digest, Sha256};

/// The memory of Argon2id in KiB, and its passes: the minimum that OWASP recommends.
const MEMORY_KIB: u32 = 19 << 10;
const PASS_COUNT: u32 = 2;

/// The SHA-256 of a password. All hashes start from it, so that a rule can give it as `#hash`.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct PasswordDigest(pub(super) [u8; 32]);

impl PasswordDigest {
    pub(super) fn of(password: &[u8]) -> Self {
        Self(Sha256::digest(password).into())
    }

    /// The hash of a password that a person chose. It takes a core for tens of milliseconds.
    pub(super) fn slow_hash(&self, salt: &[u8; 16]) -> [u8; 32] {
        let params = Params::new(MEMORY_KIB, PASS_COUNT, 1, None).expect("the constants are valid");
        let mut hash = [0; 32];
        Argon2::new(Algorithm::Argon2id, Version::V0x13, params)
            .hash_password_into(&self.0, salt, &mut hash)
            .expect("the lengths are valid");
        hash
    }

    /// The hash of a generated password, which is too long to be guessed.
    pub(super) fn quick_hash(&self, salt: &[u8; 16]) -> [u8; 32] {
        Sha256::new_with_prefix(salt)
            .chain_update(self.0)
            .finalize()
            .into()
    }
}

/// The number of the user's password with this hash. The time of the comparison reveals nothing,
/// because a client knows neither the salt nor the hash of its guess.
pub(super) fn number_of(user: &User, kind: PasswordKind, hash: &[u8; 32]) -> Option<u32> {
    let mut passwords = user.passwords.iter();
    let found = passwords.find(|password| password.kind == kind && password.hash == *hash);
    found.map(|password| password.number)
}
