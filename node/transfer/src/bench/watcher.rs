//! Watches the benchmark's keys while they are written.

use std::time::Duration;

use kelp_client::Executed;
use kelp_client::wire::{Request, Revision, Watch, WatchChanges};
use tokio::time::sleep;

use super::load::Link;

/// The delay after a failed watch request.
const RETRY_PAUSE: Duration = Duration::from_millis(50);

/// A position in the history of the keys with one prefix.
pub(super) struct Watcher<'a> {
    prefix: &'a str,
    /// The last revision seen; `None` before the first reply and after an error.
    after: Option<Revision>,
}

impl<'a> Watcher<'a> {
    /// Starts watching at the first reply.
    pub(super) fn new(prefix: &'a str) -> Self {
        Self {
            prefix,
            after: None,
        }
    }

    /// Waits for the next changes and counts them. An error means that some were missed.
    pub(super) async fn next(&mut self, link: &Link<'_>) -> Result<u64, Executed> {
        let watch = Watch {
            key: self.prefix.as_bytes(),
            is_prefix: true,
            after: self.after,
            ..Watch::default()
        };
        let answer = link.call(Request::Watch(watch)).await;
        self.after = answer.as_ref().ok().and_then(|reply| reply.revision);
        match answer {
            Ok(reply) => Ok(WatchChanges::new(&reply.value).map(|_| 1).sum()),
            Err(executed) => {
                sleep(RETRY_PAUSE).await;
                Err(executed)
            }
        }
    }
}
