//! Leader election: one candidate leads, and another takes over when it fails or resigns.
//!
//! `cargo run --example election -- 127.0.0.1:4800`, while `cargo run --release -- dev` runs.

use std::time::Duration;

use kelp_client::{Client, ClientError, Election};

const LEADER: &str = "example/leader";

/// How long the others wait for a leader that is gone.
const TERM: Duration = Duration::from_secs(3);

/// Leads for a while, then resigns.
async fn serve(client: &Client, candidate: &str) -> Result<Vec<String>, ClientError> {
    let leadership = Election::new(client, LEADER, TERM)
        .campaign(candidate)
        .await?;
    let mut acts = Vec::new();
    for act in 0..3 {
        if !leadership.is_held() {
            return Ok(acts);
        }
        acts.push(format!("{candidate} does {act}"));
    }
    leadership.release().await?;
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
