//! A minimal RESP client.

use bytes::BytesMut;
use kelp_redis::Reply;

use crate::cluster::{TestCluster, wait_until};
use crate::socket::Socket;

/// One connection.
pub(crate) struct Wire {
    socket: Socket,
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

impl TestCluster {
    /// Connects to the Redis port of a node.
    pub(crate) fn wire(&self, at: usize) -> Wire {
        Wire::open(&self.nodes[at].resp)
    }

    /// The same with the client certificate `name`.
    pub(crate) fn certified_wire(&self, at: usize, name: &str) -> Wire {
        let tls = self.client_tls(at, Some(&self.certificate(name)));
        Wire::on(Socket::open(&self.nodes[at].resp).with_tls(&tls))
    }
}

impl Wire {
    pub(crate) fn open(address: &str) -> Self {
        Self::on(Socket::open(address))
    }

    pub(crate) fn on(socket: Socket) -> Self {
        let input = BytesMut::new();
        Self { socket, input }
    }

    pub(crate) fn send(&mut self, bytes: &[u8]) {
        self.socket.send(bytes).expect("the node reads");
    }

    /// Whether a reply has begun to arrive, or the end. It does not wait.
    pub(crate) fn has_input(&self) -> bool {
        !self.input.is_empty() || self.socket.is_readable()
    }

    /// Sends one command whose words may have any bytes.
    pub(crate) fn send_words(&mut self, words: &[&[u8]]) {
        self.send(&encode(words));
    }

    pub(crate) fn close_sending_side(&self) {
        self.socket.close_sending_side();
    }

    /// Sends a command in words and returns its reply as text, see [`Wire::next`].
    pub(crate) fn ask(&mut self, line: &str) -> String {
        self.start(line);
        self.next().expect("every command has a reply")
    }

    /// Sends commands, separated by `; `, in one write.
    pub(crate) fn start(&mut self, lines: &str) {
        let commands = lines
            .split("; ")
            .flat_map(|line| encode(&line.split(' ').map(str::as_bytes).collect::<Vec<_>>()));
        self.send(&commands.collect::<Vec<_>>());
    }

    /// Asserts the next replies, separated by `; `, without their quotes.
    pub(crate) fn expect(&mut self, replies: &str) {
        for expected in replies.split("; ") {
            let reply = self.next().map(|reply| reply.replace('"', ""));
            assert_eq!(reply.as_deref(), Some(expected), "in {replies}");
        }
    }

    pub(crate) fn check(&mut self, lines: &str, replies: &str) {
        self.start(lines);
        self.expect(replies);
    }

    /// Asserts how the next reply starts.
    pub(crate) fn expect_start(&mut self, start: &str) {
        let reply = self.next().expect("every command has a reply");
        assert!(reply.starts_with(start), "{reply:.200} is not {start}...");
    }

    /// Asserts how the reply to a command starts.
    pub(crate) fn check_start(&mut self, line: &str, start: &str) {
        let reply = self.ask(line);
        assert!(reply.starts_with(start), "{line:.200}: {reply:.200}");
    }

    /// Asserts that the reply to a command contains `part`.
    pub(crate) fn check_part(&mut self, line: &str, part: &str) {
        let reply = self.ask(line);
        assert!(reply.contains(part), "{line}: no {part} in {reply}");
    }

    /// Repeats a command until its reply contains `part`.
    pub(crate) fn until(&mut self, line: &str, part: &str) {
        wait_until(|| self.ask(line).contains(part));
    }

    /// The next reply: `OK`, `-ERR ...`, `:1`, `"bytes"`, `nil`, `[a b]`, `{k: v}`, `(a b)`; `None`
    /// at the end.
    pub(crate) fn next(&mut self) -> Option<String> {
        self.next_reply().as_ref().map(show)
    }

    /// The next reply with its exact bytes; `None` at the end.
    pub(crate) fn next_reply(&mut self) -> Option<Reply> {
        loop {
            if let Some(reply) = Reply::take(&mut self.input).expect("a valid reply") {
                return Some(reply);
            }
            self.socket.receive(&mut self.input).then_some(())?;
        }
    }

    /// All replies until the node closes.
    pub(crate) fn rest(&mut self) -> Vec<String> {
        std::iter::from_fn(|| self.next()).collect()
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
