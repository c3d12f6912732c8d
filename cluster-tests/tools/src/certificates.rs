//! Makes the certificates of simulated clusters:
//!
//! ```text
//! cargo run -p kelp-test-tools --bin certificates -- NEW_FOLDER
//! ```
//!
//! The folder must not exist yet. Use it to replace `cluster-tests/fixtures/certificates`, which
//! the simulator is built with. New keys change every run in wire mode.

use std::path::PathBuf;
use std::time::Duration;

use kelp_admin::certs::{AUTHORITY_LIFETIME, Authority, NodeRequest};
use kelp_cluster_tests::sim::certificates::{CLIENT, CLUSTER, NODE_COUNT};
use kelp_seams::{ManualClock, OsRng, WallMillis};
use kelp_state::NodeId;

/// 2025-01-01: two years before simulated clocks start, so that it is in the past for all of them.
const VALID_FROM: WallMillis = WallMillis::new(1_735_689_600_000);

/// The same as the lifetime of the CA.
const LIFETIME: Duration = AUTHORITY_LIFETIME;

fn main() -> anyhow::Result<()> {
    let folder = std::env::args_os().nth(1).map(PathBuf::from);
    let folder = folder.ok_or_else(|| anyhow::anyhow!("say which folder to write"))?;
    let clock = ManualClock::new();
    clock.set_wall(VALID_FROM);
    let rng = OsRng::open()?;
    let authority = Authority::generate(CLUSTER, &clock, &rng)?;
    for node in 1..=NODE_COUNT {
        let request = NodeRequest {
            lifetime: LIFETIME,
            ..NodeRequest::local(NodeId::new(node))
        };
        let bundle = authority.issue_node(&request, &clock, &rng)?;
        bundle.write(&folder.join(format!("n{node}")))?;
    }
    let client = authority.issue_client(CLIENT, LIFETIME, &clock, &rng)?;
    client.write(&folder.join(CLIENT))?;
    Ok(())
}
