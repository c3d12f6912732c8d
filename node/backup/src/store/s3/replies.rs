//! Decodes the replies to listings and to uploads in parts.
//!
//! Pruning removes what no listed object needs, so a doubtful listing is an error, never a short one.

use percent_encoding::percent_decode_str;

use super::xml::{self, text_of};
use crate::store::Object;

/// The error is the cause, for a message.
type Decoded<T> = Result<T, &'static str>;

const NOT_S3: &str = "the reply is not that of S3; check AWS_ENDPOINT_URL";
const NO_TOKEN: &str =
    "the listing is truncated and has no continuation token; the server must support ListObjectsV2";

/// One reply to a listing.
pub(super) struct Page {
    /// Their names are complete keys.
    pub(super) objects: Vec<Object>,
    /// The continuation token, unless this is the last page.
    pub(super) next: Option<String>,
}

pub(super) fn page(reply: &str) -> Decoded<Page> {
    let document = xml::parse(reply, "ListBucketResult").ok_or(NOT_S3)?;
    let root = document.root_element();
    let is_truncated = text_of(root, "IsTruncated");
    let is_truncated = is_truncated.map(|text| text.trim().to_ascii_lowercase());
    let next = match (
        is_truncated.as_deref(),
        text_of(root, "NextContinuationToken"),
    ) {
        (Some("false"), _) => None,
        (Some("true"), None) => return Err(NO_TOKEN),
        (Some("true") | None, token) => token.map(str::to_owned),
        (Some(_), _) => return Err(NOT_S3),
    };
    let is_encoded = text_of(root, "EncodingType").map(str::trim) == Some("url");
    let mut objects = Vec::new();
    for listed in root.children().filter(|own| own.has_tag_name("Contents")) {
        let key = text_of(listed, "Key").ok_or(NOT_S3)?;
        let name = if is_encoded {
            let key = key.replace('+', " ");
            percent_decode_str(&key).decode_utf8_lossy().into_owned()
        } else {
            key.to_owned()
        };
        let bytes = match text_of(listed, "Size") {
            Some(size) => size.trim().parse().map_err(|_| NOT_S3)?,
            // The marker of a folder is no object of a repository.
            None if name.ends_with('/') => continue,
            None => return Err(NOT_S3),
        };
        objects.push(Object { name, bytes });
    }
    Ok(Page { objects, next })
}

pub(super) fn upload_id(reply: &str) -> Decoded<String> {
    let document = xml::parse(reply, "InitiateMultipartUploadResult").ok_or(NOT_S3)?;
    let id = text_of(document.root_element(), "UploadId");
    id.map(str::to_owned).ok_or(NOT_S3)
}

/// Only the body shows that an upload is complete: the status is sent before the work is done.
pub(super) fn completion(reply: &str) -> Decoded<()> {
    let document = xml::parse(reply, "CompleteMultipartUploadResult");
    document.map(drop).ok_or(NOT_S3)
}
