//! Shards as operators see them: the requests of `kelp shard`, new members, and parts of backups.

mod admission;
mod backup;
mod operator;
mod report;
mod split;
mod split_request;

pub(crate) use admission::change_members;
pub use backup::ExpectedShard;
pub(crate) use backup::{check_pinned, rdb_part};
pub(crate) use operator::execute;
pub use operator::{CHECK_TIME_MAX, ShardRequest};
pub(crate) use report::answer_peer;
pub use report::{NodeFindings, ReportedFinding, SlotRuleReport};
pub(crate) use split::{execute as execute_split, map_of};
pub use split_request::{
    ReportedShard, ReportedSplit, ShardLoad, ShardNode, ShardsReport, SplitRequest,
};
