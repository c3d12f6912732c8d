//! Counters of logins and refused requests, and whether the cluster is open.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use super::metrics;
use super::samples::{Samples, flag, number};

/// The port of a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum PortKind {
    Client,
    Redis,
    Http,
}

impl PortKind {
    const ALL: [Self; 3] = [Self::Client, Self::Redis, Self::Http];

    pub(crate) fn label(self) -> &'static str {
        ["client", "redis", "http"][self as usize]
    }
}

/// A built-in user that admits clients which no record names.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum OpenUser {
    Default,
    Legacy,
}

impl OpenUser {
    pub(crate) const ALL: [Self; 2] = [Self::Default, Self::Legacy];

    pub(crate) fn name(self) -> &'static str {
        ["default", "legacy"][self as usize]
    }
}

macro_rules! outcomes {
    ($($outcome:ident = $method:literal $result:literal;)*) => {
        /// The method and the result of a login.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
        pub(crate) enum LoginOutcome {
            $($outcome,)*
        }

        const OUTCOMES: &[(&str, &str)] = &[$(($method, $result)),*];
    };
}

outcomes! {
    Password = "password" "ok";
    WrongPassword = "password" "wrong_password";
    UnknownUser = "password" "unknown_user";
    UserOff = "password" "user_off";
    Busy = "password" "busy";
    PasswordUnconfirmed = "password" "unconfirmed";
    Certificate = "certificate" "ok";
    CertificateWithoutUser = "certificate" "no_user";
    CertificateUnconfirmed = "certificate" "unconfirmed";
    Anonymous = "anonymous" "ok";
    NoCredential = "anonymous" "no_credential";
}

impl LoginOutcome {
    /// The labels `method` and `result`.
    pub(crate) fn labels(self) -> (&'static str, &'static str) {
        OUTCOMES[self as usize]
    }
}

/// The metrics of access control.
#[derive(Debug, Default)]
pub(crate) struct AccessMetrics {
    logins: [[AtomicU64; OUTCOMES.len()]; PortKind::ALL.len()],
    denied: [AtomicU64; PortKind::ALL.len()],
    hashes: AtomicU64,
    open: [AtomicBool; OpenUser::ALL.len()],
    exposed: [AtomicBool; OpenUser::ALL.len()],
}

impl AccessMetrics {
    pub(crate) fn count_login(&self, port: PortKind, outcome: LoginOutcome) {
        self.logins[port as usize][outcome as usize].fetch_add(1, Ordering::Relaxed);
    }

    pub(crate) fn count_denied(&self, port: PortKind) {
        self.denied[port as usize].fetch_add(1, Ordering::Relaxed);
    }

    pub(crate) fn count_hash(&self) {
        self.hashes.fetch_add(1, Ordering::Relaxed);
    }

    pub(crate) fn hash_count(&self) -> u64 {
        self.hashes.load(Ordering::Relaxed)
    }

    /// Sets whether the user admits clients, and whether those of other hosts would get it.
    pub(crate) fn set_open(&self, user: OpenUser, is_open: bool, is_reachable: bool) {
        self.open[user as usize].store(is_open, Ordering::Relaxed);
        self.exposed[user as usize].store(is_open && is_reachable, Ordering::Relaxed);
    }

    pub(super) fn samples(&self) -> [Samples; 5] {
        let total = |counter: &AtomicU64| number(counter.load(Ordering::Relaxed));
        let mut logins = Samples::new(metrics::LOGINS);
        let mut denied = Samples::new(metrics::ACCESS_DENIED);
        for port in PortKind::ALL {
            for ((method, result), counter) in OUTCOMES.iter().zip(&self.logins[port as usize]) {
                logins.add(&[port.label(), method, result], total(counter));
            }
            denied.add(&[port.label()], total(&self.denied[port as usize]));
        }
        let by_user = |family, flags: &[AtomicBool]| {
            let mut samples = Samples::new(family);
            for (user, is_set) in OpenUser::ALL.iter().zip(flags) {
                samples.add(&[user.name()], flag(is_set.load(Ordering::Relaxed)));
            }
            samples
        };
        [
            logins,
            denied,
            Samples::single(metrics::PASSWORD_HASHES, number(self.hash_count())),
            by_user(metrics::ACCESS_OPEN, &self.open),
            by_user(metrics::ACCESS_EXPOSED, &self.exposed),
        ]
    }
}
