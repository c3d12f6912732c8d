//! A new directory becomes a complete cluster, and an existing one is taken as it is.

use kelp_admin::certs::layout::certificate_in;
use kelp_admin::certs::{LEAF_LIFETIME, describe};
use kelp_seams::{Clock, ManualClock, SystemClock};

use super::*;

fn options(directory: &Path) -> DevOptions {
    DevOptions {
        nodes: None,
        place: Place::Kept(directory.to_owned()),
        base_port: Some(0),
        resp_port: None,
        is_fresh: false,
        restart: false,
    }
}

/// A new cluster of three nodes, which does not run.
fn created() -> (tempfile::TempDir, Layout, ClusterFile) {
    let directory = tempfile::tempdir().unwrap();
    let layout = Layout::new(directory.path());
    let cluster = create(&layout, &options(directory.path())).unwrap();
    (directory, layout, cluster)
}

#[test]
fn a_new_directory_gets_certificates_ports_and_its_file() {
    let (directory, layout, cluster) = created();
    assert_eq!(cluster.cluster_id.len(), 32);
    assert_eq!(cluster.nodes.len(), 3);
    assert!(cluster.nodes.iter().all(|node| node.pid.is_none()));
    assert!(files::exists(&layout.node_certs(3)));
    assert!(files::exists(&layout.client_certs()));
    assert_eq!(ClusterFile::read(directory.path()).unwrap(), Some(cluster));
}

#[test]
fn a_resumed_cluster_keeps_its_ports_and_size() {
    let (directory, layout, made) = created();
    let resumed = |nodes, base_port| {
        let options = DevOptions {
            nodes,
            base_port,
            ..options(directory.path())
        };
        resume(&layout, made.clone(), &options).map_err(|failure| failure.exit)
    };
    assert_eq!(resumed(None, Some(0)), Ok(made.clone()));
    assert_eq!(resumed(Some(5), Some(0)), Err(Exit::Usage));
    assert_eq!(resumed(None, Some(9)), Err(Exit::Usage));
}

#[test]
fn the_first_command_fits_a_cluster_whose_members_have_changed() {
    let (directory, layout, mut made) = created();
    let first = ports_of(&made.nodes.remove(0)).unwrap();
    let options = DevOptions {
        nodes: Some(3),
        base_port: Some(first.client),
        resp_port: first.resp,
        ..options(directory.path())
    };
    assert_eq!(resume(&layout, made.clone(), &options), Ok(made));
}

#[test]
fn a_resumed_cluster_takes_other_redis_ports() {
    let (directory, layout, made) = created();
    let used: Vec<_> = made.nodes.iter().filter_map(ports_of).collect();
    let free = ports::cluster_mode(&used, None, &rng().unwrap()).unwrap();
    let options = DevOptions {
        resp_port: Some(free),
        ..options(directory.path())
    };
    let resumed = resume(&layout, made.clone(), &options).unwrap();
    assert_eq!(resumed.nodes[2].resp, Some(ports::address(free + 2)));
    assert_eq!(resumed.nodes[2].peer, made.nodes[2].peer);
}

#[test]
fn only_certificates_near_their_end_are_renewed() {
    let (_directory, layout, cluster) = created();
    let clock = ManualClock::new();
    clock.set_wall(SystemClock::new().wall());
    let ends = || {
        [layout.node_certs(3), layout.client_certs()]
            .map(|bundle| describe(&certificate_in(&bundle)).unwrap().not_after)
    };
    let before = ends();
    for (passed, is_renewed) in [(LEAF_LIFETIME / 2, false), (LEAF_LIFETIME, true)] {
        clock.advance(passed);
        certificates::renew(&layout, &cluster, &clock, &rng().unwrap()).unwrap();
        assert_eq!(ends() != before, is_renewed);
        assert!(ends().iter().all(|end| *end > clock.wall()));
    }
}

#[test]
fn the_usual_place_needs_an_absolute_path() {
    let place = |data: &str, home: &str| {
        let environment = |name: &str| Some(if name == "HOME" { home } else { data }.to_owned());
        Place::usual(4800, &environment).map_err(|failure| failure.exit)
    };
    let kept = Place::Kept("/data/kelp/dev/4800".into());
    assert_eq!(place("/data", "/ann"), Ok(kept));
    assert!(matches!(place("data", "/ann"), Ok(Place::Kept(path)) if path.starts_with("/ann")));
    assert_eq!(place("", ""), Err(Exit::Usage));
}

#[test]
fn a_fresh_start_deletes_only_what_the_command_has_made() {
    let (directory, layout, _) = created();
    let (root, place) = (directory.path(), options(directory.path()).place);
    files::create_directory(&root.join("backups")).unwrap();
    let refused = ClusterDir::open(&place).unwrap().clear().unwrap_err();
    assert!(refused.message.contains("deletes nothing"), "{refused}");
    assert!(files::exists(&layout.node(1)));
    files::create(&layout.marker()).unwrap();
    ClusterDir::open(&place).unwrap().clear().unwrap();
    assert_eq!(files::list(root).unwrap(), ["KELP_DEV", "LOCK", "backups"]);
}

#[test]
fn a_cluster_whose_directory_was_moved_lives_where_it_is_now() {
    let (_before, _, made) = created();
    let now = tempfile::tempdir().unwrap();
    let layout = Layout::new(now.path());
    let resumed = resume(&layout, made, &options(now.path())).unwrap();
    for node in &resumed.nodes {
        assert_eq!(node.data_dir, layout.data(node.id));
        assert_eq!(node.log, layout.log(node.id));
    }
}

#[test]
fn children_are_configured_by_flags_alone() {
    let (_directory, layout, cluster) = created();
    let arguments = arguments(&layout, &cluster.nodes[0], &cluster, Topology::default()).unwrap();
    let members = arguments.iter().filter(|word| *word == "--member");
    assert_eq!(members.count(), 3);
    assert_eq!(arguments[0], "--dir");
}

#[test]
fn a_cluster_for_tests_has_both_outage_modes() {
    let (_directory, layout, cluster) = created();
    let mut topology = Topology::default();
    topology.mixes_outages = true;
    let has_errors = |node| {
        let arguments = arguments(&layout, node, &cluster, topology).unwrap();
        arguments.join(" ").contains("--resp-outage errors")
    };
    let modes: Vec<_> = cluster.nodes.iter().map(has_errors).collect();
    assert_eq!(modes, [false, true, false]);
}

#[test]
fn a_cluster_is_resumed_only_with_all_of_its_shards() {
    let directory = tempfile::tempdir().unwrap();
    let (layout, options) = (Layout::new(directory.path()), options(directory.path()));
    let wanted = |shards| TopologyOptions {
        shards,
        cluster_port: None,
        sentinel_port: None,
    };
    let (cluster, topology) = wanted(Some(5)).create(&layout, &options).unwrap();
    let mut shards = topology.shards.unwrap();
    let joined = [0, 1, 2, 3, 7, 8, 9, 10, 11].map(|at| &cluster.nodes[at].peer);
    assert_eq!(shards.join_peers(&cluster.nodes[14], &cluster), joined);
    let refusal = |count| {
        Some(
            wanted(count)
                .resume(&layout, cluster.clone(), &options)
                .err()?
                .exit,
        )
    };
    assert_eq!(refusal(None), Some(Exit::Refused));
    shards.is_founded = true;
    shards.write(&layout).unwrap();
    assert_eq!(
        [None, Some(5), Some(4)].map(refusal),
        [None, None, Some(Exit::Usage)]
    );
}

#[test]
fn the_announcement_begins_with_ready_and_names_every_endpoint() {
    let (_directory, layout, cluster) = created();
    let mut banner = Banner {
        cluster: &cluster,
        layout: &layout,
        topology: Topology::default(),
        leaders: &[2],
        console_url: "http://127.0.0.1:4809",
        monitoring: None,
        is_temporary: true,
    };
    assert!(
        banner
            .text("kelp")
            .contains("the data is deleted at the end")
    );
    banner.is_temporary = false;
    let text = banner.text("kelp");
    assert!(text.lines().nth(3).unwrap().starts_with("the data stays"));
    assert!(text.starts_with("ready\nconsole http://127.0.0.1:4809\n"));
    assert!(text.contains(&cluster.endpoints()));
    assert!(text.contains("node 2 leader"));
}

#[test]
fn a_temporary_directory_is_removed_unless_kept() {
    let cluster_dir = ClusterDir::open(&Place::Temporary).unwrap();
    let path = cluster_dir.layout.root().to_owned();
    assert!(files::exists(&path));
    cluster_dir.close(false);
    assert!(!files::exists(&path));
    let cluster_dir = ClusterDir::open(&Place::Temporary).unwrap();
    let path = cluster_dir.layout.root().to_owned();
    cluster_dir.close(true);
    assert!(files::exists(&path));
    files::remove_directory(&path).unwrap();
}

#[test]
fn a_foreign_directory_is_refused_and_left_alone() {
    let directory = tempfile::tempdir().unwrap();
    let precious = directory.path().join("n1");
    files::create_directory(&precious).unwrap();
    let refused = ClusterDir::open(&options(directory.path()).place)
        .err()
        .unwrap();
    assert_eq!(refused.exit, Exit::Refused);
    assert!(refused.message.contains("holds n1"), "{refused}");
    assert_eq!(files::list(directory.path()).unwrap(), ["n1"]);
}

#[test]
fn an_empty_directory_is_marked_and_taken_again() {
    let parent = tempfile::tempdir().unwrap();
    let directory = parent.path().join("new");
    for _ in 0..2 {
        let cluster_dir = ClusterDir::open(&options(&directory).place).unwrap();
        create(&cluster_dir.layout, &options(&directory)).unwrap();
        forget(&cluster_dir.layout, 3).unwrap();
    }
    assert_eq!(
        files::list(&directory).unwrap(),
        ["KELP_DEV", "LOCK", "certs"]
    );
}

#[test]
fn data_of_a_node_without_the_cluster_file_is_never_taken_over() {
    let (directory, layout, _) = created();
    files::create_directory(&layout.data(2)).unwrap();
    files::remove(&directory.path().join(CLUSTER_FILE)).unwrap();
    let refused = create(&layout, &options(directory.path())).unwrap_err();
    assert_eq!(refused.exit, Exit::Refused);
    assert!(refused.message.contains("is gone"), "{refused}");
    assert!(files::exists(&layout.data(2)));
}
