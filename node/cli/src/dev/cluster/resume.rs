//! Resumes a cluster on its old ports, because its members know each other by address. Only the
//! Redis ports can change. The directory may have been renamed or copied.

use kelp_command::words::counted;
use kelp_command::{Exit, Failure, files};
use kelp_seams::SystemClock;
use kelp_server::process::{origin, removal};

use super::directory::mismatch;
use super::{DevOptions, RESP_PORT, certificates, io_failure, ports_of, rng};
use crate::dev::cluster_file::ClusterFile;
use crate::dev::layout::Layout;
use crate::dev::ports::{self, NodePorts, PortError};

pub(super) fn resume(
    layout: &Layout,
    mut cluster: ClusterFile,
    options: &DevOptions,
) -> Result<ClusterFile, Failure> {
    for node in &mut cluster.nodes {
        (node.data_dir, node.log) = (layout.data(node.id), layout.log(node.id));
        node.pid = None;
        // The nodes were copied together, so none is older than another.
        origin::forget(&node.data_dir).map_err(|error| io_failure(&node.data_dir, &error))?;
    }
    cluster
        .nodes
        .retain(|node| !removal::is_removed(&node.data_dir));
    // The command that has made the cluster still fits it after nodes were added or removed.
    let (count, first_count) = (cluster.nodes.len(), first_count(layout)?);
    let wanted = options.nodes.map(usize::from);
    if wanted.is_some_and(|wanted| wanted != count && wanted != first_count) {
        let size = format!("of {}", counted(count, "node"));
        return Err(mismatch(layout.root(), &size));
    }
    resume_ports(layout, &mut cluster, options)?;
    certificates::renew(layout, &cluster, &SystemClock::new(), &rng()?)
        .map_err(|error| Failure::caused(Exit::Refused, &error))?;
    Ok(cluster)
}

/// The number of nodes with which the cluster was made.
fn first_count(layout: &Layout) -> Result<usize, Failure> {
    let ids = layout.folder_ids();
    let ids = ids.map_err(|error| io_failure(layout.root(), &error))?;
    let is_first = |id: &u16| !files::exists(&layout.description(*id));
    Ok(ids.into_iter().filter(is_first).max().unwrap_or(0).into())
}

fn resume_ports(
    layout: &Layout,
    cluster: &mut ClusterFile,
    options: &DevOptions,
) -> Result<(), Failure> {
    let all: Option<Vec<_>> = cluster.nodes.iter().map(ports_of).collect();
    let mut all = all.filter(|all| !all.is_empty()).ok_or_else(|| {
        Failure::usage("cluster.json does not name ports of this machine: choose another --dir")
    })?;
    let (id, first) = (cluster.nodes[0].id, all[0]);
    let wanted = options.base_port.filter(|base| *base != 0);
    if wanted.is_some_and(|base| ports::base(id, first.client) != Some(base)) {
        return Err(mismatch(layout.root(), "on other ports"));
    }
    let fixed = all.iter().map(|own| NodePorts { resp: None, ..*own });
    ports::check_free(&fixed.collect::<Vec<_>>()).map_err(|error| match error {
        PortError::Taken(port) => Failure::unavailable(format!(
            "port {port} is taken, and the cluster in {} cannot move: stop what uses the port, \
             or start a new cluster with --fresh or another --dir",
            layout.root().display()
        )),
        other => other.into(),
    })?;
    let has_resp = all.iter().all(|own| own.resp.is_some());
    let keeps_resp = match options.resp_port {
        None => true,
        Some(0) => ports::check_free(&all).is_ok(),
        Some(base) => first.resp == base.checked_add(id.saturating_sub(1)),
    };
    if !(has_resp && keeps_resp) {
        ports::add_resp(&mut all, options.resp_port.unwrap_or(RESP_PORT), &rng()?)?;
        for (node, own) in cluster.nodes.iter_mut().zip(&all) {
            node.resp = own.resp.map(ports::address);
        }
    }
    Ok(ports::check_free(&all)?)
}
