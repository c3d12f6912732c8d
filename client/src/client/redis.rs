//! Redis commands over the binary protocol.

use bytes::Bytes;
use kelp_wire::{ExtendedRequest, FrameLimits, RedisCommands, WriteOptions};

use super::{Client, value_of};
use crate::error::ClientError;
use crate::options::RequestOptions;

impl Client {
    /// Executes Redis commands atomically and exactly once, like MULTI and EXEC. Each command is its
    /// name followed by its arguments. Commands about a connection or a node are refused.
    ///
    /// Returns RESP2: an array with the reply of each command, which may be an error, or a single
    /// error if nothing was executed.
    ///
    /// # Errors
    /// See [`ClientError`]. Writes are `Unavailable` until all nodes support collections.
    pub async fn redis(&self, database: u8, commands: &[Vec<Bytes>]) -> Result<Bytes, ClientError> {
        let encoded = RedisCommands::encode(commands);
        let request = ExtendedRequest::Redis {
            database,
            commands: RedisCommands::within(&encoded, &FrameLimits::LARGE)
                .map_err(ClientError::Invalid)?,
            options: WriteOptions::default(),
        };
        let options = RequestOptions::default();
        let reply = self.call_extended(request, &options).await?;
        value_of(reply, "status of Redis commands")
    }
}
