//! Both ports of the server in memory. The client port turns its requests into Redis commands.

use std::collections::BTreeSet;
use std::io;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::{Buf, BytesMut};
use futures_util::future::BoxFuture;
use kelp_client::{BoxStream, Datagrams, Listener, Transport};
use kelp_redis::Reply;
use kelp_wire::{
    ClusterId, Condition, Decode, Expiry, FrameLimits, HELLO_VERSION, HelloReply, NodeId, Request,
    RespVersion, Response, ResponseFields, Revision, ScanBound, ScanEntry, Status, decode_request,
    encode_response,
};
use tokio::io::{AsyncReadExt, AsyncWriteExt, DuplexStream, duplex};
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};

use super::server::Job;

const SCAN: &str = "
local keys, found = redis.call('KEYS', '*'), {}
table.sort(keys, function(a, b) if ARGV[3] == 'true' then return a > b end return a < b end)
for _, key in ipairs(keys) do
    if key >= ARGV[1] and key < ARGV[2] and #found < tonumber(ARGV[4]) then
        found[#found + 1] = {key, redis.call('GET', key)}
    end
end
return found";

/// The session and the sequence number of each write that has arrived.
type Writes = Arc<Mutex<BTreeSet<(u64, u64)>>>;

pub(super) struct Ports {
    pub(super) jobs: UnboundedSender<Job>,
    pub(super) connections: AtomicUsize,
    pub(super) writes: Writes,
}

struct Connection {
    stream: DuplexStream,
    jobs: UnboundedSender<Job>,
    replies: UnboundedReceiver<Reply>,
    next: Job,
}

impl Transport for Ports {
    fn connect<'a>(&'a self, address: &'a str) -> BoxFuture<'a, io::Result<BoxStream>> {
        let ((client, stream), (sender, replies)) = (duplex(1 << 20), unbounded_channel());
        let next = Job {
            address: address.to_owned(),
            connection: self.connections.fetch_add(1, Ordering::Relaxed),
            replies: sender,
            commands: Vec::new(),
            is_transaction: false,
        };
        let connection = Connection {
            stream,
            jobs: self.jobs.clone(),
            replies,
            next,
        };
        if address.starts_with("redis") {
            tokio::spawn(connection.serve_redis());
        } else {
            tokio::spawn(connection.serve_client(Arc::clone(&self.writes)));
        }
        Box::pin(async { Ok(Box::new(client) as BoxStream) })
    }

    fn listen(&self, _: SocketAddr) -> BoxFuture<'_, io::Result<Box<dyn Listener>>> {
        unreachable!("clients do not listen")
    }

    fn bind_datagrams(&self, _: SocketAddr) -> BoxFuture<'_, io::Result<Box<dyn Datagrams>>> {
        unreachable!("clients send no datagrams")
    }

    fn resolve<'a>(&'a self, _: &'a str) -> BoxFuture<'a, io::Result<Vec<SocketAddr>>> {
        Box::pin(async { Err(io::ErrorKind::Unsupported.into()) })
    }
}

impl Connection {
    async fn serve_redis(mut self) -> Option<()> {
        let mut input = BytesMut::new();
        loop {
            tokio::select! {
                biased;
                reply = self.replies.recv() => {
                    self.stream.write_all(&reply?.encode(RespVersion::V2)).await.ok()?;
                }
                read = self.stream.read_buf(&mut input) => {
                    read.ok().filter(|count| *count > 0)?;
                }
            }
            let mut is_behind_job = false;
            while let Some(command) = Reply::take(&mut input).unwrap() {
                let words = texts(&command);
                // MULTI is answered here, and must not overtake the job before it.
                if words[0] == "MULTI" && is_behind_job {
                    let reply = self.replies.recv().await?.encode(RespVersion::V2);
                    self.stream.write_all(&reply).await.ok()?;
                }
                is_behind_job = words[0] == "PTTL";
                match words[0].as_str() {
                    "SELECT" => {}
                    "MULTI" => self.next.is_transaction = true,
                    name if name == "EXEC" || !self.next.is_transaction => {
                        self.submit(Some(words).filter(|words| words[0] != "EXEC"))?;
                        continue;
                    }
                    _ => self.next.commands.push(words),
                }
                self.next.answer(Reply::ok());
            }
        }
    }

    async fn serve_client(mut self, writes: Writes) -> Option<()> {
        // It serves as the id of a new session. No check of these tests reads revisions.
        let revision = Revision::new(self.next.connection as u64 + 1);
        let mut input = BytesMut::new();
        loop {
            let Decode::Frame {
                consumed,
                id,
                request,
                ..
            } = decode_request(&input, &FrameLimits::FULL).unwrap()
            else {
                self.stream
                    .read_buf(&mut input)
                    .await
                    .ok()
                    .filter(|count| *count > 0)?;
                continue;
            };
            let (request, mut out) = (request.unwrap(), BytesMut::new());
            if let Request::Put { options, .. }
            | Request::Cas { options, .. }
            | Request::Expire { options, .. }
            | Request::Delete { options, .. } = request
                && let Some(write) = options.session
                && !crate::lock(&writes).insert((write.session.get(), write.sequence))
            {
                // The outcome of a write that is sent again stays unknown.
                return None;
            }
            let (status, value) = self.execute(&request).await?;
            let response = Response {
                fields: ResponseFields {
                    time_left: self.time_left(&request).await,
                    ..ResponseFields::with_revision(revision)
                },
                value: &value,
                ..Response::new(id, request.opcode(), status)
            };
            encode_response(&mut out, &response);
            self.stream.write_all(&out).await.ok()?;
            input.advance(consumed);
        }
    }

    async fn execute(&mut self, request: &Request<'_>) -> Option<(Status, BytesMut)> {
        let mut out = BytesMut::new();
        let reply = match request {
            Request::Hello(_) => {
                let hello = HelloReply {
                    version: HELLO_VERSION,
                    features: 0,
                    cluster: ClusterId::new([1; 16]),
                    node: NodeId::new(1),
                };
                Reply::bulk(hello.encode().to_vec())
            }
            Request::Session { .. } | Request::Echo { .. } => Reply::ok(),
            other => {
                self.submit(Some(command(other)))?;
                self.replies.recv().await?
            }
        };
        match reply {
            Reply::Null | Reply::Integer(0) => {
                let is_swap = matches!(request, Request::Cas { .. });
                return Some((
                    if is_swap {
                        Status::ConditionFalse
                    } else {
                        Status::NotFound
                    },
                    out,
                ));
            }
            Reply::Bulk(value) => out.extend_from_slice(&value),
            Reply::Array(records) => {
                for record in records.iter().map(texts) {
                    let (key, value) = (record[0].as_bytes(), record[1].as_bytes());
                    ScanEntry {
                        key,
                        value,
                        revision: Revision::new(1),
                    }
                    .encode(&mut out);
                }
            }
            other => assert!(!matches!(other, Reply::Error(_)), "{other:?}"),
        }
        Some((Status::Ok, out))
    }

    /// Only witnesses get their TTL, because it costs a second job.
    async fn time_left(&mut self, request: &Request<'_>) -> Option<Duration> {
        let is_get = matches!(request, Request::Get { .. });
        (is_get && request.key().ends_with(b"/witness")).then_some(())?;
        self.submit(Some(vec!["PTTL".into(), text(request.key()).into()]))?;
        match self.replies.recv().await? {
            Reply::Integer(left) => left.try_into().ok().map(Duration::from_millis),
            other => panic!("{other:?} is no TTL"),
        }
    }

    fn submit(&mut self, last: Option<Vec<String>>) -> Option<()> {
        self.next.commands.extend(last);
        self.jobs.send(self.next.clone()).ok()?;
        (self.next.commands, self.next.is_transaction) = (Vec::new(), false);
        Some(())
    }
}

fn command(request: &Request<'_>) -> Vec<String> {
    let key = text(request.key());
    let set = |value, expiry| match expiry {
        Expiry::After(ttl) => format!("SET|{key}|{}|PX|{}", text(value), ttl.as_millis()),
        _ => format!("SET|{key}|{}", text(value)),
    };
    let line = match *request {
        Request::Get { .. } => format!("GET|{key}"),
        Request::Delete { .. } => format!("DEL|{key}"),
        Request::Put { value, options, .. } => set(value, options.expiry),
        Request::Expire { options, .. } => match options.expiry {
            Expiry::After(ttl) => format!("PEXPIRE|{key}|{}", ttl.as_millis()),
            _ => format!("PERSIST|{key}"),
        },
        Request::Cas {
            condition,
            value,
            options,
            ..
        } => match (condition, value.map(|value| set(value, options.expiry))) {
            (Condition::Absent, Some(set)) => format!("{set}|NX"),
            (Condition::Value(old), Some(set)) => format!("{set}|IFEQ|{}", text(old)),
            (Condition::Value(old), None) => format!("DELEX|{key}|IFEQ|{}", text(old)),
            other => panic!("no test sends {other:?}"),
        },
        Request::Scan(scan) => {
            let ScanBound::Before(end) = scan.bound else {
                panic!("the scans of workloads have both bounds");
            };
            let (start, end, limit) = (text(scan.start), text(end), scan.page_entries_max());
            format!("EVAL|{SCAN}|0|{start}|{end}|{}|{limit}", scan.reverse)
        }
        _ => panic!("no test sends {request:?}"),
    };
    line.split('|').map(str::to_owned).collect()
}

fn text(bytes: &[u8]) -> &str {
    str::from_utf8(bytes).unwrap()
}

fn texts(reply: &Reply) -> Vec<String> {
    match reply {
        Reply::Array(items) => items.iter().flat_map(texts).collect(),
        Reply::Bulk(bytes) => vec![text(bytes).to_owned()],
        other => panic!("{other:?} has no text"),
    }
}
