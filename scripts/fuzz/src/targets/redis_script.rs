//! Runs the input as a Lua script and as a library. A second run must give the same result.

use bytes::Bytes;
use kelp_wire::RespVersion;

use crate::redis::Server;

pub(super) fn run(bytes: &[u8]) {
    let [one, other] = [(); 2].map(|()| {
        let library = [b"#!lua name=fuzz\n", bytes].concat();
        let commands: [&[&[u8]]; 2] = [
            &[b"eval", bytes, b"2", b"l", b"h", b"1"],
            &[b"function", b"load", &library],
        ];
        let mut server = Server::filled(false);
        let replies = commands.map(|command| {
            let arguments = command.iter().copied().map(Bytes::copy_from_slice);
            server.call(arguments.collect()).encode(RespVersion::V3)
        });
        (replies, server.store)
    });
    assert_eq!(one, other);
}
