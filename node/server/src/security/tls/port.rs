//! TLS for the client-facing ports. The first byte selects TLS or, if allowed, plaintext.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll};

use kelp_admin::certs::Identity;
use kelp_client::BoxStream;
use rustls::SupportedProtocolVersion;
use rustls::version::{TLS12, TLS13};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio_rustls::server::TlsStream;

use super::accepting::Acceptor;
use super::snapshot::{Party, Verified};
use super::{ClientCertificate, FirstByte, RefusedClient, Sniffed, TlsError, TlsMaterial, sniff};
use crate::base::closing;
use crate::security::handshake_refusal::HandshakeRefusal;

pub(super) static ONLY_TLS13: &[&SupportedProtocolVersion] = &[&TLS13];
static ALSO_TLS12: &[&SupportedProtocolVersion] = &[&TLS13, &TLS12];

/// Whether clients must present a certificate from the cluster CA.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ClientAuth {
    /// A certificate is verified if presented; a client without one is accepted.
    Optional,
    /// A client without a certificate is rejected.
    Required,
}

/// The TLS mode of one listening port. Cheap to clone.
#[derive(Clone)]
pub struct PortTls {
    acceptor: Option<Acceptor>,
    plaintext: bool,
    /// Whether a client without any credential can be the user `default`.
    anonymous: bool,
}

impl PortTls {
    /// A port that speaks plaintext only.
    pub fn plaintext() -> Self {
        Self {
            acceptor: None,
            plaintext: true,
            anonymous: true,
        }
    }

    /// A port that speaks TLS 1.3, and also plaintext if `plaintext` says so.
    ///
    /// `alpn` lists the offered protocols. Clients without ALPN are accepted.
    pub fn new(
        material: &TlsMaterial,
        auth: ClientAuth,
        alpn: &[&[u8]],
        plaintext: bool,
    ) -> Result<Self, TlsError> {
        let acceptor = Acceptor {
            material: material.clone(),
            party: Party::Client,
            auth,
            alpn: alpn.iter().map(|protocol| protocol.to_vec()).collect(),
            versions: ONLY_TLS13,
        };
        acceptor.configure()?;
        Ok(Self {
            acceptor: Some(acceptor),
            plaintext,
            anonymous: plaintext || auth == ClientAuth::Optional,
        })
    }

    /// A port whose clients may log in with a password instead of a certificate. Only if it allows
    /// plaintext can a client without either be the user `default`.
    pub fn with_logins(
        material: &TlsMaterial,
        alpn: &[&[u8]],
        plaintext: bool,
    ) -> Result<Self, TlsError> {
        Ok(Self {
            anonymous: plaintext,
            ..Self::new(material, ClientAuth::Optional, alpn, plaintext)?
        })
    }

    /// The same port, which also speaks TLS 1.2 with ECDHE and AEAD ciphers. That is for the Redis
    /// and HTTP ports, because older Java and .NET clients lack TLS 1.3.
    #[must_use]
    pub fn with_tls12(mut self) -> Self {
        if let Some(acceptor) = &mut self.acceptor {
            acceptor.versions = ALSO_TLS12;
        }
        self
    }

    pub(crate) fn allows_anonymous(&self) -> bool {
        self.anonymous
    }

    /// Whether plaintext connections are accepted.
    pub fn allows_plaintext(&self) -> bool {
        self.plaintext
    }

    /// Detects TLS by the first byte and runs the handshake. Rejects a mode that is not enabled.
    ///
    /// Cancel safe in the sense that dropping it closes the connection. The caller bounds the time.
    pub async fn accept(&self, stream: BoxStream) -> io::Result<PortStream> {
        match self.meet(stream).await? {
            Accepted::Ready(stream) => Ok(stream),
            Accepted::NotTls(_) => Err(RefusedClient::by_port(
                HandshakeRefusal::Plaintext,
                "this port speaks tls only",
            )),
        }
    }

    /// Like [`PortTls::accept`], but returns a rejected plaintext stream, for an error reply.
    pub async fn meet(&self, stream: BoxStream) -> io::Result<Accepted> {
        let (first, stream) = sniff(stream).await?;
        match (first, &self.acceptor) {
            (FirstByte::Tls, Some(acceptor)) => {
                let (mut stream, verified) = acceptor.accept(stream).await?;
                if let Some(verified) = verified {
                    let material = &acceptor.material;
                    material.shared.expiring.note(&verified, material.now());
                    stream.get_mut().0.presented = Some(material.follow(verified));
                }
                Ok(Accepted::Ready(PortStream::Tls(Box::new(stream))))
            }
            (FirstByte::Plaintext, _) if self.plaintext => {
                Ok(Accepted::Ready(PortStream::Plain(stream)))
            }
            (FirstByte::Tls, None) => {
                // An orderly end, since a reset looks like a broken network.
                let (mut reader, mut writer) = tokio::io::split(stream);
                closing::close(&mut reader, &mut writer).await;
                Err(RefusedClient::by_port(
                    HandshakeRefusal::Protocol,
                    "tls is not configured on this port",
                ))
            }
            (FirstByte::Plaintext, _) => Ok(Accepted::NotTls(stream)),
        }
    }
}

/// The result of accepting a connection.
pub enum Accepted {
    /// It can be served.
    Ready(PortStream),
    /// It is in plaintext, and the port speaks TLS only. Nothing of it was read yet.
    NotTls(Sniffed<BoxStream>),
}

/// An accepted connection of a client or HTTP port.
pub enum PortStream {
    /// Without TLS.
    Plain(Sniffed<BoxStream>),
    /// With TLS.
    Tls(Box<TlsStream<Sniffed<BoxStream>>>),
}

impl PortStream {
    /// The client's identity; `None` without TLS, without a certificate, or with a foreign one.
    pub fn identity(&self) -> Option<Identity> {
        let identity = &self.verified()?.identity;
        (*identity != Identity::Foreign).then(|| identity.clone())
    }

    fn verified(&self) -> Option<&Verified> {
        let Self::Tls(stream) = self else {
            return None;
        };
        Some(&stream.get_ref().0.presented.as_ref()?.verified)
    }

    /// The verified certificate of the client, if it has presented one.
    pub(crate) fn client_certificate(&self) -> Option<ClientCertificate> {
        let Self::Tls(stream) = self else {
            return None;
        };
        let leaf = stream.get_ref().1.peer_certificates()?.first()?;
        ClientCertificate::of(leaf, self.verified()?.identity.clone())
    }

    /// Whether the connection is encrypted.
    pub fn is_tls(&self) -> bool {
        matches!(self, Self::Tls(_))
    }
}

impl AsyncRead for PortStream {
    fn poll_read(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        match self.get_mut() {
            Self::Plain(stream) => Pin::new(stream).poll_read(context, buffer),
            Self::Tls(stream) => Pin::new(stream).poll_read(context, buffer),
        }
    }
}

impl AsyncWrite for PortStream {
    fn poll_write(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        match self.get_mut() {
            Self::Plain(stream) => Pin::new(stream).poll_write(context, bytes),
            Self::Tls(stream) => Pin::new(stream).poll_write(context, bytes),
        }
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        match self.get_mut() {
            Self::Plain(stream) => Pin::new(stream).poll_write_vectored(context, slices),
            Self::Tls(stream) => Pin::new(stream).poll_write_vectored(context, slices),
        }
    }

    fn is_write_vectored(&self) -> bool {
        match self {
            Self::Plain(stream) => stream.is_write_vectored(),
            Self::Tls(stream) => stream.is_write_vectored(),
        }
    }

    fn poll_flush(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        match self.get_mut() {
            Self::Plain(stream) => Pin::new(stream).poll_flush(context),
            Self::Tls(stream) => Pin::new(stream).poll_flush(context),
        }
    }

    fn poll_shutdown(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        match self.get_mut() {
            Self::Plain(stream) => Pin::new(stream).poll_shutdown(context),
            Self::Tls(stream) => Pin::new(stream).poll_shutdown(context),
        }
    }
}
