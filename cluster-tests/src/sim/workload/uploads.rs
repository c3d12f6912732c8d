//! Long values, written faster than a slow cluster commits them, through each node in turn.
//!
//! Checked by the history checkers and by progress assertions. It has no reads, because they would
//! count as progress without using the disk.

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

const NAME: &str = "uploads";

/// Keys at a time.
const KEYS: usize = 64;

/// Bytes of a value, at least and at most.
const VALUE_BYTES: [u64; 2] = [4 << 10, 16 << 10];

/// How long clients wait: less than real ones, and longer than a slow cluster takes.
const PATIENCE: Duration = Duration::from_secs(3);

pub(super) struct Uploads {
    keys: KeyRing,
}

impl Uploads {
    pub(super) fn new() -> Self {
        Self {
            keys: KeyRing::new("uploads/", KEYS),
        }
    }
}

impl Workload for Uploads {
    fn name(&self) -> &'static str {
        NAME
    }

    fn clients(&self, frame: &Frame) -> Vec<BoxFuture<'static, ()>> {
        let frame = frame.fork(NAME);
        let mut crew = Crew::new(&frame);
        let nodes = frame.nodes().iter().cycle();
        nodes
            .take(frame.clients().into())
            .map(|node| {
                crew.at(*node)
                    .patient(PATIENCE)
                    .ask_about(self.keys.clone(), question)
                    .boxed()
            })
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
    let [low, high] = VALUE_BYTES;
    let length = usize::try_from(process.rng().within(low, high)).expect("values are short");
    let mut value = process.value().to_vec();
    value.resize(length, b'x');
    Operation::Write {
        key,
        value: value.into(),
    }
}
