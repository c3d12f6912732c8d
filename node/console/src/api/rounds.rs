//! Asks the other members on behalf of all clients together, and only while one asks.

use std::time::Duration;

use kelp_server::peer::heartbeat::HeartbeatState;
use kelp_state::NodeId;
use kelp_wire::Status;
use tokio::sync::{Mutex, MutexGuard};
use tokio::time::{Instant, sleep};

use super::Api;

/// A result is reused for this long. Just under a second, so that a page that polls each second
/// never gets the same one twice.
const REUSE_TIME: Duration = Duration::from_millis(900);

/// The wait for a member that is alive, as in `kelp status`.
pub(super) const ANSWER_TIME_MAX: Duration = Duration::from_secs(2);

/// The wait for a member whose heartbeats do not arrive, and the pause between looks at them.
const SILENT_WAIT: Duration = Duration::from_millis(50);

/// Three heartbeats in a row are missing.
const SILENT_AFTER: Duration = Duration::from_millis(350);

/// State that a round of questions renews. Clients that arrive during a round wait for it.
#[derive(Default)]
pub(super) struct Rounds<T>(Mutex<Round<T>>);

#[derive(Default)]
pub(super) struct Round<T> {
    pub(super) state: T,
    began: Option<Instant>,
    ended: Option<Instant>,
}

impl<T> Rounds<T> {
    /// Locks the state. Also returns whether the caller must renew it and call [`Round::end`].
    pub(super) async fn join(&self) -> (MutexGuard<'_, Round<T>>, bool) {
        let arrived = Instant::now();
        let mut round = self.0.lock().await;
        let is_fresh = round
            .began
            .zip(round.ended)
            .is_some_and(|(began, ended)| arrived < began + REUSE_TIME || arrived < ended);
        if !is_fresh {
            (round.began, round.ended) = (Some(Instant::now()), None);
        }
        (round, !is_fresh)
    }
}

impl<T> Round<T> {
    /// Until this is called the round does not count, because its client may have gone.
    pub(super) fn end(&mut self) {
        self.ended = Some(Instant::now());
    }
}

impl Api {
    /// Asks another node for a report. A member whose heartbeats have stopped costs 50 ms at most.
    pub(super) async fn request_report(
        &self,
        node: u16,
        request: String,
    ) -> Result<String, String> {
        let (node, members) = (NodeId::new(node), &self.parts.services.members);
        let heartbeats = || {
            let mut peers = self.parts.heartbeats.peers().into_iter();
            let peer = peers.find(|peer| peer.node == node);
            peer.map_or((HeartbeatState::Waiting, None), |peer| {
                (peer.state, peer.age)
            })
        };
        // The nodes of other shards send no heartbeats here.
        let is_member = self
            .parts
            .node
            .replica
            .raft
            .status()
            .members
            .contains_key(&node);
        let answer = members.ask_peer(node, request.into(), ANSWER_TIME_MAX);
        let answer = tokio::select! {
            biased;
            answer = answer => answer,
            () = silence(heartbeats), if is_member => Err("its heartbeats do not arrive".to_owned()),
        };
        let answer = answer?;
        match answer.status {
            Status::Ok => Ok(answer.text),
            _ => Err(answer.text),
        }
    }
}

/// Resolves once a member is silent, by the state and the age of its heartbeats.
async fn silence(heartbeats: impl Fn() -> (HeartbeatState, Option<Duration>)) {
    loop {
        sleep(SILENT_WAIT).await;
        let (state, age) = heartbeats();
        // A member whose datagrams are blocked still answers over TCP.
        if state != HeartbeatState::Blocked && age.is_none_or(|age| age > SILENT_AFTER) {
            return;
        }
    }
}

#[cfg(test)]
mod tests {
    use futures_util::future::join_all;

    use super::*;

    async fn poll(rounds: &Rounds<u32>, takes: Duration) -> u32 {
        let (mut round, is_due) = rounds.join().await;
        if is_due {
            sleep(takes).await;
            round.state += 1;
            round.end();
        }
        round.state
    }

    #[tokio::test(start_paused = true)]
    async fn all_clients_of_a_second_share_one_round_even_a_slow_one() {
        for takes in [SILENT_WAIT, ANSWER_TIME_MAX] {
            let rounds = Rounds::default();
            for number in 1..=3 {
                let clients = (0..9).map(async |client| {
                    sleep(Duration::from_millis(100) * client).await;
                    poll(&rounds, takes).await
                });
                assert_eq!(join_all(clients).await, [number; 9]);
                sleep(Duration::from_millis(200)).await;
            }
        }
    }

    #[tokio::test(start_paused = true)]
    async fn only_a_member_that_is_alive_is_waited_for() {
        let is_given_up = async |state, age_ms: Option<u64>, within| {
            let heartbeats = || (state, age_ms.map(Duration::from_millis));
            tokio::time::timeout(within, silence(heartbeats))
                .await
                .is_ok()
        };
        assert!(is_given_up(HeartbeatState::Arriving, Some(400), SILENT_WAIT * 2).await);
        assert!(is_given_up(HeartbeatState::Missing, None, SILENT_WAIT * 2).await);
        assert!(!is_given_up(HeartbeatState::Arriving, Some(100), ANSWER_TIME_MAX).await);
        assert!(!is_given_up(HeartbeatState::Blocked, None, ANSWER_TIME_MAX).await);
    }

    #[tokio::test(start_paused = true)]
    async fn a_round_whose_client_has_gone_is_repeated() {
        let rounds = Rounds::default();
        let gone = tokio::time::timeout(SILENT_WAIT, poll(&rounds, ANSWER_TIME_MAX)).await;
        assert!(gone.is_err());
        assert_eq!(poll(&rounds, SILENT_WAIT).await, 1);
    }
}
