//! The handshakes of real Redis clients.

use super::*;

/// Sends the bytes, exactly as the client does, and checks the replies that it waits for.
fn check(wire: &mut Wire, bytes: &[u8], expected: &[&str]) {
    wire.send(bytes);
    for expected in expected {
        wire.expect_start(expected);
    }
}

#[test]
fn redis_cli_connects() {
    let (_cluster, mut wire) = alone();
    let documents = b"*2\r\n$7\r\nCOMMAND\r\n$4\r\nDOCS\r\n";
    check(&mut wire, documents, &["[\"acl\" [\"summary\""]);
    let info = b"*2\r\n$4\r\nINFO\r\n$6\r\nSERVER\r\n";
    check(&mut wire, info, &["\"# Server\r\nredis_version:7."]);
    let hello = b"*2\r\n$5\r\nHELLO\r\n$1\r\n3\r\n";
    check(
        &mut wire,
        hello,
        &["{\"server\": \"redis\", \"version\": \"7."],
    );
    check(&mut wire, documents, &["{\"acl\": {\"summary\""]);
    check(&mut wire, b"*1\r\n$7\r\nCOMMAND\r\n", &["[[\"acl\" :-2 ("]);
}

#[test]
fn redis_benchmark_connects() {
    let (_cluster, mut wire) = alone();
    let save = b"*3\r\n$6\r\nCONFIG\r\n$3\r\nGET\r\n$4\r\nsave\r\n";
    let append = b"*3\r\n$6\r\nCONFIG\r\n$3\r\nGET\r\n$10\r\nappendonly\r\n";
    let both = [&save[..], &append[..]].concat();
    let expected = ["[\"save\" \"\"]", "[\"appendonly\" \"yes\"]"];
    check(&mut wire, &both, &expected);
    check(&mut wire, b"PING\r\n", &["PONG"]);
}

#[test]
fn redis_py_connects() {
    let (_cluster, mut wire) = alone();
    let hello = b"*2\r\n$5\r\nHELLO\r\n$1\r\n3\r\n";
    check(&mut wire, hello, &["{\"server\": \"redis\", \"version\""]);
    let maintenance = b"*5\r\n$6\r\nCLIENT\r\n$19\r\nMAINT_NOTIFICATIONS\r\n$2\r\nON\r\n\
        $20\r\nmoving-endpoint-type\r\n$11\r\ninternal-ip\r\n";
    let unknown = "-ERR unknown subcommand 'MAINT_NOTIFICATIONS'. Try CLIENT HELP.";
    check(&mut wire, maintenance, &[unknown]);
    let library = b"*4\r\n$6\r\nCLIENT\r\n$7\r\nSETINFO\r\n$8\r\nLIB-NAME\r\n$8\r\nredis-py\r\n\
        *4\r\n$6\r\nCLIENT\r\n$7\r\nSETINFO\r\n$7\r\nLIB-VER\r\n$5\r\n7.0.0\r\n";
    check(&mut wire, library, &["OK", "OK"]);
    check(&mut wire, b"*2\r\n$6\r\nSELECT\r\n$1\r\n1\r\n", &["OK"]);
    let listed = wire.ask("CLIENT LIST");
    assert!(listed.contains("db=1"), "{listed}");
    assert!(
        listed.contains("resp=3 lib-name=redis-py lib-ver=7.0.0"),
        "{listed}"
    );
}

#[test]
fn ioredis_connects_with_everything_in_one_pipeline() {
    let (_cluster, mut wire) = alone();
    let pipeline = b"*2\r\n$5\r\nHELLO\r\n$1\r\n3\r\n*2\r\n$6\r\nselect\r\n$1\r\n2\r\n\
        *3\r\n$6\r\nclient\r\n$7\r\nsetname\r\n$3\r\nweb\r\n\
        *4\r\n$6\r\nclient\r\n$7\r\nSETINFO\r\n$8\r\nLIB-NAME\r\n$7\r\nioredis\r\n\
        *4\r\n$6\r\nclient\r\n$7\r\nSETINFO\r\n$7\r\nLIB-VER\r\n$5\r\n5.8.0\r\n\
        *1\r\n$4\r\ninfo\r\n";
    let expected = ["{\"server\": \"redis\"", "OK", "OK", "OK", "OK"];
    check(&mut wire, pipeline, &expected);
    let info = wire.next().expect("a reply");
    assert!(info.contains("\r\nloading:0\r\n"), "{info}");
    assert_eq!(wire.ask("CLIENT GETNAME"), "\"web\"");
}

#[test]
fn clients_of_older_protocols_continue_with_version_2() {
    let (_cluster, mut wire) = alone();
    assert_eq!(wire.ask("HELLO 4"), "-NOPROTO unsupported protocol version");
    wire.check_part("HELLO", "\"proto\" :2");
    wire.check_start("AUTH secret", "-ERR AUTH <password> called without");
    assert_eq!(wire.ask("AUTH default any"), "OK");
    wire.check_start("AUTH ann any", "-WRONGPASS");
    let hello = wire.ask("HELLO 3 AUTH default x SETNAME web");
    assert!(
        hello.starts_with('{') && hello.contains("\"role\": \"master\""),
        "{hello}"
    );
    assert_eq!(wire.ask("GET absent"), "nil");
    assert_eq!(wire.ask("RESET"), "RESET");
    assert_eq!(wire.ask("CLIENT GETNAME"), "nil");
    let hello = wire.ask("HELLO 3 WHAT");
    assert_eq!(hello, "-ERR Syntax error in HELLO option 'WHAT'");
}
