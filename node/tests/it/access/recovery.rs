//! Users and revocations after a restore and after the loss of a majority.

use kelp_client::Client;
use kelp_node::administration::{CertsInfo, CertsRequest};
use kelp_storage::{BackupFolder, RealFs};

use super::*;
use crate::cluster::{ClusterOptions, eventually, runtime};

/// Replaces a cluster of one by a new one from its backup, which `who` takes without a certificate.
pub(super) fn restore(cluster: &mut TestCluster, who: &As, change: impl Fn(&mut ClusterOptions)) {
    let directory = tempfile::tempdir().unwrap();
    let folder = BackupFolder::new(Arc::new(RealFs), &directory.path().join("backup"));
    let mut client = Client::builder().endpoints([&cluster.nodes[0].member.client]);
    if let As::Password(user, password) = who.clone() {
        client = client.login(Login { user, password });
    }
    runtime().block_on(async {
        let client = client.build().unwrap();
        // A snapshot of this takes several messages.
        let value: Vec<_> = (0..128 << 10_u32)
            .flat_map(|number: u32| number.wrapping_mul(0x9e37_79b9).to_le_bytes())
            .collect();
        for key in ["1", "2", "3"] {
            client.put(key, value.clone()).await.unwrap();
        }
        kelp_node::backup::take(&client, &folder).await.unwrap();
    });
    cluster.stop(0);
    cluster.change_authority();
    cluster.restore(0, &folder).unwrap();
    change(&mut cluster.options);
    cluster.start_node(0);
}

/// Adds an administrator, revokes a serial number and turns authentication on.
async fn close(cluster: &TestCluster, at: usize) -> As {
    let admin = connect(cluster, at, &certificate("admin")).await.unwrap();
    let login = add_user(&admin, "ann", "on ~* +@all +@admin +@operate").await;
    let revoke = CertsRequest::Revoke {
        serial: "0af2".to_owned(),
        not_after_ms: None,
        force: true,
    };
    execute(&admin, &AccessRequest::Certs(revoke)).await;
    execute(&admin, &AccessRequest::SetAuth { on: true }).await;
    login
}

/// Checks that all of `close` holds, and that `login` can write and change users.
async fn check_closed(cluster: &TestCluster, at: usize, login: &As) {
    let ann = eventually(async || connect(cluster, at, login).await.ok()).await;
    eventually(async || (status(&ann, &put("k")).await? == Status::Ok).then_some(())).await;
    for who in [As::Nobody, certificate("unnamed")] {
        let error = connect(cluster, at, &who).await.unwrap_err();
        assert_eq!(error.refusal(), Some(Status::Refused), "{error}");
    }
    let (_, text) = ask(&ann, &AccessRequest::Certs(CertsRequest::List)).await;
    let revoked = serde_json::from_str::<CertsInfo>(&text).unwrap().revoked;
    let serials: Vec<_> = revoked.iter().map(|revoked| &revoked.serial).collect();
    assert_eq!(serials, ["0af2"]);
    add_user(&ann, "bob", "on").await;
}

#[test]
fn a_restored_cluster_stays_closed_and_keeps_its_revocations() {
    let mut cluster = start_with_logins(1);
    let login = runtime().block_on(close(&cluster, 0));
    restore(&mut cluster, &login, |_| {});
    runtime().block_on(check_closed(&cluster, 0, &login));
}

#[test]
fn kelp_recover_keeps_the_users_and_the_cluster_stays_closed() {
    let mut cluster = start_with_logins(3);
    let login = runtime().block_on(close(&cluster, 2));
    cluster.stop(2);
    cluster.kill(0);
    cluster.kill(1);
    let recover = format!("recover --unsafe --dir {}", cluster.directory(2).display());
    cluster.kelp().succeeds(&recover);
    cluster.start_node(2);
    runtime().block_on(check_closed(&cluster, 2, &login));
}
