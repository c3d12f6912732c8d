//! Decides which commands count as a use of their keys for eviction.

use bytes::Bytes;
use kelp_redis::eviction::Order;
use kelp_redis::table::{Flag, Spec};
use kelp_wire::RespArguments;

use super::Session;

impl Session {
    /// Counts the key of a GET that is parsed in place.
    pub(super) fn touch_in_place(&mut self, spec: &Spec, arguments: RespArguments<'_>) {
        if spec.name == "get"
            && self.touches(spec)
            && let Some(key) = arguments.get(1)
        {
            self.context.registry().samples.add(self.database, key);
        }
    }

    pub(super) fn touch(&mut self, spec: &Spec, arguments: &[Bytes]) {
        if self.touches(spec) {
            for key in spec.keys_of(arguments) {
                self.context.registry().samples.add(self.database, key);
            }
        }
    }

    fn touches(&mut self, spec: &Spec) -> bool {
        match self
            .settings()
            .and_then(|settings| settings.eviction_order())
        {
            // The revision of a key already says when it was written.
            Some(Order::Recency) if spec.has(Flag::DenyOom) => false,
            Some(Order::Recency | Order::Frequency) => {
                spec.name == "touch"
                    || !(only_inspects(spec.name) || self.client.details().no_touch)
            }
            _ => false,
        }
    }
}

fn only_inspects(command: &str) -> bool {
    command.starts_with("object|")
        || matches!(
            command,
            "exists"
                | "type"
                | "ttl"
                | "pttl"
                | "expiretime"
                | "pexpiretime"
                | "watch"
                | "memory|usage"
        )
}
