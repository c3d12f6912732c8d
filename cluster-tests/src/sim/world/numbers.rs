//! Collects the statistics of a run.

use std::collections::BTreeMap;

use kelp_server::node::RespOutage;
use serde::Serialize;

use super::World;
use crate::sim::node::SimNode;
use crate::sim::report::Report;

impl World {
    /// The statistics of the run so far.
    pub(crate) fn report(&self) -> Report {
        let trace = self.cluster.trace();
        let counts = self.env.tally().counts();
        let faults = self.nemeses.iter();
        let mut counters = BTreeMap::new();
        add_counts(&mut counters, "net", self.cluster.network().counters());
        for node in self.cluster.nodes() {
            add_counts(&mut counters, "disk", node.disk().counters());
        }
        let starts = self.cluster.nodes().map(SimNode::starts).sum();
        counters.insert("processes started".to_owned(), starts);
        let knobs = &self.plan.knobs;
        counters.insert("runs with peers over tls".to_owned(), knobs.wire.into());
        let over_tls = knobs.client_tls.into();
        counters.insert("runs with clients over tls".to_owned(), over_tls);
        let reconnects = (knobs.resp_outage == RespOutage::Reconnect).into();
        counters.insert("runs with resp_outage reconnect".to_owned(), reconnects);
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

/// Adds each field of `counts` to the row of its name.
fn add_counts(rows: &mut BTreeMap<String, u64>, part: &str, counts: impl Serialize) {
    let fields = serde_json::to_value(counts).and_then(serde_json::from_value);
    let fields: BTreeMap<String, u64> = fields.expect("each field is a count");
    for (field, count) in fields {
        let name = format!("{part} {}", field.replace('_', " "));
        *rows.entry(name).or_default() += count;
    }
}
