//! Users on the Redis ports: logins, rights, and the ACL commands.

mod acl;
mod commands;
mod listings;
mod logins;
mod revocation;

use super::*;

const WRONG_LOGIN: &str = "-WRONGPASS invalid username-password pair or user is disabled.";
const NO_KEY: &str = "-NOPERM No permissions to access a key; it needs the rule %R~k";

fn with_logins() -> ClusterOptions {
    ClusterOptions::with(|options| options.logins = true)
}

/// A node, and a connection of its administrator. Other connections need a login.
fn closed() -> (TestCluster, Wire) {
    closed_with(with_logins())
}

fn closed_with(options: ClusterOptions) -> (TestCluster, Wire) {
    let cluster = TestCluster::start_with(1, options);
    let admin = close(&cluster, 0);
    (cluster, admin)
}

/// Turns the open users off, and returns the administrator's connection.
fn close(cluster: &TestCluster, at: usize) -> Wire {
    let mut admin = cluster.certified_wire(at, "admin");
    admin.until("ACL SETUSER default off", "OK");
    admin.check("ACL SETUSER legacy off", "OK");
    admin
}

/// Creates a user that accepts any password, which needs no hash, and logs it in at `address`.
fn user_at(admin: &mut Wire, address: &str, name: &str, rules: &str) -> Wire {
    let set = format!("ACL SETUSER {name} on nopass {rules}");
    admin.check(&set, "OK");
    let mut wire = Wire::open(address);
    wire.check(&format!("AUTH {name} any"), "OK");
    wire
}

fn user(admin: &mut Wire, cluster: &TestCluster, name: &str, rules: &str) -> Wire {
    user_at(admin, &cluster.nodes[0].resp, name, rules)
}

/// `+` for a reply, or the first letter of what it lacks: a Login, or a right (Denied).
fn outcome(wire: &mut Wire, command: &str) -> char {
    let reply = wire.ask(command);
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
    let (cluster, mut admin) = closed();
    let address = &cluster.nodes[0].resp;
    for (column, (name, rules)) in USERS.into_iter().enumerate() {
        let set = format!("ACL SETUSER {name} on >secret-{name} cert=host-{name} {rules}");
        admin.check(&set, "OK");
        let mut by_password = Wire::open(address);
        let login = format!("AUTH {name} secret-{name}");
        by_password.check(&login, "OK");
        let by_certificate = cluster.certified_wire(0, &format!("host-{name}"));
        for mut wire in [by_password, by_certificate] {
            wire.check("ACL WHOAMI", name);
            for (command, expected) in ROWS {
                let found = outcome(&mut wire, command);
                assert_eq!(
                    Some(found),
                    expected.chars().nth(column),
                    "{name}: {command}"
                );
            }
        }
    }
    let mut wrong = Wire::open(address);
    wrong.check("AUTH r secret-w", WRONG_LOGIN);
    let unnamed = cluster.certified_wire(0, "unnamed");
    for mut wire in [Wire::open(address), wrong, unnamed] {
        for (command, _) in ROWS {
            assert_eq!(outcome(&mut wire, command), 'L', "{command}");
        }
    }
}
