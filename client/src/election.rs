//! Leader election among the processes that use one key.

use std::time::Duration;

use bytes::Bytes;

use crate::lock::{name_in, wait_for_value};
use crate::{Client, ClientError, Lock, LockOptions};

/// An election. The leader holds a [`Lock`], whose key shows its name to the others.
///
/// ```no_run
/// # async fn example(client: kelp_client::Client) -> Result<(), kelp_client::ClientError> {
/// # async fn lead() {}
/// use std::time::Duration;
/// use kelp_client::Election;
///
/// let election = Election::new(&client, "leaders/mailer", Duration::from_secs(10));
/// let leadership = election.campaign("host-1").await?;
/// tokio::select! {
///     () = lead() => drop(leadership.release().await?),
///     () = leadership.lost() => {}
/// }
/// # Ok(())
/// # }
/// ```
#[derive(Clone, Debug)]
pub struct Election {
    client: Client,
    key: Bytes,
    options: LockOptions,
}

/// One period of leadership. Two periods differ, even if their names are equal.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Leader {
    value: Bytes,
}

impl Leader {
    /// The name with which it has campaigned.
    pub fn name(&self) -> Bytes {
        name_in(&self.value)
    }
}

impl Election {
    /// An election in which a leader that has failed is replaced after `ttl`.
    pub fn new(client: &Client, key: impl AsRef<[u8]>, ttl: Duration) -> Self {
        Self::with(client, key, LockOptions::new(ttl))
    }

    /// As [`Election::new`], with options. The name is that of each campaign.
    pub fn with(client: &Client, key: impl AsRef<[u8]>, options: LockOptions) -> Self {
        Self {
            client: client.clone(),
            key: Bytes::copy_from_slice(key.as_ref()),
            options,
        }
    }

    /// Waits until this process leads. It resigns by releasing or dropping the lock.
    ///
    /// # Errors
    /// As [`Lock::acquire`].
    pub async fn campaign(&self, name: impl AsRef<[u8]>) -> Result<Lock, ClientError> {
        let name = Bytes::copy_from_slice(name.as_ref());
        let options = LockOptions {
            name,
            ..self.options.clone()
        };
        Lock::acquire_with(&self.client, &self.key, &options).await
    }

    /// The leader, if there is one now.
    ///
    /// # Errors
    /// See [`ClientError`].
    pub async fn leader(&self) -> Result<Option<Leader>, ClientError> {
        let record = self
            .client
            .get_with(&self.key, &self.options.request())
            .await?;
        Ok(record.map(|record| Leader {
            value: record.value,
        }))
    }

    /// Waits until the leader is not `known` any more, and returns the new one, if any.
    ///
    /// # Errors
    /// See [`ClientError`].
    pub async fn changed(&self, known: Option<&Leader>) -> Result<Option<Leader>, ClientError> {
        let known = known.map(|leader| &leader.value);
        let value = wait_for_value(&self.client, &self.key, &self.options, |value| {
            value != known
        });
        Ok(value.await?.map(|value| Leader { value }))
    }
}
