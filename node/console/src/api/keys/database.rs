//! One database as the caller may use it, and the client's errors as errors of the API.

use axum::http::StatusCode;
use bytes::Bytes;
use kelp_client::{Client, ClientError, Record, RequestOptions};
use kelp_redis::Reply;
use kelp_wire::{CollectionType, Executed, Status};

use crate::ApiError;

pub(super) struct Database {
    pub(super) client: Client,
    /// The options that select the database.
    pub(super) options: RequestOptions,
}

/// A key that exists. The record of a collection has no value.
pub(super) struct StoredKey {
    pub(super) record: Record,
    pub(super) collection: Option<CollectionType>,
}

impl Database {
    pub(super) fn new(client: Client, number: u8) -> Self {
        let options = RequestOptions {
            database: number,
            ..RequestOptions::default()
        };
        Self { client, options }
    }

    /// Reads a key of any type. A collection takes two reads, between which its type can change.
    pub(super) async fn find(&self, key: &[u8]) -> Result<Option<StoredKey>, ClientError> {
        let got = self.client.get_with(key, &self.options).await;
        let collection = got.as_ref().err().and_then(ClientError::wrong_type);
        let record = match collection {
            Some(_) => self.client.head(key, &self.options).await?,
            None => got?,
        };
        Ok(record.map(|record| StoredKey { record, collection }))
    }

    /// Runs Redis commands atomically. A refusal of them all is the reply of each.
    pub(super) async fn run<const N: usize>(
        &self,
        commands: [Vec<Bytes>; N],
    ) -> Result<[Reply; N], ClientError> {
        let mut encoded = self.client.redis(self.options.database, &commands).await?;
        match Reply::decode(&mut encoded) {
            Some(Reply::Array(replies)) => replies.try_into().map_err(|_| malformed(Executed::Yes)),
            Some(error @ Reply::Error(_)) => Ok(std::array::from_fn(|_| error.clone())),
            _ => Err(malformed(Executed::Yes)),
        }
    }

    /// Like `run`, for commands that only read. The client takes them for writes.
    pub(super) async fn read<const N: usize>(
        &self,
        commands: [Vec<Bytes>; N],
    ) -> Result<[Reply; N], ClientError> {
        self.run(commands).await.map_err(|error| match error {
            error if error.executed() == Executed::No => error,
            ClientError::OutcomeUnknown { reason } => ClientError::Unavailable {
                attempts: 1,
                reached: true,
                reason,
            },
            _ => malformed(Executed::No),
        })
    }
}

impl StoredKey {
    /// At least 1, because a write takes no time to live of 0.
    pub(super) fn ttl_ms(&self) -> Option<u64> {
        let millis = self.record.time_left?.as_millis();
        Some(u64::try_from(millis).unwrap_or(u64::MAX).max(1))
    }
}

/// A Redis command about one key.
pub(super) fn command(name: &'static str, key: &Bytes, arguments: &[&str]) -> Vec<Bytes> {
    let rest = arguments
        .iter()
        .map(|word| Bytes::copy_from_slice(word.as_bytes()));
    [name.into(), key.clone()].into_iter().chain(rest).collect()
}

/// The error of a Redis command that has changed nothing.
pub(super) fn refusal(text: &[u8]) -> ApiError {
    let text = String::from_utf8_lossy(text).into_owned();
    match text.split(' ').next() {
        Some("NOPERM") => ApiError::forbidden("denied", text),
        Some("OOM") => ApiError::unavailable(text),
        _ => ApiError::bad_request(text),
    }
}

pub(super) fn malformed(executed: Executed) -> ClientError {
    ClientError::UnexpectedReply {
        problem: "a Redis reply has the wrong form",
        executed,
    }
}

/// A reason without the code of the status that it begins with.
fn plain(reason: &str) -> &str {
    let is_code = |word| Status::ALL.iter().any(|status| status.name() == word);
    match reason.split_once(": ") {
        Some((code, rest)) if is_code(code) => rest,
        _ => reason,
    }
}

impl From<ClientError> for ApiError {
    fn from(error: ClientError) -> Self {
        let (status, message) = match &error {
            ClientError::Invalid(fault) => (fault.status(), fault.to_string()),
            ClientError::Refused { status, message } => (*status, message.clone()),
            ClientError::Unavailable { reason, .. } => return Self::unavailable(plain(reason)),
            _ => {
                let message = match &error {
                    ClientError::OutcomeUnknown { reason } => plain(reason).to_owned(),
                    other => other.to_string(),
                };
                return Self {
                    executed: error.executed(),
                    ..Self::new(StatusCode::GATEWAY_TIMEOUT, "no_answer", message)
                };
            }
        };
        match status {
            Status::Refused => Self::forbidden("denied", message),
            Status::TooLarge => Self::new(StatusCode::PAYLOAD_TOO_LARGE, "too_large", message),
            _ => Self::bad_request(message),
        }
    }
}
