//! A server on loopback that gives prepared replies, and a repository with a manual clock that uses it.

use std::collections::VecDeque;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::path::Path;
use std::sync::{Arc, Mutex};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use kelp_seams::ManualClock;

use crate::Repository;
use crate::error::Result;

/// In place of a status: the server closes the connection without a reply.
pub(super) const BROKEN: u16 = 0;

pub(super) struct Mock {
    pub(super) url: String,
    /// It starts in 1970.
    pub(super) clock: Arc<ManualClock>,
    script: Arc<Mutex<Script>>,
    server: Option<JoinHandle<()>>,
}

#[derive(Default)]
struct Script {
    replies: VecDeque<(u16, String)>,
    /// The clock advances by this before each reply.
    delay: Duration,
    /// The value of `x-amz-bucket-region`.
    region: &'static str,
    requests: Vec<Received>,
}

pub(super) struct Received {
    /// The request line and the headers.
    pub(super) head: String,
    pub(super) body: String,
}

impl Mock {
    pub(super) fn start() -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        let (clock, script) = (
            Arc::new(ManualClock::new()),
            Arc::<Mutex<Script>>::default(),
        );
        let shared = (Arc::clone(&clock), Arc::clone(&script), url.clone());
        let server = thread::spawn(move || {
            let (clock, script, url) = shared;
            loop {
                let mut stream = listener.accept().unwrap().0;
                let Some(request) = receive(&stream) else {
                    return;
                };
                let mut script = script.lock().unwrap();
                script.requests.push(request);
                clock.advance(script.delay);
                let unexpected = || (418, String::new());
                let (status, body) = script.replies.pop_front().unwrap_or_else(unexpected);
                if status != BROKEN {
                    let headers = format!(
                        "connection: close\r\netag: \"e\"\r\nlocation: {url}/other\r\nx-amz-bucket-region: {}",
                        script.region
                    );
                    let reply = format!(
                        "HTTP/1.1 {status} X\r\n{headers}\r\ncontent-length: {}\r\n\r\n{body}",
                        body.len()
                    );
                    stream.write_all(reply.as_bytes()).unwrap();
                }
            }
        });
        Self {
            url,
            clock,
            script,
            server: Some(server),
        }
    }

    /// The repository `s3://bucket/p` on this server.
    pub(super) fn open(&self, variables: &[(&str, &str)]) -> Result<Repository> {
        let variables = [variables, &[("AWS_ENDPOINT_URL", &*self.url)]].concat();
        crate::tests::open(Path::new("s3://bucket/p"), &variables, self.clock.clone())
    }

    pub(super) fn delay_replies(&self, delay: Duration) {
        self.script.lock().unwrap().delay = delay;
    }

    pub(super) fn name_region(&self, region: &'static str) {
        self.script.lock().unwrap().region = region;
    }

    /// Runs `work`, which must send exactly one request for each reply.
    pub(super) fn answer<T>(
        &self,
        replies: &[(u16, String)],
        work: impl FnOnce() -> T,
    ) -> (T, Vec<Received>) {
        self.script.lock().unwrap().replies = replies.iter().cloned().collect();
        let result = work();
        let requests = std::mem::take(&mut self.script.lock().unwrap().requests);
        assert_eq!(requests.len(), replies.len(), "requests for {replies:?}");
        (result, requests)
    }
}

impl Drop for Mock {
    /// A connection without a request stops the server.
    fn drop(&mut self) {
        drop(TcpStream::connect(self.url.trim_start_matches("http://")));
        drop(self.server.take().map(JoinHandle::join));
    }
}

fn receive(stream: &TcpStream) -> Option<Received> {
    let mut stream = BufReader::new(stream);
    let lines = stream.by_ref().lines().map(|line| line.unwrap());
    let head: Vec<_> = lines.take_while(|line| !line.is_empty()).collect();
    let length = head
        .iter()
        .find_map(|line| line.strip_prefix("content-length: "));
    let mut body = vec![0; length.map_or(0, |length| length.parse().unwrap())];
    stream.read_exact(&mut body).unwrap();
    (!head.is_empty()).then(|| Received {
        head: head.join("\n"),
        body: String::from_utf8(body).unwrap(),
    })
}
