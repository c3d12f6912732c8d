//! Tests the health port before, while and after a node runs.

use kelp_client::{BoxStream, TokioTransport};
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use super::*;
use crate::ports::http::ReadinessCheck;

struct Node {
    has_leader: bool,
}

impl ReadinessSource for Node {
    fn checks(&self) -> Vec<ReadinessCheck> {
        vec![ReadinessCheck {
            name: "leader",
            ready: self.has_leader,
            detail: "a secret".to_owned(),
        }]
    }
}

fn node(has_leader: bool) -> Arc<dyn ReadinessSource> {
    Arc::new(Node { has_leader })
}

async fn open() -> HealthPort {
    let address = "127.0.0.1:0".parse().unwrap();
    HealthPort::open(address, &TokioTransport).await.unwrap()
}

async fn connect(port: &HealthPort) -> BoxStream {
    let address = port.address().to_string();
    TokioTransport.connect(&address).await.unwrap()
}

/// The status and the body of an answer to `request`, as in `GET /livez`.
async fn probe(port: &HealthPort, request: &str) -> (u16, String) {
    let mut stream = connect(port).await;
    let head = format!("{request} HTTP/1.0\r\n\r\n");
    stream.write_all(head.as_bytes()).await.unwrap();
    let mut answer = String::new();
    stream.read_to_string(&mut answer).await.unwrap();
    let (head, body) = answer.split_once("\r\n\r\n").expect("it is HTTP");
    let status = head.split(' ').nth(1).expect("it has a status");
    (status.parse().expect("it is a number"), body.to_owned())
}

#[tokio::test]
async fn a_process_is_alive_before_its_node_and_ready_only_with_it() {
    let port = open().await;
    let not_ready = (503, "not ready\n".to_owned());
    assert_eq!(probe(&port, "GET /livez").await, (200, "ok\n".to_owned()));
    assert_eq!(probe(&port, "GET /readyz").await, not_ready);
    let ready = node(true);
    port.set_source(&ready);
    assert_eq!(probe(&port, "GET /readyz").await, (200, "ok\n".to_owned()));
    drop(ready);
    assert_eq!(probe(&port, "GET /readyz").await, not_ready);
    assert_eq!(probe(&port, "GET /livez").await.0, 200);
}

#[tokio::test]
async fn every_probe_method_gets_the_status_without_details() {
    let port = open().await;
    let waiting = node(false);
    port.set_source(&waiting);
    let not_ready = (503, "not ready\n".to_owned());
    assert_eq!(probe(&port, "GET /readyz?verbose").await, not_ready);
    assert_eq!(probe(&port, "OPTIONS /readyz").await, not_ready);
    assert_eq!(probe(&port, "HEAD /readyz").await, (503, String::new()));
    assert_eq!(probe(&port, "HEAD /livez").await, (200, String::new()));
    assert_eq!(probe(&port, "POST /livez").await.0, 405);
    for path in ["/metrics", "/", "/livez/"] {
        assert_eq!(probe(&port, &format!("GET {path}")).await.0, 404, "{path}");
    }
}

#[tokio::test]
async fn clients_that_say_nothing_do_not_keep_probes_out() {
    let port = open().await;
    let mut silent = Vec::new();
    for _ in 0..2 * CONNECTIONS_MAX {
        silent.push(connect(&port).await);
    }
    assert_eq!(probe(&port, "GET /livez").await.0, 200);
    // The oldest connection was evicted.
    let mut oldest = silent.swap_remove(0);
    assert!(
        matches!(oldest.read_u8().await, Err(error) if error.kind() != io::ErrorKind::TimedOut)
    );
}

#[tokio::test]
async fn a_port_that_is_dropped_is_free_again() {
    let port = open().await;
    let address = port.address();
    let taken = HealthPort::open(address, &TokioTransport).await;
    let taken = taken.err().expect("it is taken");
    assert_eq!(taken.source.kind(), io::ErrorKind::AddrInUse);
    let mut open = connect(&port).await;
    drop(port);
    assert!(open.read_u8().await.is_err(), "it was closed");
    HealthPort::open(address, &TokioTransport).await.unwrap();
}
