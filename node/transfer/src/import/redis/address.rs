//! The address of a source: `redis://[[user]:password@]host[:port][/database]`, or `rediss://`
//! for TLS.
//!
//! No message repeats the text of an invalid address, because it may hold a password.

use std::sync::Arc;

use bytes::Bytes;
use kelp_command::{Environment, Failure};
use kelp_redis::DATABASE_COUNT;
use rustls::ClientConfig;
use rustls::pki_types::ServerName;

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
                "invalid address: expected redis://[USER:PASSWORD@]HOST[:PORT][/DATABASE], with a database from 0 to 15 and % written as %25",
            )
        })
    }

    fn parse_rest(
        text: &str,
        config: Option<Arc<ClientConfig>>,
        environment: Environment<'_>,
    ) -> Option<Self> {
        let (login, rest) = text.rsplit_once('@').unwrap_or(("", text));
        let (user, password) = login.split_once(':').unwrap_or(("", login));
        let password = match password {
            "" => environment("REDISCLI_AUTH").unwrap_or_default().into(),
            text => percent_decode(text)?,
        };
        let login = match user {
            "" if password.is_empty() => Vec::new(),
            "" => vec![password],
            user => vec![percent_decode(user)?, password],
        };
        let (server, database) = rest.split_once('/').unwrap_or((rest, ""));
        let is_database = |number: &u8| *number < DATABASE_COUNT;
        let database = match database {
            "" => None,
            text => Some(text.parse().ok().filter(is_database)?),
        };
        let (host, port) = match server.rsplit_once(':') {
            Some((host, port)) if !server.ends_with(']') => (host, port.parse().ok()?),
            _ => (server, DEFAULT_PORT),
        };
        let signs = if host.starts_with('[') {
            "[]:.%"
        } else {
            "-._"
        };
        let is_allowed = |letter: char| letter.is_alphanumeric() || signs.contains(letter);
        let is_valid = !host.is_empty() && host.chars().all(is_allowed);
        let name = ServerName::try_from(host.trim_matches(['[', ']']).to_owned());
        let tls = config
            .map(|config| name.map(|name| (config, name)))
            .transpose()
            .ok()?;
        is_valid.then(|| Self {
            tls,
            endpoint: format!("{host}:{port}"),
            login,
            database,
        })
    }
}

fn percent_decode(text: &str) -> Option<Bytes> {
    let mut parts = text.split('%');
    let mut bytes = Vec::from(parts.next()?);
    for part in parts {
        let (digits, rest) = part.split_at_checked(2)?;
        bytes.push(u8::from_str_radix(digits, 16).ok()?);
        bytes.extend(rest.bytes());
    }
    Some(bytes.into())
}
