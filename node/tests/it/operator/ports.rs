//! A client at the wrong port of a node learns which port that is.

use std::io::{Read, Write};
use std::net::TcpStream;

use super::*;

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
