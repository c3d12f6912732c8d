//! Calls over gRPC on a given HTTP/2 connection.

use anyhow::{Context as _, Result, bail, ensure};
use bytes::{Buf as _, Bytes, BytesMut};
use h2::client::{ResponseFuture, SendRequest};
use h2::{RecvStream, SendStream};
use http::Request;

/// A method of etcd's API.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Method {
    Put,
    Range,
    Txn,
    Watch,
}

impl Method {
    fn path(self) -> &'static str {
        match self {
            Self::Put => "etcdserverpb.KV/Put",
            Self::Range => "etcdserverpb.KV/Range",
            Self::Txn => "etcdserverpb.KV/Txn",
            Self::Watch => "etcdserverpb.Watch/Watch",
        }
    }
}

/// Sends `message` and waits until etcd has answered that it is done.
pub(crate) async fn call(
    connection: SendRequest<Bytes>,
    authority: &str,
    method: Method,
    message: Bytes,
) -> Result<()> {
    let (response, mut body) = begin(connection, authority, method).await?;
    body.send_data(message, true)?;
    let mut reply = succeeded(response).await?;
    while let Some(chunk) = reply.data().await {
        reply.flow_control().release_capacity(chunk?.len())?;
    }
    let trailers = reply
        .trailers()
        .await?
        .context("the reply has no trailers")?;
    let status = trailers
        .get("grpc-status")
        .context("the reply has no grpc-status")?;
    ensure!(
        status == "0",
        "grpc-status {status:?}, {:?}",
        trailers.get("grpc-message")
    );
    Ok(())
}

/// A call with a streaming response.
pub(crate) struct Stream {
    reply: RecvStream,
    /// Open as long as answers are wanted.
    _request: SendStream<Bytes>,
    unread: BytesMut,
}

impl Stream {
    /// Sends `message` and waits for the response headers.
    pub(crate) async fn open(
        connection: SendRequest<Bytes>,
        authority: &str,
        method: Method,
        message: Bytes,
    ) -> Result<Self> {
        let (response, mut request) = begin(connection, authority, method).await?;
        request.send_data(message, false)?;
        Ok(Self {
            reply: succeeded(response).await?,
            _request: request,
            unread: BytesMut::new(),
        })
    }

    /// The next answer.
    pub(crate) async fn next(&mut self) -> Result<BytesMut> {
        loop {
            if let Some(&[_, a, b, c, d]) = self.unread.first_chunk() {
                let length = usize::try_from(u32::from_be_bytes([a, b, c, d]))?;
                if self.unread.len() >= 5 + length {
                    self.unread.advance(5);
                    return Ok(self.unread.split_to(length));
                }
            }
            let chunk = self.reply.data().await.context("the stream has ended")??;
            self.reply.flow_control().release_capacity(chunk.len())?;
            self.unread.extend_from_slice(&chunk);
        }
    }
}

async fn begin(
    connection: SendRequest<Bytes>,
    authority: &str,
    method: Method,
) -> Result<(ResponseFuture, SendStream<Bytes>)> {
    let request = Request::post(format!("http://{authority}/{}", method.path()))
        .header("content-type", "application/grpc")
        .header("te", "trailers")
        .body(())?;
    let mut connection = connection.ready().await?;
    Ok(connection.send_request(request, false)?)
}

async fn succeeded(response: ResponseFuture) -> Result<RecvStream> {
    let response = response.await?;
    ensure!(
        response.status().is_success(),
        "HTTP status {}",
        response.status()
    );
    // A call that fails at once has its status in the headers.
    if let Some(message) = response.headers().get("grpc-message")
        && !message.is_empty()
    {
        bail!("etcd refuses the call: {message:?}");
    }
    Ok(response.into_body())
}
