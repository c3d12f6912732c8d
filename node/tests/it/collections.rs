//! Redis commands and collections through the binary protocol.

mod export;
mod transfer;

use std::time::Duration;

use bytes::Bytes;
use kelp_client::{
    Client, ClientError, CollectionType, Condition, Content, Expiry, Operation, ScanOptions,
    Status, Transaction, WatchOptions,
};
use kelp_wire::{Request, Scan, ScanEntries, VALUE_BYTES_MAX, Watch};

use crate::cluster::{TestCluster, assert_refused, eventually_async, long_timeout};

/// Commands that are separated by `; `, with spaces between their arguments.
fn commands(text: &str) -> Vec<Vec<Bytes>> {
    let words = |line: &str| line.split(' ').map(|word| word.to_owned().into()).collect();
    text.split("; ").map(words).collect()
}

/// The reply, with spaces for line ends. Waits for the feature version.
async fn run(client: &Client, text: &str) -> String {
    let reply = eventually_async(async || match client.redis(0, &commands(text)).await {
        Err(ClientError::Unavailable { .. }) => None,
        result => Some(result.expect("it is executed")),
    });
    let reply = String::from_utf8_lossy(&reply.await).replace("\r\n", " ");
    reply.trim_end().to_owned()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn commands_run_together_and_an_invalid_one_refuses_all() {
    let cluster = TestCluster::start(3);
    let [_, follower, _] = cluster.roles();
    let client = cluster.client(follower);
    let reply = run(&client, "RPUSH l a b; BLPOP none 0; GET l").await;
    assert!(reply.starts_with("*3 :2 *-1 -WRONGTYPE"), "{reply}");
    for (database, text) in [
        (0, "DEL l; NOSUCH"),
        (0, "DEL l; GET"),
        (0, "DEL l; SUBSCRIBE c"),
        (0, "DEL l; kelp.stage a copy l m"),
        (16, "DEL l"),
    ] {
        let error = client.redis(database, &commands(text)).await.unwrap_err();
        assert!(error.to_string().starts_with("bad_request"), "{error}");
    }
    assert_eq!(run(&client, "LLEN l").await, "*1 :2");
    assert_eq!(
        client.redis(1, &commands("LLEN l")).await.unwrap(),
        "*1\r\n:0\r\n"
    );
    // The leader sends only a digest of this reply.
    let long = "x".repeat(300_000);
    let reply = run(&client, &format!("RPUSH l {long}; RPOP l")).await;
    assert!(reply == format!("*2 :3 $300000 {long}"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn a_reply_may_exceed_a_frame_but_not_the_reply_limit() {
    let cluster = TestCluster::start(1);
    let client = cluster.client(0);
    run(&client, &format!("SET k {}", "x".repeat(VALUE_BYTES_MAX))).await;
    let send = async |text| client.redis(0, &commands(text)).await;
    assert!(send("MGET k k").await.unwrap().len() > 2 * VALUE_BYTES_MAX);
    let read = send("MGET k k k k k k").await;
    assert_refused(read, Status::TooLarge, "");
    let written = send("MGET k k k k k k; DEL k").await;
    assert!(matches!(written, Err(ClientError::AnswerLost { .. })));
    assert_eq!(run(&client, "EXISTS k").await, "*1 :0");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn only_requests_for_the_value_of_a_collection_are_refused() -> Result<(), ClientError> {
    let cluster = TestCluster::start(1);
    let client = cluster.client(0);
    run(&client, "HSET h f v; SADD s a; ZADD z 1 a").await;
    let read = || Transaction::new().then(Operation::get("k"));
    let write = || Transaction::new().then(Operation::put("k", "v"));
    let mut errors = vec![
        client.get("h").await.err(),
        client.increment("h", 1).await.err(),
    ];
    for start in [read(), write()] {
        let get = start.clone().then(Operation::get("h"));
        errors.push(client.transact(&get).await.err());
        let compare = start.clone().when("h", Condition::Value(b""));
        errors.push(client.transact(&compare).await.err());
        assert_eq!(client.get("k").await?, None);
        let exists = start.when("h", Condition::Exists);
        assert!(client.transact(&exists).await?.succeeded);
    }
    for error in errors {
        assert_eq!(error.unwrap().wrong_type(), Some(CollectionType::Hash));
    }
    let hour = Expiry::After(Duration::from_hours(1));
    assert!(client.expire("h", hour).await?);
    let head = client.head("h", &long_timeout()).await?.unwrap();
    assert!(head.time_left.is_some() && head.value.is_empty());
    assert_eq!(run(&client, "HGET h f").await, "*1 $1 v");
    assert!(client.delete("h").await?.existed);
    let delete = Transaction::new().then(Operation::delete_range("s", ""));
    client.transact(&delete).await?;
    assert_eq!(run(&client, "EXISTS h s z").await, "*1 :0");
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn a_caller_that_takes_no_collection_gets_an_error() -> Result<(), ClientError> {
    let cluster = TestCluster::start(1);
    let client = cluster.client(0);
    let start = client.put("a", "v").await?.revision;
    run(&client, "DEL a; HSET b f v; SET c v; RPUSH d e").await;
    let contents = [
        Content::Collection(CollectionType::Hash),
        Content::Value("v".into()),
        Content::Collection(CollectionType::List),
    ];
    let no_value = Some(ClientError::NoValue {
        key: "b".into(),
        type_name: "hash",
    });

    let mut scan = client.scan(ScanOptions::default());
    assert_eq!(scan.next_page().await.err(), no_value);
    let entries = scan.entries().await?.into_iter();
    assert!(entries.map(|entry| entry.content).eq(contents.clone()));
    let mut watch = client.watch(WatchOptions::prefix("").after(start));
    assert_eq!(watch.next().await.err(), no_value);
    let events = watch.next_events().await?.events.into_iter();
    let expected = [None].into_iter().chain(contents.map(Some));
    assert!(events.map(|event| event.content).eq(expected));

    let options = long_timeout();
    let plain = Request::Watch(Watch {
        is_prefix: true,
        after: Some(start),
        ..Watch::default()
    });
    assert_refused(
        client.call(plain, &options).await,
        Status::RevisionGone,
        "holds a hash",
    );
    let plain = |keys_only| {
        Request::Scan(Scan {
            keys_only,
            ..Scan::default()
        })
    };
    assert_refused(
        client.call(plain(false), &options).await,
        Status::BadRequest,
        "holds a hash",
    );
    let page = client.call(plain(true), &options).await?.value;
    assert!(
        ScanEntries::new(&page)
            .map(|entry| entry.unwrap().key[0])
            .eq(*b"bcd")
    );
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn strings_in_segments_are_plain_values_up_to_the_limit() -> Result<(), ClientError> {
    let cluster = TestCluster::start(1);
    let client = cluster.client(0);
    let start = client.put("a", "v").await?.revision;
    run(&client, "SETRANGE b 99999 x; SETBIT c 4294967295 1").await;
    run(&client, "APPEND b y; SET d v").await;
    let value = |tail: &str| Bytes::from([&vec![0; 99_999][..], tail.as_bytes()].concat());

    assert!(client.get("b").await?.unwrap().value == value("xy"));
    let refusal = client.get("c").await.unwrap_err().to_string();
    assert!(
        refusal.starts_with("too_large") && refusal.contains("536870912 bytes"),
        "{refusal}"
    );
    let plain = |value: Bytes| Content::Value(value);
    let entries = client
        .scan(ScanOptions::default())
        .entries()
        .await?
        .into_iter();
    let expected = [
        plain("v".into()),
        plain(value("xy")),
        Content::OmittedValue,
        plain("v".into()),
    ];
    assert!(entries.map(|entry| entry.content).eq(expected));
    let mut keys = client.scan(ScanOptions {
        keys_only: true,
        ..ScanOptions::default()
    });
    assert_eq!(keys.next_page().await?.unwrap().records.len(), 4);

    let mut watch = client.watch(WatchOptions::prefix("").after(start));
    let events = watch.next_events().await?.events.into_iter();
    let expected = [
        plain(value("x")),
        Content::OmittedValue,
        plain(value("xy")),
        plain("v".into()),
    ];
    assert!(events.map(|event| event.content).eq(expected.map(Some)));
    Ok(())
}
