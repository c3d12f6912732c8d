//! Graceful shutdown.

use std::sync::atomic::Ordering;
use std::time::Duration;

use tokio::time::{Instant, timeout, timeout_at};

use super::Node;

/// Timeout of the steps after the grace period, so that a hung disk cannot block the exit.
const FINISH_TIME_MAX: Duration = Duration::from_secs(5);

/// Timeout of scrapes in flight at shutdown, so that a slow one cannot keep the database open.
const HTTP_TIME_MAX: Duration = Duration::from_millis(500);

/// The time for the last segment of the log archive, if clients have used up the grace period.
const ARCHIVE_TIME_MIN: Duration = Duration::from_secs(1);

impl Node {
    /// Stops within about `grace`: transfers leadership, finishes requests in flight through the
    /// new leader, archives the log, then syncs and closes everything.
    pub async fn stop(self, grace: Duration) {
        self.stopping.store(true, Ordering::Relaxed);
        let until = Instant::now() + grace;
        // Half of the time, so that as much is left for the clients.
        if timeout(grace / 2, self.replica.raft.hand_over())
            .await
            .is_err()
        {
            tracing::warn!("leadership was not handed over in time; the others will elect");
        }
        self.replica.raft.changes().close();
        self.stop_ports.send_replace(true);
        for mut client_port in self.client_ports {
            if timeout_at(until, &mut client_port).await.is_err() {
                // Without any time, a port that has no clients is late too.
                if !grace.is_zero() {
                    tracing::warn!(
                        ?grace,
                        "clients still wait for answers; closing their connections"
                    );
                }
                client_port.abort();
            }
        }
        for writer in self.writers {
            writer.abort();
        }
        // A node that enters another shard stops without any time, and returns at once.
        if !grace.is_zero() {
            let until = until.max(Instant::now() + ARCHIVE_TIME_MIN.min(grace));
            self.backups.finish(until).await;
        }
        self.heartbeats.abort();
        let finish = async {
            self.replica.raft.shutdown().await;
            self.peers.stop().await;
            self.links.stop().await;
            self.stop_http.send_replace(true);
            let mut http_port = self.http_port;
            if timeout(HTTP_TIME_MAX, &mut http_port).await.is_err() {
                http_port.abort();
            }
            let database = self.database;
            let closed = kelp_seams::blocking(self.executor.as_ref(), move || database.close());
            closed.await
        };
        // Unless the database is closed, the next start recovers from disk, as after a kill.
        match timeout(FINISH_TIME_MAX, finish).await {
            Ok(Ok(Ok(()))) => tracing::info!("node stopped"),
            Ok(Ok(Err(error))) => tracing::warn!(%error, "node stopped without sealing its log"),
            Ok(Err(_)) | Err(_) => tracing::warn!("node stopped without closing its database"),
        }
    }
}
