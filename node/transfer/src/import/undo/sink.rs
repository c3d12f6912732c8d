//! Writes the records of an undo, each key under the condition that it is absent.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use bytes::Bytes;
use futures_util::future::BoxFuture;
use kelp_client::{Client, ClientError, Condition, Expiry, RequestOptions, Swapped};
use kelp_redis::Reply;

use super::long_string;
use super::tally::shown;
use super::{Action, Tally, UndoClients, UndoOptions};
use crate::import::pipeline::{Certainty, Sink};
use crate::record::Record;
use crate::record::collection::PartCommands;
use crate::redis_call::call;

pub(super) struct Copier(Arc<Shared>);

struct Shared {
    clients: UndoClients,
    options: UndoOptions,
    tally: Arc<Tally>,
    /// By [`Record::name`]. A later part of any other key is dropped, because that key was kept
    /// or has failed.
    begun: Mutex<BTreeMap<Vec<u8>, Begun>>,
}

/// A key that is being written.
struct Begun {
    /// What it counts as in the end.
    action: Action,
    /// What its next step repeats.
    state: Bytes,
}

/// The result of one record.
pub(super) enum Step {
    Done,
    /// Another client has written the key since it was found absent.
    Exists,
    /// With the state for the next part.
    Staged(Bytes),
    /// For this cause, which does not concern other keys.
    Failed(String),
}

impl Copier {
    pub(super) fn new(clients: UndoClients, options: UndoOptions, tally: Arc<Tally>) -> Self {
        Self(Arc::new(Shared {
            clients,
            options,
            tally,
            begun: Mutex::default(),
        }))
    }
}

impl Sink for Copier {
    fn put(&self, record: Record) -> BoxFuture<'static, Result<Certainty, ClientError>> {
        let shared = Arc::clone(&self.0);
        Box::pin(async move {
            let copied = shared.copy(&record).await;
            copied.map_err(|error| with_key(error, &record))?;
            Ok(Certainty::Once)
        })
    }
}

impl Shared {
    async fn copy(&self, record: &Record) -> Result<(), ClientError> {
        let begun = match &record.part {
            Some(part) if part.number > 0 => self.begun().remove(&record.name()),
            _ => self.begin(record).await?,
        };
        let Some(Begun { action, state }) = begun else {
            return Ok(());
        };
        match self.write(record, state).await? {
            Step::Done => self.tally.note(action, record.database, &record.key),
            Step::Exists => self.tally.note(Action::Kept, record.database, &record.key),
            Step::Failed(cause) => self
                .tally
                .note_failure(record.database, &record.key, &cause),
            Step::Staged(state) => _ = self.begun().insert(record.name(), Begun { action, state }),
        }
        Ok(())
    }

    /// Returns `None` if the key is not to be written. Asking first keeps its value out of the log.
    async fn begin(&self, record: &Record) -> Result<Option<Begun>, ClientError> {
        let options = RequestOptions {
            database: record.database,
            ..RequestOptions::default()
        };
        let action = match self.clients.reader.head(&record.key, &options).await? {
            None => Action::Copied,
            Some(_) if self.options.overwrites => Action::Replaced,
            Some(_) => Action::Kept,
        };
        if action == Action::Kept || self.options.is_dry_run {
            self.tally.note(action, record.database, &record.key);
            return Ok(None);
        }
        let state = Bytes::new();
        Ok(Some(Begun { action, state }))
    }

    async fn write(&self, record: &Record, state: Bytes) -> Result<Step, ClientError> {
        let Some(part) = &record.part else {
            return self.write_value(record).await;
        };
        let (client, database) = (&self.clients.writer, record.database);
        let written = match &part.commands[..] {
            [only] if only[0] == "RESTORE" => restore(client, database, part, state).await,
            commands => {
                let reply = call(client, database, commands).await;
                reply.map(|reply| long_string::step_of(part, &reply))
            }
        };
        match written {
            Err(ClientError::Refused { message, .. }) if message.starts_with("BUSYKEY") => {
                Ok(Step::Exists)
            }
            Err(ClientError::Refused { message, .. }) if !message.contains("OOM") => {
                Ok(Step::Failed(message))
            }
            written => written,
        }
    }

    async fn write_value(&self, record: &Record) -> Result<Step, ClientError> {
        let (client, key, value) = (&self.clients.writer, &record.key, &record.value);
        let options = RequestOptions {
            database: record.database,
            expiry: record.expires_ms.map_or(Expiry::Never, Expiry::At),
            ..RequestOptions::default()
        };
        if self.options.overwrites {
            client.put_with(key, value, &options).await?;
            return Ok(Step::Done);
        }
        let swapped = client.swap(key, Condition::Absent, Some(value), &options);
        Ok(match swapped.await? {
            Swapped::Done(_) => Step::Done,
            Swapped::NotMet { .. } => Step::Exists,
        })
    }

    fn begun(&self) -> MutexGuard<'_, BTreeMap<Vec<u8>, Begun>> {
        self.begun.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Sends a RESTORE, as a step if its key has several parts.
async fn restore(
    client: &Client,
    database: u8,
    part: &PartCommands,
    state: Bytes,
) -> Result<Step, ClientError> {
    let mut restore = part.commands.concat();
    if part.has_more || part.number > 0 {
        restore.splice(..0, ["kelp.stage".into(), state]);
    }
    let reply = call(client, database, &[restore]).await?;
    Ok(match (reply.items(), part.has_more) {
        (Some([Reply::Bulk(state)]), true) => Step::Staged(state.clone()),
        (_, false) if reply == Reply::ok() => Step::Done,
        _ => Step::Failed("RESTORE had an unexpected reply".to_owned()),
    })
}

fn with_key(error: ClientError, record: &Record) -> ClientError {
    let ClientError::Refused { status, message } = error else {
        return error;
    };
    let (key, database) = (shown(&record.key), record.database);
    let message = format!("{message} (at the key '{key}' of database {database})");
    ClientError::Refused { status, message }
}
