//! Shards as clients see them: the slot rule for arriving requests, the shard that has a key, and
//! the requests of `kelp shard`.

mod admission;
mod arrival;
mod backup;
mod locality;
mod operator;
mod owner;
mod report;
mod split;
mod split_request;

pub(crate) use admission::change_members;
pub(crate) use arrival::{check_binary, check_redis, refusal};
pub use backup::ExpectedShard;
pub(crate) use backup::{check_pinned, rdb_part};
pub(crate) use locality::{Locality, OwnSlots, hides_keys, is_flush, is_shared, is_spread};
pub(crate) use operator::execute;
pub use operator::{CHECK_TIME_MAX, ShardRequest};
pub(crate) use owner::{Owner, SHARED_ALONE, check_read, decided, unserved};
pub(crate) use report::answer_peer;
pub use report::{NodeFindings, ReportedFinding, SlotRuleReport};
pub(crate) use split::{execute as execute_split, map_of};
pub use split_request::{
    ReportedShard, ReportedSplit, ShardLoad, ShardNode, ShardsReport, SplitRequest,
};
