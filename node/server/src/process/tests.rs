//! Startup error messages and the initial membership.

use std::collections::BTreeMap;

use kelp_admin::config::layers::Layers;
use kelp_client::Transport;
use kelp_command::files;
use kelp_seams::WallMillis;
use kelp_storage::{Damage, DamageKind, OpenError, Quarantine};

use super::options::{InitialPeers, initial_peers};
use super::shutdown::{ORPHAN_GRACE, ShutdownCause};
use super::*;
use crate::node::StartError;
use crate::security::tls::fixtures::CLUSTER;

fn settings(members: &[u16]) -> NodeSettings {
    let member = |id: &u16| format!("id={id},peer=127.0.0.{id}:4801");
    let members: Vec<_> = members.iter().map(member).collect();
    let flags = [
        ("dir", "data".into()),
        ("certs", "certs".into()),
        ("member", members.join(";")),
    ];
    NodeSettings::check(&Layers::with_flags(flags.into()).merge()).unwrap()
}

fn directory_failure(kind: io::ErrorKind) -> Failure {
    start_failure(&StartError::Directory(OpenError::Io {
        action: "create",
        path: "d".into(),
        source: Arc::new(kind.into()),
    }))
}

/// Checks that the settings are a usage error for `node`, whose message has all of `parts`.
#[track_caller]
fn assert_refused(settings: &NodeSettings, node: u16, parts: &[&str]) {
    let failure = initial_peers(settings, NodeId::new(node), CLUSTER).unwrap_err();
    assert_eq!(failure.exit, Exit::Usage);
    for part in parts {
        assert!(failure.message.contains(part), "{failure}");
    }
}

#[test]
fn an_empty_node_does_not_bootstrap_without_a_member_list() {
    let directory = tempfile::tempdir().unwrap();
    let alone = NodeSettings {
        directory: directory.path().to_owned(),
        ..settings(&[])
    };
    assert_refused(&alone, 4, &["--join 127.0.0.1:4801"]);
    files::write_atomically(&directory.path().join(IDENTITY_FILE), b"").unwrap();
    assert_eq!(
        initial_peers(&alone, NodeId::new(4), CLUSTER),
        Ok(InitialPeers::default())
    );
    assert_eq!(
        initial_peers(&settings(&[1]), NodeId::new(1), CLUSTER)
            .map(|initial_peers| initial_peers.members.len()),
        Ok(1)
    );
}

#[test]
fn a_node_not_listening_on_its_listed_addresses_is_refused() {
    let mut settings = settings(&[1, 2]);
    let flags = ["--client 127.0.0.1", "--peer 127.0.0.1", "--http 127.0.0.1"];
    assert_refused(&settings, 2, &flags);
    settings.name = Some("west".to_owned());
    assert_refused(&settings, 1, &["name n1 but --name west"]);
}

#[test]
fn a_path_through_a_file_and_an_unwritable_one_get_different_hints() {
    let hint = |kind: io::ErrorKind| {
        let failure = directory_failure(kind);
        assert_eq!(failure.exit, Exit::Refused);
        failure.message
    };
    assert!(hint(io::ErrorKind::NotADirectory).contains("is a file"));
    assert!(hint(io::ErrorKind::PermissionDenied).contains("writable"));
}

#[test]
fn only_transient_errors_suggest_a_restart() {
    let exit = |kind| directory_failure(kind).exit;
    assert_eq!(exit(io::ErrorKind::StorageFull), Exit::Failed);
    assert_eq!(exit(io::ErrorKind::TimedOut), Exit::Failed);
    assert_eq!(exit(io::ErrorKind::ReadOnlyFilesystem), Exit::Refused);
    let listen = |kind: io::ErrorKind| {
        start_failure(&StartError::Listen {
            port: crate::node::Port::Peer,
            address: "192.0.2.1:4801".parse().unwrap(),
            source: kind.into(),
        })
    };
    let late = listen(io::ErrorKind::AddrNotAvailable);
    assert_eq!(late.exit, Exit::Unavailable);
    assert!(late.message.contains("--peer"), "{late}");
    assert_eq!(listen(io::ErrorKind::PermissionDenied).exit, Exit::Usage);
}

#[test]
fn a_quarantined_directory_is_refused_with_what_was_found_and_what_helps() {
    let message = |quarantine| {
        let failure = start_failure(&StartError::Directory(OpenError::Quarantined {
            directory: "d".into(),
            quarantine,
        }));
        assert_eq!(failure.exit, Exit::Refused);
        failure.message
    };
    let found = |kind| {
        let damage = Damage {
            kind,
            path: "d/000012.sst".into(),
            offset: 8,
            fault: "as told".to_owned(),
        };
        message(Some(Box::new(Quarantine::new(&damage, WallMillis::new(1)))))
    };
    let corrupt = found(DamageKind::Corrupt);
    let says = "d is quarantined: 000012.sst is corrupt at byte 8: as told; the other members hold";
    assert!(corrupt.contains(says), "{corrupt}");
    let unreadable = found(DamageKind::Unreadable);
    assert!(
        unreadable.contains("remove the file QUARANTINE"),
        "{unreadable}"
    );
    let unknown = message(None);
    assert!(unknown.contains("does not say why"), "{unknown}");
    for text in [corrupt, unreadable, unknown, found(DamageKind::Diverged)] {
        assert!(text.contains("A single node"), "{text}");
    }
}

#[test]
fn a_joining_node_gets_seeds_and_does_not_bootstrap() {
    let joins = |own: u16| {
        let settings = settings(&[1, 2]);
        let seeds = settings.members.iter().map(|member| member.peer.clone());
        let settings = NodeSettings {
            seeds: seeds.collect(),
            ..settings
        };
        initial_peers(&settings, NodeId::new(own), CLUSTER)
    };
    let joiner = joins(4).unwrap();
    assert_eq!(joiner.members, BTreeMap::new());
    assert_eq!(joiner.seeds, ["127.0.0.2:4801"]);
    let own = joiner
        .own
        .expect("it listens where the first one is said to be");
    assert_eq!(
        (own.peer.as_str(), own.name.as_str()),
        ("127.0.0.1:4801", "")
    );
    let founder = joins(1).unwrap();
    assert_eq!(founder.members.len(), 2);
    assert_eq!(founder.seeds, ["127.0.0.2:4801"]);
    let failure = joins(2).unwrap_err();
    assert_eq!(failure.exit, Exit::Usage, "it is told to be elsewhere");
}

#[test]
fn members_without_this_node_are_refused() {
    assert_refused(&settings(&[1, 2]), 3, &["node 3"]);
}

#[tokio::test]
async fn a_taken_port_is_unavailable_and_names_the_flag() {
    let listener = TokioTransport
        .listen("127.0.0.1:0".parse().unwrap())
        .await
        .unwrap();
    let address = listener.local_addr().unwrap();
    let source = TokioTransport.listen(address).await.err().unwrap();
    let failure = start_failure(&StartError::Listen {
        port: crate::node::Port::Client,
        address,
        source,
    });
    assert_eq!(failure.exit, Exit::Unavailable);
    assert!(failure.message.contains(&address.to_string()), "{failure}");
    assert!(failure.message.contains("--client"), "{failure}");
}

#[test]
fn a_directory_of_a_newer_program_is_refused_with_what_helps() {
    let failure = start_failure(&StartError::Directory(OpenError::NewerFormat {
        path: "d/000012.sst".into(),
        found: 3,
        supported: 2,
    }));
    assert_eq!(failure.exit, Exit::Refused);
    let says = "000012.sst has format version 3, at most 2 is known";
    assert!(failure.message.contains(says), "{failure}");
    assert!(
        failure.message.ends_with("install a newer one"),
        "{failure}"
    );
}

#[test]
fn directories_of_others_are_refused() {
    let locked = StartError::Directory(OpenError::Locked {
        directory: "d".into(),
    });
    let foreign = StartError::Raft(kelp_raft::StartError::ForeignData {
        node: NodeId::new(9),
        cluster: CLUSTER,
    });
    for error in [locked, foreign] {
        let failure = start_failure(&error);
        assert_eq!(failure.exit, Exit::Refused);
        assert!(failure.message.contains("--dir"), "{failure}");
    }
}

#[test]
fn an_orphan_does_not_wait_for_a_leadership_transfer() {
    let wanted = Duration::from_secs(5);
    assert_eq!(ShutdownCause::ParentGone.grace(wanted), ORPHAN_GRACE);
    assert_eq!(ShutdownCause::Terminated.grace(wanted), wanted);
    assert_eq!(ShutdownCause::Interrupted.exit(), Exit::Interrupted);
    assert_eq!(ShutdownCause::Terminated.exit(), Exit::Done);
}

#[test]
fn systemd_restarts_a_node_after_a_failed_disk_but_not_after_a_conflict_with_the_leader() {
    use kelp_raft::StopReason;
    let unit = include_str!("../../../../deploy/systemd/kelp.service");
    let mut lines = unit.lines();
    let codes = lines.find_map(|line| line.strip_prefix("RestartPreventExitStatus="));
    let is_restarted = |reason| {
        let code = end_failure(&crate::node::NodeEnd::of_raft(&reason))
            .exit
            .code();
        !codes
            .unwrap()
            .split(' ')
            .any(|kept| kept.parse() == Ok(code))
    };
    assert!(is_restarted(StopReason::Storage(String::new())));
    assert!(!is_restarted(StopReason::CommittedElsewhere(String::new())));
}
