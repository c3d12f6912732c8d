//! Forwarding to stand-ins for nodes, which fail at a chosen point.

use std::sync::Mutex;

use kelp_client::{Executed, TokioTransport, Transport as _};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

use super::*;

#[derive(Clone, Copy, PartialEq)]
enum Behaviour {
    Answers,
    /// Accepts connections and answers nothing.
    Stopped,
    /// Answers probes, and closes the connection of another request.
    Dies,
    /// Answers probes. Another request makes the supervisor report it as halted.
    IsHalted,
}

/// The ids of the nodes that have received a request other than a probe.
type Received = Arc<Mutex<Vec<u16>>>;

async fn cluster(behaviours: &[Behaviour]) -> (Forwarder, Received) {
    let (overview, received) = (Arc::<Overview>::default(), Received::default());
    let mut nodes = Vec::new();
    for (id, &behaviour) in (1..).zip(behaviours) {
        let listener = TokioTransport.listen(([127, 0, 0, 1], 0).into()).await;
        let listener = listener.unwrap();
        nodes.push(NodeView {
            id,
            state: ProcessState::Running,
            pid: Some(id.into()),
            actions: Vec::new(),
            cut_off: false,
            failure: None,
            client: String::new(),
            http: listener.local_addr().unwrap().to_string(),
        });
        let (overview, received) = (Arc::clone(&overview), Arc::clone(&received));
        tokio::spawn(async move {
            let mut open = Vec::new();
            loop {
                let (mut stream, _) = listener.accept().await.unwrap();
                let mut head = Vec::new();
                while let Ok(byte) = stream.read_u8().await {
                    head.push(byte);
                    if head.ends_with(b"\r\n\r\n") {
                        break;
                    }
                }
                let is_request = String::from_utf8_lossy(&head).contains("/api/");
                received.lock().unwrap().extend(is_request.then_some(id));
                match (behaviour, is_request) {
                    (Behaviour::Stopped, _) => open.push(stream),
                    (Behaviour::Dies, true) => {}
                    (Behaviour::IsHalted, true) => {
                        let mut nodes = overview.nodes();
                        nodes[usize::from(id) - 1].state = ProcessState::Halted;
                        overview.set_nodes(nodes);
                        open.push(stream);
                    }
                    _ => {
                        let answer = b"HTTP/1.1 200 OK\r\ncontent-length: 0\r\n\r\n";
                        drop(stream.write_all(answer).await);
                    }
                }
            }
        });
    }
    overview.set_nodes(nodes);
    (Forwarder::new(overview), received)
}

fn request(method: Method) -> NodeRequest {
    NodeRequest {
        method,
        ..NodeRequest::get("/api/v1/key")
    }
}

#[tokio::test]
async fn a_change_is_not_sent_to_a_node_that_answers_no_probe() {
    let (forwarder, received) = cluster(&[Behaviour::Stopped, Behaviour::Answers]).await;
    forwarder.send(&request(Method::PUT)).await.unwrap();
    assert_eq!(*received.lock().unwrap(), [2]);
}

#[tokio::test]
async fn a_change_is_sent_once_if_its_node_fails() {
    for behaviour in [Behaviour::Dies, Behaviour::IsHalted] {
        let (forwarder, received) = cluster(&[behaviour; 2]).await;
        let error = forwarder.send(&request(Method::PUT)).await.unwrap_err();
        assert_eq!(error.executed, Executed::Unknown);
        assert_eq!(received.lock().unwrap().len(), 1);
    }
}

#[tokio::test]
async fn a_read_goes_on_to_the_other_nodes() {
    let (forwarder, received) = cluster(&[Behaviour::IsHalted; 2]).await;
    let error = forwarder.send(&request(Method::GET)).await.unwrap_err();
    assert_eq!((error.code, error.executed), ("unavailable", Executed::No));
    received.lock().unwrap().sort_unstable();
    assert_eq!(*received.lock().unwrap(), [1, 2]);
}
