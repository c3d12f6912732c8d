//! Faults in the certificate files of a running node.

use std::fs;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context as _, Result};
use kelp_admin::certs::{Authority, Bundle, LEAF_LIFETIME, NodeRequest};
use kelp_seams::{Clock as _, ManualClock, OsRng, SystemClock, WallMillis};
use kelp_state::{ClusterId, NodeId};
use kelp_test_kit::{Metrics, Signal, poll};

use super::{DAY, REACTION_TIME_MAX, Recording};
use crate::sim::alerts::Sampled;

/// The directory of `client_certs`.
const OUTSIDE: &str = "outside";

/// A second CA with ten days left in the `ca.crt` of node 1.
pub(super) fn expiring_ca(program: &Path) -> Result<Sampled> {
    change_files(program, "ok", |certs, _| {
        let first = Authority::open(certs)?;
        let (clock, rng) = (clock_of_issue(10 * DAY)?, OsRng::open()?);
        let second = Authority::generate_for(first.cluster(), LEAF_LIFETIME, &clock, &rng)?;
        let both = [first.certificate_pem(), second.certificate_pem()].concat();
        Ok(fs::write(certs.join("n1/ca.crt"), both)?)
    })
}

/// Replaces the two-year certificate of a running node by one of which only `days` are left. A
/// start of `kelp dev` would renew it.
pub(super) fn expiring_node(program: &Path, days: u32) -> Result<Sampled> {
    change_files(program, "ok", |certs, _| {
        Ok(issue(&Authority::open(certs)?, days * DAY)?.replace(&certs.join("n1"))?)
    })
}

/// A certificate with ten days left for the client ports.
pub(super) fn expiring_ports(program: &Path) -> Result<Sampled> {
    change_files(program, "ok", |_, outside| {
        fs::remove_dir_all(outside)?;
        write_outside(outside, 10 * DAY)
    })
}

pub(super) fn damaged_files(program: &Path) -> Result<Sampled> {
    change_files(program, "failed", |certs, _| {
        Ok(fs::write(certs.join("n1/node.crt"), "no certificate")?)
    })
}

/// Samples before and after `change`, which gets the cluster's and the outside certificates. Node 1
/// must count a reload with this `result`.
fn change_files(
    program: &Path,
    result: &str,
    change: impl FnOnce(&Path, &Path) -> Result<()>,
) -> Result<Sampled> {
    let folder = tempfile::tempdir()?;
    let outside = folder.path().join(OUTSIDE);
    write_outside(&outside, LEAF_LIFETIME)?;
    let variables = [(
        "KELP_CLIENT_CERTS",
        outside.to_str().context("a strange path")?,
    )];
    let recording = Recording::healthy(program, &variables)?;
    change(&recording.cluster.directory().join("certs"), &outside)?;
    let node = recording.cluster.node(1)?;
    node.signal(Signal::HUP)?;
    let reloads = format!("kelp_node_tls_reloads_total{{result=\"{result}\"}}");
    poll("node 1 reads its files", REACTION_TIME_MAX, || {
        Ok(Metrics::scrape_blocking(&node.http)?.count(&reloads) > Some(0))
    })?;
    recording.finish(30)
}

/// Writes a server certificate of another CA, without `ca.crt`, as ACME clients do.
fn write_outside(directory: &Path, left: Duration) -> Result<()> {
    let (clock, rng) = (SystemClock::new(), OsRng::open()?);
    let authority = Authority::generate(ClusterId::new([9; 16]), &clock, &rng)?;
    issue(&authority, left)?.write(directory)?;
    Ok(fs::remove_file(directory.join("ca.crt"))?)
}

fn issue(authority: &Authority, left: Duration) -> Result<Bundle> {
    let request = NodeRequest::local(NodeId::new(1));
    Ok(authority.issue_node(&request, &clock_of_issue(left)?, &OsRng::open()?)?)
}

/// The time at which a certificate of the usual lifetime was issued that has `left` now.
fn clock_of_issue(left: Duration) -> Result<ManualClock> {
    let age = u64::try_from(LEAF_LIFETIME.saturating_sub(left).as_millis())?;
    let clock = ManualClock::new();
    clock.set_wall(WallMillis::new(SystemClock::new().wall().get() - age));
    Ok(clock)
}
