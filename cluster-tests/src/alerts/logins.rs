//! Alert faults: wrong passwords, and an open cluster that other hosts can reach.

use std::io::{Read as _, Write as _};
use std::net::TcpStream;
use std::path::Path;

use anyhow::{Result, ensure};

use super::{HEALTHY_SAMPLES, INTERVAL, sample};
use crate::DevCluster;
use crate::sim::alerts::Sampled;

/// `admin:old`. An open cluster would ignore the login of a user that does not exist.
const WRONG_LOGIN: &[u8] =
    b"GET /metrics HTTP/1.1\r\nhost: kelp\r\nconnection: close\r\nauthorization: Basic YWRtaW46b2xk\r\n\r\n";

/// Samples in a minute.
const MINUTE: usize = 12;

/// A client tries an outdated login once a minute.
pub(super) fn wrong_passwords(program: &Path) -> Result<Sampled> {
    let folder = tempfile::tempdir()?;
    let cluster = DevCluster::start(program, &folder.path().join("cluster"))?;
    let mut sampled = Sampled::new(INTERVAL);
    sample(&cluster, &mut sampled, HEALTHY_SAMPLES)?;
    sampled.fault_after = sampled.count;
    for _ in 0..6 {
        let mut client = TcpStream::connect(&cluster.node(1)?.http)?;
        client.write_all(WRONG_LOGIN)?;
        let mut answer = String::new();
        client.read_to_string(&mut answer)?;
        ensure!(answer.starts_with("HTTP/1.1 401 "), "{answer}");
        sample(&cluster, &mut sampled, MINUTE)?;
    }
    cluster.stop()?;
    Ok(sampled.finished())
}

/// The nodes get a port on all addresses. It admits only certificates of this cluster's own CA.
pub(super) fn open_to_other_hosts(program: &Path) -> Result<Sampled> {
    let folder = tempfile::tempdir()?;
    let directory = folder.path().join("cluster");
    let cluster = DevCluster::start(program, &directory)?;
    let mut sampled = Sampled::new(INTERVAL);
    sample(&cluster, &mut sampled, HEALTHY_SAMPLES)?;
    sampled.fault_after = sampled.count;
    cluster.stop()?;
    let variables = [("KELP_RESP_CLUSTER", "0.0.0.0:0")];
    let cluster = DevCluster::start_with(program, &directory, &variables)?;
    sample(&cluster, &mut sampled, 2 * MINUTE)?;
    cluster.stop()?;
    let mut sampled = sampled.finished();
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
