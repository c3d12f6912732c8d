//! Decides which commands count as a use of their keys for eviction.

use bytes::Bytes;
use kelp_redis::command::{Command, Property};
use kelp_redis::eviction::Order;
use kelp_redis::table::Flag;
use kelp_wire::RespArguments;

use super::Session;

impl Session {
    /// Counts the key of a GET that is parsed in place.
    pub(super) fn touch_in_place(&mut self, command: &Command, arguments: RespArguments<'_>) {
        if self.touches(command)
            && let Some(key) = arguments.get(1)
        {
            self.context.registry().samples.add(self.database, key);
        }
    }

    pub(super) fn touch(&mut self, command: &Command, arguments: &[Bytes]) {
        if self.touches(command) {
            for key in command.keys_of(arguments) {
                self.context.registry().samples.add(self.database, key);
            }
        }
    }

    fn touches(&mut self, command: &Command) -> bool {
        match self
            .settings()
            .and_then(|settings| settings.eviction_order())
        {
            // The revision of a key already says when it was written.
            Some(Order::Recency) if command.has(Flag::DenyOom) => false,
            Some(Order::Recency | Order::Frequency) => {
                command.is(Property::AlwaysTouches)
                    || !(command.is(Property::NeverTouches) || self.client.details().no_touch)
            }
            _ => false,
        }
    }
}
