//! Periodically compares this replica with the voters.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use futures_util::future::join_all;
use kelp_raft::{PeerBus, PeerClass};
use kelp_seams::mutant;
use kelp_state::{LogIndex, NodeId};
use kelp_storage::{Damage, DamageKind, Database};

use super::message::{self, Subject};
use super::verdict::{Verdict, classify};
use crate::replica::Replica;
use crate::replica::envelope::MessageError;

/// Bounds how long a diverged node serves wrong data. Idle clusters compare nothing.
const INTERVAL: Duration = Duration::from_secs(1);

/// Reply timeout, including the voter's wait for the index.
const ANSWER_TIME_MAX: Duration = Duration::from_secs(1);

/// Comparison counters for the metrics.
#[derive(Debug, Default)]
pub(crate) struct Comparison {
    differing: AtomicU64,
    agreed: AtomicU64,
}

/// A snapshot of the comparison counters.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Compared {
    /// Voters whose hash differed in the last comparison.
    pub(crate) differing: u64,
    /// Comparisons in which a majority had the same as this node.
    pub(crate) agreed: u64,
}

impl Comparison {
    pub(crate) fn counts(&self) -> Compared {
        Compared {
            differing: self.differing.load(Ordering::Relaxed),
            agreed: self.agreed.load(Ordering::Relaxed),
        }
    }
}

pub(crate) struct CompareParts {
    pub(crate) node: NodeId,
    pub(crate) replica: Arc<Replica>,
    pub(crate) bus: Arc<dyn PeerBus>,
    pub(crate) database: Database,
    pub(crate) comparison: Arc<Comparison>,
}

/// Runs until the node stops. Quarantines the database if a majority has a different hash.
pub(crate) async fn compare(parts: CompareParts) {
    // The newest index with an agreed chain hash, and the agreed ranges.
    let mut chain_agreed: Option<LogIndex> = None;
    let mut ranges_agreed = BTreeSet::new();
    loop {
        parts.replica.raft.ticks().next(INTERVAL).await;
        let mut differing = 0;
        if let Some((index, hash)) = parts.replica.raft.chain_hash()
            && chain_agreed < Some(index)
        {
            let outcome = compare_hash(&parts, Subject::Chain, index, hash.get()).await;
            differing = outcome.differing;
            if outcome.verdict == Verdict::Agreed {
                chain_agreed = Some(index);
            }
        }
        let ranges: Vec<_> = {
            let hashes = parts.replica.raft.range_hashes();
            let hashes = hashes.borrow();
            let ranges = hashes.iter().map(|range| (range.index, range.hash));
            ranges.collect()
        };
        ranges_agreed.retain(|agreed| ranges.iter().any(|(index, _)| index == agreed));
        for (index, hash) in ranges {
            if ranges_agreed.contains(&index) {
                continue;
            }
            let outcome = compare_hash(&parts, Subject::Range, index, hash).await;
            differing = differing.max(outcome.differing);
            if outcome.verdict == Verdict::Agreed {
                ranges_agreed.insert(index);
            }
        }
        let comparison = &parts.comparison;
        comparison.differing.store(differing, Ordering::Relaxed);
    }
}

/// The result of one comparison.
struct Outcome {
    verdict: Verdict,
    /// Voters with another hash.
    differing: u64,
}

/// Compares one hash with all other voters.
async fn compare_hash(
    parts: &CompareParts,
    subject: Subject,
    index: LogIndex,
    own: u128,
) -> Outcome {
    let members = parts.replica.raft.status().members;
    let voters = members.iter().filter(|(_, member)| member.voter);
    let mut voters: BTreeSet<NodeId> = voters.map(|(node, _)| *node).collect();
    let is_voter = voters.remove(&parts.node);
    let queries = voters
        .iter()
        .map(|node| hash_of(parts, *node, subject, index));
    let answers = join_all(queries).await;
    let verdict = classify(own, is_voter, &answers);
    let answers = voters.iter().zip(&answers);
    let differing = answers.filter(|(_, answer)| answer.is_some_and(|hash| hash != own));
    let differing: Vec<&NodeId> = differing.map(|(node, _)| node).collect();
    if !differing.is_empty() {
        tracing::error!(%index, ?subject, ?differing, ?verdict, "replicas differ");
    }
    match verdict {
        Verdict::Agreed => {
            parts.comparison.agreed.fetch_add(1, Ordering::Relaxed);
        }
        Verdict::Minority if mutant!("trust_own_state") => {}
        Verdict::Minority => parts.database.quarantine(&difference(subject, index)),
        Verdict::Open | Verdict::Split => {}
    }
    Outcome {
        verdict,
        differing: u64::try_from(differing.len()).unwrap_or(u64::MAX),
    }
}

/// The hash of another replica, if it replies with one.
async fn hash_of(
    parts: &CompareParts,
    node: NodeId,
    subject: Subject,
    index: LogIndex,
) -> Option<u128> {
    let request = message::encode_request(parts.replica.group, subject, index);
    let answer = parts
        .bus
        .call(node, PeerClass::Control, request, ANSWER_TIME_MAX);
    match message::decode_reply(answer.await.ok()?) {
        Ok(hash) => hash,
        Err(MessageError::Refused) => None,
        Err(error) => {
            tracing::warn!(peer = %node, %error, "malformed hash reply");
            None
        }
    }
}

fn difference(subject: Subject, index: LogIndex) -> Damage {
    let (what, fault) = match subject {
        Subject::Chain => (
            "history",
            "a majority of the voters has executed other entries, or answered them otherwise",
        ),
        Subject::Range => (
            "state",
            "a majority of the voters holds other keys or values",
        ),
    };
    Damage {
        kind: DamageKind::Diverged,
        path: PathBuf::from(what),
        offset: index.get(),
        fault: fault.to_owned(),
    }
}
