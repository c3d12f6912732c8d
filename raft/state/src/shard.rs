//! The replicated state of shards: the slot rule, the map, and a group's part in a split.
//!
//! `kelp_redis::shard` decides which keys belong together, and which of them a shard serves. A port
//! asks the node's [`SlotGuard`]. Apply checks each write again at its place in the log, because the
//! node may have been behind (docs/adr/0066, docs/adr/0067).

mod codec;
mod command;
mod findings;
mod guard;
mod map;
mod operations;
mod published;
mod rejoin;
mod rule;
mod state;

pub(crate) use codec::Codec;
pub use command::ShardCommand;
pub use findings::{Finding, Findings};
pub use guard::SlotGuard;
pub use kelp_redis::shard::{Coverage, Served, SharedTable, Target};
pub use map::{FIRST_SHARD, MapChange, Members, SLOT_END, Shard, ShardMap, Split};
pub(crate) use operations::{AppliedRule, moved};
pub use operations::{add_operation, check_served};
pub use published::PublishCount;
pub use rule::{RuleChange, SlotRule};
pub use state::{Origin, ShardState, Suspension, origin_of};
pub(crate) use state::{is_foreign_row, members_of, session_of};
