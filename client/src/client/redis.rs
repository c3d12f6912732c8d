//! Redis commands over the binary protocol.

use bytes::Bytes;
use kelp_wire::{Executed, FrameLimits, RedisCommands, Request, WriteOptions};

use super::{Client, value_of};
use crate::error::ClientError;
use crate::options::RequestOptions;
use crate::redis::{FromRedis, RedisError, RedisValue};

impl Client {
    /// Executes a Redis command exactly once: its name, then its arguments. It does not block, and
    /// commands about a connection or a node are refused.
    ///
    /// ```no_run
    /// # async fn example(client: kelp_client::Client) -> Result<(), kelp_client::RedisError> {
    /// let length: u64 = client.command(["RPUSH", "jobs", "prune"]).await?;
    /// let next: Option<String> = client.command(["LPOP", "jobs"]).await?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// See [`RedisError`].
    pub async fn command<T: FromRedis>(
        &self,
        command: impl IntoIterator<Item: AsRef<[u8]>>,
    ) -> Result<T, RedisError> {
        self.command_with(command, &RequestOptions::default()).await
    }

    /// As [`Client::command`], with a database and a timeout.
    pub async fn command_with<T: FromRedis>(
        &self,
        command: impl IntoIterator<Item: AsRef<[u8]>>,
        options: &RequestOptions,
    ) -> Result<T, RedisError> {
        let reply = self.replies(&[copied(command)], options).await?.pop();
        reply.expect("each command has a reply").into_typed()
    }

    /// Executes Redis commands atomically and exactly once, like MULTI and EXEC. A command that fails
    /// has [`RedisValue::Error`] as its reply, and the others are executed.
    ///
    /// # Errors
    /// See [`RedisError`]; `Command` means that none was executed.
    pub async fn commands(
        &self,
        commands: impl IntoIterator<Item: IntoIterator<Item: AsRef<[u8]>>>,
        options: &RequestOptions,
    ) -> Result<Vec<RedisValue>, RedisError> {
        let commands: Vec<_> = commands.into_iter().map(copied).collect();
        self.replies(&commands, options).await
    }

    /// As [`Client::commands`], without decoding the reply.
    ///
    /// Returns RESP2: an array with the reply of each command, which may be an error, or a single
    /// error if nothing was executed.
    ///
    /// # Errors
    /// See [`ClientError`]. Writes are `Unavailable` until all nodes support collections.
    pub async fn redis(&self, database: u8, commands: &[Vec<Bytes>]) -> Result<Bytes, ClientError> {
        let options = RequestOptions {
            database,
            ..RequestOptions::default()
        };
        self.encoded_replies(commands, &options).await
    }

    async fn replies(
        &self,
        commands: &[Vec<Bytes>],
        options: &RequestOptions,
    ) -> Result<Vec<RedisValue>, RedisError> {
        match RedisValue::decode(self.encoded_replies(commands, options).await?) {
            Some(RedisValue::Array(replies)) if replies.len() == commands.len() => Ok(replies),
            Some(error @ RedisValue::Error(_)) => Err(error.mismatch("an array")),
            _ => Err(RedisError::Client(ClientError::UnexpectedReply {
                problem: "replies of Redis commands",
                executed: Executed::Unknown,
            })),
        }
    }

    async fn encoded_replies(
        &self,
        commands: &[Vec<Bytes>],
        options: &RequestOptions,
    ) -> Result<Bytes, ClientError> {
        let encoded = RedisCommands::encode(commands);
        let request = Request::Redis {
            database: options.database,
            commands: RedisCommands::within(&encoded, &FrameLimits::LARGE)
                .map_err(ClientError::Invalid)?,
            options: WriteOptions::default(),
        };
        let reply = self.call(request, options).await?;
        value_of(reply, "status of Redis commands")
    }
}

fn copied(command: impl IntoIterator<Item: AsRef<[u8]>>) -> Vec<Bytes> {
    let words = command.into_iter();
    words
        .map(|word| Bytes::copy_from_slice(word.as_ref()))
        .collect()
}
