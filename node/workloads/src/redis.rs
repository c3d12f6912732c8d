//! A minimal Redis client: one connection, one command at a time, no retries.
//!
//! Unlike Redis libraries, it reports whether a failed command may have been executed. A partly
//! sent command was not; otherwise only the node's error decides (docs/reference/redis.md).

use std::sync::Arc;
use std::time::Duration;

use bytes::{Buf, BufMut, BytesMut};
use kelp_client::{BoxStream, Executed, Transport};
use kelp_redis::Reply;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::time::{Instant, timeout_at};

use crate::Target;

const CONNECT_TIME_MAX: Duration = Duration::from_millis(500);

/// The deepest nesting of arrays in a reply that the workloads ask for.
const DEPTH_MAX: u32 = 3;

/// Why a command has no result.
#[derive(Clone, Debug)]
pub struct RedisError {
    /// The node and the cause.
    pub text: String,
    /// Whether the command may have been executed.
    pub executed: Executed,
}

/// A node says `INDOUBT`, or closes, when it cannot tell whether a command was executed. All its other
/// errors mean that it was not. Of another server, only the known refusals do.
fn executed_despite(error: &str, target: &Target) -> Executed {
    if error.starts_with("INDOUBT ") || !target.is_kelp() && !target.is_refusal(error) {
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
    target: Target,
    connection: Option<RedisConnection>,
}

/// A connection to a Redis port.
pub struct RedisConnection {
    stream: BoxStream,
    incoming: BytesMut,
}

impl RedisClient {
    /// A client that begins with the endpoint at `first` of at least one.
    pub fn new(
        transport: Arc<dyn Transport>,
        endpoints: Vec<String>,
        first: usize,
        target: &Target,
    ) -> Self {
        let place = first % endpoints.len();
        Self {
            transport,
            endpoints,
            place,
            target: target.clone(),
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
    ) -> Result<Reply, RedisError> {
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
    ) -> Result<Reply, RedisError> {
        // An early return drops the connection, so that no later command gets this reply.
        let mut connection = match self.connection.take() {
            Some(connection) => connection,
            None => self.open(deadline).await?,
        };
        let endpoint = &self.endpoints[self.place];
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
            Ok(Ok(Reply::Error(text))) => {
                let text = String::from_utf8_lossy(&text);
                return Err(failed(&text, executed_despite(&text, &self.target)));
            }
            Ok(Ok(reply)) => reply,
            Ok(Err(error)) => return Err(failed(&error.to_string(), Executed::Unknown)),
            Err(_) => return Err(failed("no reply in time", Executed::Unknown)),
        };
        self.connection = Some(connection);
        Ok(reply)
    }

    async fn open(&mut self, deadline: Instant) -> Result<RedisConnection, RedisError> {
        let endpoint = &self.endpoints[self.place];
        let mut connection =
            RedisConnection::dial(&*self.transport, endpoint, &self.target, deadline).await?;
        if self.target.database != 0 {
            let select = ["SELECT", &self.target.database.to_string()];
            connection.prepare(&select, endpoint, deadline).await?;
        }
        Ok(connection)
    }
}

fn unreached(endpoint: &str, reason: &str) -> RedisError {
    RedisError {
        text: format!("no connection to {endpoint}: {reason}"),
        executed: Executed::No,
    }
}

impl RedisConnection {
    /// Connects, and logs in if the target has a user.
    pub async fn dial(
        transport: &dyn Transport,
        endpoint: &str,
        target: &Target,
        deadline: Instant,
    ) -> Result<Self, RedisError> {
        let connect = async {
            match target.login {
                Some(_) => transport.connect_privately(endpoint).await,
                None => transport.connect(endpoint).await.map(Some),
            }
        };
        let stream = timeout_at(deadline.min(Instant::now() + CONNECT_TIME_MAX), connect)
            .await
            .map_err(|_| unreached(endpoint, "no answer in time"))?
            .map_err(|error| unreached(endpoint, &error.to_string()))?
            .ok_or_else(|| unreached(endpoint, "a password for another host needs TLS"))?;
        let mut connection = Self {
            stream,
            incoming: BytesMut::new(),
        };
        if let Some(login) = &target.login {
            let auth = ["AUTH", &login.user, &login.password];
            connection.prepare(&auth, endpoint, deadline).await?;
        }
        Ok(connection)
    }

    /// Sends a command that sets up the connection.
    async fn prepare(
        &mut self,
        command: &[&str],
        endpoint: &str,
        deadline: Instant,
    ) -> Result<(), RedisError> {
        let exchange = async {
            self.send(&[command]).await?;
            self.reply().await
        };
        match timeout_at(deadline, exchange).await {
            Ok(Ok(Reply::Error(text))) => Err(unreached(endpoint, &String::from_utf8_lossy(&text))),
            Ok(Ok(_)) => Ok(()),
            Ok(Err(error)) => Err(unreached(endpoint, &error.to_string())),
            Err(_) => Err(unreached(endpoint, "no answer in time")),
        }
    }

    /// Fails only while the last byte of the last command has not gone to the network.
    pub async fn send<A: AsRef<[u8]>>(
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

    /// Ends the server's input. Replies can still arrive.
    pub(crate) async fn close_sending(&mut self) -> std::io::Result<()> {
        self.stream.shutdown().await
    }

    /// The next reply or message, in RESP2. A null array is [`Reply::Null`] too. Cancel-safe.
    pub async fn reply(&mut self) -> std::io::Result<Reply> {
        // Buffered bytes count as sent, because they may go out later.
        self.stream.flush().await?;
        loop {
            if let Some(reply) = take_reply(&mut self.incoming)? {
                return Ok(reply);
            }
            if self.stream.read_buf(&mut self.incoming).await? == 0 {
                return Err(std::io::ErrorKind::UnexpectedEof.into());
            }
        }
    }
}

/// Takes one reply from the front of `input`, if all of it is there.
fn take_reply(input: &mut BytesMut) -> std::io::Result<Option<Reply>> {
    // On a copy: the capacity of `input` sets the size of the next read, and so the schedule.
    let mut rest = input.clone();
    let mut reply = Reply::take(&mut rest)?;
    input.advance(input.len() - rest.len());
    if let Some(reply) = &mut reply {
        normalize(reply, DEPTH_MAX)?;
    }
    Ok(reply)
}

/// Leaves one kind of null, and refuses the types of RESP3, which no client here asks for.
fn normalize(reply: &mut Reply, depth: u32) -> std::io::Result<()> {
    match reply {
        Reply::Simple(text) | Reply::Error(text) if str::from_utf8(text).is_ok() => {}
        Reply::Integer(_) | Reply::Bulk(_) | Reply::Null => {}
        Reply::NullArray => *reply = Reply::Null,
        Reply::Array(items) if depth > 0 => {
            for item in items {
                normalize(item, depth - 1)?;
            }
        }
        _ => {
            let kind = std::io::ErrorKind::InvalidData;
            return Err(std::io::Error::new(kind, "this is no reply of Redis"));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests;
