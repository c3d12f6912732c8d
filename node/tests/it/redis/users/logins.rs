//! AUTH, HELLO, RESET and `requirepass`, and the limits before a login.

use super::*;

#[test]
fn a_login_applies_to_the_commands_after_it_in_a_pipeline() {
    let (cluster, mut admin) = closed();
    admin.check("ACL SETUSER a on >pa +@all ~a:*", "OK");
    admin.check("ACL SETUSER b on nopass +@all ~b:*", "OK");
    let mut wire = cluster.wire(0);
    let commands = "GET a:1; AUTH a pa; SET a:1 v; GET a:1; AUTH b x; GET a:1; AUTH a no; \
                    ACL WHOAMI; RESET; PING; QUIT";
    let replies =
        format!("{NO_LOGIN}; OK; OK; v; OK; {NO_KEY}; {WRONG_LOGIN}; b; RESET; {NO_LOGIN}; OK");
    wire.check(commands, &replies);
}

#[test]
fn hello_applies_its_login_and_all_its_options_or_none() {
    let (cluster, mut admin) = closed();
    admin.check("ACL SETUSER u on >p", "OK");
    let mut wire = cluster.wire(0);
    wire.check_start("HELLO 3", "-NOAUTH HELLO must be called");
    wire.check("HELLO 3 SETNAME n AUTH u no", WRONG_LOGIN);
    let replies = format!("-ERR Syntax error in HELLO option 'X'; {NO_LOGIN}");
    wire.check("HELLO 3 AUTH u p X; PING", &replies);
    wire.check_start("HELLO 3 AUTH u p SETNAME n", "{");
    let commands = "CLIENT GETNAME; SELECT 1; CLIENT SETINFO LIB-NAME l; ECHO e";
    wire.check(commands, "n; OK; OK; e");
    wire.check_part("CLIENT INFO", " user=u ");
    let mut wire = user(&mut admin, &cluster, "v", "+@all");
    let replies = "OK; -ERR Command not allowed inside a transaction; OK; v";
    wire.check("MULTI; AUTH u p; DISCARD; ACL WHOAMI", replies);
}

#[test]
fn a_password_replaces_the_user_of_a_certificate_until_reset() {
    let (_cluster, mut admin) = closed();
    admin.check("ACL SETUSER u on nopass", "OK");
    let commands = "AUTH u x; ACL WHOAMI; RESET; ACL WHOAMI";
    admin.check(commands, "OK; u; RESET; admin");
}

#[test]
fn requirepass_is_the_password_of_default_on_all_nodes() {
    let (cluster, [mut first, mut second, _]) = three();
    let mut tuner = user(&mut first, &cluster, "tuner", "+config|set");
    let refused = no_command("tuner", "acl|setuser");
    tuner.check("CONFIG SET requirepass mine", &refused);
    let commands = "CONFIG SET requirepass old; CONFIG SET requirepass secret; SET own 1; GET own";
    first.check(commands, "OK; OK; OK; 1");
    for node in &cluster.nodes {
        let mut wire = Wire::open(&node.resp);
        let commands = "AUTH secret; CONFIG GET requirepass; RESET; GET k; AUTH other";
        let replies = format!("OK; []; RESET; {NO_LOGIN}; {WRONG_LOGIN}");
        wire.check(commands, &replies);
    }
    assert_eq!(second.next(), None);
    let mut wire = cluster.wire(0);
    wire.check("AUTH secret; CONFIG SET requirepass ; GET own", "OK; OK; 1");
    assert_eq!(first.next(), None, "the password of its login is gone");
    let mut wire = cluster.wire(1);
    wire.check("GET k", "nil");
}

#[test]
fn a_connection_without_a_login_has_no_client_slot_and_small_commands() {
    let mut options = with_logins();
    options.limits.connection_count_max = 2;
    let (cluster, mut admin) = closed_with(options);
    let address = &cluster.nodes[0].resp;
    let mut waiting = [Wire::open(address), Wire::open(address)];
    for wire in &mut waiting {
        wire.check("PING", NO_LOGIN);
    }
    let mut wire = user(&mut admin, &cluster, "u", "+set ~*");
    let large = format!("SET k {}", "v".repeat(100_000));
    wire.check(&large, "OK");
    waiting[0].start("AUTH u x; PING");
    assert_eq!(waiting[0].rest(), ["-ERR max number of clients reached"]);
    waiting[1].send(b"*2\r\n$4\r\nECHO\r\n$100000\r\n");
    let too_long = "-ERR Protocol error: unauthenticated bulk length";
    assert_eq!(waiting[1].rest(), [too_long]);
}

#[test]
fn commands_do_not_extend_the_time_for_a_login() {
    let options = ClusterOptions {
        frame_seconds: Some(2),
        ..with_logins()
    };
    let (cluster, mut admin) = closed_with(options);
    let mut idle = user(&mut admin, &cluster, "u", "-@all");
    let mut wire = cluster.wire(0);
    let late = "-NOAUTH Authentication required within 2 s";
    wire.until("PING", late);
    idle.check("PING", "PONG");
}
