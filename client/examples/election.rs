//! Leader election: one candidate leads, and another takes over when it fails or resigns.
//!
//! `cargo run --example election -- 127.0.0.1:4800`, while `cargo run --release -- dev` runs.
//!
//! The leader writes a key with a TTL and renews it before it expires. The others watch the key. A
//! leader that cannot renew in time must step down. It measures the TTL on its own clock, starting
//! before it sent the request.

use std::time::Duration;

use kelp_client::{
    Client, ClientError, Condition, RequestOptions, Revision, Swapped, WatchOptions,
};
use tokio::time::Instant;

const LEADER: &str = "example/leader";

/// How long the others wait for a leader that is gone.
const TERM: Duration = Duration::from_secs(3);

/// One candidate's period of leadership.
struct Leadership {
    client: Client,
    candidate: String,
    revision: Revision,
    /// No other candidate can lead before this time.
    ends: Instant,
}

impl Leadership {
    /// Waits until there is no leader, and becomes it.
    async fn campaign(client: &Client, candidate: &str) -> Result<Self, ClientError> {
        loop {
            let asked = Instant::now();
            match write(client, candidate, Condition::Absent).await? {
                Swapped::Done(written) => {
                    return Ok(Self {
                        client: client.clone(),
                        candidate: candidate.to_owned(),
                        revision: written.revision,
                        ends: asked + TERM,
                    });
                }
                Swapped::NotMet { revision } => {
                    let mut watch = client.watch(WatchOptions::key(LEADER).after(revision));
                    watch.next().await?;
                }
            }
        }
    }

    /// Extends the term. Returns false if leadership was lost.
    async fn renew(&mut self) -> Result<bool, ClientError> {
        let asked = Instant::now();
        let own = Condition::Revision(self.revision);
        let Swapped::Done(written) = write(&self.client, &self.candidate, own).await? else {
            return Ok(false);
        };
        self.revision = written.revision;
        self.ends = asked + TERM;
        Ok(true)
    }

    async fn resign(self) -> Result<(), ClientError> {
        let own = Condition::Revision(self.revision);
        self.client.delete_if(LEADER, own).await?;
        Ok(())
    }
}

async fn write(
    client: &Client,
    candidate: &str,
    condition: Condition<'_>,
) -> Result<Swapped, ClientError> {
    let options = RequestOptions::ttl(TERM);
    let value = Some(candidate.as_bytes());
    client
        .swap(LEADER.as_bytes(), condition, value, &options)
        .await
}

/// Leads for a while, then resigns.
async fn serve(client: &Client, candidate: &str) -> Result<Vec<String>, ClientError> {
    let mut leadership = Leadership::campaign(client, candidate).await?;
    let mut acts = Vec::new();
    for act in 0..3 {
        if !leadership.renew().await? || Instant::now() >= leadership.ends {
            return Ok(acts);
        }
        acts.push(format!("{candidate} does {act}"));
    }
    leadership.resign().await?;
    Ok(acts)
}

/// Three candidates, each of which leads once. Returns what each did while it led.
pub(crate) async fn run(client: Client) -> Result<Vec<Vec<String>>, ClientError> {
    let (ann, ben, eve) = tokio::join!(
        serve(&client, "ann"),
        serve(&client, "ben"),
        serve(&client, "eve"),
    );
    Ok(vec![ann?, ben?, eve?])
}

#[expect(clippy::print_stdout, reason = "it is an example")]
#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), ClientError> {
    let endpoints = std::env::args().skip(1);
    let client = Client::builder().endpoints(endpoints).connect().await?;
    for act in run(client).await?.concat() {
        println!("{act}");
    }
    Ok(())
}
