//! The calls of the client for keys of any type, owned transactions and typed Redis replies.

use std::collections::BTreeMap;
use std::time::{Duration, SystemTime};

use kelp_client::{
    ClientError, CollectionType, Condition, Content, Expiry, Operation, Outcome, OwnedTransaction,
    RedisError, RedisValue, RequestOptions, ScanOptions,
};

use crate::cluster::{TestCluster, block_on};

#[test]
fn scans_and_watches_show_collections_from_the_creation_of_the_watch() -> Result<(), RedisError> {
    let cluster = TestCluster::start(1);
    block_on(async {
        let (client, prefix) = (cluster.client(0), String::from("p/"));
        let mut watch = client.watch_prefix(&prefix).await?;
        client.put("p/a", "1").await?;
        client.command::<()>(["SADD", "p/b", "m"]).await?;
        let contents = [
            Content::Value("1".into()),
            Content::Collection(CollectionType::Set),
        ];
        for options in [ScanOptions::prefix(&prefix), ScanOptions::between("p", "q")] {
            let entries = client.scan(options).entries().await?.into_iter();
            assert!(entries.map(|entry| entry.content).eq(contents.clone()));
        }
        client
            .expire("p/b", Expiry::at(SystemTime::UNIX_EPOCH))
            .await?;
        let events = watch.next_events().await?.events.into_iter();
        let expected = contents.into_iter().map(Some).chain([None]);
        assert!(events.map(|event| event.content).eq(expected));

        let hour = Expiry::After(Duration::from_hours(1));
        assert!(client.expire("p/a", hour).await?);
        assert!(client.get("p/a").await?.unwrap().time_left.is_some());
        Ok(())
    })
}

#[test]
fn an_owned_transaction_increments_all_of_its_keys_or_none() -> Result<(), ClientError> {
    let transfer = |to: &str| {
        OwnedTransaction::new()
            .when("open", Condition::value(&String::from("yes")))
            .then(Operation::increment("from", -5))
            .then(Operation::increment(&format!("to/{to}"), 5))
            .otherwise(Operation::put("open", "yes"))
    };
    let cluster = TestCluster::start(1);
    block_on(async {
        let client = cluster.client(0);
        assert!(!client.transact(&transfer("a")).await?.succeeded);
        let results = client.transact(&transfer("a")).await?.results;
        let sums = results.iter().map(|result| match result {
            Outcome::Found(Some(record)) => record.value.clone(),
            other => panic!("{other:?}"),
        });
        assert!(sums.eq(["-5", "5"]));

        client.put("to/b", "text").await?;
        let refused = client.transact(&transfer("b")).await;
        assert!(
            matches!(refused, Err(ClientError::Refused { .. })),
            "{refused:?}"
        );
        assert_eq!(client.get("from").await?.unwrap().value, "-5");
        Ok(())
    })
}

#[test]
fn redis_commands_return_values_and_errors() -> Result<(), RedisError> {
    let cluster = TestCluster::start(1);
    block_on(async {
        let client = cluster.client(0);
        assert_eq!(client.command::<u64>(["HINCRBY", "h", "f", "2"]).await?, 2);
        let hash: BTreeMap<String, u64> = client.command(["HGETALL", "h"]).await?;
        assert_eq!(hash, [("f".to_owned(), 2)].into());
        let wrong = client.command::<()>(["LPOP", "h"]).await;
        assert!(
            matches!(&wrong, Err(RedisError::Command { code, .. }) if code == "WRONGTYPE"),
            "{wrong:?}"
        );

        let options = RequestOptions {
            database: 1,
            ..RequestOptions::default()
        };
        let commands = [&["SET", "h", "v"][..], &["INCR", "h"], &["EXISTS", "h"]];
        let replies = client.commands(commands, &options).await?;
        assert!(matches!(
            replies[..],
            [_, RedisValue::Error(_), RedisValue::Integer(1)]
        ));
        Ok(())
    })
}
