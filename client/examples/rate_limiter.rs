//! A rate limit shared by all machines of a service.
//!
//! `cargo run --example rate_limiter -- 127.0.0.1:4800`, while `cargo run --release -- dev` runs.
//!
//! Each user has a counter that expires a fixed time after the first call. A check costs one
//! request, and no cleanup is needed.

use std::time::Duration;

use futures_util::future::join_all;
use kelp_client::{Client, ClientError, RequestOptions};

const CALLS_MAX: i64 = 5;
const WINDOW: Duration = Duration::from_secs(2);

/// Whether a call by `user` is allowed.
async fn admits(client: &Client, user: &str) -> Result<bool, ClientError> {
    let calls = format!("example/calls/{user}");
    let window = RequestOptions::ttl(WINDOW);
    let count = client.increment_with(calls, 1, &window).await?;
    Ok(count.value <= CALLS_MAX)
}

/// Makes eight concurrent calls in each of two windows. Returns the number admitted in each.
pub(crate) async fn run(client: Client) -> Result<[u32; 2], ClientError> {
    let mut admitted = [0; 2];
    for count in &mut admitted {
        while client.get("example/calls/ann").await?.is_some() {
            tokio::time::sleep(WINDOW / 20).await;
        }
        for admitted in join_all((0..8).map(|_| admits(&client, "ann"))).await {
            *count += u32::from(admitted?);
        }
    }
    Ok(admitted)
}

#[expect(clippy::print_stdout, reason = "it is an example")]
#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), ClientError> {
    let endpoints = std::env::args().skip(1);
    let client = Client::builder().endpoints(endpoints).connect().await?;
    let [first, second] = run(client).await?;
    println!("{first} of 8 calls went through, and {second} of 8 when the time was over");
    Ok(())
}
