//! Changes of users, and their effect on logins and open connections.

use bytes::Bytes;
use kelp_server::ports::services::administration::{AuditEntry, UserInfo};
use kelp_wire::{Scan, ScanBound, Watch};

use super::*;
use crate::cluster::{ClusterOptions, eventually, eventually_async};

fn password(user: &str, password: &str) -> As {
    As::Password(user.to_owned(), password.to_owned())
}

async fn change(administrator: &Connection, name: &str, rules: &str) {
    execute(administrator, &set_user(name, rules, false)).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn all_wrong_logins_get_one_text_and_no_record_holds_a_password() {
    let cluster = TestCluster::start(1);
    let open = accepted(&cluster, 0, &As::Nobody).await;
    change(&open, "app", "on >secret-1 >secret-2 <secret-2").await;
    change(&open, "idle", "off >secret-1").await;
    accepted(&cluster, 0, &password("app", "secret-1")).await;
    let mut texts = Vec::new();
    for (user, wrong) in [
        ("app", "secret-2"),
        ("idle", "secret-1"),
        ("none", "secret-1"),
    ] {
        let error = connect(&cluster, 0, &password(user, wrong))
            .await
            .unwrap_err();
        assert_eq!(error.refusal(), Some(Status::Refused));
        texts.push(error.to_string());
    }
    texts.dedup();
    assert_eq!(texts.len(), 1);

    for rules in ["<secret-3", "secret-3", "#secret-3", ">secret-3 +unknown"] {
        let (status, text) = ask(&open, &set_user("app", rules, false)).await;
        assert!(
            status == Status::BadRequest && !text.contains("secret"),
            "{text}"
        );
    }
    let records: Vec<AuditEntry> = serde_json::from_str(&ask(&open, &audit()).await.1).unwrap();
    let commands: Vec<_> = records.iter().map(|record| &record.command[..]).collect();
    assert_eq!(
        commands,
        ["set user app on >... >... <...", "set user idle off >..."]
    );
    assert!(records[0].user == "default" && records[0].source.starts_with("127.0.0.1:"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn a_connection_stays_while_its_password_does_and_is_closed_with_it() {
    let cluster = TestCluster::start(1);
    let open = accepted(&cluster, 0, &As::Nobody).await;
    change(&open, "app", "on >old >new +@all ~*").await;
    let old = accepted(&cluster, 0, &password("app", "old")).await;
    let new = accepted(&cluster, 0, &password("app", "new")).await;
    change(&open, "app", "reset on >new +@all ~a*").await;
    eventually(|| old.closed());
    assert_eq!(status(&new, &put("a")).await, Some(Status::Ok));
    assert_eq!(status(&new, &put("b")).await, Some(Status::Refused));
    let own: UserInfo = serde_json::from_str(&ask(&new, &AccessRequest::WhoAmI).await.1).unwrap();
    assert_eq!((own.passwords, own.keys), (vec![2], vec!["~a*".to_owned()]));
    change(&open, "app", "off").await;
    eventually(|| new.closed());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn a_waiting_watch_and_a_begun_scan_end_with_their_right() {
    let cluster = TestCluster::start(1);
    let open = accepted(&cluster, 0, &As::Nobody).await;
    let app = accepted(&cluster, 0, &add_user(&open, "app", "on +@read ~a*").await).await;
    let until = Instant::now() + TIMEOUT;
    open.call(&put("a1"), until).await.unwrap();
    let after = open.call(&put("a2"), until).await.unwrap().revision;
    let watch = Request::Watch(Watch {
        key: b"a1",
        after,
        ..Watch::default()
    });
    let scan = Scan {
        bound: ScanBound::Prefix(b"a"),
        limit: Some(1),
        snapshot: true,
        ..Scan::default()
    };
    let revoke = async {
        // It follows the watch on the connection.
        let cursor = app.call(&Request::Scan(scan), until).await.unwrap().cursor;
        let widened = Scan {
            cursor: Some(&cursor),
            bound: ScanBound::Unbounded,
            ..scan
        };
        assert_eq!(
            status(&app, &Request::Scan(widened)).await,
            Some(Status::Refused)
        );
        change(&open, "app", "resetkeys").await;
        cursor
    };
    let (watched, cursor) = tokio::join!(biased; status(&app, &watch), revoke);
    assert_eq!(watched, Some(Status::Refused));
    let next = Request::Scan(Scan {
        cursor: Some(&cursor),
        ..scan
    });
    assert_eq!(status(&app, &next).await, Some(Status::Refused));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn redis_commands_on_the_binary_port_have_the_same_rights() {
    let cluster = TestCluster::start(1);
    let open = accepted(&cluster, 0, &As::Nobody).await;
    change(&open, "app", "on >secret +@all ~a*").await;
    assert_eq!(status(&open, &put("b")).await, Some(Status::Ok));
    let client = cluster.client_as("app", "secret");
    let run = async |words: &[&'static str]| {
        let reply = client
            .redis(0, &[words.iter().copied().map(Bytes::from).collect()])
            .await;
        reply.map_or_else(
            |error| error.to_string(),
            |reply| reply.escape_ascii().to_string(),
        )
    };
    assert_eq!(run(&["sadd", "a", "m"]).await, r"*1\r\n:1\r\n");
    assert_eq!(run(&["keys", "*"]).await, r"*1\r\n*1\r\n$1\r\na\r\n");
    assert!(run(&["del", "b"]).await.contains("no permissions"));
    for eval in ["eval", "eval_ro"] {
        let reply = run(&[eval, "return redis.call('get', 'b')", "0"]).await;
        assert!(reply.contains("ACL failure in script"), "{reply}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn a_change_holds_at_once_on_every_node_and_after_a_restart() {
    let mut cluster = TestCluster::start(3);
    let [leader, follower, _] = cluster.roles();
    let open = accepted(&cluster, leader, &As::Nobody).await;
    let login = add_user(&open, "app", "on +@all ~a*").await;
    let app = accepted(&cluster, follower, &login).await;
    for _ in 0..10 {
        change(&open, "app", "~b*").await;
        assert_eq!(status(&app, &put("b")).await, Some(Status::Ok));
        change(&open, "app", "resetkeys ~a*").await;
        let (write, read) = (put("b"), get("b"));
        let refused = tokio::join!(status(&app, &write), status(&app, &read));
        assert_eq!(refused, (Some(Status::Refused), Some(Status::Refused)));
    }
    cluster.stop(follower);
    cluster.kill(leader);
    cluster.start_node(follower);
    cluster.wait_for_leader();
    let app = eventually_async(async || connect(&cluster, follower, &login).await.ok()).await;
    assert_eq!(status(&app, &get("b")).await, Some(Status::Refused));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn the_switch_is_refused_while_it_would_lock_its_caller_out() {
    let cluster = TestCluster::start(1);
    let open = accepted(&cluster, 0, &As::Nobody).await;
    add_user(&open, "app", "on +@all ~*").await;
    let (status, text) = ask(&open, &AccessRequest::SetAuth { on: true }).await;
    assert!(
        status == Status::BadRequest && text.contains("no user with @admin"),
        "{text}"
    );
    for rules in ["off", "-@admin", "resetcerts", "nopass"] {
        let (status, text) = ask(&open, &set_user("admin", rules, false)).await;
        assert_eq!(status, Status::BadRequest, "{text}");
    }
    let admin = accepted(&cluster, 0, &add_user(&open, "admin", "").await).await;
    for on in [true, false] {
        execute(&admin, &AccessRequest::SetAuth { on }).await;
        assert_eq!(connect(&cluster, 0, &As::Nobody).await.is_ok(), !on);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn a_new_rule_waits_for_the_upgrade_and_the_refusal_names_the_old_member() {
    let options = ClusterOptions::with(|options| options.is_last_release = true);
    let mut cluster = TestCluster::start_with(3, options);
    cluster.kill(2);
    cluster.wait_for_leader();
    let open = accepted(&cluster, 0, &As::Nobody).await;
    let (status, text) = ask(&open, &set_user("app", "on (+get ~a)", false)).await;
    assert!(
        status == Status::Unavailable && text.contains("node 3 (n3)"),
        "{text}"
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn an_open_cluster_keeps_a_certificate_with_its_user_until_it_can_remember_the_removal() {
    let mut cluster = TestCluster::configured(1, |options| {
        options.logins = true;
        options.is_last_release = true;
    });
    let admin = accepted(&cluster, 0, &certificate("admin")).await;
    change(&admin, "app", "on cert=app").await;
    let removal = AccessRequest::DeleteUser { name: "app".into() };
    let (status, text) = ask(&admin, &removal).await;
    assert!(
        status == Status::Unavailable && text.contains("feature version 22"),
        "{text}"
    );
    cluster.stop(0);
    cluster.options.is_last_release = false;
    cluster.start_node(0);
    cluster.wait_for_leader();
    execute(
        &accepted(&cluster, 0, &certificate("admin")).await,
        &removal,
    )
    .await;
    let refused = connect(&cluster, 0, &certificate("app")).await.unwrap_err();
    assert_eq!(refused.refusal(), Some(Status::Refused));
}
