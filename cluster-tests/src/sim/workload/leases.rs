//! Keys with short TTLs, some of which are changed or removed.
//!
//! The history checkers derive expiry from the log's timestamps, which an invariant checks.

use std::time::Duration;

use bytes::Bytes;
use futures_util::FutureExt;
use futures_util::future::BoxFuture;

use super::crew::Crew;
use super::finale;
use super::frame::Frame;
use super::keys::KeyRing;
use super::process::Process;
use super::{Violation, Workload};
use crate::history::Operation;

const NAME: &str = "leases";

/// Keys at a time.
const KEYS: usize = 4;

/// The range of TTLs.
pub(crate) const LIFETIME: [Duration; 2] = [Duration::from_millis(20), Duration::from_secs(3)];

pub(super) struct Leases {
    keys: KeyRing,
}

impl Leases {
    pub(super) fn new() -> Self {
        Self {
            keys: KeyRing::new("leases/", KEYS),
        }
    }
}

impl Workload for Leases {
    fn name(&self) -> &'static str {
        NAME
    }

    fn clients(&self, frame: &Frame) -> Vec<BoxFuture<'static, ()>> {
        let frame = frame.fork(NAME);
        let mut crew = Crew::new(&frame);
        (0..frame.clients())
            .map(|_| crew.kelp().ask_about(self.keys.clone(), question).boxed())
            .collect()
    }

    fn last_reads(&self, frame: &Frame) -> BoxFuture<'static, Result<(), Violation>> {
        finale::read_all(NAME, frame, self.keys.all())
    }

    fn check(&self, frame: &Frame) -> Result<(), Violation> {
        frame.judge(NAME, |_| Ok(()))
    }
}

fn question(process: &mut Process, key: Bytes) -> Operation {
    let [shortest, longest] = LIFETIME;
    let lifetime = process.rng().duration(shortest, longest);
    let millis = u64::try_from(lifetime.as_millis()).unwrap_or(1);
    match process.rng().below(100) {
        0..45 => Operation::Read { key },
        45..70 => Operation::Lease {
            value: process.value(),
            key,
            millis,
        },
        70..80 => {
            let millis = process.rng().chance(700).then_some(millis);
            Operation::Expire { key, millis }
        }
        80..90 => Operation::Delete { key },
        _ => Operation::Write {
            value: process.value(),
            key,
        },
    }
}
