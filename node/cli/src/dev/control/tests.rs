//! Requests and replies pass through files, and fail fast without a supervisor.

use super::*;
use crate::dev::cluster_file::ClusterNode;
use crate::dev::ports;

fn cluster_in(directory: &Path) {
    let ports = ports::from_base(1, 1).unwrap()[0];
    let cluster = ClusterFile {
        console: None,
        cluster_id: "00".repeat(16),
        nodes: vec![ClusterNode::new(1, ports, &Layout::new(directory))],
    };
    cluster.write(directory).unwrap();
}

#[test]
fn a_request_is_taken_once_and_answered() {
    let directory = tempfile::tempdir().unwrap();
    let layout = Layout::new(directory.path());
    let inbox = ControlInbox::open(&layout).unwrap();
    files::write_atomically(&layout.control().join("7-1.request"), b"kill 2").unwrap();
    let requests = inbox.take_requests().unwrap();
    assert_eq!(requests.len(), 1);
    assert_eq!(requests[0].command, Some((Order::Kill, 2)));
    inbox
        .answer(&requests[0], &Err("node 2 is down already".to_owned()))
        .unwrap();
    assert_eq!(
        files::read(&layout.control().join("7-1.reply"), 100).unwrap(),
        b"node 2 is down already"
    );
    assert!(inbox.take_requests().unwrap().is_empty());
}

#[test]
fn a_malformed_request_has_no_command() {
    assert_eq!(parse_command("start 3\n"), Some((Order::Start, 3)));
    for text in ["", "start", "start x", "burn 1", "start 1 2"] {
        assert_eq!(parse_command(text), None, "{text}");
    }
}

#[test]
fn the_announcement_names_this_process_until_it_is_closed() {
    let directory = tempfile::tempdir().unwrap();
    let layout = Layout::new(directory.path());
    let inbox = ControlInbox::open(&layout).unwrap();
    assert_eq!(
        read_supervisor(&layout),
        Some(ProcessIdentity::own().unwrap())
    );
    inbox.close().unwrap();
    assert_eq!(read_supervisor(&layout), None);
}

#[tokio::test]
async fn without_a_supervisor_the_command_says_how_to_start_one() {
    let directory = tempfile::tempdir().unwrap();
    let stop = async |node| send(directory.path(), Order::Stop, node).await;
    assert_eq!(stop(1).await.unwrap_err().exit, Exit::Usage);
    cluster_in(directory.path());
    let failure = stop(1).await.unwrap_err();
    assert_eq!(failure.exit, Exit::Unavailable);
    assert!(failure.message.contains("kelp dev --dir"), "{failure}");
    let failure = stop(9).await.unwrap_err();
    assert_eq!(failure.message, "no node 9: this cluster has the nodes 1");
}
