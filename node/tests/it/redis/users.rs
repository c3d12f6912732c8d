//! Users on the Redis ports: logins, rights, and the ACL commands.

mod acl;
mod commands;
mod listings;
mod logins;
mod revocation;
mod scope;

use super::*;

const NO_LOGIN: &str = "-NOAUTH Authentication required.";
const WRONG_LOGIN: &str = "-WRONGPASS invalid username-password pair or user is disabled.";
const NO_KEY: &str = "-NOPERM No permissions to access a key";
const IN_SCRIPT: &str = "-ERR ACL failure in script";
const ABORTED: &str = "-EXECABORT Transaction discarded because of previous errors.";

fn no_command(user: &str, command: &str) -> String {
    format!("-NOPERM User {user} has no permissions to run the '{command}' command")
}

fn with_logins() -> ClusterOptions {
    ClusterOptions::with(|options| options.logins = true)
}

/// A node, and a connection of its administrator. Other connections need a login.
fn closed(options: ClusterOptions, test: impl AsyncFnOnce(Wire, &TestCluster)) {
    let cluster = TestCluster::start_with(1, options);
    runtime().block_on(async { test(close(&cluster, 0).await, &cluster).await });
}

/// Turns the open users off, and returns the administrator's connection.
async fn close(cluster: &TestCluster, at: usize) -> Wire {
    let mut admin = Wire::with_certificate(cluster, at, "admin").await;
    admin.until("ACL SETUSER default off", "OK").await;
    admin.check("ACL SETUSER legacy off", "OK").await;
    admin
}

/// Creates a user that accepts any password, which needs no hash, and logs it in at `address`.
async fn user_at(admin: &mut Wire, address: &str, name: &str, rules: &str) -> Wire {
    let set = format!("ACL SETUSER {name} on nopass {rules}");
    admin.check(&set, "OK").await;
    let mut wire = Wire::open(address).await;
    wire.check(&format!("AUTH {name} any"), "OK").await;
    wire
}

async fn user(admin: &mut Wire, cluster: &TestCluster, name: &str, rules: &str) -> Wire {
    user_at(admin, &cluster.nodes[0].resp, name, rules).await
}

/// `+` for a reply, or the first letter of what it lacks: a Login, or a right (Denied).
async fn outcome(wire: &mut Wire, command: &str) -> char {
    let reply = wire.ask(command).await;
    match reply.split(' ').next() {
        Some("-NOAUTH") => 'L',
        Some("-NOPERM") => 'D',
        _ if reply.starts_with('-') => panic!("{command}: {reply}"),
        _ => '+',
    }
}

#[test]
fn each_role_has_its_rights_by_password_and_by_certificate() {
    const USERS: [(&str, &str); 5] = [
        ("r", "+@read %R~a:*"),
        ("w", "+@read +@write ~a:*"),
        ("m", "+@metrics"),
        ("o", "+@operate"),
        ("a", "+@all +@admin +@operate ~*"),
    ];
    const ROWS: [(&str, &str); 6] = [
        ("PING", "+++++"),
        ("GET a:1", "++DD+"),
        ("SET a:1 v", "D+DD+"),
        ("FLUSHALL", "DDDD+"),
        ("SET b:1 v", "DDDD+"),
        ("ACL LIST", "DDDD+"),
    ];
    closed(with_logins(), async |mut admin, cluster| {
        let address = &cluster.nodes[0].resp;
        for (column, (name, rules)) in USERS.into_iter().enumerate() {
            let set = format!("ACL SETUSER {name} on >secret-{name} cert=host-{name} {rules}");
            admin.check(&set, "OK").await;
            let mut by_password = Wire::open(address).await;
            let login = format!("AUTH {name} secret-{name}");
            by_password.check(&login, "OK").await;
            let by_certificate = Wire::with_certificate(cluster, 0, &format!("host-{name}")).await;
            for mut wire in [by_password, by_certificate] {
                wire.check("ACL WHOAMI", name).await;
                for (command, expected) in ROWS {
                    let found = outcome(&mut wire, command).await;
                    assert_eq!(
                        Some(found),
                        expected.chars().nth(column),
                        "{name}: {command}"
                    );
                }
            }
        }
        let mut wrong = Wire::open(address).await;
        wrong.check("AUTH r secret-w", WRONG_LOGIN).await;
        let unnamed = Wire::with_certificate(cluster, 0, "unnamed").await;
        for mut wire in [Wire::open(address).await, wrong, unnamed] {
            for (command, _) in ROWS {
                assert_eq!(outcome(&mut wire, command).await, 'L', "{command}");
            }
        }
    });
}

#[test]
fn a_command_needs_its_own_right_whatever_opcode_it_has() {
    closed(with_logins(), async |mut admin, cluster| {
        let rules = "~a:* +incr +setex +mset +unlink +pexpire";
        let mut wire = user(&mut admin, cluster, "u", rules).await;
        let commands = "INCR a:1; SETEX a:2 9 v; MSET a:3 v a:4 v; UNLINK a:3; PEXPIRE a:4 0";
        wire.check(commands, ":1; OK; OK; :1; :1").await;
        let mut wire = user(&mut admin, cluster, "v", "~* +set +incrby +del").await;
        for command in ["incr a:1", "setnx k v", "mset k v", "unlink a:1", "get a:1"] {
            let name = command.split(' ').next().expect("it has a name");
            wire.check(command, &no_command("v", name)).await;
        }
        admin
            .check("MGET a:1 a:2 a:3 a:4 k", "[1 v nil nil nil]")
            .await;
    });
}

#[test]
fn transactions_and_scripts_have_the_rights_of_their_user() {
    closed(with_logins(), async |mut admin, cluster| {
        let mut wire = user(&mut admin, cluster, "u", "+@all ~a:*").await;
        let replies = format!("OK; QUEUED; {NO_KEY}; {ABORTED}");
        wire.check("MULTI; SET a:1 v; SET b:1 v; EXEC", &replies)
            .await;
        let replies = format!("{NO_KEY}; OK; QUEUED; nil");
        wire.check("WATCH b:1; MULTI; SET a:1 v; EXEC", &replies)
            .await;
        for call in ["'get','b:1'", "'set','b:1','v'"] {
            let line = format!("EVAL return(redis.call({call})) 0");
            wire.check_start(&line, IN_SCRIPT).await;
        }
        wire.check("EVAL return(redis.call('incr','a:2')) 0", ":1")
            .await;
        wire.check("MULTI; SET a:1 v", "OK; QUEUED").await;
        admin.check("ACL SETUSER u resetkeys", "OK").await;
        let aborted = format!(
            "-EXECABORT Transaction discarded because of: {}",
            &NO_KEY[1..]
        );
        wire.check("EXEC", &aborted).await;
        admin.check("EXISTS a:1 b:1", ":0").await;
    });
}
