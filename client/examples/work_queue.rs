//! A work queue that completes each task once, even if workers die.
//!
//! `cargo run --example work_queue -- 127.0.0.1:4800`, while `cargo run --release -- dev` runs.
//!
//! A worker claims a task by writing a key with a TTL. If the worker dies, the claim expires and
//! another worker takes the task. Result, task and claim change in one transaction that is
//! conditional on the claim, so a slow worker cannot complete a task a second time.

use std::time::Duration;

use bytes::Bytes;
use kelp_client::{
    Client, ClientError, Condition, Operation, RequestOptions, Revision, ScanOptions, ScanRange,
    Swapped, Transaction,
};

const TASKS: &str = "example/task/";
const CLAIMS: &str = "example/claim/";
const DONE: &str = "example/done/";

/// Longer than any task takes.
const CLAIM: Duration = Duration::from_secs(1);

struct Task {
    name: String,
    claim: Revision,
}

/// Claims the first unclaimed task, if there is one.
async fn claim(client: &Client, worker: &str) -> Result<Option<Task>, ClientError> {
    for (name, _) in under(client, TASKS).await? {
        let key = format!("{CLAIMS}{name}");
        let options = RequestOptions::ttl(CLAIM);
        let value = Some(worker.as_bytes());
        let claimed = client.swap(key.as_bytes(), Condition::Absent, value, &options);
        if let Swapped::Done(written) = claimed.await? {
            let claim = written.revision;
            return Ok(Some(Task { name, claim }));
        }
    }
    Ok(None)
}

/// Records the result. Returns false if the claim was lost.
async fn finish(client: &Client, task: &Task, result: &str) -> Result<bool, ClientError> {
    let [todo, claim, done] = [TASKS, CLAIMS, DONE].map(|prefix| format!("{prefix}{}", task.name));
    let transaction = Transaction::new()
        .when(&claim, Condition::Revision(task.claim))
        .when(&todo, Condition::Exists)
        .then(Operation::put(&done, result))
        .then(Operation::delete(&todo))
        .then(Operation::delete(&claim));
    Ok(client.transact(&transaction).await?.succeeded)
}

/// Names and values of the keys with this prefix.
async fn under(client: &Client, prefix: &str) -> Result<Vec<(String, Bytes)>, ClientError> {
    let mut scan = client.scan(ScanOptions {
        range: ScanRange::Prefix(Bytes::copy_from_slice(prefix.as_bytes())),
        ..ScanOptions::default()
    });
    let mut found = Vec::new();
    while let Some(page) = scan.next_page().await? {
        found.extend(page.records.into_iter().map(|record| {
            let name = String::from_utf8_lossy(&record.key[prefix.len()..]).into_owned();
            (name, record.value)
        }));
    }
    Ok(found)
}

/// Works until the queue is empty. With `dies`, stops right after its first claim.
async fn work(client: &Client, worker: &str, dies: bool) -> Result<(), ClientError> {
    while !under(client, TASKS).await?.is_empty() {
        let Some(task) = claim(client, worker).await? else {
            tokio::time::sleep(CLAIM / 10).await;
            continue;
        };
        if dies {
            return Ok(());
        }
        finish(client, &task, &format!("by {worker}")).await?;
    }
    Ok(())
}

/// Ten tasks and three workers, one of whom dies. Returns the results.
pub(crate) async fn run(client: Client) -> Result<Vec<(String, Bytes)>, ClientError> {
    for (name, _) in under(&client, DONE).await? {
        client.delete(format!("{DONE}{name}")).await?;
    }
    for task in 0..10 {
        client.put(format!("{TASKS}{task}"), "to do").await?;
    }
    let (ann, ben, eve) = tokio::join!(
        work(&client, "ann", false),
        work(&client, "ben", true),
        work(&client, "eve", false),
    );
    ann.and(ben).and(eve)?;
    under(&client, DONE).await
}

#[expect(clippy::print_stdout, reason = "it is an example")]
#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), ClientError> {
    let endpoints = std::env::args().skip(1);
    let client = Client::builder().endpoints(endpoints).connect().await?;
    for (task, result) in run(client).await? {
        println!("task {task} was done {}", String::from_utf8_lossy(&result));
    }
    Ok(())
}
