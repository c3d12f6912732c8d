//! Linearizability of a few keys that all clients read and write. One extra client sends stale
//! reads to a single node, even while that node is partitioned.
//!
//! Only the general history checkers apply.

use bytes::Bytes;
use futures_util::FutureExt;
use futures_util::future::BoxFuture;

use super::crew::Crew;
use super::finale;
use super::frame::Frame;
use super::keys::KeyRing;
use super::process::Process;
use super::{Violation, Workload};
use crate::history::{Condition, Operation};

const NAME: &str = "register";

/// Keys in use at a time; few, so that clients contend.
const KEYS: usize = 4;

/// Maximum ages for stale reads.
const STALE_MILLIS: [u64; 4] = [0, 20, 300, 3_000];

pub(super) struct Register {
    keys: KeyRing,
}

impl Register {
    pub(super) fn new() -> Self {
        Self {
            keys: KeyRing::new("register/", KEYS),
        }
    }
}

impl Workload for Register {
    fn name(&self) -> &'static str {
        NAME
    }

    fn clients(&self, frame: &Frame) -> Vec<BoxFuture<'static, ()>> {
        let frame = frame.fork(NAME);
        let mut crew = Crew::new(&frame);
        let mut clients: Vec<_> = (0..frame.clients())
            .map(|_| crew.any().ask_about(self.keys.clone(), question).boxed())
            .collect();
        let node = *frame.rng().pick(frame.nodes());
        clients.push(crew.at(node).ask_about(self.keys.clone(), glance).boxed());
        clients
    }

    fn last_reads(&self, frame: &Frame) -> BoxFuture<'static, Result<(), Violation>> {
        finale::read_all(NAME, frame, self.keys.all())
    }

    fn check(&self, frame: &Frame) -> Result<(), Violation> {
        frame.judge(NAME, |_| Ok(()))
    }
}

fn question(process: &mut Process, key: Bytes) -> Operation {
    match process.rng().below(100) {
        0..30 => return Operation::Read { key },
        30..40 => return glance(process, key),
        40..55 => return Operation::Delete { key },
        55..75 => {
            let exists = process.rng().chance(500);
            let swap = Operation::CompareAndSwap {
                key: key.clone(),
                condition: if exists {
                    Condition::Exists
                } else {
                    Condition::Absent
                },
                value: Some(process.value()),
            };
            if process.can(&swap) {
                return swap;
            }
        }
        _ => {}
    }
    Operation::Write {
        value: process.value(),
        key,
    }
}

/// A stale read if the client supports it, else a normal read.
fn glance(process: &mut Process, key: Bytes) -> Operation {
    let stale = Operation::StaleRead {
        key: key.clone(),
        age_millis: *process.rng().pick(&STALE_MILLIS),
    };
    if process.can(&stale) {
        return stale;
    }
    Operation::Read { key }
}
