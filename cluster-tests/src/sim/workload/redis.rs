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
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RedisError {
    /// Connecting failed.
    #[error("no connection to {endpoint}: {reason}")]
    Unreached {
        /// The node that was dialled.
        endpoint: String,
        /// The network error.
        reason: String,
    },
    /// The connection ended, or the reply did not come in time.
    #[error("{endpoint}: {reason}")]
    Lost {
        /// The node that was asked.
        endpoint: String,
        /// The cause.
        reason: String,
        /// Whether the command may have been executed.
        executed: Executed,
    },
    /// The node answered with an error.
    #[error("{endpoint}: {text}")]
    Refused {
        /// The node that was asked.
        endpoint: String,
        /// The error text.
        text: String,
    },
}

impl RedisError {
    /// Whether the command may have been executed. A node says `INDOUBT` when it cannot tell; all
    /// its other errors mean that it was not.
    pub fn executed(&self) -> Executed {
        match self {
            Self::Lost { executed, .. } => *executed,
            Self::Refused { text, .. } if text.starts_with("INDOUBT ") => Executed::Unknown,
            Self::Unreached { .. } | Self::Refused { .. } => Executed::No,
        }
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

    /// Which of the endpoints the next command goes to.
    pub fn place(&self) -> usize {
        self.place
    }

    /// Leaves this endpoint for the next.
    pub fn move_on(&mut self) {
        self.connection = None;
        self.place = (self.place + 1) % self.endpoints.len();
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
        let endpoint = || self.endpoints[self.place].clone();
        let result = match result {
            Ok(RespValue::Error(text)) => Err(RedisError::Refused {
                endpoint: endpoint(),
                text,
            }),
            result => result,
        };
        if result.is_err() {
            self.move_on();
        }
        result
    }

    async fn attempt(
        &mut self,
        arguments: &[&[u8]],
        deadline: Instant,
    ) -> Result<RespValue, RedisError> {
        let endpoint = self.endpoints[self.place].clone();
        // An early return drops the connection, so that no later command gets this reply.
        let mut connection = match self.connection.take() {
            Some(connection) => connection,
            None => dial(self.transport.as_ref(), &endpoint, deadline).await?,
        };
        let lost = |reason: String, executed| RedisError::Lost {
            endpoint: endpoint.clone(),
            reason,
            executed,
        };
        let sent = timeout_at(deadline, connection.send(&[arguments])).await;
        match sent {
            Ok(Ok(())) => {}
            Ok(Err(error)) => return Err(lost(error.to_string(), Executed::No)),
            Err(_) => return Err(lost("not sent in time".to_owned(), Executed::No)),
        }
        let reply = match timeout_at(deadline, connection.reply()).await {
            Ok(Ok(reply)) => reply,
            Ok(Err(error)) => return Err(lost(error.to_string(), Executed::Unknown)),
            Err(_) => return Err(lost("no reply in time".to_owned(), Executed::Unknown)),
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
    let unreached = |reason: String| RedisError::Unreached {
        endpoint: endpoint.to_owned(),
        reason,
    };
    let stream = timeout_at(deadline, transport.connect(endpoint))
        .await
        .map_err(|_| unreached("no answer in time".to_owned()))?
        .map_err(|error| unreached(error.to_string()))?;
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
