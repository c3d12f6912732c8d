//! Conditional writes, counters, batches and transactions, through whichever node.

use kelp_client::{Client, Condition, Operation, Outcome, Revision, Status, Swapped, Transaction};

use crate::cluster::{TestCluster, assert_refused};

async fn value(client: &Client, key: &str) -> Option<String> {
    let found = client.get(key).await.expect("served");
    found.map(|record| String::from_utf8_lossy(&record.value).into_owned())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn a_conditional_write_changes_what_is_as_expected_and_nothing_else() {
    let cluster = TestCluster::start(3);
    let [a, b, c] = [0, 1, 2].map(|node| cluster.client(node));
    let swapped = a.put_if("k", Condition::Absent, "1").await.expect("served");
    let Swapped::Done(first) = swapped else {
        panic!("there was nothing: {swapped:?}");
    };
    let revision = first.revision;
    let not_met = Swapped::NotMet { revision };
    for condition in [
        Condition::Absent,
        Condition::value("2"),
        Condition::Revision(Revision::new(revision.get() + 1)),
    ] {
        assert_eq!(b.put_if("k", condition, "x").await, Ok(not_met));
        assert_eq!(b.delete_if("k", condition).await, Ok(not_met));
    }
    let by_value = c.put_if("k", Condition::value("1"), "2").await;
    let Ok(Swapped::Done(second)) = by_value else {
        panic!("the value was right: {by_value:?}");
    };
    assert!(second.revision > revision);
    assert_eq!(value(&a, "k").await.as_deref(), Some("2"));
    let by_revision = a.delete_if("k", Condition::Revision(second.revision));
    assert!(matches!(by_revision.await, Ok(Swapped::Done(_))));
    assert_eq!(value(&b, "k").await, None);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn an_increment_needs_a_number_of_64_bits() {
    let cluster = TestCluster::start(1);
    let client = cluster.client(0);
    assert_eq!(client.increment("n", -1).await.expect("executed").value, -1);

    client.put("word", "one").await.expect("executed");
    let refused = client.increment("word", 1).await;
    assert_refused(refused, Status::BadRequest, "not a whole number");
    client.increment("max", i64::MAX).await.expect("executed");
    let refused = client.increment("max", 1).await;
    assert_refused(refused, Status::BadRequest, "64 bits");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn operations_of_a_batch_and_of_a_transaction_happen_together() {
    let cluster = TestCluster::start(3);
    let [a, b] = [0, 1].map(|node| cluster.client(node));
    let moves = [Operation::put("x", "1"), Operation::put("y", "2")];
    let written = a.batch(&moves).await.expect("executed");
    let read = Transaction::new()
        .then(Operation::get("x"))
        .then(Operation::get("y"));
    let seen = b.transact(&read).await.expect("served");
    assert_eq!(seen.revision, None, "reads need no place in the log");
    for (outcome, expected) in seen.results.iter().zip(["1", "2"]) {
        let Outcome::Found(Some(record)) = outcome else {
            panic!("it was written: {outcome:?}");
        };
        assert_eq!(record.value, expected);
        assert_eq!(
            record.revision, written.revision,
            "they were written as one"
        );
    }

    let swap = Transaction::new()
        .when("x", Condition::value("1"))
        .when("y", Condition::Exists)
        .then(Operation::put("x", "2"))
        .then(Operation::get("x"))
        .then(Operation::delete("y"))
        .then(Operation::delete("y"))
        .otherwise(Operation::delete_range("x", "z"));
    let done = b.transact(&swap).await.expect("executed");
    assert!(done.succeeded && done.revision.is_some());
    let Outcome::Found(Some(own)) = &done.results[1] else {
        panic!("it was written before: {done:?}");
    };
    assert_eq!(
        (&own.value[..], Some(own.revision)),
        (&b"2"[..], done.revision)
    );
    let deleted = [true, false].map(|existed| Outcome::Deleted { existed });
    assert_eq!(done.results[2..], deleted);

    let done = a.transact(&swap).await.expect("executed");
    assert!(!done.succeeded);
    assert_eq!(done.results, [Outcome::RangeDeleted { keys: 1 }]);
    assert_eq!(value(&b, "x").await, None);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn a_transaction_that_would_remove_too_much_changes_nothing() {
    let cluster = TestCluster::start(1);
    let client = cluster.client(0);
    let keys: Vec<String> = (0..1_001).map(|number| format!("r/{number}")).collect();
    for keys in keys.chunks(1_000) {
        let puts: Vec<_> = keys.iter().map(|key| Operation::put(key, "")).collect();
        client.batch(&puts).await.expect("executed");
    }
    let remove = Transaction::new()
        .then(Operation::put("new", ""))
        .then(Operation::delete_range("r/", "r0"));
    let refused = client.transact(&remove).await;
    assert_refused(refused, Status::TooLarge, "1,000 keys");
    assert_eq!(value(&client, "new").await, None);
    client.delete("r/0").await.expect("executed");
    let done = client.transact(&remove).await.expect("executed");
    assert_eq!(done.results[1], Outcome::RangeDeleted { keys: 1_000 });
}
