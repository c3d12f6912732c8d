//! What a node does for operators, on any port: members, backups, users, certificates and splits.

pub mod administration;
pub mod backup;
pub mod members;
mod shards;

use std::sync::Arc;

use super::connections::PortContext;
use super::relay::Outbound;
use backup::BackupService;
use members::MemberService;

/// What the sessions of both protocols share: the state of the connections, and the parts above it.
pub struct Services {
    pub(crate) port: Arc<PortContext>,
    pub members: MemberService,
    pub(crate) backups: Arc<BackupService>,
    pub(crate) relay: Arc<Outbound>,
}
