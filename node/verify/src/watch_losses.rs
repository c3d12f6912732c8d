//! Decides whether a split or a fault can have cost one connection its WATCH.
//!
//! A split does so when the key leaves. A fault does so only if the connection's node relays to
//! another shard, and the fault can break the link between the two.

use std::collections::BTreeMap;

use kelp_seams::Monotonic;
use kelp_workloads::{ClientHost, WatchLoss};

use crate::fault::Action;
use crate::routes::Ports;

#[derive(Default)]
pub(crate) struct Losses {
    /// Where each host has last connected. A client that sends WATCH has a host of its own.
    addresses: BTreeMap<u8, String>,
    windows: Vec<Window>,
    split_count: u32,
}

struct Window {
    cause: WatchLoss,
    /// The ports of the nodes that watch the keys themselves, before and after.
    spared: Ports,
    end: Option<Monotonic>,
}

impl Losses {
    pub(crate) fn note_connection(&mut self, host: ClientHost, address: &str) {
        self.addresses.insert(host.0, address.to_owned());
    }

    pub(crate) fn address_of(&self, host: ClientHost) -> Option<&String> {
        self.addresses.get(&host.0)
    }

    pub(crate) fn begin_split(&mut self) {
        self.split_count += 1;
        self.begin(WatchLoss::Split(self.split_count), Ports::new());
    }

    /// `serving` are the ports of the nodes that do not relay.
    pub(crate) fn begin_fault(&mut self, actions: &[Action], serving: Ports) {
        // An added node is removed again.
        let breaks_link = |action: &Action| {
            matches!(
                action,
                Action::Kill(_) | Action::Halt(_) | Action::Cut { .. } | Action::Add
            )
        };
        if actions.iter().any(breaks_link) {
            self.begin(WatchLoss::Relay, serving);
        }
    }

    /// Ends all that has begun.
    pub(crate) fn end(&mut self, now: Monotonic) {
        for window in &mut self.windows {
            window.end.get_or_insert(now);
        }
    }

    /// The latest cause that can have struck the connection of `host` since `watched`.
    pub(crate) fn cause(&self, host: ClientHost, watched: Monotonic) -> Option<WatchLoss> {
        let address = self.address_of(host)?;
        let applies = |window: &&Window| {
            window.end.is_none_or(|end| end >= watched) && !window.spared.contains(address)
        };
        self.windows
            .iter()
            .rfind(applies)
            .map(|window| window.cause)
    }

    fn begin(&mut self, cause: WatchLoss, spared: Ports) {
        self.windows.push(Window {
            cause,
            spared,
            end: None,
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_fault_explains_a_loss_only_if_it_can_break_the_relay_of_that_connection() {
        let (mut losses, at) = (Losses::default(), Monotonic::from_nanos);
        let causes = |losses: &Losses, watched| {
            [0, 1].map(|host| losses.cause(ClientHost(host), at(watched)))
        };
        let serving = || vec!["child".to_owned()];
        losses.note_connection(ClientHost(0), "parent");
        losses.note_connection(ClientHost(1), "child");
        losses.begin_fault(
            &[Action::Slow {
                node: 4,
                millis: 80,
            }],
            serving(),
        );
        assert_eq!(causes(&losses, 0), [None, None]);
        losses.begin_fault(&[Action::Kill(4)], serving());
        losses.end(at(10));
        assert_eq!(causes(&losses, 9), [Some(WatchLoss::Relay), None]);
        assert_eq!(causes(&losses, 11), [None, None]);
        losses.begin_split();
        assert_eq!(causes(&losses, 11), [Some(WatchLoss::Split(1)); 2]);
    }
}
