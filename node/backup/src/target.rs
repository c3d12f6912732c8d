//! Where backups are kept, as an operator names it.

use std::fmt;
use std::path::{Path, PathBuf};

/// S3 allows 1,024 bytes in a key, and the longest name in a repository has 100.
const PREFIX_BYTES_MAX: usize = 900;

/// What other programs write before the colon of a remote place.
const REMOTE_KINDS: [&str; 16] = [
    "arn", "az", "azure", "b2", "file", "gcs", "gs", "http", "https", "minio", "r2", "rclone",
    "s3", "s3a", "s3n", "sftp",
];

/// The domains of S3 services.
const REMOTE_DOMAINS: [&str; 6] = [
    ".amazonaws.com",
    ".backblazeb2.com",
    ".cloudflarestorage.com",
    ".digitaloceanspaces.com",
    ".googleapis.com",
    ".wasabisys.com",
];

/// A directory, or a prefix in a bucket.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Target {
    /// A path on this host.
    Directory(PathBuf),
    /// `s3://BUCKET/PREFIX`.
    Bucket {
        /// The bucket's name.
        bucket: String,
        /// Empty, or it ends with a slash.
        prefix: String,
    },
}

impl Target {
    /// Reads a path or an `s3://` URL. The error names the cause.
    pub fn parse(given: &Path) -> Result<Self, String> {
        let is_scheme = |scheme: &str| scheme.bytes().all(|byte| byte.is_ascii_alphanumeric());
        let url = given.to_str().and_then(|text| text.split_once("://"));
        let Some((scheme, rest)) = url.filter(|(scheme, _)| is_scheme(scheme)) else {
            return match near_miss(given) {
                Some(cause) => Err(cause.to_owned()),
                None => Ok(Self::Directory(given.to_owned())),
            };
        };
        // Nothing is quoted: a URL may hold a password.
        if !scheme.eq_ignore_ascii_case("s3") {
            return Err(format!(
                "{scheme}:// is not supported: name a directory, or s3://BUCKET/PREFIX with AWS_ENDPOINT_URL"
            ));
        }
        let (bucket, prefix) = rest.split_once('/').unwrap_or((rest, ""));
        let is_of_name = |byte: u8| byte.is_ascii_alphanumeric() || b"-._".contains(&byte);
        if !(3..=255).contains(&bucket.len()) || !bucket.bytes().all(is_of_name) {
            return Err("a bucket's name has at least 3 letters, digits, dots or dashes; the server and the credentials go into AWS_ENDPOINT_URL and the other AWS_ variables".to_owned());
        }
        let parts: Vec<_> = prefix.split('/').filter(|part| !part.is_empty()).collect();
        // A URL cannot have the parts . and .., and a query would be taken as a name.
        let is_valid = |part: &&str| {
            !matches!(*part, "." | "..")
                && !part.contains(|letter: char| letter.is_control() || letter == '?')
        };
        if prefix.len() > PREFIX_BYTES_MAX || !parts.iter().all(is_valid) {
            return Err(format!(
                "a prefix has at most {PREFIX_BYTES_MAX} bytes, no ? or control character, and no part . or .."
            ));
        }
        Ok(Self::Bucket {
            bucket: bucket.to_owned(),
            prefix: parts.iter().flat_map(|part| [*part, "/"]).collect(),
        })
    }
}

/// Why `path` is probably a mistyped bucket, and what to write instead. As a directory, it would put
/// backups on the node's own disk, where they count as good ones.
fn near_miss(path: &Path) -> Option<&'static str> {
    let text = path.to_string_lossy().to_lowercase();
    let is_stray =
        |letter: char| letter.is_whitespace() || "\"'`“”„‘’<=\\${\u{feff}".contains(letter);
    if text.starts_with(is_stray) {
        return Some(
            "the target begins with a quote, a space or a sign: remove that, or write ./ before a directory of that name",
        );
    }
    let first = text.split(['/', '\\']).next().unwrap_or_default();
    // Not the minutes of a time.
    let is_port = |rest: &str| rest.parse::<u16>().is_ok_and(|port| port >= 80);
    let is_named = first.split_once([':', ';']).is_some_and(|(kind, rest)| {
        REMOTE_KINDS.contains(&kind) || rest.is_empty() || is_port(rest)
    });
    let lacks_colon = first.trim_end_matches(|letter: char| !letter.is_alphanumeric()) == "s3"
        && ["//", "\\"]
            .iter()
            .any(|slash| text[first.len()..].starts_with(slash));
    let is_remote = is_named
        || lacks_colon
        || (first != "." && text.contains("://"))
        || REMOTE_DOMAINS.iter().any(|domain| first.ends_with(domain));
    is_remote.then_some(
            "the target is neither a bucket nor clearly a directory: write s3://BUCKET/PREFIX, or ./ before a directory of that name",
        )
}

impl fmt::Display for Target {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Directory(path) => path.display().fmt(formatter),
            Self::Bucket { bucket, prefix } => {
                let url = format!("s3://{bucket}/{prefix}");
                formatter.write_str(url.trim_end_matches('/'))
            }
        }
    }
}
