//! Tells a client which port it has reached, in the protocol that its first byte indicates.

use std::time::Duration;

use bytes::BytesMut;
use kelp_client::NOT_THE_CLIENT_PORT;
use kelp_wire::{MAGIC, Opcode, RequestId, ResponseFields, Status, encode_error};
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt};
use tokio::time::timeout;

use super::closing;

/// The reply fits into any socket buffer, so only a broken connection takes this long.
const WRITE_TIME_MAX: Duration = Duration::from_secs(1);

/// The reply of the port named `port` to a client that has begun with `first`; `None` if that is
/// the start of no protocol that a node speaks.
pub(crate) fn reply(port: &str, first: u8) -> Option<BytesMut> {
    let text = |wanted: &str| format!("this is the {port} port of a Kelp node, {wanted}");
    let mut out = BytesMut::new();
    match first {
        MAGIC => {
            // Request 0 stands for the connection, so the client tries its next endpoint.
            let (id, fields) = (RequestId::new(0), ResponseFields::default());
            let (status, text) = (Status::BadRequest, text(NOT_THE_CLIENT_PORT));
            encode_error(&mut out, id, Opcode::UNKNOWN, status, &fields, &text);
        }
        b'*' => {
            let text = text("not the Redis port (the option resp)");
            out.extend_from_slice(format!("-ERR {text}\r\n").as_bytes());
        }
        // GET, HEAD, POST, PUT, DELETE and OPTIONS.
        b'G' | b'H' | b'P' | b'D' | b'O' => {
            let text = text("not the HTTP port (the option http)\n");
            let response = format!(
                "HTTP/1.1 400 Bad Request\r\ncontent-type: text/plain\r\ncontent-length: {}\r\n\
                 connection: close\r\n\r\n{text}",
                text.len()
            );
            out.extend_from_slice(response.as_bytes());
        }
        _ => return None,
    }
    Some(out)
}

/// Sends the [`reply`], if there is one, and closes.
pub(crate) async fn answer(stream: impl AsyncRead + AsyncWrite, port: &str, first: u8) {
    let Some(reply) = reply(port, first) else {
        return;
    };
    let (mut reader, mut writer) = tokio::io::split(stream);
    if let Ok(Ok(())) = timeout(WRITE_TIME_MAX, writer.write_all(&reply)).await {
        closing::close(&mut reader, &mut writer).await;
    }
}
