//! AUTH, HELLO, RESET and `requirepass`, and the limits before a login.

use super::*;

#[test]
fn a_login_applies_to_the_commands_after_it_in_a_pipeline() {
    closed(with_logins(), async |mut admin, cluster| {
        admin.check("ACL SETUSER a on >pa +@all ~a:*", "OK").await;
        admin
            .check("ACL SETUSER b on nopass +@all ~b:*", "OK")
            .await;
        let mut wire = Wire::open(&cluster.nodes[0].resp).await;
        let commands = "GET a:1; AUTH a pa; SET a:1 v; GET a:1; AUTH b x; GET a:1; AUTH a no; \
                        ACL WHOAMI; RESET; PING; QUIT";
        let replies =
            format!("{NO_LOGIN}; OK; OK; v; OK; {NO_KEY}; {WRONG_LOGIN}; b; RESET; {NO_LOGIN}; OK");
        wire.check(commands, &replies).await;
    });
}

#[test]
fn hello_applies_its_login_and_all_its_options_or_none() {
    closed(with_logins(), async |mut admin, cluster| {
        admin.check("ACL SETUSER u on >p", "OK").await;
        let mut wire = Wire::open(&cluster.nodes[0].resp).await;
        wire.check_start("HELLO 3", "-NOAUTH HELLO must be called")
            .await;
        wire.check("HELLO 3 SETNAME n AUTH u no", WRONG_LOGIN).await;
        let replies = format!("-ERR Syntax error in HELLO option 'X'; {NO_LOGIN}");
        wire.check("HELLO 3 AUTH u p X; PING", &replies).await;
        wire.check_start("HELLO 3 AUTH u p SETNAME n", "{").await;
        let commands = "CLIENT GETNAME; SELECT 1; CLIENT SETINFO LIB-NAME l; ECHO e";
        wire.check(commands, "n; OK; OK; e").await;
        wire.check_part("CLIENT INFO", " user=u ").await;
        let mut wire = user(&mut admin, cluster, "v", "+@all").await;
        let replies = "OK; -ERR Command not allowed inside a transaction; OK; v";
        wire.check("MULTI; AUTH u p; DISCARD; ACL WHOAMI", replies)
            .await;
    });
}

#[test]
fn a_password_replaces_the_user_of_a_certificate_until_reset() {
    closed(with_logins(), async |mut admin, _| {
        admin.check("ACL SETUSER u on nopass", "OK").await;
        let commands = "AUTH u x; ACL WHOAMI; RESET; ACL WHOAMI";
        admin.check(commands, "OK; u; RESET; admin").await;
    });
}

#[test]
fn requirepass_is_the_password_of_default_on_all_nodes() {
    on_three(async |[mut first, mut second, _], cluster| {
        let mut tuner = user(&mut first, cluster, "tuner", "+config|set").await;
        let refused = no_command("tuner", "acl|setuser");
        tuner.check("CONFIG SET requirepass mine", &refused).await;
        first.check("CONFIG SET requirepass secret", "OK").await;
        for node in &cluster.nodes {
            let mut wire = Wire::open(&node.resp).await;
            let commands = "AUTH secret; CONFIG GET requirepass; RESET; GET k; AUTH other";
            let replies = format!("OK; []; RESET; {NO_LOGIN}; {WRONG_LOGIN}");
            wire.check(commands, &replies).await;
        }
        assert_eq!(second.next().await, None);
        let mut wire = Wire::open(&cluster.nodes[0].resp).await;
        wire.check("AUTH secret; CONFIG SET requirepass ", "OK; OK")
            .await;
        let mut wire = Wire::open(&cluster.nodes[1].resp).await;
        wire.check("GET k", "nil").await;
    });
}

#[test]
fn a_connection_without_a_login_has_no_client_slot_and_small_commands() {
    let mut options = with_logins();
    options.limits.connection_count_max = 2;
    closed(options, async |mut admin, cluster| {
        let address = &cluster.nodes[0].resp;
        let mut waiting = [Wire::open(address).await, Wire::open(address).await];
        for wire in &mut waiting {
            wire.check("PING", NO_LOGIN).await;
        }
        let mut wire = user(&mut admin, cluster, "u", "+set ~*").await;
        let large = format!("SET k {}", "v".repeat(100_000));
        wire.check(&large, "OK").await;
        waiting[0].start("AUTH u x; PING").await;
        assert_eq!(
            waiting[0].rest().await,
            ["-ERR max number of clients reached"]
        );
        waiting[1].send(b"*2\r\n$4\r\nECHO\r\n$100000\r\n").await;
        let too_long = "-ERR Protocol error: unauthenticated bulk length";
        assert_eq!(waiting[1].rest().await, [too_long]);
    });
}

#[test]
fn commands_do_not_extend_the_time_for_a_login() {
    let options = ClusterOptions {
        short_frame_time: true,
        ..with_logins()
    };
    closed(options, async |mut admin, cluster| {
        let mut idle = user(&mut admin, cluster, "u", "-@all").await;
        let mut wire = Wire::open(&cluster.nodes[0].resp).await;
        let late = "-NOAUTH Authentication required within 2 s";
        wire.until("PING", late).await;
        idle.check("PING", "PONG").await;
    });
}
