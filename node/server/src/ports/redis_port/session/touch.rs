//! Decides which commands count as a use of their keys for eviction.

use kelp_redis::Settings;
use kelp_redis::command::{Command, Property};
use kelp_redis::eviction::Order;
use kelp_redis::table::Flag;

use crate::ports::redis_port::clients::Client;

#[inline]
pub(super) fn touches(command: &Command, settings: Option<Settings>, client: &Client) -> bool {
    match settings.and_then(|settings| settings.eviction_order()) {
        // The revision of a key already says when it was written.
        Some(Order::Recency) if command.has(Flag::DenyOom) => false,
        Some(Order::Recency | Order::Frequency) => {
            command.is(Property::AlwaysTouches)
                || !(command.is(Property::NeverTouches) || client.details().no_touch)
        }
        _ => false,
    }
}
