//! Asks the voters to confirm this leader, with as few messages as a majority needs.
//!
//! A round first asks only the voters that formed the last majority. If these are late, it asks all.
//! The choice affects only speed: every answer that counts was asked for in the same round.

use std::collections::BTreeSet;
use std::future::poll_fn;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use kelp_state::NodeId;
use tokio::time::Instant;

use crate::base::codec::Codec;
use crate::base::lock::Lock;
use crate::base::timer::Timer;
use crate::base::type_config::Vote;
use crate::reads::confirmation::{Answer, Tally, Verdict};
use crate::rpc::bus::PeerClass;
use crate::rpc::links::Links;
use crate::rpc::message::{self, ConfirmReply, ConfirmRequest, RaftKind};

/// The least time that the quickest voters get alone. A timer cannot be much more exact.
const HEAD_START_MIN: Duration = Duration::from_millis(2);

/// One round in so many asks all voters, so that a near voter that was late once is chosen again.
const ROUNDS_PER_RACE: u64 = 64;

/// The voters of a leader, as its rounds see them.
pub(super) struct Voters {
    links: Arc<Links>,
    last: Lock<LastRound>,
}

#[derive(Default)]
struct LastRound {
    number: u64,
    /// The voters that have confirmed; empty if the round has failed.
    majority: BTreeSet<NodeId>,
    took: Duration,
    timer: Timer,
}

impl Voters {
    pub(super) fn new(links: Arc<Links>) -> Self {
        let last = Lock::default();
        Self { links, last }
    }

    /// Completes `tally` for the leader of `vote`, within one election timeout.
    pub(super) async fn confirm(&self, mut tally: Tally<'_>, vote: Vote) -> Verdict {
        let begun = Instant::now();
        let (round, mut first, took, mut timer) = {
            let mut last = self.last.lock();
            last.number += 1;
            let timer = std::mem::take(&mut last.timer);
            (
                last.number,
                std::mem::take(&mut last.majority),
                last.took,
                timer,
            )
        };
        first.retain(|voter| tally.is_silent(*voter) && !round.is_multiple_of(ROUNDS_PER_RACE));
        let timing = self.links.timing;
        let ask = |voter| self.ask(voter, ConfirmRequest { round, vote });
        let mut answers: FuturesUnordered<_> = first.into_iter().map(ask).collect();
        let head_start = (took * 2).max(HEAD_START_MIN).min(timing.heartbeat);
        collect(&mut answers, &mut tally, &mut timer, begun + head_start).await;

        // Silent voters are asked after each heartbeat interval, since connections may have broken.
        let until = begun + timing.election_max;
        while tally.verdict() == Verdict::Open && Instant::now() < until {
            answers.extend(tally.silent().into_iter().map(ask));
            let again = until.min(Instant::now() + timing.heartbeat);
            collect(&mut answers, &mut tally, &mut timer, again).await;
            if tally.verdict() == Verdict::Open {
                tokio::time::sleep_until(again).await;
            }
        }
        let verdict = tally.verdict();
        if verdict == Verdict::Leads {
            let mut last = self.last.lock();
            last.majority = tally.into_confirming();
            last.took = begun.elapsed();
            last.timer = timer;
        }
        verdict
    }

    /// Asks one voter; no answer if it cannot be reached.
    fn ask(
        &self,
        voter: NodeId,
        request: ConfirmRequest,
    ) -> impl Future<Output = Option<(NodeId, Answer)>> + use<> {
        let (kind, deadline) = (RaftKind::Confirm, self.links.timing.election_max);
        let bytes = message::encode_request(kind, self.links.group, &request);
        let call = self
            .links
            .call(voter, PeerClass::Control, kind, bytes, deadline);
        async move {
            let reply = ConfirmReply::decode(call.await.ok()?)
                .inspect_err(|error| {
                    tracing::warn!(peer = %voter, %error, "malformed confirmation reply");
                })
                .ok()?;
            (reply.round == request.round).then(|| (voter, Answer::of(reply.confirms)))
        }
    }
}

/// Enters answers into `tally` until it has a verdict, all calls have ended, or it is `until`.
async fn collect(
    answers: &mut FuturesUnordered<impl Future<Output = Option<(NodeId, Answer)>>>,
    tally: &mut Tally<'_>,
    timer: &mut Timer,
    until: Instant,
) {
    let collected = poll_fn(|context| {
        while tally.verdict() == Verdict::Open {
            match answers.poll_next_unpin(context) {
                Poll::Ready(Some(Some((voter, answer)))) => tally.note(voter, answer),
                Poll::Ready(Some(None)) => {}
                Poll::Ready(None) => break,
                Poll::Pending => return timer.poll_until(until, context),
            }
        }
        Poll::Ready(())
    });
    collected.await;
}
