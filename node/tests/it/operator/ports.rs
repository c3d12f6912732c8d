//! A client at the wrong port of a node learns which port that is.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::os::unix::fs::MetadataExt as _;
use std::os::unix::net::{UnixListener, UnixStream};

use super::*;
use crate::redis::wire::Wire;

#[test]
fn each_client_learns_which_port_it_has_reached() {
    let host = Host::new();
    host.certify("ca", "");
    let _node = host.start("--dir data --certs ca1", &[]);
    for (address, port) in [
        (&host.resp, "Redis port"),
        (&host.http, "HTTP port"),
        (&host.peer, "peer port"),
    ] {
        let text = host.check(&format!("status --endpoints {address}"), 3, port);
        assert!(!text.contains("is a node running"), "{text}");
        for tls in ["", "--certs ca1"] {
            // A command that waited for this timeout would never end.
            let line = format!("{tls} put key value --timeout 1d --endpoints {address}");
            let text = host.check(&line, 3, port);
            assert!(!text.contains("is a node running"), "{text}");
            host.run(&format!("{line},{}", host.client));
        }
    }
    let line = format!("--ca ca/ca.crt get key --endpoints {}", host.peer);
    host.check(&line, 5, "peer port");

    let (redis, browser) = ("*1\r\n$4\r\nPING\r\n", "GET / HTTP/1.1\r\nhost: a\r\n\r\n");
    for (address, request, start, port) in [
        (&host.client, redis, "-ERR ", "client"),
        (&host.http, redis, "-ERR ", "HTTP"),
        (&host.peer, redis, "-ERR ", "peer"),
        (&host.client, browser, "HTTP/1.1 400 ", "client"),
        (&host.peer, browser, "HTTP/1.1 400 ", "peer"),
    ] {
        let (mut stream, mut reply) = (TcpStream::connect(address).unwrap(), String::new());
        stream.write_all(request.as_bytes()).unwrap();
        stream.read_to_string(&mut reply).unwrap();
        let names_port = reply.contains(&format!("this is the {port} port"));
        assert!(reply.starts_with(start) && names_port, "{reply}");
    }
}

#[test]
fn a_node_announces_other_addresses_and_serves_a_unix_socket() {
    let host = Host::new();
    host.certify("ca", "");
    let cluster_port = free_address().to_string();
    let flags = format!(
        "--dir data --certs ca1 --resp-socket redis.sock --resp-announce redis.example:16379 \
         --resp-cluster {cluster_port} --resp-cluster-announce [fd00::5]:17000 --sentinel-names a,b"
    );
    let socket = host.path("redis.sock");
    // What a killed node leaves.
    drop(UnixListener::bind(&socket).unwrap());
    let _node = host.start(&flags, &[]);
    let mut wire = Wire::open(&host.resp);
    let master = r#"["name" "b" "ip" "redis.example" "port" "16379""#;
    wire.until("SENTINEL MASTERS", master);
    Wire::open(&cluster_port).until("CLUSTER SLOTS", r#"["fd00::5" :17000 "#);

    let mut stream = UnixStream::connect(&socket).unwrap();
    stream.write_all(b"SET a 1\r\nQUIT\r\n").unwrap();
    assert_eq!(std::io::read_to_string(stream).unwrap(), "+OK\r\n+OK\r\n");
    assert_eq!(fs::metadata(&socket).unwrap().mode() & 0o777, 0o660);

    let start = "start --dir other --certs ca1 --join 127.0.0.1:4801";
    for (flags, exit, says) in [
        ("--resp-socket redis.sock", 3, "in use"),
        ("--resp-socket ca1/ca.crt", 2, "is not a socket"),
        ("--resp-announce a:1", 2, "set resp too"),
        ("--resp-sentinel 127.0.0.1:1", 2, "set resp too"),
        ("--resp 127.0.0.1:1 --resp-announce a", 2, "not HOST:PORT"),
        (
            "--resp 127.0.0.1:1 --resp-announce 0.0.0.0:1",
            2,
            "cannot connect",
        ),
    ] {
        host.check(&format!("{start} {flags}"), exit, says);
    }
    assert!(UnixStream::connect(&socket).is_ok());
}
