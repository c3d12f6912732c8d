//! Verifies passwords: at once if they are generated or remembered, else by one hash at a time.
//!
//! ```text
//! verify -> generated or remembered? -> credential
//!             '-> LoginQueue -> job "passwords" (Argon2id) -> all clients with that attempt
//! ```
//!
//! A quick answer also tells that a guess is not such a password. A source that is over its limit
//! therefore gets one only for passwords with which it has logged in itself.
//!
//! The node remembers the hash of an attempt, not its result. Each login compares that hash with the
//! user's passwords, so a removed password is refused at once.

mod queue;
mod recent;
#[cfg(test)]
mod tests;

use std::net::IpAddr;
use std::sync::{Arc, Mutex};

use hmac::{Hmac, KeyInit, Mac};
use kelp_admin::lock::lock;
use kelp_seams::{Clock, Executor, Job, JobHandle, Next, Rng, Step};
use kelp_state::access::{Credential, PasswordKind, USERS_MAX, User, UserId};
use sha2::Sha256;
use tokio::sync::watch;

use super::AccessRefusal;
use super::passwords::{PasswordDigest, number_of};
use crate::observe::AccessMetrics;

pub(super) use queue::Source;
use queue::{LoginQueue, Turn};
use recent::Recent;

/// The name of the job. `kelp start` runs it at a low priority.
pub(crate) const HASHING_JOB: &str = "passwords";

/// The remembered right passwords: two for each user, about four megabytes at most.
const RIGHT_COUNT: usize = 2 * USERS_MAX;

/// The remembered pairs of a source and its password: two for each client of a node.
const OWN_COUNT: usize = 20_000;

/// The remembered wrong passwords, so that many hosts with one outdated password cost one hash.
/// They have their own bound, so that guesses displace no right password.
const WRONG_COUNT: usize = 1_024;

/// The HMAC of a name, a salt and a password, under a key that exists only in this process.
type AttemptKey = [u8; 32];

pub(super) struct Logins {
    shared: Arc<Shared>,
    mac: Hmac<Sha256>,
    job: JobHandle,
}

struct Shared {
    state: Mutex<State>,
    clock: Arc<dyn Clock>,
    metrics: Arc<AccessMetrics>,
}

struct State {
    queue: LoginQueue<Queued>,
    right: Recent<AttemptKey, [u8; 32]>,
    wrong: Recent<AttemptKey, [u8; 32]>,
    own: Recent<(Source, AttemptKey), ()>,
}

#[derive(Clone)]
struct Attempt {
    key: AttemptKey,
    digest: PasswordDigest,
    salt: [u8; 16],
    /// `None` if it is unknown or off.
    user: Option<Arc<User>>,
}

/// Dropping it tells its clients that the node is busy.
struct Queued {
    attempt: Attempt,
    progress: watch::Sender<Progress>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Progress {
    Waiting,
    /// It is a generated password, which has no slow hash.
    Generated,
    Hashed([u8; 32]),
}

impl Logins {
    pub(super) fn start(
        executor: &dyn Executor,
        clock: Arc<dyn Clock>,
        rng: &dyn Rng,
        metrics: Arc<AccessMetrics>,
    ) -> Self {
        let mut key = [0; 32];
        rng.fill(&mut key);
        let state = Mutex::new(State {
            queue: LoginQueue::new(),
            right: Recent::new(RIGHT_COUNT),
            wrong: Recent::new(WRONG_COUNT),
            own: Recent::new(OWN_COUNT),
        });
        let shared = Arc::new(Shared {
            state,
            clock,
            metrics,
        });
        Self {
            job: executor.spawn_idle(HASHING_JOB, Box::new(Hashing(Arc::clone(&shared)))),
            mac: Hmac::new_from_slice(&key).expect("HMAC takes any key"),
            shared,
        }
    }

    /// The credential of a password. `user` is the user of `name`; one that is unknown or off takes
    /// as long as a wrong password. Cancel-safe: the attempt is still checked and counted.
    pub(super) async fn verify(
        &self,
        address: IpAddr,
        name: &[u8],
        user: Option<&Arc<User>>,
        password: &[u8],
    ) -> Result<Credential, AccessRefusal> {
        let user = user.filter(|user| user.is_on);
        if let Some(user) = user.filter(|user| user.needs_no_password) {
            return Ok(credential(user, 0));
        }
        let (source, digest) = (Source::of(address), PasswordDigest::of(password));
        let salt = user.map_or_default(|user| user.salt);
        let attempt = Attempt {
            user: user.cloned(),
            ..self.attempt(name, digest, salt)
        };
        let progress = {
            // One lock for both, so that concurrent guesses cannot all pass as below the limit.
            let (mut state, now) = (lock(&self.shared.state), self.shared.clock.monotonic());
            let is_over_limit = state.queue.is_over_limit(source, now);
            if (!is_over_limit || state.own.get((source, attempt.key)).is_some())
                && let Some(credential) = attempt.credential(state.right.get(attempt.key))
            {
                state.own.insert((source, attempt.key), ());
                return Ok(credential);
            }
            self.enqueue(&mut state, source, &attempt)
        };
        let hash = self.wait(progress).await?;
        attempt.credential(hash).ok_or(AccessRefusal::WrongLogin)
    }

    /// The slow hash of a password, for a change of a user.
    pub(super) async fn hash(
        &self,
        digest: PasswordDigest,
        salt: [u8; 16],
    ) -> Result<[u8; 32], AccessRefusal> {
        let attempt = self.attempt(&[], digest, salt);
        let progress = self.enqueue(&mut lock(&self.shared.state), Source::Changes, &attempt);
        let hash = self.wait(progress).await?;
        Ok(hash.expect("an attempt without a user is hashed"))
    }

    /// The name is part of the key, or unknown users would share hashes and so be recognizable.
    fn attempt(&self, name: &[u8], digest: PasswordDigest, salt: [u8; 16]) -> Attempt {
        let mac = self.mac.clone().chain_update(digest.0).chain_update(salt);
        Attempt {
            key: mac.chain_update(name).finalize().into_bytes().into(),
            digest,
            salt,
            user: None,
        }
    }

    /// Queues the attempt, unless an equal one of this source waits.
    fn enqueue(
        &self,
        state: &mut State,
        source: Source,
        attempt: &Attempt,
    ) -> watch::Receiver<Progress> {
        let is_equal = |queued: &&Queued| queued.attempt.key == attempt.key;
        if let Some(equal) = state.queue.attempts(source).find(is_equal) {
            return equal.progress.subscribe();
        }
        let (progress, receiver) = watch::channel(Progress::Waiting);
        let (attempt, now) = (attempt.clone(), self.shared.clock.monotonic());
        state.queue.push(source, Queued { attempt, progress }, now);
        receiver
    }

    /// The slow hash of a queued attempt; `None` if it is a generated password.
    async fn wait(
        &self,
        mut progress: watch::Receiver<Progress>,
    ) -> Result<Option<[u8; 32]>, AccessRefusal> {
        self.job.notify();
        let done = progress.wait_for(|progress| *progress != Progress::Waiting);
        match *done.await.map_err(|_| AccessRefusal::Busy)? {
            Progress::Hashed(hash) => Ok(Some(hash)),
            Progress::Generated | Progress::Waiting => Ok(None),
        }
    }
}

impl Drop for Logins {
    fn drop(&mut self) {
        self.job.stop();
    }
}

impl Attempt {
    /// The credential if it is a generated password, or `slow_hash` is that of a chosen one.
    fn credential(&self, slow_hash: Option<[u8; 32]>) -> Option<Credential> {
        let quick_hash = self.digest.quick_hash(&self.salt);
        let user = self.user.as_ref()?;
        let number = number_of(user, PasswordKind::Generated, &quick_hash)
            .or_else(|| number_of(user, PasswordKind::Chosen, &slow_hash?))?;
        Some(credential(user, number))
    }
}

fn credential(user: &User, password: u32) -> Credential {
    match (user.id, password) {
        (UserId::DEFAULT, 0) => Credential::Anonymous,
        (user, password) => Credential::Password { user, password },
    }
}

/// The job: each step checks one attempt.
struct Hashing(Arc<Shared>);

impl Job for Hashing {
    fn step(&mut self) -> Step {
        let Shared {
            state: shared,
            clock,
            metrics,
        } = &*self.0;
        let mut state = lock(shared);
        let (source, attempt) = match state.queue.next(clock.monotonic()) {
            Turn::Check(source, queued) => (source, queued.attempt.clone()),
            Turn::Wait(end) => return Step::then(Next::At(end)),
            Turn::Idle => return Step::then(Next::Idle),
        };
        let key = attempt.key;
        let known = state.right.get(key).or_else(|| state.wrong.get(key));
        drop(state);
        let hash = attempt.credential(None).is_none().then(|| {
            known.unwrap_or_else(|| {
                metrics.count_hash();
                attempt.digest.slow_hash(&attempt.salt)
            })
        });
        let is_right = attempt.credential(hash).is_some();
        let is_wrong = !is_right && source != Source::Changes;
        let mut state = lock(shared);
        match hash {
            Some(hash) if is_right => state.right.insert(key, hash),
            Some(hash) if is_wrong => state.wrong.insert(key, hash),
            _ => {}
        }
        if is_right {
            state.own.insert((source, key), ());
        }
        let Queued { progress, .. } = state.queue.finish(source, is_wrong, clock.monotonic());
        let result = hash.map_or(Progress::Generated, Progress::Hashed);
        Step {
            next: Next::Again,
            completions: vec![Box::new(move || progress.send_modify(|own| *own = result))],
        }
    }
}
