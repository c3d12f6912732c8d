//! Users and revocations after a restore and after the loss of a majority.

use kelp_server::ports::services::administration::{CertsInfo, CertsRequest};
use kelp_server::ports::services::backup::{TakeOptions, take};

use super::*;
use crate::cluster::{ClusterOptions, eventually_async};

/// Replaces a cluster of one by a new one from its backup, which `who` takes without a certificate.
pub(super) async fn restore(
    cluster: &mut TestCluster,
    who: &As,
    change: impl Fn(&mut ClusterOptions),
) {
    let client = match who {
        As::Password(user, password) => cluster.client_as(user, password),
        _ => cluster.client(0),
    };
    // A snapshot of this takes several messages.
    let value: Vec<_> = (0..128 << 10_u32)
        .flat_map(|number: u32| number.wrapping_mul(0x9e37_79b9).to_le_bytes())
        .collect();
    for key in ["1", "2", "3"] {
        client.put(key, value.clone()).await.unwrap();
    }
    let folder = cluster.backup_folder();
    take(&client, &folder, TakeOptions::default(), |_, _| {})
        .await
        .unwrap();
    cluster.replace_by(&folder).unwrap();
    change(&mut cluster.options);
    cluster.start_node(0);
}

/// Adds an administrator, revokes a serial number and turns authentication on.
async fn close(cluster: &TestCluster, at: usize) -> As {
    let admin = accepted(cluster, at, &certificate("admin")).await;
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
    let ann = eventually_async(async || connect(cluster, at, login).await.ok()).await;
    eventually_async(async || (status(&ann, &put("k")).await? == Status::Ok).then_some(())).await;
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

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn a_restored_cluster_stays_closed_and_keeps_its_revocations() {
    let mut cluster = start_with_logins(1);
    let login = close(&cluster, 0).await;
    restore(&mut cluster, &login, |_| {}).await;
    check_closed(&cluster, 0, &login).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn kelp_recover_keeps_the_users_and_the_cluster_stays_closed() {
    let mut cluster = start_with_logins(3);
    let login = close(&cluster, 2).await;
    cluster.stop(2);
    cluster.kill(0);
    cluster.kill(1);
    let directory = cluster.nodes[2].directory.display();
    let recover = format!("recover --unsafe --dir {directory}");
    cluster.kelp().succeeds(&recover);
    cluster.start_node(2);
    check_closed(&cluster, 2, &login).await;
}
