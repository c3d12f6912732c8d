//! A store in an S3 bucket.
//!
//! It needs listings that show all finished writes, which S3 has had since 2020. It uses conditional
//! writes where the server has them.

mod agent;
mod config;
mod credentials;
mod endpoint;
mod http;
mod proxy;
mod replies;
mod xml;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use md5::{Digest as _, Md5};
use rusty_s3::Bucket;

use super::threads::BlockingStore;
use super::{Change, Object};
use crate::error::{RepositoryError, Result};
use http::{Http, Reply, Request};

pub(crate) use config::connect;

/// The most objects of a listing: years of segments.
const LISTED_COUNT_MAX: usize = 20_000_000;

pub(crate) struct S3 {
    bucket: Bucket,
    /// Empty, or it ends with a slash.
    prefix: String,
    http: Http,
}

impl S3 {
    fn key(&self, name: &str) -> String {
        format!("{}{name}", self.prefix)
    }

    fn request<'a>(&self, verb: &'static str, key: &str) -> Request<'a> {
        Request::new(verb, format!("s3://{}/{key}", self.bucket.name()))
    }

    /// Sends a whole object, or the part with this number of an upload. Returns its `ETag`.
    fn send(&self, request: Request<'_>, key: &str, part: Option<(u16, &str)>) -> Result<Reply> {
        let digest = STANDARD.encode(Md5::digest(request.body));
        let request = request.with_header("content-md5", &digest);
        self.http.call(&request, |signer| match part {
            Some((number, upload)) => {
                signer.sign(
                    self.bucket
                        .upload_part(Some(signer.credentials), key, number, upload),
                )
            }
            None => signer.sign(self.bucket.put_object(Some(signer.credentials), key)),
        })
    }

    /// Amazon answers 412 if the object exists, and 409 during another write. Backblaze has no conditions.
    fn put_if_absent(&self, key: &str, body: &[u8]) -> Result<Reply> {
        let request = || self.request("write", key).with_body(body);
        let reply = self.send(request().if_absent(), key, None)?;
        match reply.status {
            400 | 501 => self.send(request(), key, None),
            _ => Ok(reply),
        }
    }

    fn finish_upload(&self, name: &str, upload: &str, etags: &[String], bytes: u64) -> Result<()> {
        let key = &self.key(name);
        let etags = || etags.iter().map(String::as_str);
        let body = self
            .bucket
            .complete_multipart_upload(None, key, upload, etags())
            .body();
        let request = self.request("write", key);
        let body = request.parsed(body.or(Err("the ETag of a part is not valid in XML")))?;
        let request = request.with_body(body.as_bytes()).completion();
        let reply = self.http.call(&request, |signer| {
            let login = Some(signer.credentials);
            signer.sign(
                self.bucket
                    .complete_multipart_upload(login, key, upload, etags()),
            )
        })?;
        // An attempt whose reply was lost may have completed the upload, which some servers then
        // forget. And a reply may end within the white space that is sent during the work.
        if !reply.lacks_upload() && !reply.text().trim().is_empty() {
            return request.parsed(replies::completion(&reply.text()));
        }
        if self.has_length(name, bytes)? {
            return Ok(());
        }
        let cause = "the server has not completed the upload; try again";
        Err(RepositoryError::Unavailable(request.failed(cause)))
    }

    /// Whether the object exists and has this length, which is not 0.
    fn has_length(&self, name: &str, bytes: u64) -> Result<bool> {
        let end = self.read(name, bytes.saturating_sub(1), 2)?;
        Ok(end.is_some_and(|end| end.len() == 1))
    }
}

/// Decodes any bytes as each kind of text that comes from outside.
pub(crate) fn fuzz(bytes: &[u8]) {
    credentials::fuzz(bytes);
    let text = String::from_utf8_lossy(bytes);
    drop((
        replies::page(&text),
        replies::upload_id(&text),
        replies::completion(&text),
    ));
}

impl BlockingStore for S3 {
    fn list(&self, folder: &str, after: &str) -> Result<Vec<Object>> {
        let prefix = self.key(&format!("{folder}/"));
        let request = self.request("list", &prefix);
        let (mut objects, mut token) = (Vec::new(), None::<String>);
        loop {
            let reply = self.http.call(&request, |signer| {
                let mut action = self.bucket.list_objects_v2(Some(signer.credentials));
                action.with_prefix(&prefix);
                if let Some(token) = &token {
                    action.with_continuation_token(token.clone());
                } else if !after.is_empty() {
                    action.with_start_after(format!("{prefix}{after}"));
                }
                signer.sign(action)
            })?;
            let page = request.parsed(replies::page(&reply.text()))?;
            objects.extend(page.objects.into_iter().filter_map(|listed| {
                let name = listed
                    .name
                    .strip_prefix(&prefix)
                    .filter(|name| *name > after)?;
                Some(Object {
                    name: name.to_owned(),
                    bytes: listed.bytes,
                })
            }));
            // A page may be short, or empty, and still not be the last.
            let Some(next) = page.next else {
                // Not every kind of bucket lists in order.
                objects.sort_by(|one, other| one.name.cmp(&other.name));
                return Ok(objects);
            };
            if token.replace(next.clone()) == Some(next) || objects.len() > LISTED_COUNT_MAX {
                return Err(RepositoryError::Refused(
                    request.failed("the listing has no end"),
                ));
            }
        }
    }

    fn read(&self, name: &str, offset: u64, bytes_max: usize) -> Result<Option<Bytes>> {
        let (key, last) = (self.key(name), offset + bytes_max as u64 - 1);
        let range = format!("bytes={offset}-{last}");
        let request = self.request("read", &key).with_header("range", &range);
        let request = request.for_object(bytes_max);
        let reply = self.http.call(&request, |signer| {
            signer.sign(self.bucket.get_object(Some(signer.credentials), &key))
        });
        match reply? {
            Reply { status: 404, .. } => Ok(None),
            // The offset is the end of the object.
            Reply { status: 416, .. } => Ok(Some(Bytes::new())),
            Reply { status: 200, .. } if offset > 0 => Err(RepositoryError::Refused(
                request.failed("the server ignores ranges"),
            )),
            reply => Ok(Some(reply.body)),
        }
    }

    fn change(&self, name: &str, change: Change) -> Result<String> {
        let key = self.key(name);
        let request = self.request("write", &key);
        match change {
            Change::Put(body) => drop(self.send(request.with_body(&body), &key, None)?),
            Change::PutIfAbsent(body) => drop(self.put_if_absent(&key, &body)?),
            Change::Remove => {
                let request = self.request("remove", &key).for_object(0).removal();
                self.http.call(&request, |signer| {
                    signer.sign(self.bucket.delete_object(Some(signer.credentials), &key))
                })?;
            }
            Change::BeginUpload => {
                let reply = self.http.call(&request, |signer| {
                    let login = Some(signer.credentials);
                    signer.sign(self.bucket.create_multipart_upload(login, &key))
                })?;
                return request.parsed(replies::upload_id(&reply.text()));
            }
            Change::UploadPart {
                upload,
                number,
                bytes,
                ..
            } => {
                let sent = self.send(request.with_body(&bytes), &key, Some((number, &upload)));
                return Ok(sent?.etag);
            }
            Change::FinishUpload {
                upload,
                tags,
                bytes,
            } => self.finish_upload(name, &upload, &tags, bytes)?,
            Change::AbortUpload(upload) => {
                self.http.call(&request.removal(), |signer| {
                    let login = Some(signer.credentials);
                    signer.sign(self.bucket.abort_multipart_upload(login, &key, &upload))
                })?;
            }
        }
        Ok(String::new())
    }

    /// A prefix may be shared: only objects with the names of a repository are ever removed.
    fn check_unused(&self) -> Result<()> {
        Ok(())
    }
}
