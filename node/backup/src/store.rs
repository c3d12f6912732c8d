//! Named objects that are written whole: the part that a directory and a bucket have in common.

pub(crate) mod directory;
pub(crate) mod s3;
pub(crate) mod threads;

use std::time::Duration;

use bytes::Bytes;
use futures_util::future::BoxFuture;

use crate::error::Result;

/// The end of the name of an unfinished file in a directory.
pub(crate) const PART_SUFFIX: &str = ".part";

/// The reply to a request. The request is sent before the first poll, and is not cancelled.
pub type Pending<T> = BoxFuture<'static, Result<T>>;

/// An object in a listing.
pub struct Object {
    /// Its name within the folder.
    pub name: String,
    /// Its length.
    pub bytes: u64,
}

/// A durable change of one object. After an error it may still take effect.
#[derive(Clone, Debug)]
pub enum Change {
    /// Writes it.
    Put(Bytes),
    /// Writes it unless it exists. A store without conditions writes it anyway.
    PutIfAbsent(Bytes),
    /// Removes it. It may be absent.
    Remove,
    /// Begins an upload in parts, and returns its id.
    BeginUpload,
    /// Sends the next part, and returns its tag.
    UploadPart {
        /// The id of the upload.
        upload: String,
        /// It counts from 1.
        number: u16,
        /// The bytes of the parts before it.
        offset: u64,
        /// Its contents.
        bytes: Bytes,
    },
    /// Makes the parts the object. An object with this name and length may be taken for it, so the
    /// name must identify the contents.
    FinishUpload {
        /// The id of the upload.
        upload: String,
        /// Those of the parts, in order.
        tags: Vec<String>,
        /// The length of the object.
        bytes: u64,
    },
    /// Drops the parts of an upload.
    AbortUpload(String),
}

/// A name is a path with slashes. A listing shows every change that has returned.
pub trait Store: Send + Sync {
    /// The objects of `folder` whose names sort after `after`, in order.
    fn list(&self, folder: String, after: String) -> Pending<Vec<Object>>;

    /// Up to `bytes_max` bytes from `offset`, fewer only at the end; `None` if the object is absent.
    fn read(&self, name: String, offset: u64, bytes_max: usize) -> Pending<Option<Bytes>>;

    /// Changes an object. The text is empty unless the change names a result.
    fn change(&self, name: String, change: Change) -> Pending<String>;

    /// Refuses a place that holds files of something else, before a repository is made there.
    fn check_unused(&self) -> Pending<()>;

    /// Waits between two requests.
    fn pause(&self, time: Duration) -> Pending<()>;
}
