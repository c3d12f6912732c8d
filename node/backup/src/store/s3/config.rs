//! Puts the store of a bucket together from the `AWS_*` and `*_PROXY` variables.

use std::sync::Arc;

use kelp_storage::Seams;

use super::agent::{self, Server};
use super::credentials::{CredentialCache, Source};
use super::http::Http;
use super::{S3, endpoint, proxy};
use crate::error::Result;

/// The value of a variable without white space around it, unless that is empty.
pub(super) type Variables<'a> = &'a dyn Fn(&str) -> Option<String>;

/// Prepares the store. It sends nothing yet, and reads no file of credentials.
pub(crate) fn connect(
    bucket: &str,
    prefix: &str,
    environment: &dyn Fn(&str) -> Option<String>,
    seams: &Seams,
) -> Result<S3> {
    // A secret that was saved from an editor ends with a line feed.
    let variables =
        |name: &str| Some(environment(name)?.trim().to_owned()).filter(|text| !text.is_empty());
    let bucket = endpoint::bucket(bucket, &variables)?;
    let source = Source::choose(&bucket, &variables)?;
    let url = bucket.base_url();
    let server = Server {
        host: url.host_str().unwrap_or_default(),
        port: url.port_or_known_default().unwrap_or_default(),
        is_https: url.scheme() == "https",
    };
    let agent = agent::builder(server, proxy::choose(server, &variables), &variables)?;
    let agent = agent.build().new_agent();
    let http = Http {
        host: agent::route_to(url.authority(), &agent),
        agent,
        clock: Arc::clone(&seams.clock),
        region: bucket.region().to_owned(),
        credentials: CredentialCache::new(source, seams),
    };
    Ok(S3 {
        bucket,
        prefix: prefix.to_owned(),
        http,
    })
}
