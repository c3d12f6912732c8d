//! Executes the input as an encoded Redis request, and as command lines.

use bytes::Bytes;
use kelp_redis::Request;

use crate::bounded;
use crate::redis::{Server, commands};

pub(super) fn run(bytes: &[u8]) {
    let mut server = Server::filled(bytes.len().is_multiple_of(2));
    if let Ok(request) = bounded(bytes, || Request::decode(Bytes::copy_from_slice(bytes))) {
        assert_eq!(Request::decode(request.encode()).as_ref(), Ok(&request));
        server.execute(&request).expect("no request damages rows");
    }
    for command in commands(bytes) {
        server.call(command);
    }
    server.assert_no_orphans();
}
