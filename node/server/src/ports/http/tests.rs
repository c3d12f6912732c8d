use std::sync::atomic::{AtomicBool, Ordering};

use kelp_client::{TokioTransport, Transport};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::task::JoinHandle;

use super::*;

#[derive(Default)]
struct Switch {
    leader: AtomicBool,
}

impl ReadinessSource for Switch {
    fn checks(&self) -> Vec<ReadinessCheck> {
        let leader = ReadinessCheck {
            name: "leader",
            ready: self.leader.load(Ordering::Relaxed),
            detail: "is it known".to_owned(),
        };
        let draining = ReadinessCheck {
            name: "draining",
            ready: true,
            detail: String::new(),
        };
        vec![leader, draining]
    }
}

struct Port {
    address: String,
    readiness: Arc<Switch>,
    stop: watch::Sender<bool>,
    task: JoinHandle<()>,
}

async fn port() -> Port {
    let any = "127.0.0.1:0".parse().unwrap();
    let listener = TokioTransport.listen(any).await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    let readiness = Arc::new(Switch::default());
    let (stop, stopped) = watch::channel(false);
    let port = HttpPort {
        tls: PortTls::plaintext(),
        observer: crate::observe::tests::observer(0),
        readiness: Arc::clone(&readiness) as _,
        access: None,
        console: None,
    };
    let task = tokio::spawn(port.serve(listener, stopped));
    Port {
        address,
        readiness,
        stop,
        task,
    }
}

impl Port {
    async fn send(&self, request: &str) -> String {
        let mut stream = TokioTransport.connect(&self.address).await.unwrap();
        stream.write_all(request.as_bytes()).await.unwrap();
        let mut answer = String::new();
        stream.read_to_string(&mut answer).await.unwrap();
        answer
    }

    /// The answer to a request line such as `GET /livez`.
    async fn request(&self, line: &str) -> String {
        let head = format!("{line} HTTP/1.1\r\nHost: kelp\r\nConnection: close\r\n\r\n");
        self.send(&head).await
    }
}

#[tokio::test]
async fn metrics_are_served_as_prometheus_text() {
    let answer = port().await.request("GET /metrics").await;
    assert!(answer.starts_with("HTTP/1.1 200 OK\r\n"), "{answer}");
    assert!(answer.contains("content-type: text/plain; version=0.0.4; charset=utf-8\r\n"));
    assert!(answer.contains("\nkelp_raft_term{group=\"0\"} 7\n"));
}

#[tokio::test]
async fn node_is_alive_while_it_is_not_ready() {
    let port = port().await;
    assert!(
        port.request("GET /livez")
            .await
            .starts_with("HTTP/1.1 200 OK\r\n")
    );
    let answer = port.request("GET /readyz").await;
    assert!(answer.starts_with("HTTP/1.1 503 "), "{answer}");
    assert!(
        answer.ends_with("[-]leader is it known\nnot ready\n"),
        "{answer}"
    );
}

#[tokio::test]
async fn ready_node_says_why_when_asked() {
    let port = port().await;
    port.readiness.leader.store(true, Ordering::Relaxed);
    let brief = port.request("GET /readyz").await;
    assert!(brief.starts_with("HTTP/1.1 200 OK\r\n") && brief.ends_with("\r\n\r\nok\n"));
    let verbose = port.request("GET /readyz?verbose").await;
    assert!(
        verbose.ends_with("[+]leader is it known\n[+]draining \nok\n"),
        "{verbose}"
    );
}

#[tokio::test]
async fn load_balancers_may_check_with_head_and_options() {
    let port = port().await;

    let live = port.request("HEAD /livez").await;
    assert!(live.starts_with("HTTP/1.1 200 ") && live.ends_with("\r\n\r\n"));
    for method in ["HEAD", "OPTIONS"] {
        let request = format!("{method} /readyz");
        assert!(
            port.request(&request).await.starts_with("HTTP/1.1 503 "),
            "{method}"
        );
    }
    port.readiness.leader.store(true, Ordering::Relaxed);
    let ready = port.request("OPTIONS /readyz").await;
    assert!(ready.starts_with("HTTP/1.1 200 "), "{ready}");
    assert!(ready.contains("allow: GET, HEAD, OPTIONS\r\n"), "{ready}");
    let metrics = port.request("OPTIONS /metrics").await;
    assert!(metrics.starts_with("HTTP/1.1 204 "), "{metrics}");
}

#[tokio::test]
async fn other_paths_methods_and_long_heads_are_refused() {
    let port = port().await;
    assert!(port.request("GET /").await.starts_with("HTTP/1.1 404 "));
    let posted = port.request("POST /metrics").await;
    assert!(posted.starts_with("HTTP/1.1 405 "));
    // It fills the buffer exactly: unread bytes would reset the connection before the answer.
    let long = format!("GET /livez HTTP/1.1\r\nCookie: {}", "a".repeat(96 << 10));
    let long = &long[..96 << 10];
    let answer = port.send(long).await;
    assert!(answer.starts_with("HTTP/1.1 431 "), "{answer}");
}

#[tokio::test]
async fn stop_closes_the_port_and_open_connections() {
    let port = port().await;
    let mut open = TokioTransport.connect(&port.address).await.unwrap();
    open.write_all(b"GET /livez HTTP/1.1\r\nHost: kelp\r\n\r\n")
        .await
        .unwrap();
    let mut byte = [0];
    open.read_exact(&mut byte).await.unwrap();
    port.stop.send_replace(true);
    port.task.await.unwrap();
    let mut rest = Vec::new();
    // Closed in one way or the other.
    open.read_to_end(&mut rest).await.ok();
    assert!(TokioTransport.connect(&port.address).await.is_err());
}
