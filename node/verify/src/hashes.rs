//! Compares the hashes that the replicas report for their log indexes.

use std::collections::BTreeMap;

use kelp_history::{Anomaly, Finding};

#[derive(Default)]
pub(crate) struct Hashes(BTreeMap<u64, BTreeMap<u16, String>>);

impl Hashes {
    /// Returns how many nodes have reported this hash at `index`, unless one has reported another.
    pub(crate) fn add(&mut self, node: u16, index: u64, hash: &str) -> Result<usize, Finding> {
        let at_index = self.0.entry(index).or_default();
        if let Some((other, _)) = at_index.iter().find(|(_, known)| *known != hash) {
            let reason = format!("n{other} and n{node} have different hashes at log index {index}");
            return Err(Finding::new(Anomaly::Divergence, reason));
        }
        at_index.insert(node, hash.to_owned());
        Ok(at_index.len())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn replicas_differ_if_they_report_two_hashes_for_one_index() {
        let mut hashes = Hashes::default();
        let reports = [
            (1, 7, "a"),
            (1, 7, "a"),
            (2, 6, "b"),
            (2, 7, "a"),
            (3, 7, "c"),
        ];
        let found = reports.map(|(node, index, hash)| {
            hashes.add(node, index, hash).map_err(|found| found.anomaly)
        });
        assert_eq!(
            found,
            [Ok(1), Ok(1), Ok(1), Ok(2), Err(Anomaly::Divergence)]
        );
    }
}
