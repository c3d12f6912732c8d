//! Whether nodes that applied the same entries hold the same records, on their disks too.
//!
//! The chain hash only covers results at apply time. Later engine bugs, such as a tombstone dropped
//! too early, show only in the stored records.

use bytes::Bytes;
use kelp_redis::layout::ELEMENT;
use kelp_redis::{Direction, Row};
use kelp_state::{NodeId, Record, ScanRange, StateError, StateView};

use super::cluster::Cluster;

/// One item of a state.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Held {
    /// A record with its database and its key.
    Record(u8, Bytes, Record),
    /// A row of the engine from the elements of collections on; scripts are among them.
    Row(Row),
}

/// Compares all records of those `nodes` whose disks were not damaged and that serve.
///
/// # Errors
/// The first difference, or a read error.
pub(super) fn compare(cluster: &Cluster, nodes: &[NodeId]) -> Result<(), String> {
    let mut first: Option<(NodeId, Vec<Held>)> = None;
    for node in nodes.iter().map(|id| cluster.node(*id)) {
        if cluster.is_damaged(node.id()) {
            continue;
        }
        let Some(held) = node.observe(|inside| records(&inside.raft.state().view())) else {
            continue;
        };
        let held = held.map_err(|error| format!("node {} cannot read: {error}", node.id()))?;
        match &first {
            None => first = Some((node.id(), held)),
            Some((other, expected)) => {
                if let Some(difference) = difference(expected, &held) {
                    let node = node.id();
                    return Err(format!("nodes {other} and {node} differ: {difference}"));
                }
            }
        }
    }
    Ok(())
}

pub(super) fn records(view: &StateView) -> Result<Vec<Held>, StateError> {
    let databases = u8::MIN..=u8::MAX;
    let scans = databases.flat_map(|database| {
        // Segments are compared as rows.
        let records = view
            .scan(ScanRange::all(database))
            .with_collections()
            .keys_only();
        records.map(move |read| read.map(|(key, record)| Held::Record(database, key, record)))
    });
    let span = Bytes::from_static(&[ELEMENT])..Bytes::from_static(&[u8::MAX]);
    let rows: Vec<Row> = view
        .redis(0)?
        .read(|store| store.scan(span, Direction::Forward).collect())?;
    scans
        .chain(rows.into_iter().map(Held::Row).map(Ok))
        .collect()
}

/// The first place where two sorted lists differ.
pub(super) fn difference(expected: &[Held], found: &[Held]) -> Option<String> {
    let count = expected.len().max(found.len());
    let mut places = 0..count;
    let place = places.find(|place| expected.get(*place) != found.get(*place))?;
    let (expected, found) = (expected.get(place), found.get(place));
    Some(format!("{expected:?} here, {found:?} there"))
}

#[cfg(test)]
mod tests;
