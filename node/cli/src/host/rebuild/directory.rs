//! Resets the data directory of a quarantined node.

use std::path::Path;
use std::sync::Arc;

use kelp_command::{Exit, Failure};
use kelp_raft::owner_of;
use kelp_seams::{Clock, SystemClock};
use kelp_server::process::{IDENTITY_FILE, seams};
use kelp_state::{Boot, ClusterId, DatabaseId, NodeId};
use kelp_storage::OpenError;
use kelp_storage::raft::Renewal;

/// A directory that is about to be reset, and its owner. It stays locked meanwhile.
pub(crate) struct Rebuild {
    renewal: Renewal,
    pub(crate) node: NodeId,
    pub(crate) cluster: ClusterId,
    pub(crate) directory: DatabaseId,
    pub(crate) boot: Boot,
}

impl Rebuild {
    /// Locks and inspects the directory without changing it.
    pub(crate) fn prepare(directory: &Path) -> Result<Self, Failure> {
        let shown = directory.display();
        if !kelp_command::files::exists(&directory.join(IDENTITY_FILE)) {
            let text = format!("{shown} is not the data of a node");
            return Err(Failure::refused(text));
        }
        let clock: Arc<dyn Clock> = Arc::new(SystemClock::new());
        let renewal = Renewal::prepare(directory, seams(clock)?).map_err(|error| {
            let failure = Failure::caused(Exit::Refused, &error);
            match error {
                OpenError::Locked { .. } => failure.hint("the node must not run meanwhile"),
                OpenError::NotQuarantined { .. } => failure.hint(
                    "start the node; to take it out of the cluster for good there is `kelp member remove`",
                ),
                OpenError::Corruption(_) => failure.hint(
                    "what the node has voted is lost, so it cannot come back: `kelp member add` a new one, \
                     and `kelp member remove` this one",
                ),
                _ => failure,
            }
        })?;
        let unowned = || Failure::refused(format!("{shown} was never that of a node"));
        let owner = renewal.owner().ok_or_else(unowned)?;
        let (node, cluster) =
            owner_of(owner).map_err(|error| Failure::caused(Exit::Refused, &error))?;
        Ok(Self {
            directory: renewal.id(),
            boot: renewal.boot(),
            renewal,
            node,
            cluster,
        })
    }

    /// Discards the data.
    pub(crate) fn finish(self) -> Result<(), Failure> {
        let finished = self.renewal.finish();
        finished.map_err(|error| {
            Failure::caused(Exit::Refused, &error).hint("nothing is lost by trying again")
        })
    }
}
