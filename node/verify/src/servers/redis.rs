//! What [`Servers`] asks through Redis ports.

use std::time::Duration;

use kelp_redis::Reply;
use kelp_wire::NodeId;
use kelp_workloads::RedisClient;
use tokio::time::Instant;

use super::{LOOK_TIME, Node, PROBE_KEY, Servers, Sight, SurveyError, addresses, host_of};

impl Servers {
    /// All must answer, and one must take a write.
    pub(super) async fn find_redis(&mut self, redis: &[String]) -> Result<(), SurveyError> {
        for (id, address) in (1..).zip(redis) {
            self.ask(address, &["PING"], self.timeout)
                .await
                .map_err(SurveyError::Unavailable)?;
            let (host, peer_host) = (host_of(address), host_of(address));
            self.nodes.push(Node {
                id,
                host,
                peer_host,
                client: None,
            });
        }
        self.target.redis_port = Some(addresses((1..).zip(redis.iter().cloned()).collect()));
        let mut refusals = Vec::new();
        for address in redis {
            match self.write_probe(address, self.timeout).await {
                Ok(()) => return Ok(()),
                Err(refusal) => refusals.push(refusal),
            }
        }
        Err(SurveyError::Unavailable(format!(
            "no server takes a write: {}",
            refusals.join("; ")
        )))
    }

    pub(super) async fn look_at_redis(&self, id: u16) -> Option<Sight> {
        let address = self.redis_address(id)?;
        let Reply::Array(time) = self.ask(&address, &["TIME"], LOOK_TIME).await.ok()? else {
            return None;
        };
        Some(Sight {
            status: None,
            clock: time
                .first()
                .and_then(Reply::as_str)
                .and_then(|seconds| seconds.parse().ok()),
            takes_writes: self.write_probe(&address, LOOK_TIME).await.is_ok(),
        })
    }

    /// Removes the keys from each server that takes writes. Replicas follow those.
    pub(super) async fn remove_redis_keys(&self) -> Result<(), String> {
        let pattern = self.key("*");
        for address in self
            .nodes
            .iter()
            .filter_map(|node| self.redis_address(node.id))
        {
            match self.write_probe(&address, self.timeout).await {
                Err(refusal) if refusal.contains("READONLY ") => continue,
                other => other?,
            }
            let (mut client, mut cursor) = (self.redis_client(&address), "0".to_owned());
            loop {
                let scan = ["SCAN", &cursor, "MATCH", &pattern, "COUNT", "1000"];
                let reply = call(&mut client, &scan, self.timeout).await?;
                let (next, keys) =
                    page(&reply).ok_or(format!("{address}: SCAN has an unknown reply"))?;
                if !keys.is_empty() {
                    call(&mut client, &[vec!["DEL"], keys].concat(), self.timeout).await?;
                }
                if next == "0" {
                    break;
                }
                next.clone_into(&mut cursor);
            }
        }
        Ok(())
    }

    /// Sends one command on a new connection.
    pub(super) async fn ask(
        &self,
        address: &str,
        command: &[&str],
        time: Duration,
    ) -> Result<Reply, String> {
        call(&mut self.redis_client(address), command, time).await
    }

    async fn write_probe(&self, address: &str, time: Duration) -> Result<(), String> {
        self.ask(address, &["SET", &self.key(PROBE_KEY), ""], time)
            .await
            .map(drop)
    }

    fn redis_address(&self, id: u16) -> Option<String> {
        Some(self.target.redis_port.as_ref()?(NodeId::new(id)))
    }

    fn redis_client(&self, address: &str) -> RedisClient {
        let transport = self
            .target
            .secure(std::sync::Arc::new(kelp_client::TokioTransport));
        RedisClient::new(transport, vec![address.to_owned()], 0, &self.target)
    }
}

async fn call(client: &mut RedisClient, command: &[&str], time: Duration) -> Result<Reply, String> {
    let words: Vec<_> = command.iter().map(|word| word.as_bytes()).collect();
    client
        .call(&words, Instant::now() + time)
        .await
        .map_err(|error| error.text)
}

/// The next cursor and the keys in a reply to SCAN.
fn page(reply: &Reply) -> Option<(&str, Vec<&str>)> {
    let [cursor, Reply::Array(keys)] = reply.items()? else {
        return None;
    };
    let keys = keys.iter().map(Reply::as_str).collect::<Option<_>>()?;
    Some((cursor.as_str()?, keys))
}
