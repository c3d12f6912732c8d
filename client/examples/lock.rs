//! A distributed lock that stays safe when its holder is slow.
//!
//! `cargo run --example lock -- 127.0.0.1:4800`, while `cargo run --release -- dev` runs.
//!
//! The lock is a key with a TTL, so it is released when its holder dies. A holder that was only
//! paused may still write after that. Each write is therefore conditional on the lock's revision
//! (the *fencing token*), and a late write has no effect.

use std::time::Duration;

use kelp_client::{
    Client, ClientError, Condition, Operation, RequestOptions, Revision, Swapped, Transaction,
    WatchOptions,
};

const LOCK: &str = "example/lock";
const BALANCE: &str = "example/balance";

/// Long enough to do something, and short enough to wait for when a holder dies.
const TTL: Duration = Duration::from_secs(5);

/// A lock that is held, as far as its holder knows.
struct Lock {
    client: Client,
    token: Revision,
}

impl Lock {
    /// Waits until the lock is free, and takes it.
    async fn acquire(client: &Client, holder: &str) -> Result<Self, ClientError> {
        let options = RequestOptions::ttl(TTL);
        loop {
            let value = Some(holder.as_bytes());
            let taken = client.swap(LOCK.as_bytes(), Condition::Absent, value, &options);
            match taken.await? {
                Swapped::Done(written) => {
                    return Ok(Self {
                        client: client.clone(),
                        token: written.revision,
                    });
                }
                Swapped::NotMet { revision } => {
                    // The watch reports every change after this revision, so none is missed.
                    let mut watch = client.watch(WatchOptions::key(LOCK).after(revision));
                    watch.next().await?;
                }
            }
        }
    }

    /// Writes if the lock is still held; false when it was lost.
    async fn write(&self, key: &str, value: &str) -> Result<bool, ClientError> {
        let transaction = Transaction::new()
            .when(LOCK, Condition::Revision(self.token))
            .then(Operation::put(key, value));
        Ok(self.client.transact(&transaction).await?.succeeded)
    }

    async fn release(self) -> Result<(), ClientError> {
        let held = Condition::Revision(self.token);
        self.client.delete_if(LOCK, held).await?;
        Ok(())
    }
}

/// A read-modify-write of the balance, which is correct only under the lock.
async fn deposit(client: &Client, holder: &str, times: u32) -> Result<(), ClientError> {
    let mut done = 0;
    while done < times {
        let lock = Lock::acquire(client, holder).await?;
        let before = balance(client).await?;
        if lock.write(BALANCE, &(before + 1).to_string()).await? {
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
    let (ann, ben, eve) = tokio::join!(
        deposit(&client, "ann", 10),
        deposit(&client, "ben", 10),
        deposit(&client, "eve", 10),
    );
    ann.and(ben).and(eve)?;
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
