//! The requests of clients for keys. Each tag has a string and a list that grow by unique elements,
//! and a counter. Their names make the checks of the workloads `append` and `counter` apply.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use kelp_client::{Client, Executed, RequestOptions};
use kelp_history::{CallId, Operation, ProcessId, Seen};
use kelp_redis::Reply;
use kelp_seams::Monotonic;
use kelp_state::NodeId;
use tokio::time::sleep;

use super::board::{Observation, slot};
use super::listings;
use super::router::{Router, Unserved};

/// The starts of the keys that the history has. The tag follows.
pub(super) const PREFIXES: [&str; 3] = [STRING, LIST, COUNTER];
const STRING: &str = "append/string";
const LIST: &str = "append/list";
const COUNTER: &str = "counter/";

/// The start of the keys that expire within `TTL`.
pub(super) const EXPIRING: &str = "expiring/";
const TTL: Duration = Duration::from_secs(3);

/// The size of each element of a list, which soon has rows of its own.
const ELEMENT_BYTES: u8 = 150;

const PAUSE_MAX: Duration = Duration::from_millis(150);

/// Appends to a key that it does not declare.
const APPEND_SCRIPT: &str = "return redis.call('APPEND', ARGV[1], ARGV[2])";

/// One client.
pub(super) struct Traffic {
    router: Router,
    sessions: BTreeMap<NodeId, Client>,
    /// Its last key with a TTL, and when it was sent.
    expiring: Option<(String, Monotonic)>,
    process: ProcessId,
}

impl Traffic {
    pub(super) fn new(router: Router) -> Self {
        let process = router.board.next_process();
        Self {
            router,
            sessions: BTreeMap::new(),
            expiring: None,
            process,
        }
    }

    /// Sends random requests until the clients are stopped.
    pub(super) async fn run(mut self) {
        let rng = self.router.rng.clone();
        while !self.router.board.is_stopped() {
            let tag = self.router.any_tag();
            match rng.below(16) {
                0..4 => self.append(&tag).await,
                4 | 5 => self.increment(&format!("{COUNTER}{tag}")).await,
                6 => self.leave_slot(&tag).await,
                7 | 8 => self.use_ttl(&tag).await,
                9 | 10 => {
                    let node = self.router.any_node();
                    list(&mut self.router, node, &tag).await;
                }
                11 => listings::check(&mut self.router).await,
                _ => _ = self.read(&format!("{}{tag}", rng.pick(&PREFIXES))).await,
            }
            sleep(rng.duration(Duration::ZERO, PAUSE_MAX)).await;
        }
    }

    /// Reads a key of the history. Returns whether it was served.
    pub(super) async fn read(&mut self, key: &str) -> bool {
        let call = self.begin(Operation::Read {
            key: key.to_owned().into(),
        });
        let (is_spread, absent) = (
            self.router.rng.chance(200),
            format!("absent{}", self.router.any_tag()),
        );
        let command: &[&str] = if key.starts_with(LIST) {
            &["LRANGE", key, "0", "-1"]
        } else if is_spread {
            &["MGET", &absent, key]
        } else {
            &["GET", key]
        };
        let reply = if is_spread {
            self.router.relay(self.router.any_node(), &[command]).await
        } else {
            self.router.call_or_relay(key, command).await
        };
        // A read has no effect, whatever became of it.
        let reply = reply
            .map_err(|(Unserved::Refused(text) | Unserved::Unknown(text))| Unserved::Refused(text));
        let is_served = reply.is_ok();
        self.end(call, reply, |reply| {
            let value = Bytes::from(strings(reply)?.concat());
            Some(Seen::Value((!value.is_empty()).then_some(value)))
        });
        is_served
    }

    async fn append(&mut self, tag: &str) {
        let (number, is_list) = (self.call_count(), self.router.rng.chance(500));
        let (prefix, unit) = if is_list {
            (LIST, ELEMENT_BYTES)
        } else {
            (STRING, 1)
        };
        let key = format!("{prefix}{tag}");
        let element = format!("{number:0width$};", width = usize::from(unit) - 1);
        let call = self.begin(Operation::Append {
            key: key.clone().into(),
            value: element.clone().into(),
        });
        let command: &[&str] = match self.router.rng.below(3) {
            _ if is_list => &["RPUSH", &key, &element],
            0 => &["APPEND", &key, &element],
            1 => &["EVAL", APPEND_SCRIPT, "1", tag, &key, &element],
            _ => &["EVAL", APPEND_SCRIPT, "0", &key, &element],
        };
        let reply = self.router.call_or_relay(&key, command).await;
        if reply.is_ok() {
            self.router.board.notes().appended.insert(key);
        }
        self.end(call, reply, |reply| number_times(reply, unit));
    }

    async fn increment(&mut self, key: &str) {
        let delta = i64::try_from(self.call_count()).expect("a run has few calls") + 1;
        let call = self.begin(Operation::Increment {
            key: key.to_owned().into(),
            delta,
        });
        let reply = if self.router.rng.chance(200) {
            self.increment_watched(key, delta).await
        } else if self.router.rng.chance(400) {
            self.router
                .call_or_relay(key, &["INCRBY", key, &delta.to_string()])
                .await
        } else {
            self.increment_in_session(key, delta).await
        };
        self.end(call, reply, |reply| number_times(reply, 1));
    }

    /// Reads the counter and sets it, which loses an increment unless WATCH sees each change.
    async fn increment_watched(&mut self, key: &str, delta: i64) -> Result<Reply, Unserved> {
        let (node, refused) = (self.router.any_node(), |cause| {
            Unserved::Refused(format!("{cause:?}"))
        });
        let read = self
            .router
            .relay(node, &[&["UNWATCH"], &["WATCH", key], &["GET", key]])
            .await
            .map_err(refused)?;
        let Some(digits) = strings(&read) else {
            return Ok(read);
        };
        let sum = digits.concat().parse().unwrap_or(0) + delta;
        sleep(self.router.rng.duration(Duration::ZERO, PAUSE_MAX)).await;
        match self
            .router
            .relay(
                node,
                &[&["MULTI"], &["SET", key, &sum.to_string()], &["EXEC"]],
            )
            .await?
        {
            Reply::Null => Err(Unserved::Refused("the key has changed".to_owned())),
            Reply::Error(text) if text.starts_with(b"EXECABORT") => {
                Err(Unserved::Refused(String::from_utf8_lossy(&text).into()))
            }
            Reply::Array(_) => Ok(Reply::Integer(sum)),
            other => Ok(other),
        }
    }

    /// Uses the client port, whose client sends a write again if its reply is lost.
    async fn increment_in_session(&mut self, key: &str, delta: i64) -> Result<Reply, Unserved> {
        let (router, node) = (&self.router, self.router.any_node());
        // After a failure it continues its session on the second node, which may be of another shard.
        let client = self.sessions.entry(node).or_insert_with(|| {
            router
                .board
                .client_of(&[node, router.any_node()], &router.rng)
        });
        let options = RequestOptions {
            timeout: Some(router.time_limit),
            ..RequestOptions::default()
        };
        match client.increment_with(key, delta, &options).await {
            Ok(incremented) => {
                self.router.board.count("writes in sessions");
                Ok(Reply::Integer(incremented.value))
            }
            Err(error) if error.executed() == Executed::No => {
                Err(Unserved::Refused(error.to_string()))
            }
            Err(error) => Err(Unserved::Unknown(error.to_string())),
        }
    }

    /// Runs a script that writes to a second slot. The history check would find its element.
    async fn leave_slot(&mut self, tag: &str) {
        let other = format!("{STRING}{}", self.router.any_tag());
        if other.ends_with(tag) {
            return;
        }
        match self
            .router
            .call_or_relay(tag, &["EVAL", APPEND_SCRIPT, "1", tag, &other, "crossed;"])
            .await
        {
            Ok(Reply::Error(text)) if String::from_utf8_lossy(&text).contains("CROSSSLOT") => {}
            Ok(reply) => self
                .router
                .board
                .fail(format!("a script of {tag} writes {other}: {reply:?}")),
            Err(_) => {}
        }
    }

    /// Sets a key with a TTL, or reads the last one, which must last for half of that at least.
    async fn use_ttl(&mut self, tag: &str) {
        if let Some((key, sent)) = self.expiring.take() {
            let reply = self.router.call_or_relay(&key, &["GET", &key]).await;
            if matches!(reply, Ok(Reply::Null)) && self.router.board.now() < sent + TTL / 2 {
                self.router
                    .board
                    .fail(format!("{key} is gone before its time"));
            }
            return;
        }
        let (key, sent) = (
            format!("{EXPIRING}{tag}{}", self.call_count()),
            self.router.board.now(),
        );
        let command = ["SET", &key, "v", "EX", &TTL.as_secs().to_string()];
        if self.router.call_or_relay(&key, &command).await.is_ok() {
            self.expiring = Some((key, sent));
        }
    }

    fn call_count(&self) -> usize {
        self.router.board.history.with_calls(<[_]>::len)
    }

    fn begin(&self, operation: Operation) -> CallId {
        let board = &self.router.board;
        board
            .history
            .invoke(board.now(), self.process, None, operation)
    }

    fn end(
        &mut self,
        call: CallId,
        reply: Result<Reply, Unserved>,
        parse: impl FnOnce(&Reply) -> Option<Seen>,
    ) {
        let board = &self.router.board;
        match reply.map(|reply| parse(&reply).ok_or(reply)) {
            Ok(Ok(seen)) => board
                .history
                .ok(call, board.now(), kelp_history::Reply::new(seen)),
            Ok(Err(reply)) => board.fail(format!("call {call} is answered with {reply:?}")),
            Err(Unserved::Refused(text)) => board.history.fail(call, board.now(), text),
            Err(Unserved::Unknown(text)) => {
                board.history.info(call, board.now(), text);
                self.process = board.next_process();
            }
        }
    }
}

/// Lists keys of `node` in one of four ways. The run checks that none is foreign.
pub(super) async fn list(router: &mut Router, node: NodeId, tag: &str) {
    let (began, slot) = (router.board.now(), slot(tag).to_string());
    let commands: [&[&str]; 4] = [
        &["KEYS", "*"],
        &["SCAN", "0", "COUNT", "100"],
        &["RANDOMKEY"],
        &["CLUSTER", "GETKEYSINSLOT", &slot, "10"],
    ];
    let command = *router.rng.pick(&commands);
    let Ok(reply) = router.call_node(node, command).await else {
        return;
    };
    let Some(keys) = strings(&reply) else {
        return router
            .board
            .fail(format!("node {node} answers {command:?} with {reply:?}"));
    };
    router.board.count("listings");
    // The reply of SCAN begins with its cursor.
    for key in keys.into_iter().skip(usize::from(command[0] == "SCAN")) {
        router.board.observe(Observation::Served {
            node,
            key,
            began,
            is_listing: true,
        });
    }
}

/// The strings of a reply, in order; `None` if it has anything else.
pub(super) fn strings(reply: &Reply) -> Option<Vec<String>> {
    match reply {
        Reply::Null => Some(Vec::new()),
        Reply::Bulk(bytes) => Some(vec![String::from_utf8(bytes.to_vec()).ok()?]),
        Reply::Array(items) => Some(
            items
                .iter()
                .map(strings)
                .collect::<Option<Vec<_>>>()?
                .concat(),
        ),
        _ => None,
    }
}

fn number_times(reply: &Reply, unit: u8) -> Option<Seen> {
    match reply {
        Reply::Integer(number) => Some(Seen::Number(number * i64::from(unit))),
        _ => None,
    }
}
