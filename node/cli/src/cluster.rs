//! Commands that inspect a cluster or change its membership.

pub(crate) mod doctor;
pub(crate) mod join;
pub(crate) mod leader;
pub(crate) mod member;
pub(crate) mod new_node;
pub(crate) mod node_name;
pub(crate) mod samples;
pub(crate) mod shard;
pub(crate) mod slowlog;
pub(crate) mod status;
pub(crate) mod top;
pub(crate) mod upgrade;
pub(crate) mod usage;
