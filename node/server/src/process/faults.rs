//! The faults that the supervisor of a development cluster injects into a node: cut or slow links to
//! its peers, and a shifted wall clock.
//!
//! Orders arrive on the node's standard input, and only if its parent runs the same program. Any
//! other node uses the real network and clock directly. Each order is one line of JSON with all
//! [`Faults`] that hold from then on.

mod network;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use kelp_client::Transport;
use kelp_command::system;
use kelp_seams::{Boottime, Clock, MachineBoot, Monotonic, WallMillis};
use serde::{Deserialize, Serialize};
use tokio::sync::watch;

/// The faults of one node.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Faults {
    /// Milliseconds that are added to the wall clock.
    pub clock_millis: i64,
    /// By the peer address of the other node.
    pub links: BTreeMap<String, LinkFault>,
}

/// What happens to the connections that a node dials to one peer, and to its datagrams for it.
///
/// A node does not know who has dialled it. So a cut from A to B is `cuts_output` on A and
/// `cuts_input` on B.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LinkFault {
    /// Holds written bytes and drops datagrams.
    pub cuts_output: bool,
    /// Holds received bytes.
    pub cuts_input: bool,
    /// Delays written bytes and datagrams.
    pub delay_millis: u16,
}

impl Faults {
    /// The order for a node. A pipe takes it in one piece: nine links are less than 1 KiB.
    pub fn to_line(&self) -> String {
        serde_json::to_string(self).expect("numbers and texts always encode") + "\n"
    }

    fn link(&self, peer: &str) -> LinkFault {
        self.links.get(peer).copied().unwrap_or_default()
    }
}

/// The current faults of this process. Clones share them.
#[derive(Clone, Default)]
pub(super) struct Switch(watch::Sender<Faults>);

impl Switch {
    /// A switch if the process `parent` runs this program.
    pub(super) fn of(parent: u32) -> Option<Self> {
        match system::processes().runs_this_program(parent) {
            Ok(is_same) => is_same.then(Self::default),
            Err(error) => {
                tracing::warn!(%error, "the parent is unknown, so its faults are ignored");
                None
            }
        }
    }

    /// Executes one order of the parent.
    pub(super) fn obey(&self, line: &[u8]) {
        match serde_json::from_slice::<Faults>(line) {
            Ok(faults) => {
                tracing::warn!(?faults, "the supervisor has set faults");
                self.0.send_replace(faults);
            }
            Err(error) => tracing::error!(%error, "an order of the supervisor cannot be read"),
        }
    }

    pub(super) fn clock(&self, inner: Arc<dyn Clock>) -> Arc<dyn Clock> {
        let faults = self.0.subscribe();
        Arc::new(ShiftedClock { inner, faults })
    }

    pub(super) fn transport(&self, inner: Arc<dyn Transport>) -> Arc<dyn Transport> {
        let faults = self.0.subscribe();
        Arc::new(network::FaultyTransport { inner, faults })
    }
}

struct ShiftedClock {
    inner: Arc<dyn Clock>,
    faults: watch::Receiver<Faults>,
}

impl Clock for ShiftedClock {
    fn monotonic(&self) -> Monotonic {
        self.inner.monotonic()
    }

    fn wall(&self) -> WallMillis {
        let shift = self.faults.borrow().clock_millis;
        WallMillis::new(self.inner.wall().get().saturating_add_signed(shift))
    }

    fn boottime(&self) -> Boottime {
        self.inner.boottime()
    }

    fn machine_boot(&self) -> Option<MachineBoot> {
        self.inner.machine_boot()
    }

    fn sleep(&self, pause: Duration) {
        self.inner.sleep(pause);
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt as _;
    use kelp_client::TokioTransport;
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

    use super::*;

    #[test]
    fn only_a_parent_that_runs_this_program_has_a_switch() {
        assert!(Switch::of(std::process::id()).is_some());
        assert!(Switch::of(std::os::unix::process::parent_id()).is_none());
    }

    #[tokio::test]
    async fn a_cut_holds_one_direction_and_loses_no_bytes() {
        let switch = Switch::default();
        let transport = switch.transport(Arc::new(TokioTransport));
        let listener = transport.listen(([127, 0, 0, 1], 0).into()).await.unwrap();
        let peer = listener.local_addr().unwrap().to_string();
        let set = |cuts_output, cuts_input| {
            let link = LinkFault {
                cuts_output,
                cuts_input,
                delay_millis: 1,
            };
            let links = BTreeMap::from([(peer.clone(), link)]);
            switch.obey(
                Faults {
                    clock_millis: 0,
                    links,
                }
                .to_line()
                .as_bytes(),
            );
        };
        let mut near = transport.connect(&peer).await.unwrap();
        let (mut far, _) = listener.accept().await.unwrap();
        set(true, false);
        assert!(near.write_u8(1).now_or_never().is_none());
        far.write_all(&[2, 3]).await.unwrap();
        assert_eq!(near.read_u8().await.unwrap(), 2);
        set(false, true);
        near.write_u8(4).await.unwrap();
        assert_eq!(far.read_u8().await.unwrap(), 4);
        assert!(near.read_u8().now_or_never().is_none());
        set(false, false);
        assert_eq!(near.read_u8().await.unwrap(), 3);
    }
}
