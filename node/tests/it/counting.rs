//! Clients that increment one counter while a test stops and kills nodes.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};

use kelp_client::Client;
use tokio::task::JoinSet;

use crate::cluster::wait_until;

pub(crate) const COUNTER: &str = "n";

#[derive(Default)]
pub(crate) struct Counting {
    acknowledged: Arc<AtomicI64>,
    is_over: Arc<AtomicBool>,
    tasks: JoinSet<()>,
}

impl Counting {
    pub(crate) fn start(clients: impl Iterator<Item = Client>) -> Self {
        let mut counting = Self::default();
        for client in clients {
            let acknowledged = Arc::clone(&counting.acknowledged);
            let is_over = Arc::clone(&counting.is_over);
            counting.tasks.spawn(async move {
                while !is_over.load(Ordering::Relaxed) {
                    let added = client.increment(COUNTER, 1).await;
                    added.expect("each write is acknowledged");
                    acknowledged.fetch_add(1, Ordering::Relaxed);
                }
            });
        }
        counting
    }

    /// Waits for 20 more increments.
    pub(crate) fn continues(&self) {
        let wanted = self.acknowledged.load(Ordering::Relaxed) + 20;
        wait_until(|| self.acknowledged.load(Ordering::Relaxed) >= wanted);
    }

    /// Returns the number of increments, none of which has failed.
    pub(crate) async fn finish(self) -> i64 {
        self.is_over.store(true, Ordering::Relaxed);
        self.tasks.join_all().await;
        self.acknowledged.load(Ordering::Relaxed)
    }
}
