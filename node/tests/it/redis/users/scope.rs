//! Rules about channels, databases and SELECT on open connections.

use super::*;

const NO_CHANNEL: &str = "-NOPERM No permissions to access a channel";
const NO_DATABASE: &str = "-NOPERM No permissions to access database";

#[test]
fn a_user_has_only_its_channels() {
    let (cluster, mut admin) = closed();
    let mut wire = user(&mut admin, &cluster, "u", "+@all ~* &shop:* -debug");
    for command in [
        "SUBSCRIBE shop:1 pay",
        "SSUBSCRIBE pay",
        "PSUBSCRIBE *",
        "SUBSCRIBE __keyevent@0__:set",
        "PUBLISH pay m",
        "SPUBLISH pay m",
    ] {
        wire.check(command, NO_CHANNEL);
    }
    let replies = format!("OK; {NO_CHANNEL}; {ABORTED}");
    wire.check("MULTI; PUBLISH pay m; EXEC", &replies);
    wire.check_start("EVAL redis.call('publish','pay','m') 0", IN_SCRIPT);
    let replies = ":0; [psubscribe shop:* :1]";
    wire.check("PUBLISH shop:1 m; PSUBSCRIBE shop:*", replies);

    let refused = "User u has no permissions to access the 'pay' channel";
    admin.check("ACL DRYRUN u PUBLISH pay m", refused);
    let log = admin.ask("ACL LOG").replace('"', "");
    assert!(log.contains("reason channel context toplevel object pay"));
    let listed = admin.ask("ACL LIST");
    let line = "user u on nopass ~* resetchannels &shop:* +@all -debug";
    assert!(listed.contains(line), "{listed}");
}

#[test]
fn a_subscriber_is_closed_when_it_loses_one_of_its_channels() {
    let (cluster, mut admin) = closed();
    let mut kept = user(&mut admin, &cluster, "u", "+@all");
    kept.check("SUBSCRIBE a:1", "[subscribe a:1 :1]");
    let mut closed = Vec::new();
    for command in ["SUBSCRIBE b", "SSUBSCRIBE b", "PSUBSCRIBE a:1*"] {
        let mut wire = user(&mut admin, &cluster, "u", "on");
        assert!(wire.ask(command).ends_with(":1]"));
        closed.push(wire);
    }
    admin.check("ACL SETUSER u resetchannels &a:*", "OK");
    admin.ask("PUBLISH a:1 m");
    kept.expect("[message a:1 m]");
    for mut wire in closed {
        assert_eq!(wire.next(), None);
    }
}

#[test]
fn a_user_has_only_its_databases() {
    let (cluster, mut admin) = closed();
    let setup = "SET k 0; CONFIG SET notify-keyspace-events E$";
    admin.check(setup, "OK; OK");
    let mut listener = user(&mut admin, &cluster, "u", "+@all ~* db=1,2");
    listener.ask("PSUBSCRIBE __key*");
    let mut wire = user(&mut admin, &cluster, "u", "on");
    for command in ["GET k", "SET k v", "KEYS *", "SELECT 3", "FLUSHALL"] {
        wire.check(command, NO_DATABASE);
    }
    admin.check("SET other 0", "OK");
    let replies = "OK; QUEUED; QUEUED; [OK OK]; 1";
    wire.check("MULTI; SELECT 1; SET k 1; EXEC; GET k", replies);
    wire.check("MOVE k 0", NO_DATABASE);
    listener.expect("[pmessage __key* __keyevent@1__:set k]");
    let info = wire.ask("INFO keyspace");
    assert!(info.contains("db1:") && !info.contains("db0:"), "{info}");
    admin.check_part("ACL GETUSER u", r#""databases" "db=1,2""#);

    wire.start("BLPOP q 0");
    admin.until("INFO clients", "blocked_clients:1");
    admin.check("ACL SETUSER u db=2", "OK");
    wire.expect(NO_DATABASE);
    wire.check("GET k", NO_DATABASE);
}

#[test]
fn only_a_rule_that_names_select_forbids_it() {
    let (cluster, mut admin) = closed();
    let mut wire = user(&mut admin, &cluster, "u", "-@all +eval");
    wire.check("SELECT 1", "OK");
    admin.check("ACL SETUSER u -select", "OK");
    wire.check("SELECT 2", &no_command("u", "select"));
    wire.check_start("EVAL redis.call('select',2) 0", IN_SCRIPT);
}
