//! A distributed lock that stays safe when its holder is slow.
//!
//! `cargo run --example lock -- 127.0.0.1:4800`, while `cargo run --release -- dev` runs.
//!
//! The lock is a key with a TTL, so it is released when its holder dies. A holder that was only
//! paused may still write after that. Each write is therefore conditional on the lock, and a
//! late write has no effect.

use std::time::Duration;

use kelp_client::{Client, ClientError, Lock, Operation};

const LOCK: &str = "example/lock";
const BALANCE: &str = "example/balance";

/// Long enough to do something, and short enough to wait for when a holder dies.
const TTL: Duration = Duration::from_secs(5);

/// A read-modify-write of the balance, which is correct only under the lock.
async fn deposit(client: &Client, times: u32) -> Result<(), ClientError> {
    let mut done = 0;
    while done < times {
        let lock = Lock::acquire(client, LOCK, TTL).await?;
        let after = (balance(client).await? + 1).to_string();
        let write = lock.transaction().then(Operation::put(BALANCE, &after));
        if client.transact(&write).await?.succeeded {
            done += 1;
        }
        lock.release().await?;
    }
    Ok(())
}

async fn balance(client: &Client) -> Result<u32, ClientError> {
    let record = client.get(BALANCE).await?;
    let text = record.map(|record| String::from_utf8_lossy(&record.value).into_owned());
    Ok(text.and_then(|text| text.parse().ok()).unwrap_or(0))
}

/// Three holders, ten deposits each. Returns the balance: 30.
pub(crate) async fn run(client: Client) -> Result<u32, ClientError> {
    client.delete(BALANCE).await?;
    let (first, second, third) = tokio::join!(
        deposit(&client, 10),
        deposit(&client, 10),
        deposit(&client, 10),
    );
    first.and(second).and(third)?;
    balance(&client).await
}

#[expect(clippy::print_stdout, reason = "it is an example")]
#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), ClientError> {
    let endpoints = std::env::args().skip(1);
    let client = Client::builder().endpoints(endpoints).connect().await?;
    println!("30 deposits under one lock make {}", run(client).await?);
    Ok(())
}
