//! Certificates and CAs are replaced under load, and the old ones then really expire.

use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};

use kelp_client::{Client, ClientBuilder};
use kelp_seams::SeededRng;
use tokio::task::JoinHandle;

use super::*;
use crate::cluster::TIMEOUT;

/// One program with one bundle. It increments a counter over a lasting connection, and reads it over
/// a new one each time. Any failed request ends it.
struct Load {
    count: Arc<AtomicI64>,
    stop: Arc<AtomicBool>,
    task: JoinHandle<()>,
}

impl Load {
    fn start(nodes: &Certified, bundle: &str) -> Self {
        let (count, stop) = (Arc::<AtomicI64>::default(), Arc::<AtomicBool>::default());
        let (counted, stopped) = (Arc::clone(&count), Arc::clone(&stop));
        let members = nodes.cluster.nodes.iter();
        let mut endpoints: Vec<_> = members.map(|node| node.member.client.clone()).collect();
        let tls = nodes.files.tls(bundle);
        let task = nodes.runtime.spawn(async move {
            let lasting = builder(&endpoints, &tls)
                .exactly_once(true)
                .build()
                .unwrap();
            while !stopped.load(Ordering::Relaxed) {
                let count = counted.load(Ordering::Relaxed) + 1;
                assert_eq!(lasting.increment("count", 1).await.unwrap().value, count);
                // With one seed, each client begins at the same position in the list.
                endpoints.rotate_left(1);
                let brief = builder(&endpoints, &tls).rng(Arc::new(SeededRng::new(1)));
                let brief = brief.build().unwrap();
                assert!(brief.get("count").await.unwrap().is_some());
                counted.store(count, Ordering::Relaxed);
            }
        });
        let load = Self { count, stop, task };
        load.continues();
        load
    }

    /// Waits until each node has had a new connection.
    fn continues(&self) {
        let wanted = self.count.load(Ordering::Relaxed) + 4;
        wait_until(|| {
            assert!(!self.task.is_finished(), "a request has failed");
            self.count.load(Ordering::Relaxed) >= wanted
        });
    }

    fn finish(self, nodes: &Certified) {
        self.continues();
        self.stop.store(true, Ordering::Relaxed);
        nodes.runtime.block_on(self.task).unwrap();
    }
}

fn builder(endpoints: &[String], tls: &Tls) -> ClientBuilder {
    let builder = Client::builder().endpoints(endpoints.to_vec());
    builder.tls(tls.clone()).timeout(TIMEOUT)
}

/// The error that a new client with this bundle gets from the first node.
fn refusal(nodes: &Certified, bundle: &str) -> String {
    let endpoints = [nodes.cluster.nodes[0].member.client.clone()];
    let client = builder(&endpoints, &nodes.files.tls(bundle)).build();
    let refused = nodes.runtime.block_on(client.unwrap().get("count"));
    refused.unwrap_err().to_string()
}

#[test]
fn the_certificates_of_nodes_and_a_client_and_then_the_ca_expire_without_a_failed_request() {
    let files = Files::new();
    let first = files.authority("first", 100);
    files.issue_nodes(&first, 30);
    files.issue_client(&first, "app", 30);
    files.issue_client(&first, "forgotten", 30);
    let mut nodes = Certified::start(files, |_, _, _| {});
    let load = Load::start(&nodes, "app");

    nodes.files.set_day(20);
    nodes.files.issue_client(&first, "app", 365);
    for (at, node) in (1..=3).enumerate() {
        nodes.files.issue_node(&first, node, 365);
        nodes.reload(at);
    }
    load.continues();
    nodes.files.set_day(40);
    assert!(refusal(&nodes, "forgotten").contains("CertificateExpired"));
    nodes.restart_follower();
    load.continues();

    nodes.refuses("certs distrust first/ca.crt", "only CA");
    nodes.kelp("certs init --ca-dir second --beside n1/ca.crt");
    nodes.trust("second/ca.crt");
    let second = Authority::open(&nodes.files.path("second")).unwrap();
    nodes
        .files
        .issue_client(&first.beside(second.certificate_pem()), "forgotten", 365);
    nodes.files.issue_client(&second, "app", 365);
    load.continues();
    // The nodes' new ca.crt lacks the first CA, which `trust` has recorded.
    let second = second.beside("");
    for (at, node) in (1..=3).enumerate() {
        nodes.refuses(
            "certs distrust first/ca.crt",
            &format!("node {node} still uses it"),
        );
        nodes.files.issue_node(&second, node, 365);
        nodes.reload(at);
        nodes.restart_follower();
        load.continues();
    }
    nodes.files.set_day(110);
    assert!(refusal(&nodes, "forgotten").contains("CertificateExpired"));
    load.continues();

    nodes.kelp("certs distrust first/ca.crt");
    load.continues();
    nodes.restart_follower();
    let listed = nodes.kelp("certs list");
    let counts = ["distrusted", " ok"].map(|word| listed.matches(word).count());
    assert_eq!(counts, [1, 3], "{listed}");
    load.finish(&nodes);
}

#[test]
fn nodes_renew_their_own_certificates_after_sixty_days_without_a_failed_request() {
    let files = Files::new();
    let first = files.authority("first", 1_000);
    let signer = files.authority("signer", 1_000);
    files.issue_nodes(&first, 90);
    files.issue_client(&first.beside(signer.certificate_pem()), "app", 1_000);
    let mut nodes = Certified::start(files, |node, options, files| {
        options.renews = true;
        options.renewal_ca = (node == 2).then(|| files.path("signer"));
    });
    let load = Load::start(&nodes, "app");
    nodes.refuses("certs renew --node 3", "node 2: its CA is not usable");
    nodes.wait_for_metric(2, "kelp_node_tls_renewals_total{result=\"failed\"} 1");
    nodes.trust("signer/ca.crt");

    let key = |nodes: &Certified| fs::read(nodes.files.path("n1/node.key")).unwrap();
    for day in [60, 120] {
        let (key_before, before) = (key(&nodes), nodes.cluster.materials[0].summary());
        nodes.files.set_day(day);
        let end = nodes.files.clock.wall().get() / 1_000 * 1_000 + 90 * 86_400_000;
        for material in &nodes.cluster.materials {
            material.request_reload();
            wait_until(|| material.not_after().get() == end);
        }
        assert_ne!(key(&nodes), key_before);
        assert_eq!(nodes.cluster.materials[0].summary().names, before.names);
        load.continues();
        nodes.files.set_day(day + 59);
        nodes.restart_follower();
        load.continues();
    }
    let listed = fs::read_to_string(nodes.files.path("n3/ca.crt")).unwrap();
    assert!(listed.contains(signer.certificate_pem()));

    let before = key(&nodes);
    assert_eq!(nodes.kelp("certs renew").matches(" ok").count(), 3);
    assert_ne!(key(&nodes), before);
    load.finish(&nodes);
}

#[test]
fn files_of_an_unknown_ca_are_refused_and_counted_until_the_cluster_trusts_it() {
    let (_, nodes) = Certified::with_authority("first");
    let second = nodes.files.authority("second", 50);
    nodes.files.issue_node(&second, 2, 100);
    nodes.cluster.materials[1].request_reload();
    nodes.wait_for_metric(1, "kelp_node_tls_files_refused 1");
    nodes.wait_for_metric(1, "kelp_node_tls_reloads_total{result=\"failed\"} 1");

    nodes.kelp("certs init --ca-dir other");
    nodes.refuses("certs trust other/ca.crt", "another cluster");
    nodes.refuses("certs trust n2/node.crt", "not a CA");
    nodes.kelp("certs trust second/ca.crt");
    nodes.wait_for_metric(1, "kelp_node_tls_files_refused 0");
    let end = nodes.files.start.get() / 1_000 + 50 * 86_400;
    nodes.wait_for_metric(0, &format!("{{certificate=\"cluster_ca\"}} {end}"));
    nodes.wait_for_metric(
        1,
        &format!("kelp_node_certificate_expiry_timestamp_seconds {end}"),
    );
}

#[test]
fn a_new_ca_is_confirmed_only_when_every_member_knows_it() {
    let (_, mut nodes) = Certified::with_authority("first");
    nodes.files.authority("second", 50);
    nodes.cluster.stop(2);
    nodes.cluster.wait_for_leader();
    for _ in 0..2 {
        nodes.check("certs trust second/ca.crt", 4, "but node 3 may not know");
    }
    nodes.cluster.start_node(2);
    assert!(!nodes.cluster.has(2, "absent"));
    nodes.trust("second/ca.crt");
}
