//! Chooses where credentials come from, in the order of the SDKs for Python and Go.
//!
//! A source is used only if a variable names it, so no metadata service is asked by default. A
//! source that fails is not replaced by the next: that would change the identity unnoticed.

use std::time::Duration;

use jiff::Timestamp;
use kelp_seams::WallMillis;
use kelp_storage::seams::Vfs;
use rusty_s3::{Bucket, Credentials};

use super::container::Container;
use super::profile::Profile;
use super::web_identity::WebIdentity;
use crate::error::{RepositoryError, Result};
use crate::store::s3::config::Variables;

/// A file does not say when its keys expire, and reading it costs less than a request.
const FILE_INTERVAL: Duration = Duration::from_secs(1);
/// The shortest session that Amazon issues, for a provider that names no expiry.
const PROVIDER_INTERVAL: Duration = Duration::from_mins(15);

pub(in crate::store::s3) enum Source {
    Fixed(Credentials),
    WebIdentity(WebIdentity),
    Profile(Profile),
    Container(Container),
}

pub(super) struct Issued {
    pub(super) credentials: Credentials,
    pub(super) expiry: Option<WallMillis>,
}

impl Source {
    pub(in crate::store::s3) fn choose(bucket: &Bucket, variables: Variables<'_>) -> Result<Self> {
        let missing = |rest: &str| {
            let name = bucket.name();
            let text =
                format!("s3://{name} needs AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY{rest}");
            RepositoryError::Configuration(text)
        };
        let key = variables("AWS_ACCESS_KEY_ID");
        let secret = variables("AWS_SECRET_ACCESS_KEY");
        if key.is_some() || secret.is_some() {
            let token = variables("AWS_SESSION_TOKEN");
            let issued = Issued::new([key.as_deref(), secret.as_deref(), token.as_deref()], None);
            let issued = issued.ok_or_else(|| missing(", but only one of them is set"))?;
            Ok(Self::Fixed(issued.credentials))
        } else if let Some(identity) = WebIdentity::named_by(variables, bucket.region())? {
            Ok(Self::WebIdentity(identity))
        } else if let Some(profile) = Profile::named_by(variables)? {
            Ok(Self::Profile(profile))
        } else if let Some(container) = Container::named_by(variables)? {
            Ok(Self::Container(container))
        } else {
            Err(missing(
                ", or AWS_PROFILE, AWS_SHARED_CREDENTIALS_FILE, AWS_WEB_IDENTITY_TOKEN_FILE or \
                 AWS_CONTAINER_CREDENTIALS_FULL_URI; the role of an EC2 instance is not used",
            ))
        }
    }

    pub(super) fn fetch(&self, vfs: &dyn Vfs) -> Result<Issued> {
        match self {
            Self::Fixed(credentials) => Ok(Issued {
                credentials: credentials.clone(),
                expiry: None,
            }),
            Self::WebIdentity(identity) => identity.fetch(vfs),
            Self::Profile(profile) => profile.fetch(vfs),
            Self::Container(container) => container.fetch(vfs),
        }
    }

    /// The time between two fetches of credentials without an expiry.
    pub(super) fn interval(&self) -> Duration {
        match self {
            Self::Fixed(_) => Duration::MAX,
            Self::Profile(_) => FILE_INTERVAL,
            Self::WebIdentity(_) | Self::Container(_) => PROVIDER_INTERVAL,
        }
    }
}

impl Issued {
    /// From an access key, its secret and a session token. `None` if one of the first two is
    /// absent or empty, or if the expiry is not as in RFC 3339.
    pub(super) fn new(parts: [Option<&str>; 3], expiry: Option<&str>) -> Option<Self> {
        let [key, secret, token] =
            parts.map(|part| part.map(str::trim).filter(|own| !own.is_empty()));
        let credentials = match token {
            Some(token) => Credentials::new_with_token(key?, secret?, token),
            None => Credentials::new(key?, secret?),
        };
        let expiry = match expiry {
            Some(text) => {
                let millis = text.trim().parse::<Timestamp>().ok()?.as_millisecond();
                Some(WallMillis::new(u64::try_from(millis).ok()?))
            }
            None => None,
        };
        Some(Self {
            credentials,
            expiry,
        })
    }
}
