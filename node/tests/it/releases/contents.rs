//! Compares the keys, deadlines, functions and users of a cluster with what a release reported.

use std::collections::BTreeMap;
use std::ops::Range;

use kelp_redis::Reply;
use kelp_state::Deadline;
use serde::Deserialize;
use serde_json::{Value, json};

use crate::cluster::{TestCluster, TestNode, block_on, wait_until};
use crate::redis::wire::encode;

/// So few commands fit into the buffers of a socket, while their replies are not read yet.
const PIPELINE_COMMANDS_MAX: usize = 64;

/// The replies of these commands have no defined order.
const UNORDERED: [&str; 3] = ["KEYS", "HKEYS", "SMEMBERS"];

/// All that a cluster held. In its strings, each character stands for the byte with its number.
#[derive(Deserialize)]
pub(super) struct Contents {
    /// The reads of one connection, each with its reply. They list all keys, and read each.
    replies: Vec<(Vec<String>, Value)>,
    deadlines: Vec<KeyDeadline>,
    /// Of some keys in database 0.
    revisions: BTreeMap<String, u64>,
}

/// The time that is left depends on today's date, so the stored deadline is compared instead.
#[derive(Deserialize)]
struct KeyDeadline {
    database: u8,
    key: String,
    millis: Range<u64>,
}

impl Contents {
    /// Checks every node. `name` stands for the cluster in a failure.
    pub(super) fn check(&self, cluster: &TestCluster, name: &str) {
        for at in 0..cluster.nodes.len() {
            self.check_replies(cluster, at, name);
            let client = cluster.client(at);
            block_on(async {
                for (key, revision) in &self.revisions {
                    let found = client.get(bytes_of(key)).await.unwrap().expect(key);
                    assert_eq!(found.revision.get(), *revision, "{name}: {key}");
                }
            });
        }
        for deadline in &self.deadlines {
            deadline.check(cluster, name);
        }
    }

    fn check_replies(&self, cluster: &TestCluster, at: usize, name: &str) {
        let mut wire = cluster.wire(at);
        // With two shards, this waits until both serve.
        wait_until(|| wire.ask("EXISTS {a} {b}") == ":0");
        let name = format!("{name}, node {}", cluster.nodes[at].id);
        for pipeline in self.replies.chunks(PIPELINE_COMMANDS_MAX) {
            let commands = pipeline.iter().flat_map(|(words, _)| command_of(words));
            wire.send(&commands.collect::<Vec<_>>());
            for (words, expected) in pipeline {
                let reply = wire.next_reply().expect("every command has a reply");
                let found = comparable(words, as_json(&reply));
                let expected = comparable(words, expected.clone());
                assert!(
                    found == expected,
                    "{name}: {:.100}\n   found: {:.500}\nexpected: {:.500}",
                    words.join(" "),
                    found.to_string(),
                    expected.to_string(),
                );
            }
        }
    }
}

impl KeyDeadline {
    /// Only the nodes of one shard have the key.
    fn check(&self, cluster: &TestCluster, name: &str) {
        let views = cluster.nodes.iter().map(TestNode::view);
        let records =
            views.filter_map(|view| view.head(self.database, &bytes_of(&self.key)).unwrap());
        let found: Vec<_> = records.map(|record| record.expire_at).collect();
        let is_expected = |deadline: &Option<Deadline>| {
            deadline.is_some_and(|deadline| self.millis.contains(&deadline.millis()))
        };
        assert!(
            !found.is_empty() && found.iter().all(is_expected),
            "{name}: {} has the deadlines {found:?}, not {:?}",
            self.key,
            self.millis,
        );
    }
}

/// Removes from a reply what may differ between releases.
fn comparable(words: &[String], mut reply: Value) -> Value {
    if let Some(items) = reply.as_array_mut()
        && UNORDERED.contains(&words[0].as_str())
    {
        items.sort_by(|one, other| one.as_str().cmp(&other.as_str()));
    }
    reply
}

fn command_of(words: &[String]) -> Vec<u8> {
    let words: Vec<_> = words.iter().map(|word| bytes_of(word)).collect();
    encode(&words.iter().map(Vec::as_slice).collect::<Vec<_>>())
}

fn bytes_of(text: &str) -> Vec<u8> {
    text.chars().map(|byte| byte.try_into().unwrap()).collect()
}

/// Of an error, only the code is kept.
fn as_json(reply: &Reply) -> Value {
    let text = |bytes: &[u8]| bytes.iter().copied().map(char::from).collect::<String>();
    match reply {
        Reply::Simple(bytes) | Reply::Bulk(bytes) => text(bytes).into(),
        Reply::Error(error) => json!({"error": text(error).split(' ').next()}),
        Reply::Integer(number) => (*number).into(),
        Reply::Null | Reply::NullArray => Value::Null,
        Reply::Array(items) => items.iter().map(as_json).collect(),
        other => panic!("RESP2 has no {other:?}"),
    }
}
