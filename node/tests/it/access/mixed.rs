//! The commands about users and certificates during a rolling upgrade.

use bytes::BytesMut;
use kelp_client::Transport as _;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use super::*;

/// Opens a port that answers as a release without the request does: it passes all bytes to the node at `target`,
/// but misspells the name of the request, which the node then does not know either.
async fn older_port(target: String) -> String {
    let listener = TokioTransport.listen(([127, 0, 0, 1], 0).into()).await;
    let listener = listener.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    tokio::spawn(async move {
        while let Ok((client, _)) = listener.accept().await {
            let node = TokioTransport.connect(&target).await.unwrap();
            let (mut requests, mut to_client) = tokio::io::split(client);
            let (mut replies, mut to_node) = tokio::io::split(node);
            tokio::spawn(async move { tokio::io::copy(&mut replies, &mut to_client).await });
            tokio::spawn(async move {
                let mut bytes = BytesMut::with_capacity(4096);
                while requests.read_buf(&mut bytes).await.unwrap_or(0) > 0 {
                    if let Some(at) = bytes
                        .windows(12)
                        .position(|word| word.starts_with(b"access"))
                    {
                        // After `access":{"` or `access":"`, this byte is within the name.
                        bytes[at + 10] = b'?';
                    }
                    to_node.write_all(&bytes).await.unwrap();
                    bytes.clear();
                }
            });
        }
    });
    address
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn a_change_in_a_mixed_cluster_exits_with_3_and_names_all_older_nodes() {
    let mut cluster = TestCluster::configured(3, |options| options.is_last_release = true);
    cluster.stop(2);
    cluster.options.is_last_release = false;
    cluster.start_node(2);
    cluster.wait_for_leader();
    let port = |at: usize| &cluster.nodes[at].member.client;
    let older = [
        older_port(port(0).clone()).await,
        older_port(port(1).clone()).await,
    ];
    let check = |command: &str, endpoints: [&str; 2], named: [&str; 2]| {
        let line = format!("{command} --timeout 2s --endpoints {}", endpoints.join(","));
        let text = cluster.kelp().check(&line, 3, "").errors;
        assert!(named.iter().all(|name| text.contains(name)), "{text}");
    };
    let older = [older[0].as_str(), older[1].as_str()];
    for command in ["user add app --role read", "certs revoke 0x0af2", "usage"] {
        check(command, older, older);
    }
    let members = ["node 1 (n1) runs an older", "node 2 (n2) runs an older"];
    check("user add app --rules ~a?b", [older[0], port(2)], members);
}
