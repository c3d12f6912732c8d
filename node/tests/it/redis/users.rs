//! Users on the Redis ports: logins, rights, and the ACL commands.

mod acl;
mod commands;
mod listings;
mod logins;
mod revocation;

use super::*;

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
