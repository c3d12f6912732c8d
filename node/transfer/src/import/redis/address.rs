//! The address of a source: `redis://[[user]:password@]host[:port][/database]`, or `rediss://`
//! for TLS.
//!
//! No message repeats the text of an invalid address, because it may hold a password.

use std::sync::Arc;

use bytes::Bytes;
use kelp_command::{Environment, Failure};
use kelp_redis::DATABASE_COUNT;
use percent_encoding::percent_decode_str;
use rustls::ClientConfig;
use rustls::pki_types::ServerName;
use url::Url;

use super::{Result, SourceTls};

const DEFAULT_PORT: u16 = 6379;

pub(crate) struct Address {
    /// Host and port.
    pub(super) endpoint: String,
    /// The arguments of AUTH; empty for no login.
    pub(super) login: Vec<Bytes>,
    pub(super) database: Option<u8>,
    /// With the name that the server's certificate must have.
    pub(super) tls: Option<(Arc<ClientConfig>, ServerName<'static>)>,
}

impl Address {
    /// Reads an address; `None` if the text is a path.
    pub(crate) fn parse(
        text: &str,
        tls: &SourceTls,
        environment: Environment<'_>,
    ) -> Result<Option<Self>> {
        let (scheme, rest) = text.split_once("://").unwrap_or_default();
        let config = match scheme.to_lowercase().as_str() {
            "rediss" | "valkeys" => Some(tls.config()?),
            _ if *tls != SourceTls::default() => {
                return Err(Failure::usage(
                    "--source-ca and --source-cert need a rediss:// address",
                ));
            }
            "redis" | "valkey" => None,
            _ if rest.contains('@') => {
                return Err(Failure::usage(
                    "invalid address: it must start with redis:// or rediss://",
                ));
            }
            _ => return Ok(None),
        };
        Self::parse_rest(rest, config, environment).map(Some).ok_or_else(|| {
            Failure::usage(
                "invalid address: expected redis://[USER:PASSWORD@]HOST[:PORT][/DATABASE], with a database from 0 to 15",
            )
        })
    }

    fn parse_rest(
        text: &str,
        config: Option<Arc<ClientConfig>>,
        environment: Environment<'_>,
    ) -> Option<Self> {
        // Generated passwords often have `/`, `?` or `#`, which would end this part of a URL.
        let (login, server) = text.rsplit_once('@').unwrap_or(("", text));
        let (user, password) = login.split_once(':').unwrap_or(("", login));
        let decode = |text| percent_decode_str(text).collect::<Bytes>();
        let password = match password {
            "" => environment("REDISCLI_AUTH").unwrap_or_default().into(),
            text => decode(text),
        };
        let login = match user {
            "" if password.is_empty() => Vec::new(),
            "" => vec![password],
            user => vec![decode(user), password],
        };
        let url = Url::parse(&format!("redis://{server}")).ok()?;
        if url.query().is_some() || url.fragment().is_some() {
            return None;
        }
        let is_database = |number: &u8| *number < DATABASE_COUNT;
        let database = match url.path().strip_prefix('/') {
            None | Some("") => None,
            Some(text) => Some(text.parse().ok().filter(is_database)?),
        };
        let host = url.host_str()?;
        let name = ServerName::try_from(host.trim_matches(['[', ']']).to_owned());
        let tls = match config {
            Some(config) => Some((config, name.ok()?)),
            None => None,
        };
        Some(Self {
            endpoint: format!("{host}:{}", url.port().unwrap_or(DEFAULT_PORT)),
            login,
            database,
            tls,
        })
    }
}
