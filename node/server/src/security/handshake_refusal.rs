//! Reasons for rejecting client connections.

/// The reason why a client connection was rejected.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum HandshakeRefusal {
    /// The client connection limit is reached.
    Full,
    /// Too many connections have not said hello yet.
    Crowded,
    /// The client does not speak TLS and the port speaks nothing else.
    Plaintext,
    /// Its certificate has expired, or is not valid yet.
    Expired,
    /// It sent no certificate, but one is required.
    NoCertificate,
    /// Its certificate is from another CA, revoked, or not for clients.
    Foreign,
    /// It speaks another protocol, or another version of TLS.
    Protocol,
    /// It does not trust this node's certificate.
    Distrusted,
}

impl HandshakeRefusal {
    /// All of them, in the order of their numbers.
    pub(crate) const ALL: [Self; 8] = [
        Self::Full,
        Self::Crowded,
        Self::Plaintext,
        Self::Expired,
        Self::NoCertificate,
        Self::Foreign,
        Self::Protocol,
        Self::Distrusted,
    ];

    /// The reason as a label.
    pub(crate) fn label(self) -> &'static str {
        match self {
            Self::Full => "full",
            Self::Crowded => "crowded",
            Self::Plaintext => "plaintext",
            Self::Expired => "expired",
            Self::NoCertificate => "no_certificate",
            Self::Foreign => "foreign",
            Self::Protocol => "protocol",
            Self::Distrusted => "distrusted",
        }
    }
}
