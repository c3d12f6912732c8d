//! Shards as clients see them: the slot rule for arriving requests, and the shard that has a key.

mod arrival;
mod locality;
mod owner;
mod step;

pub(crate) use super::connections::check_read;
pub(crate) use arrival::{check_binary, check_redis, refusal};
pub(crate) use locality::{
    Locality, OwnSlots, begins_in_first_shard, hides_keys, is_flush, is_shared, is_spread,
};
pub(crate) use owner::{Owner, SHARED_ALONE, decided, unserved};
pub(crate) use step::{expiry_in_log, operation_of_step};
