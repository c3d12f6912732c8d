//! The import of `kelp undo`: each key of an export appears at once, and only if it is absent.
//!
//! ```text
//! export of a restored state --> records --> pipeline --> sink --> cluster
//!                                   +---------> tally <-----+
//! ```
//!
//! The cluster checks the absence within the write. So a concurrent writer either comes first and
//! keeps its key, or changes the complete old value (docs/adr/0102).

mod long_string;
mod records;
mod sink;
mod tally;

use std::io::Read;
use std::sync::Arc;

use bytes::Bytes;
use kelp_client::Client;
use kelp_command::interruption::BlockingPool;
use kelp_command::progress::{Measure, Progress};
use kelp_command::words::counted;
use kelp_command::{Exit, Failure, block_on};
use kelp_redis::Reply;
use kelp_seams::{Clock, SystemClock};
use tokio::sync::mpsc;

use super::BATCHES_AHEAD;
use super::pipeline::{Outcome, Pipeline, Stop};
use crate::redis_call::call;
use records::Records;
use sink::Copier;
pub(crate) use tally::Action;
pub use tally::{Counts, Summary, Tally};

/// What happens to the keys.
#[derive(Clone, Copy, Debug)]
pub struct UndoOptions {
    /// Whether a key that exists is replaced.
    pub overwrites: bool,
    /// Whether the keys are only counted.
    pub is_dry_run: bool,
}

/// The running cluster.
#[derive(Clone)]
pub struct UndoClients {
    /// Asks whether keys exist. Its reads do not wait behind the writes.
    pub reader: Client,
    /// It has a session, because a repeated write would find its own key.
    pub writer: Client,
}

/// Copies the keys of `export`, a file of the dialect `records`, and notes each in `tally`.
pub fn run(
    export: Box<dyn Read + Send>,
    clients: UndoClients,
    options: UndoOptions,
    tally: &Arc<Tally>,
) -> Result<(), Failure> {
    block_on(async {
        let (sender, batches) = mpsc::channel(BATCHES_AHEAD);
        let clock_lead_ms = clock_lead_ms(&clients.reader).await;
        let records = Records::new(sender, options, Arc::clone(tally), clock_lead_ms);
        let sink = Copier::new(clients, options, Arc::clone(tally));
        let progress = Progress::start("copying", Measure::Bytes(None));
        let show = |done: Outcome| progress.show(done.offset, || counted(done.records, "key"));
        let (mut pipeline, pool) = (Pipeline::new(&sink, 0, &show), BlockingPool::default());
        // Each of the two ends when the other drops its end of the channel.
        let (stop, read) = tokio::join!(
            pipeline.run(batches),
            pool.run(move || records.read(export))
        );
        match stop {
            Stop::End => read.flatten().map_err(refusal),
            Stop::Refused { error, .. } => Err(refusal(Failure::from(&error))),
            Stop::Interrupted(_) | Stop::Input(_) | Stop::Doubtful { .. } => {
                unreachable!("neither the records nor the sink stop in this way")
            }
        }
    })
}

/// Neither the data nor its commands are the operator's input.
fn refusal(failure: Failure) -> Failure {
    match failure.exit {
        Exit::Usage => Failure::refused(failure.message),
        _ => failure,
    }
}

/// How far the cluster's clock is ahead of this host's; 0 if the user may not ask for it.
async fn clock_lead_ms(client: &Client) -> i64 {
    let reply = call(client, 0, &[vec![Bytes::from("TIME")]]).await.ok();
    let number = |reply: &Reply| reply.as_str()?.parse::<u64>().ok();
    let time_ms = reply.as_ref().and_then(Reply::items).and_then(|time| {
        let (seconds, micros) = (number(time.first()?)?, number(time.get(1)?)?);
        seconds.checked_mul(1_000)?.checked_add(micros / 1_000)
    });
    let lead = time_ms.and_then(|time| time.checked_signed_diff(SystemClock::new().wall().get()));
    lead.unwrap_or(0)
}
