//! A minimal RESP client.

use std::time::Duration;

use bytes::BytesMut;
use kelp_client::BoxStream;
use kelp_redis::Reply;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use crate::cluster::{TestCluster, wait_until};

/// An incomplete reply is parsed again after each read, so reads are large and grow with it.
const READ_BYTES: usize = 64 << 10;

/// One connection.
pub(crate) struct Wire {
    stream: BoxStream,
    /// What has arrived and is not returned yet.
    input: BytesMut,
}

/// The command as clients send it.
pub(crate) fn encode(words: &[&[u8]]) -> Vec<u8> {
    let mut out = format!("*{}\r\n", words.len()).into_bytes();
    for word in words {
        out.extend_from_slice(format!("${}\r\n", word.len()).as_bytes());
        out.extend_from_slice(word);
        out.extend_from_slice(b"\r\n");
    }
    out
}

#[expect(
    clippy::disallowed_methods,
    reason = "a raw socket, as any client in any language opens it"
)]
async fn connect(address: &str) -> TcpStream {
    let stream = TcpStream::connect(address).await.expect("the port is open");
    stream.set_nodelay(true).expect("a socket of our own");
    stream
}

impl Wire {
    pub(crate) async fn open(address: &str) -> Self {
        Self {
            stream: Box::new(connect(address).await),
            input: BytesMut::new(),
        }
    }

    /// Connects to a node with the client certificate `name`.
    pub(crate) async fn with_certificate(cluster: &TestCluster, at: usize, name: &str) -> Self {
        let stream = connect(&cluster.nodes[at].resp).await;
        let stream = cluster.tls_of(at, name).connect(stream).await;
        Self {
            stream: Box::new(stream.expect("the certificate is valid")),
            input: BytesMut::new(),
        }
    }

    pub(crate) async fn send(&mut self, bytes: &[u8]) {
        self.stream.write_all(bytes).await.expect("the node reads");
        self.stream.flush().await.expect("the node reads");
    }

    /// Sends one command whose words may have any bytes.
    pub(crate) async fn send_words(&mut self, words: &[&[u8]]) {
        self.send(&encode(words)).await;
    }

    pub(crate) async fn close_sending_side(&mut self) {
        self.stream.shutdown().await.expect("the socket is open");
    }

    /// Sends a command in words and returns its reply as text, see [`Wire::next`].
    pub(crate) async fn ask(&mut self, line: &str) -> String {
        self.start(line).await;
        self.next().await.expect("every command has a reply")
    }

    /// Sends commands, separated by `; `, in one write.
    pub(crate) async fn start(&mut self, lines: &str) {
        let commands = lines
            .split("; ")
            .flat_map(|line| encode(&line.split(' ').map(str::as_bytes).collect::<Vec<_>>()));
        self.send(&commands.collect::<Vec<_>>()).await;
    }

    /// Asserts the next replies, separated by `; `, without their quotes.
    pub(crate) async fn expect(&mut self, replies: &str) {
        for expected in replies.split("; ") {
            let reply = tokio::time::timeout(Duration::from_mins(1), self.next()).await;
            let reply = reply.ok().flatten().map(|reply| reply.replace('"', ""));
            assert_eq!(reply.as_deref(), Some(expected), "in {replies}");
        }
    }

    pub(crate) async fn check(&mut self, lines: &str, replies: &str) {
        self.start(lines).await;
        self.expect(replies).await;
    }

    /// Asserts how the next reply starts.
    pub(crate) async fn expect_start(&mut self, start: &str) {
        let reply = self.next().await.expect("every command has a reply");
        assert!(reply.starts_with(start), "{reply:.200} is not {start}...");
    }

    /// Asserts how the reply to a command starts.
    pub(crate) async fn check_start(&mut self, line: &str, start: &str) {
        let reply = self.ask(line).await;
        assert!(reply.starts_with(start), "{line:.200}: {reply:.200}");
    }

    /// Asserts that the reply to a command contains `part`.
    pub(crate) async fn check_part(&mut self, line: &str, part: &str) {
        let reply = self.ask(line).await;
        assert!(reply.contains(part), "{line}: no {part} in {reply}");
    }

    /// Repeats a command until its reply contains `part`.
    pub(crate) async fn until(&mut self, line: &str, part: &str) {
        wait_until(async || self.ask(line).await.contains(part)).await;
    }

    /// The next reply: `OK`, `-ERR ...`, `:1`, `"bytes"`, `nil`, `[a b]`, `{k: v}`, `(a b)`; `None`
    /// at the end.
    pub(crate) async fn next(&mut self) -> Option<String> {
        loop {
            if let Some(reply) = Reply::take(&mut self.input).expect("a valid reply") {
                return Some(show(&reply));
            }
            self.input.reserve(READ_BYTES.max(self.input.len()));
            let read = self.stream.read_buf(&mut self.input).await;
            if read.expect("an orderly close") == 0 {
                assert!(self.input.is_empty(), "half a reply at the end");
                return None;
            }
        }
    }

    /// All replies until the node closes.
    pub(crate) async fn rest(&mut self) -> Vec<String> {
        let mut replies = Vec::new();
        while let Some(reply) = self.next().await {
            replies.push(reply);
        }
        replies
    }
}

fn show(reply: &Reply) -> String {
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    let all = |items: &[Reply], gap: &str| items.iter().map(show).collect::<Vec<_>>().join(gap);
    match reply {
        Reply::Simple(status) => text(status),
        Reply::Error(error) => format!("-{}", text(error)),
        Reply::Integer(number) => format!(":{number}"),
        Reply::Null | Reply::NullArray => "nil".to_owned(),
        Reply::Bulk(bytes) => format!("\"{}\"", text(bytes)),
        Reply::Verbatim(format, bytes) => format!("\"{}:{}\"", text(format), text(bytes)),
        Reply::Array(items) => format!("[{}]", all(items, " ")),
        Reply::Push(items) => format!(">[{}]", all(items, " ")),
        Reply::Set(items) => format!("({})", all(items, " ")),
        Reply::Map(items) => {
            let pairs: Vec<_> = items.chunks(2).map(|pair| all(pair, ": ")).collect();
            format!("{{{}}}", pairs.join(", "))
        }
        Reply::Double(_) | Reply::Boolean(_) | Reply::BigNumber(_) => format!("{reply:?}"),
    }
}
