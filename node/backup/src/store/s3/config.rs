//! Reads the endpoint and the credentials of a bucket from the `AWS_*` variables.
//!
//! Nothing else is read, and no metadata service is asked.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use kelp_seams::Clock;
use rusty_s3::{Bucket, Credentials};
use ureq::Agent;
use ureq::tls::{Certificate, RootCerts, TlsConfig};

use super::http::Http;
use super::{S3, endpoint};
use crate::error::{RepositoryError, Result};

/// The value of a variable without white space around it, unless that is empty.
pub(super) type Variables<'a> = &'a dyn Fn(&str) -> Option<String>;

const CONNECT_TIME_MAX: Duration = Duration::from_secs(5);
/// The time in which a transfer must make progress.
const SILENCE_MAX: Duration = Duration::from_secs(20);
/// The time of a whole request: a part at 30 kB/s.
const REQUEST_TIME_MAX: Duration = Duration::from_mins(5);

/// Prepares the store. It sends nothing yet.
pub(crate) fn connect(
    bucket: &str,
    prefix: &str,
    environment: &dyn Fn(&str) -> Option<String>,
    clock: Arc<dyn Clock>,
) -> Result<S3> {
    let invalid = RepositoryError::Configuration;
    // A secret that was saved from an editor ends with a line feed.
    let read =
        |name: &str| Some(environment(name)?.trim().to_owned()).filter(|text| !text.is_empty());
    let (Some(key), Some(secret)) = (read("AWS_ACCESS_KEY_ID"), read("AWS_SECRET_ACCESS_KEY"))
    else {
        return Err(invalid(format!(
            "s3://{bucket} needs AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY; profiles, roles and metadata services are not used"
        )));
    };
    let token = read("AWS_SESSION_TOKEN");
    let secrets = [&key, &secret].into_iter().chain(&token).cloned().collect();
    let credentials = match token {
        Some(token) => Credentials::new_with_token(key, secret, token),
        None => Credentials::new(key, secret),
    };
    let bucket = endpoint::bucket(bucket, &read)?;
    let agent = agent(&bucket, read("AWS_CA_BUNDLE"))?;
    let host = bucket.base_url().authority().to_owned();
    Ok(S3 {
        bucket,
        credentials,
        prefix: prefix.to_owned(),
        http: Http {
            agent,
            clock,
            host,
            secrets,
        },
    })
}

fn agent(bucket: &Bucket, authorities: Option<String>) -> Result<Agent> {
    let mut config = Agent::config_builder()
        .http_status_as_error(false)
        // A signed request must reach no other host.
        .max_redirects(0)
        .user_agent(concat!("kelp/", env!("CARGO_PKG_VERSION")))
        .timeout_resolve(Some(CONNECT_TIME_MAX))
        .timeout_connect(Some(CONNECT_TIME_MAX))
        .timeout_per_read(Some(SILENCE_MAX))
        .timeout_per_write(Some(SILENCE_MAX))
        .timeout_global(Some(REQUEST_TIME_MAX));
    let url = bucket.base_url();
    if matches!(url.host_str(), Some("localhost" | "127.0.0.1" | "[::1]")) {
        config = config.proxy(None);
    }
    if url.scheme() == "https" {
        let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
        let tls = TlsConfig::builder()
            .unversioned_rustls_crypto_provider(provider)
            .root_certs(roots(authorities)?);
        config = config.tls_config(tls.build());
    }
    Ok(config.build().new_agent())
}

/// The CAs in the file `authorities`, or else those of the system, or else Mozilla's: the container
/// image has none.
fn roots(authorities: Option<String>) -> Result<RootCerts> {
    let found = match &authorities {
        Some(path) => rustls_native_certs::load_certs_from_paths(Some(Path::new(path)), None),
        None => rustls_native_certs::load_native_certs(),
    };
    let found = match (&found.certs[..], authorities) {
        ([], Some(path)) => {
            let text = format!("AWS_CA_BUNDLE: {path} cannot be read, or holds no certificate");
            return Err(RepositoryError::Configuration(text));
        }
        ([], None) => webpki_root_certs::TLS_SERVER_ROOT_CERTS,
        (found, _) => found,
    };
    let certificates = found
        .iter()
        .map(|der| Certificate::from_der(der).to_owned());
    Ok(RootCerts::Specific(Arc::new(certificates.collect())))
}
