//! What `kelp kube prepare` does with a volume that has data.

use super::*;

impl Hosts {
    /// The command of a pod. `members` has each node with the node that its name leads to.
    fn prepare(&self, id: u16, members: &[(u16, u16)]) -> String {
        if !self.kelp.path("admin").exists() {
            self.kelp
                .succeeds("certs issue --ca-dir old/ca --client admin --out admin");
        }
        let member = |&(id, reached): &(u16, u16)| {
            let (peer, client) = (self.peers(&[id]), address(self.port + 3 * reached - 3));
            format!("--member id={id},peer={peer},client={client}")
        };
        let members: Vec<_> = members.iter().map(member).collect();
        let (files, peer) = (self.files(id), self.peers(&[id]));
        format!(
            "kube prepare --admin admin {files} --peer {peer} {}",
            members.join(" ")
        )
    }

    fn folders_set_aside(&self) -> Vec<PathBuf> {
        let entries = fs::read_dir(self.kelp.path(self.name)).expect("the folder is ours");
        let paths = entries.map(|entry| entry.expect("it is listed").path());
        paths
            .filter(|path| path.is_dir() && path.extension().is_some())
            .collect()
    }
}

#[tokio::test]
async fn a_name_that_leads_to_another_shard_costs_no_data() {
    let mut hosts = Hosts::planned(&program(), 1).await;
    hosts.commit(&[2]).await;
    hosts.kill(1);
    hosts.kelp.succeeds(&hosts.prepare(1, &[(1, 2)]));
    assert_eq!(hosts.folders_set_aside(), [""; 0].map(PathBuf::from));
    hosts.start(1, &[1]);
    hosts.serve(1, 2).await;
}

#[tokio::test]
async fn a_removed_pod_keeps_its_data_until_it_has_caught_up() {
    let mut hosts = Hosts::new(&program(), "old");
    for id in 1..=3 {
        hosts.start(id, &[1, 2, 3]);
    }
    hosts.at(3).succeeds("put key value");
    let prepare = hosts.prepare(3, &[(1, 1), (2, 2), (3, 3)]);
    hosts.kill(3);
    hosts.at(1).succeeds("put key later");
    hosts.kelp.succeeds(&prepare);
    assert_eq!(
        hosts.folders_set_aside().len(),
        0,
        "a member keeps its data"
    );

    wait_for_output(&hosts.at(1), "member remove 3", 0, "").await;
    hosts.kelp.check(&prepare, 0, "its data is kept in");
    let [kept] = &hosts.folders_set_aside()[..] else {
        panic!("one folder is set aside");
    };
    assert!(kept.join("IDENTITY").exists());
    hosts.start(3, &[1, 2, 3]);
    wait_until(async || hosts.folders_set_aside().is_empty()).await;
    hosts.at(3).check("get key", 0, "later");
}

#[tokio::test]
async fn a_pod_keeps_for_good_the_writes_that_a_recovery_has_lost() {
    let mut hosts = Hosts::new(&program(), "old");
    for id in 1..=2 {
        hosts.start(id, &[1, 2]);
    }
    hosts.at(2).succeeds("put key kept");
    hosts.copy_aside(1, &[1, 2]);
    for value in ["lost", "lost-too"] {
        wait_for_output(&hosts.at(2), &format!("put key {value}"), 0, "").await;
    }
    hosts.recover(1, 2);
    hosts.at(1).check("get key", 0, "kept");
    hosts.kelp.check(
        &hosts.prepare(2, &[(1, 1), (2, 2)]),
        0,
        "until you delete it",
    );
    hosts.start(2, &[1, 2]);
    wait_for_output(&hosts.at(2), "get key", 0, "kept").await;
    assert!(hosts.kelp.path("old/d2.other-history-1/IDENTITY").exists());
}
