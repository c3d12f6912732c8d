//! A minimal Redis client: one connection, one command at a time, no retries.
//!
//! Unlike Redis libraries, it reports whether a failed command may have been executed. A partly
//! sent command was not; otherwise only the node's error decides (docs/redis/clients.md).

mod value;

use std::sync::Arc;
use std::time::Duration;

use bytes::{BufMut, BytesMut};
use kelp_client::{BoxStream, Executed, Transport};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::time::{Instant, timeout_at};

pub use value::RespValue;

const CONNECT_TIME_MAX: Duration = Duration::from_millis(500);

/// Why a command has no result.
#[derive(Clone, Debug)]
pub struct RedisError {
    /// The node and the cause.
    pub text: String,
    /// Whether the command may have been executed.
    pub executed: Executed,
}

/// A node says `INDOUBT` when it cannot tell whether a command was executed. All its other errors
/// mean that it was not.
fn executed_despite(error: &str) -> Executed {
    if error.starts_with("INDOUBT ") {
        Executed::Unknown
    } else {
        Executed::No
    }
}

/// A client with a list of endpoints: it stays with one until that fails or refuses.
pub struct RedisClient {
    transport: Arc<dyn Transport>,
    endpoints: Vec<String>,
    place: usize,
    connection: Option<Connection>,
}

pub(super) struct Connection {
    stream: BoxStream,
    incoming: BytesMut,
}

impl RedisClient {
    /// A client that begins with the endpoint at `first` of at least one.
    pub fn new(transport: Arc<dyn Transport>, endpoints: Vec<String>, first: usize) -> Self {
        let place = first % endpoints.len();
        Self {
            transport,
            endpoints,
            place,
            connection: None,
        }
    }

    /// Sends one command and waits for its reply. After an error the next command goes to another
    /// endpoint, if there is one, by a new connection.
    ///
    /// # Errors
    /// See [`RedisError`], which also reports whether the command may have been executed.
    pub async fn call(
        &mut self,
        arguments: &[&[u8]],
        deadline: Instant,
    ) -> Result<RespValue, RedisError> {
        let result = self.attempt(arguments, deadline).await;
        if result.is_err() {
            self.place = (self.place + 1) % self.endpoints.len();
        }
        result
    }

    async fn attempt(
        &mut self,
        arguments: &[&[u8]],
        deadline: Instant,
    ) -> Result<RespValue, RedisError> {
        let endpoint = &self.endpoints[self.place];
        // An early return drops the connection, so that no later command gets this reply.
        let mut connection = match self.connection.take() {
            Some(connection) => connection,
            None => dial(self.transport.as_ref(), endpoint, deadline).await?,
        };
        let failed = |reason: &str, executed| RedisError {
            text: format!("{endpoint}: {reason}"),
            executed,
        };
        let sent = timeout_at(deadline, connection.send(&[arguments])).await;
        match sent {
            Ok(Ok(())) => {}
            Ok(Err(error)) => return Err(failed(&error.to_string(), Executed::No)),
            Err(_) => return Err(failed("not sent in time", Executed::No)),
        }
        let reply = match timeout_at(deadline, connection.reply()).await {
            Ok(Ok(RespValue::Error(text))) => return Err(failed(&text, executed_despite(&text))),
            Ok(Ok(reply)) => reply,
            Ok(Err(error)) => return Err(failed(&error.to_string(), Executed::Unknown)),
            Err(_) => return Err(failed("no reply in time", Executed::Unknown)),
        };
        self.connection = Some(connection);
        Ok(reply)
    }
}

pub(super) async fn dial(
    transport: &dyn Transport,
    endpoint: &str,
    deadline: Instant,
) -> Result<Connection, RedisError> {
    let deadline = deadline.min(Instant::now() + CONNECT_TIME_MAX);
    let unreached = |reason: &str| RedisError {
        text: format!("no connection to {endpoint}: {reason}"),
        executed: Executed::No,
    };
    let stream = timeout_at(deadline, transport.connect(endpoint))
        .await
        .map_err(|_| unreached("no answer in time"))?
        .map_err(|error| unreached(&error.to_string()))?;
    Ok(Connection {
        stream,
        incoming: BytesMut::new(),
    })
}

impl Connection {
    /// Fails only while the last byte of the last command has not gone to the network.
    pub(super) async fn send<A: AsRef<[u8]>>(
        &mut self,
        commands: &[impl AsRef<[A]>],
    ) -> std::io::Result<()> {
        let mut bytes = BytesMut::new();
        for arguments in commands.iter().map(AsRef::as_ref) {
            bytes.put_slice(format!("*{}\r\n", arguments.len()).as_bytes());
            for argument in arguments.iter().map(AsRef::as_ref) {
                bytes.put_slice(format!("${}\r\n", argument.len()).as_bytes());
                bytes.put_slice(argument);
                bytes.put_slice(b"\r\n");
            }
        }
        self.stream.write_all(&bytes).await
    }

    pub(super) async fn reply(&mut self) -> std::io::Result<RespValue> {
        // Buffered bytes count as sent, because they may go out later.
        self.stream.flush().await?;
        loop {
            if let Some(reply) = RespValue::take(&mut self.incoming)? {
                return Ok(reply);
            }
            if self.stream.read_buf(&mut self.incoming).await? == 0 {
                return Err(std::io::ErrorKind::UnexpectedEof.into());
            }
        }
    }
}

#[cfg(test)]
mod tests;
