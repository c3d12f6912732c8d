//! Logins on a connection with a certificate.

use super::*;

#[test]
fn a_certificate_has_the_rights_of_its_user_and_none_without_one() {
    let (cluster, mut admin) = closed();
    let set = "ACL SETUSER u on cert=host +@read +@metrics +@operate %R~a:*";
    admin.check(set, "OK");
    let mut wire = cluster.certified_wire(0, "host");
    wire.check("ACL WHOAMI; GET a:1", "u; nil");
    for command in ["GET b:1", "SET a:1 v", "FLUSHALL", "ACL LIST"] {
        wire.check_start(command, "-NOPERM");
    }
    let mut unnamed = cluster.certified_wire(0, "unnamed");
    unnamed.check_start("PING", "-NOAUTH");
}

#[test]
fn a_password_replaces_the_user_of_a_certificate_until_reset() {
    let (_cluster, mut admin) = closed();
    admin.check("ACL SETUSER u on nopass", "OK");
    let commands = "AUTH u x; ACL WHOAMI; RESET; ACL WHOAMI";
    admin.check(commands, "OK; u; RESET; admin");
}
