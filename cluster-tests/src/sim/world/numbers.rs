//! Collects the statistics of a run.

use std::collections::BTreeMap;

use super::World;
use crate::sim::node::SimNode;
use crate::sim::report::Report;

impl World {
    /// The statistics of the run so far.
    pub fn report(&self) -> Report {
        let trace = self.cluster.trace();
        let counts = self.env.tally().counts();
        let faults = self.nemeses.iter();
        let named = self.cluster.network().counters().named();
        let mut counters: BTreeMap<String, u64> = named
            .into_iter()
            .map(|(name, count)| (format!("net {name}"), count))
            .collect();
        for node in self.cluster.nodes() {
            for (name, count) in node.disk().counters().named() {
                *counters.entry(format!("disk {name}")).or_default() += count;
            }
        }
        let starts = self.cluster.nodes().map(SimNode::starts).sum();
        counters.insert("processes started".to_owned(), starts);
        let knobs = &self.plan.knobs;
        counters.insert("runs with peers over tls".to_owned(), knobs.wire.into());
        let over_tls = knobs.client_tls.into();
        counters.insert("runs with clients over tls".to_owned(), over_tls);
        for (name, count) in self.keys.named() {
            counters.insert(format!("keys {name}"), count);
        }
        Report {
            seed: self.plan.seed,
            digest: trace.digest(),
            notes: trace.count(),
            virtual_ms: self.cluster.now().as_nanos() / 1_000_000,
            nodes: self.plan.knobs.nodes,
            operations: [
                counts.invoked,
                counts.acknowledged,
                counts.failed,
                counts.unknown,
            ],
            under_faults: self.under_faults,
            faults: faults
                .map(|nemesis| (nemesis.kind().name().to_owned(), nemesis.count()))
                .collect(),
            counters,
            facts: self.finder.facts.named(),
            workloads: self
                .workloads
                .iter()
                .map(|workload| (workload.name().to_owned(), 1))
                .collect(),
            history: self.env.history().to_jsonl(),
        }
    }
}
