//! The address that a node announces for one of its Redis ports.

use std::fmt;
use std::net::{IpAddr, SocketAddr};
use std::str::FromStr;

use kelp_redis::Reply;
use kelp_state::Member;

use crate::ports::http::hosts::host_of;

/// The longest DNS name.
const HOST_BYTES_MAX: usize = 253;

/// A host and a port at which clients reach a node.
///
/// Invariant: the host is a name or an IP address without brackets, so it is one word in a reply.
/// Test: `only_a_host_with_a_port_is_an_endpoint`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Endpoint {
    pub(super) host: String,
    pub(super) port: u16,
}

impl Endpoint {
    /// Replaces an address of all interfaces by the host of the member's client address.
    pub(super) fn reaching(mut self, member: Option<&Member>) -> Self {
        if self.is_unspecified()
            && let Some(host) = member.and_then(|member| host_of(&member.client))
        {
            host.clone_into(&mut self.host);
        }
        self
    }

    /// Whether the host is `0.0.0.0` or `::`, which no other host can connect to.
    pub(crate) fn is_unspecified(&self) -> bool {
        let address = self.host.parse::<IpAddr>();
        address.is_ok_and(|address| address.is_unspecified())
    }

    /// An optional endpoint in a peer message.
    pub(super) fn to_reply(endpoint: Option<&Self>) -> Reply {
        Reply::optional(endpoint.map(|endpoint| endpoint.to_string().into()))
    }

    /// Reads what `to_reply` wrote.
    pub(super) fn from_reply(reply: &Reply) -> Result<Option<Self>, String> {
        match reply {
            Reply::Null => Ok(None),
            Reply::Bulk(text) => String::from_utf8_lossy(text).parse().map(Some),
            _ => Err("it is no text".to_owned()),
        }
    }
}

impl From<SocketAddr> for Endpoint {
    fn from(address: SocketAddr) -> Self {
        Self {
            host: address.ip().to_string(),
            port: address.port(),
        }
    }
}

impl FromStr for Endpoint {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        // Only this reads the zone of an IPv6 address.
        if let Ok(address) = text.parse::<SocketAddr>()
            && address.port() != 0
        {
            return Ok(address.into());
        }
        let host = host_of(text).filter(|host| host.len() <= HOST_BYTES_MAX);
        let port = text
            .rsplit_once(':')
            .and_then(|(_, port)| port.parse().ok());
        match (host, port) {
            (Some(host), Some(port @ 1..)) => Ok(Self {
                host: host.to_owned(),
                port,
            }),
            _ => Err(format!(
                "'{text}' is not HOST:PORT, as in redis.example:6379 or [fd00::5]:6379"
            )),
        }
    }
}

impl fmt::Display for Endpoint {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { host, port } = self;
        if host.contains(':') {
            write!(formatter, "[{host}]:{port}")
        } else {
            write!(formatter, "{host}:{port}")
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_host_with_a_port_is_an_endpoint() {
        for text in ["a.example:1", "10.0.0.1:6379", "[fd00::5]:65535"] {
            assert_eq!(text.parse::<Endpoint>().unwrap().to_string(), text);
        }
        let long = format!("{}:1", "a".repeat(HOST_BYTES_MAX + 1));
        for text in [
            "",
            "a",
            "a:0",
            "1.2.3.4:0",
            ":1",
            "a b:1",
            "a\r\n:1",
            "[::1]",
            "::1:1",
            "redis://a:1",
            &long,
        ] {
            assert!(text.parse::<Endpoint>().is_err(), "{text}");
        }
    }

    #[test]
    fn all_interfaces_stand_for_the_host_of_the_member() {
        let member = Member {
            client: "[fd00::5]:4800".to_owned(),
            ..Member::default()
        };
        let reached = |text: &str| text.parse::<Endpoint>().unwrap().reaching(Some(&member));
        assert_eq!(reached("0.0.0.0:6379").to_string(), "[fd00::5]:6379");
        assert_eq!(reached("10.0.0.1:6379").to_string(), "10.0.0.1:6379");
    }
}
