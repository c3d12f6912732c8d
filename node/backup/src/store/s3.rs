//! A store in an S3 bucket.
//!
//! It needs listings that show all finished writes, which S3 has had since 2020, and no
//! conditional writes.

mod config;
mod http;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use md5::{Digest as _, Md5};
use rusty_s3::actions::{CompleteMultipartUploadResponse, CreateMultipartUpload, ListObjectsV2};
use rusty_s3::{Bucket, Credentials};

use super::{Fill, Object, Store, parts};
use crate::error::{RepositoryError, Result};
use http::{Http, Reply, Request};

pub(crate) use config::connect;

/// The size of the parts of an upload, which are held in memory. S3 demands at least 5 MiB.
const PART_BYTES: usize = 8 << 20;

/// The most parts of an upload in S3. An object over 78 GiB gets larger ones.
const PART_COUNT_MAX: u64 = 10_000;

/// The most objects of a listing: years of segments.
const LISTED_COUNT_MAX: usize = 20_000_000;

pub(crate) struct S3 {
    bucket: Bucket,
    credentials: Credentials,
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
    fn send(&self, key: &str, part: Option<(u16, &str)>, body: &[u8]) -> Result<String> {
        let digest = STANDARD.encode(Md5::digest(body));
        let request = self.request("write", key).with_body(body);
        let (request, login) = (
            request.with_header("content-md5", &digest),
            Some(&self.credentials),
        );
        let reply = match part {
            Some((number, upload)) => {
                let action = self.bucket.upload_part(login, key, number, upload);
                self.http.call(action, &request)
            }
            None => self.http.call(self.bucket.put_object(login, key), &request),
        };
        Ok(reply?.etag)
    }

    fn send_parts(&self, key: &str, upload: &str, length: u64, fill: Fill<'_>) -> Result<()> {
        let least = usize::try_from(length.div_ceil(PART_COUNT_MAX)).unwrap_or(usize::MAX);
        let (mut buffer, mut etags) = (Vec::new(), Vec::new());
        for (number, count) in (1..).zip(parts(length, PART_BYTES.max(least))) {
            buffer.clear();
            fill(&mut buffer, count)?;
            etags.push(self.send(key, Some((number, upload)), &buffer)?);
        }
        let (login, etags) = (Some(&self.credentials), etags.iter().map(String::as_str));
        let action = self
            .bucket
            .complete_multipart_upload(login, key, upload, etags);
        let body = action.clone().body();
        let request = self.request("write", key).with_body(body.as_bytes());
        let reply = self.http.call(action, &request)?;
        request
            .parsed(CompleteMultipartUploadResponse::parse(&reply.text()))
            .map(drop)
    }
}

impl Store for S3 {
    fn list(&self, folder: &str, after: &str) -> Result<Vec<Object>> {
        let prefix = self.key(&format!("{folder}/"));
        let request = self.request("list", &prefix);
        let (mut objects, mut token) = (Vec::new(), None::<String>);
        loop {
            let mut action = self.bucket.list_objects_v2(Some(&self.credentials));
            action.with_prefix(&prefix);
            if let Some(token) = &token {
                action.with_continuation_token(token.clone());
            } else if !after.is_empty() {
                action.with_start_after(format!("{prefix}{after}"));
            }
            let reply = self.http.call(action, &request)?;
            let page = request.parsed(ListObjectsV2::parse_response(&reply.text()))?;
            objects.extend(page.contents.into_iter().filter_map(|listed| {
                let name = listed
                    .key
                    .strip_prefix(&prefix)
                    .filter(|name| *name > after)?;
                Some(Object {
                    name: name.to_owned(),
                    bytes: listed.size?,
                })
            }));
            // A page may be short, or empty, and still not be the last.
            let Some(next) = page.next_continuation_token else {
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
        let action = self.bucket.get_object(Some(&self.credentials), &key);
        match self.http.call(action, &request)? {
            Reply { status: 404, .. } => Ok(None),
            // The offset is the end of the object.
            Reply { status: 416, .. } => Ok(Some(Bytes::new())),
            Reply { status: 200, .. } if offset > 0 => Err(RepositoryError::Refused(
                request.failed("the server ignores ranges"),
            )),
            reply => Ok(Some(reply.body)),
        }
    }

    fn write(&self, name: &str, length: u64, fill: Fill<'_>) -> Result<()> {
        let (key, login) = (self.key(name), Some(&self.credentials));
        if let Ok(count @ ..=PART_BYTES) = usize::try_from(length) {
            let mut buffer = Vec::with_capacity(count);
            fill(&mut buffer, count)?;
            return self.send(&key, None, &buffer).map(drop);
        }
        let request = self.request("write", &key);
        let action = self.bucket.create_multipart_upload(login, &key);
        let reply = self.http.call(action, &request)?;
        let created = request.parsed(CreateMultipartUpload::parse_response(&reply.text()))?;
        let upload = created.upload_id();
        let sent = self.send_parts(&key, upload, length, fill);
        if sent.is_err() {
            let action = self.bucket.abort_multipart_upload(login, &key, upload);
            if let Err(error) = self.http.call(action, &request.once()) {
                tracing::warn!(%error, "the parts of an unfinished upload stay in the bucket");
            }
        }
        sent
    }

    fn remove(&self, name: &str) -> Result<()> {
        let key = self.key(name);
        let action = self.bucket.delete_object(Some(&self.credentials), &key);
        // A repetition could arrive after the lease of a pruning has ended.
        let request = self.request("remove", &key).for_object(0).once();
        self.http.call(action, &request).map(drop)
    }

    /// A prefix may be shared: only objects with the names of a repository are ever removed.
    fn check_unused(&self) -> Result<()> {
        Ok(())
    }
}
