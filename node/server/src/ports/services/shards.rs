//! Shards as operators see them: the requests of `kelp shard`, new members, and parts of backups.

mod admission;
mod backup;
mod measure;
mod operator;
mod query;
mod question;
mod report;
mod slots;
mod split;
mod split_request;
mod usage;

pub(crate) use admission::change_members;
pub use backup::ExpectedShard;
pub(crate) use backup::{check_pinned, rdb_part};
pub use measure::DatabaseSize;
pub(crate) use operator::execute;
pub use operator::{CHECK_TIME_MAX, ShardRequest};
pub use query::ShardQuery;
pub(crate) use query::execute as execute_query;
pub(crate) use question::answer_peer;
pub use report::{NodeFindings, ReportedFinding, SlotRuleReport};
pub use slots::{ShardSlots, SlotRange, SlotSummary, SlotUsage};
pub(crate) use split::{execute as execute_split, map_of};
pub use split_request::{
    ReportedShard, ReportedSplit, ShardLoad, ShardNode, ShardsReport, SplitRequest,
};
pub use usage::{BusyKey, KeyName, LargeKey, PrefixUsage, SlotKey, Total, Usage, UsageQuery};
