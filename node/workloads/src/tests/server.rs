//! A server in memory, whose behaviour a test chooses. `kelp-redis` executes its commands.

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;
use kelp_redis::{Context, Environment, Event, MemoryStore, Overlay, Reply, Request};
use kelp_wire::RespVersion;
use tokio::sync::mpsc::UnboundedSender;

/// Answers a job. [`Server::execute`] is the honest one.
pub(super) type Behaviour = fn(&mut Server, &Job) -> Reply;

#[derive(Default)]
pub(super) struct Server {
    pub(super) store: MemoryStore,
    /// A second state, for the use of lies.
    pub(super) copy: MemoryStore,
    pub(super) waiting: VecDeque<Job>,
    pub(super) subscribers: Vec<UnboundedSender<Reply>>,
    /// Set before each job: its number, and the time since the start.
    pub(super) count: u64,
    pub(super) millis: u64,
    revision: u64,
    /// The key that each connection watches; `None` once it has changed.
    watches: BTreeMap<usize, Option<Bytes>>,
}

/// A command or a transaction.
#[derive(Clone)]
pub(super) struct Job {
    /// Such as `redis:1` or `client:2`.
    pub(super) address: String,
    pub(super) connection: usize,
    pub(super) replies: UnboundedSender<Reply>,
    pub(super) commands: Vec<Vec<String>>,
    pub(super) is_transaction: bool,
}

impl Server {
    pub(super) fn execute(&mut self, job: &Job) -> Reply {
        let words = &job.commands[0];
        match words[0].as_str() {
            "SUBSCRIBE" | "PSUBSCRIBE" => {
                self.subscribers.push(job.replies.clone());
                Reply::bulks(["subscribe".into()])
            }
            "PING" => Reply::bulks(["pong".into()]),
            // The workloads ask only for the range of one key, and read only its entries.
            "KELP.RANGE" => Reply::Array(vec![self.command(&["KEYS".into(), words[1].clone()])]),
            "WATCH" => {
                self.watches
                    .insert(job.connection, Some(words[1].clone().into()));
                Reply::ok()
            }
            _ if !job.is_transaction => self.command(words),
            _ if self.watches.remove(&job.connection) == Some(None) => Reply::NullArray,
            _ => Reply::Array(
                job.commands
                    .iter()
                    .map(|words| self.command(words))
                    .collect(),
            ),
        }
    }

    pub(super) fn execute_on_copy(&mut self, job: &Job) -> Reply {
        std::mem::swap(&mut self.store, &mut self.copy);
        let reply = self.execute(job);
        std::mem::swap(&mut self.store, &mut self.copy);
        reply
    }

    /// Returns whether the connection had a WATCH.
    pub(super) fn unwatch(&mut self, job: &Job) -> bool {
        self.watches.remove(&job.connection).is_some()
    }

    pub(super) fn command(&mut self, words: &[String]) -> Reply {
        let words: Vec<Bytes> = words.iter().cloned().map(Bytes::from).collect();
        if words[0] == "PUBLISH" {
            let message = Reply::bulks(["message".into(), words[2].clone()]);
            self.subscribers
                .retain(|subscriber| subscriber.send(message.clone()).is_ok());
            return Reply::count(self.subscribers.len());
        }
        self.revision += 1;
        let environment = Environment::new(self.revision, 1_800_000_000_000 + self.millis);
        let mut overlay = Overlay::default();
        let context = Context::new(&self.store, &mut overlay, environment, 0);
        let outcome = context
            .execute(&Request::command(words, RespVersion::V2))
            .unwrap();
        self.store.commit(&mut overlay);
        for event in outcome.events {
            if let Event::Changed { key, .. } = event {
                for watched in self.watches.values_mut() {
                    watched.take_if(|watched| *watched == key);
                }
            }
        }
        outcome.reply
    }
}

impl Job {
    pub(super) fn is(&self, name: &str) -> bool {
        self.commands[0][0] == name
    }

    /// The job without this text, also within scripts.
    pub(super) fn without(&self, text: &str) -> Self {
        let mut job = self.clone();
        for words in &mut job.commands {
            words.retain(|word| word != text);
            for word in words {
                *word = word.replace(text, "");
            }
        }
        job
    }

    /// Its client may have left.
    pub(super) fn answer(&self, reply: Reply) {
        drop(self.replies.send(reply));
    }
}
