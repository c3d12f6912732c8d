//! Logins on a connection with a certificate.

use super::*;

#[test]
fn a_password_replaces_the_user_of_a_certificate_until_reset() {
    let (_cluster, mut admin) = closed();
    admin.check("ACL SETUSER u on nopass", "OK");
    let commands = "AUTH u x; ACL WHOAMI; RESET; ACL WHOAMI";
    admin.check(commands, "OK; u; RESET; admin");
}
