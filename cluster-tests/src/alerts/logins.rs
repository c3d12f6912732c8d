//! Alert faults: wrong passwords, and an open cluster that other hosts can reach.

use std::path::Path;

use anyhow::{Result, ensure};
use kelp_test_kit::http;

use super::Recording;
use crate::sim::alerts::Sampled;

/// `admin:old`. An open cluster would ignore the login of a user that does not exist.
const WRONG_LOGIN: (&str, &str) = ("authorization", "Basic YWRtaW46b2xk");

/// Samples in a minute.
const MINUTE: usize = 12;

/// A client tries an outdated login once a minute.
pub(super) fn wrong_passwords(program: &Path) -> Result<Sampled> {
    let mut recording = Recording::healthy(program, &[])?;
    for _ in 0..6 {
        let address = recording.cluster.node(1)?.http;
        let page = http::get_blocking(&address, "/metrics", &[WRONG_LOGIN])?;
        ensure!(page.status == 401, "{page:?}");
        recording.sample(MINUTE)?;
    }
    recording.finish(0)
}

/// The nodes get a port on all addresses. It admits only certificates of this cluster's own CA.
pub(super) fn open_to_other_hosts(program: &Path) -> Result<Sampled> {
    let variables = [("KELP_RESP_CLUSTER", "0.0.0.0:0")];
    let recording = Recording::healthy(program, &[])?.restart(&variables)?;
    let mut sampled = recording.finish(2 * MINUTE)?;
    // The alert leaves new nodes an hour. All samples get it, also those before the fault.
    for (series, values) in &mut sampled.series {
        if series.starts_with("kelp_node_uptime_seconds{") {
            values
                .iter_mut()
                .flatten()
                .for_each(|uptime| *uptime += 3_600.0);
        }
    }
    Ok(sampled)
}
