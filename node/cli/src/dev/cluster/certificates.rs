//! Issues the certificates of a development cluster, and renews them when it is resumed.

use std::path::Path;

use kelp_admin::certs;
use kelp_admin::certs::expiry::Expiry;
use kelp_admin::certs::layout::{certificate_in, replace_pair};
use kelp_admin::certs::{Authority, LEAF_LIFETIME, NodeRequest};
use kelp_command::files;
use kelp_seams::{Clock, Rng, SystemClock};
use kelp_state::NodeId;

use crate::dev::cluster_file::ClusterFile;
use crate::dev::layout::Layout;

/// The name in the client certificate.
const CLIENT_NAME: &str = "dev";

/// Creates the CA, or reuses one from an interrupted start, and reissues all bundles. The old
/// bundles are unused, because `cluster.json` does not exist yet.
pub(super) fn certify(
    layout: &Layout,
    count: u16,
    rng: &dyn Rng,
) -> Result<Authority, certs::CertsError> {
    let clock = SystemClock::new();
    let directory = layout.authority();
    let authority = if files::exists(&directory.join(certs::AUTHORITY_KEY_FILE)) {
        Authority::open(&directory)?
    } else {
        certs::init_authority(&directory, &clock, rng)?
    };
    for id in 1..=count {
        let request = NodeRequest::local(NodeId::new(id));
        let bundle = authority.issue_node(&request, &clock, rng)?;
        bundle.replace(&layout.node_certs(id))?;
    }
    let bundle = authority.issue_client(CLIENT_NAME, LEAF_LIFETIME, &clock, rng)?;
    bundle.replace(&layout.client_certs())?;
    Ok(authority)
}

/// Replaces the certificates that have expired, or soon will. A node reports one that it cannot read.
pub(super) fn renew(
    layout: &Layout,
    cluster: &ClusterFile,
    clock: &dyn Clock,
    rng: &dyn Rng,
) -> Result<(), certs::CertsError> {
    let is_due = |bundle: &Path| {
        certs::describe(&certificate_in(bundle))
            .is_ok_and(|certificate| Expiry::of(&certificate).is_near(clock.wall()))
    };
    let authority = || Authority::open(&layout.authority());
    for node in &cluster.nodes {
        let directory = layout.node_certs(node.id);
        if is_due(&directory) {
            let request = NodeRequest::local(NodeId::new(node.id));
            let bundle = authority()?.issue_node(&request, clock, rng)?;
            replace_pair(&directory, &bundle.certificate_pem, &bundle.key_pem)?;
        }
    }
    if is_due(&layout.client_certs()) {
        let bundle = authority()?.issue_client(CLIENT_NAME, LEAF_LIFETIME, clock, rng)?;
        bundle.replace(&layout.client_certs())?;
    }
    Ok(())
}
