//! The identity of a client, for logs.

use std::fmt;
use std::net::SocketAddr;

use kelp_admin::certs::Identity;

use crate::security::tls::PortStream;

/// An address, and the name in the certificate if one was shown.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Caller {
    address: SocketAddr,
    name: Option<String>,
    is_tls: bool,
}

impl Caller {
    /// A client without a certificate name.
    pub(crate) fn at(address: SocketAddr) -> Self {
        Self {
            address,
            name: None,
            is_tls: false,
        }
    }

    /// The client of an accepted connection.
    pub(crate) fn of(address: SocketAddr, stream: &PortStream) -> Self {
        let name = stream.identity().map(|identity| match identity {
            Identity::Client(_, name) => name,
            Identity::Node(_, node) => format!("node {node}"),
            _ => "unknown certificate".to_owned(),
        });
        Self {
            name,
            is_tls: stream.is_tls(),
            ..Self::at(address)
        }
    }

    pub(crate) fn address(&self) -> SocketAddr {
        self.address
    }

    pub(crate) fn is_tls(&self) -> bool {
        self.is_tls
    }
}

impl fmt::Display for Caller {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.name {
            Some(name) => write!(formatter, "{name} at {}", self.address),
            None => write!(formatter, "{}", self.address),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_caller_has_an_address_and_perhaps_a_name() {
        let address = SocketAddr::from(([10, 0, 0, 4], 5_000));
        let mut caller = Caller::at(address);
        assert_eq!(caller.to_string(), "10.0.0.4:5000");
        caller.name = Some("app".to_owned());
        assert_eq!(caller.to_string(), "app at 10.0.0.4:5000");
    }
}
