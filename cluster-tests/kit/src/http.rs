//! HTTP GET without TLS, one connection per request.

use std::future::poll_fn;
use std::pin::Pin;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use hyper::Request;
use hyper::body::Body as _;
use hyper::client::conn::http1;
use hyper_util::rt::TokioIo;
use tokio::net::TcpStream;

/// Long enough that only a hang reaches it.
const TIMEOUT: Duration = Duration::from_mins(1);

/// A response.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Page {
    /// The status code.
    pub status: u16,
    /// The whole body.
    pub body: String,
}

impl Page {
    /// The body.
    ///
    /// # Errors
    /// When the status is not 200.
    pub fn ok(self) -> Result<String> {
        ensure!(self.status == 200, "status {}: {}", self.status, self.body);
        Ok(self.body)
    }
}

/// Gets `path`, which may have a query, from the server at `address`.
///
/// # Errors
/// When there is no complete response within a minute. Any status is a response.
pub async fn get(address: &str, path: &str) -> Result<Page> {
    get_with(address, path, &[]).await
}

/// The same with further headers.
pub async fn get_with(address: &str, path: &str, headers: &[(&str, &str)]) -> Result<Page> {
    let page = tokio::time::timeout(TIMEOUT, exchange(address, path, headers)).await;
    let page = page.unwrap_or_else(|elapsed| Err(elapsed.into()));
    page.with_context(|| format!("GET http://{address}{path}"))
}

/// [`get_with`] for callers outside of a runtime.
pub fn get_blocking(address: &str, path: &str, headers: &[(&str, &str)]) -> Result<Page> {
    let mut builder = tokio::runtime::Builder::new_current_thread();
    let runtime = builder.enable_all().build()?;
    runtime.block_on(get_with(address, path, headers))
}

async fn exchange(address: &str, path: &str, headers: &[(&str, &str)]) -> Result<Page> {
    let stream = TokioIo::new(TcpStream::connect(address).await?);
    let (mut sender, connection) = http1::handshake(stream).await?;
    // It ends with the response or with `sender`, and reports its errors through them.
    tokio::spawn(connection);
    let mut request = Request::get(path).header("host", address);
    for &(name, value) in [("connection", "close")].iter().chain(headers) {
        request = request.header(name, value);
    }
    let response = sender.send_request(request.body(String::new())?).await?;
    let (head, mut frames) = response.into_parts();
    let mut body = Vec::new();
    while let Some(frame) = poll_fn(|context| Pin::new(&mut frames).poll_frame(context)).await {
        if let Some(data) = frame?.data_ref() {
            body.extend_from_slice(data);
        }
    }
    Ok(Page {
        status: head.status.as_u16(),
        body: String::from_utf8(body)?,
    })
}
