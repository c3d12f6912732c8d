//! The sessions of one node: random tokens that stand for the credential of a password login.
//!
//! A session holds no rights. Its credential is looked up for each request, so it follows the user.

use std::collections::VecDeque;
use std::sync::Mutex;
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use kelp_admin::lock::lock;
use kelp_seams::{Monotonic, Rng};
use kelp_state::access::Credential;
use sha2::{Digest, Sha256};

/// A working day.
pub const SESSION_TIME: Duration = Duration::from_hours(12);

/// Far more than the people who watch one node.
const COUNT_MAX: usize = 1_024;

/// A script that logs in again and again ends only sessions of its own user.
const COUNT_PER_USER_MAX: usize = 32;

/// The oldest first. `kelp dev` has another type of credential.
pub struct Sessions<C = Credential>(Mutex<VecDeque<Session<C>>>);

struct Session<C> {
    /// Hashes are compared, so that the time of a comparison says nothing about a token.
    token_hash: [u8; 32],
    user: String,
    credential: C,
    ends: Monotonic,
}

impl<C> Default for Sessions<C> {
    fn default() -> Self {
        Self(Mutex::default())
    }
}

impl<C: Clone> Sessions<C> {
    /// Returns the token of a new session.
    pub fn begin(&self, user: &str, credential: C, rng: &dyn Rng, now: Monotonic) -> String {
        let mut random = [0; 32];
        rng.fill(&mut random);
        let token = URL_SAFE_NO_PAD.encode(random);
        let mut sessions = lock(&self.0);
        let is_own = |session: &Session<C>| session.user == user;
        if sessions.iter().filter(|session| is_own(session)).count() >= COUNT_PER_USER_MAX
            && let Some(oldest) = sessions.iter().position(is_own)
        {
            sessions.remove(oldest);
        }
        if sessions.len() >= COUNT_MAX {
            sessions.pop_front();
        }
        sessions.push_back(Session {
            token_hash: hash(token.as_bytes()),
            user: user.to_owned(),
            credential,
            ends: now + SESSION_TIME,
        });
        token
    }

    /// The credential of the session of `token`, unless it has ended.
    pub fn find(&self, token: &[u8], now: Monotonic) -> Option<C> {
        let (token_hash, sessions) = (hash(token), lock(&self.0));
        let session = sessions.iter().find(|own| own.token_hash == token_hash)?;
        (now < session.ends).then(|| session.credential.clone())
    }

    /// Ends the session of `token`, if there is one.
    pub fn end(&self, token: &[u8]) {
        let token_hash = hash(token);
        lock(&self.0).retain(|session| session.token_hash != token_hash);
    }
}

fn hash(token: &[u8]) -> [u8; 32] {
    Sha256::digest(token).into()
}

#[cfg(test)]
mod tests {
    use kelp_seams::SeededRng;

    use super::*;

    #[test]
    fn a_session_ends_by_logout_by_age_and_by_newer_ones() {
        let (sessions, rng, now) = (Sessions::default(), SeededRng::new(1), Monotonic::default());
        let begin = |user: u32| sessions.begin(&user.to_string(), Credential::Anonymous, &rng, now);
        let is_valid = |token: &String, now| sessions.find(token.as_bytes(), now).is_some();
        let (other, ended) = (begin(1), begin(1));
        sessions.end(ended.as_bytes());
        assert!(is_valid(&other, now) && !is_valid(&ended, now));
        assert!(!is_valid(&other, now + SESSION_TIME));

        let many: Vec<_> = (0..=COUNT_PER_USER_MAX).map(|_| begin(2)).collect();
        assert!(!is_valid(&many[0], now) && is_valid(&many[1], now) && is_valid(&other, now));

        for user in (3..).take(COUNT_MAX - COUNT_PER_USER_MAX) {
            begin(user);
        }
        assert!(!is_valid(&other, now) && is_valid(&many[1], now));
    }
}
