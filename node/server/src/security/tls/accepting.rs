//! The server side of one handshake: which certificate is presented, and which ones are accepted.

use std::io;
use std::sync::{Arc, Mutex};

use kelp_admin::certs::{is_internal_name, summarize_der};
use kelp_admin::lock::lock;
use rustls::client::danger::HandshakeSignatureValid;
use rustls::crypto::{WebPkiSupportedAlgorithms, verify_tls12_signature, verify_tls13_signature};
use rustls::pki_types::{CertificateDer, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::server::{ClientHello, NoServerSessionStorage, ResolvesServerCert};
use rustls::sign::CertifiedKey;
use rustls::{
    DigitallySignedStruct, DistinguishedName, Error, ServerConfig, SignatureScheme,
    SupportedProtocolVersion,
};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio_rustls::TlsAcceptor;
use tokio_rustls::server::TlsStream;

use super::issuer::Chain;
use super::snapshot::{Party, Snapshot, Verified};
use super::{ClientAuth, RefusedClient, TlsMaterial};
use crate::base::closing;

/// The TLS settings of a listening port.
#[derive(Clone)]
pub(super) struct Acceptor {
    pub(super) material: TlsMaterial,
    pub(super) party: Party,
    pub(super) auth: ClientAuth,
    pub(super) alpn: Arc<[Vec<u8>]>,
    pub(super) versions: &'static [&'static SupportedProtocolVersion],
}

impl Acceptor {
    /// Runs the handshake, and returns the client's certificate if it has presented one. On failure
    /// it closes gracefully, because a reset could drop the alert.
    pub(super) async fn accept<S>(&self, stream: S) -> io::Result<(TlsStream<S>, Option<Verified>)>
    where
        S: AsyncRead + AsyncWrite + Unpin,
    {
        let (config, handshake) = self.configure().map_err(io::Error::other)?;
        let accepting = TlsAcceptor::from(Arc::new(config)).accept(stream);
        let accepted = accepting.into_fallible().await;
        let shown = lock(&handshake.shown).take();
        match accepted {
            Ok(stream) => Ok((stream, shown.and_then(Result::ok))),
            Err((error, stream)) => {
                let (mut reader, mut writer) = tokio::io::split(stream);
                closing::close(&mut reader, &mut writer).await;
                Err(RefusedClient::wrap(error, shown.and_then(Result::err)))
            }
        }
    }

    /// A configuration for one handshake. It costs microseconds, the handshake a hundred of them.
    pub(super) fn configure(&self) -> Result<(ServerConfig, Arc<Handshake>), Error> {
        let snapshot = self.material.snapshot();
        let issuers = snapshot.issuers_for(self.party);
        let handshake = Arc::new(Handshake {
            subjects: issuers
                .flat_map(|issuer| issuer.subjects())
                .cloned()
                .collect(),
            snapshot,
            party: self.party,
            auth: self.auth,
            shown: Mutex::default(),
        });
        let provider = Arc::clone(&self.material.provider);
        let clock = Arc::clone(&self.material.clock);
        let mut config = ServerConfig::builder_with_details(provider, clock)
            .with_protocol_versions(self.versions)?
            .with_client_cert_verifier(Arc::clone(&handshake) as _)
            .with_cert_resolver(Arc::clone(&handshake) as _);
        // No resumption: it would skip the check of the certificate.
        config.session_storage = Arc::new(NoServerSessionStorage {});
        config.send_tls13_tickets = 0;
        config.max_early_data_size = 0;
        config.alpn_protocols = self.alpn.to_vec();
        Ok((config, handshake))
    }
}

#[derive(Debug)]
pub(super) struct Handshake {
    snapshot: Arc<Snapshot>,
    party: Party,
    auth: ClientAuth,
    subjects: Vec<DistinguishedName>,
    /// The accepted certificate, or the name in the refused one.
    shown: Mutex<Option<Result<Verified, String>>>,
}

impl Handshake {
    fn algorithms(&self) -> &WebPkiSupportedAlgorithms {
        &self.snapshot.provider.signature_verification_algorithms
    }
}

impl ResolvesServerCert for Handshake {
    fn resolve(&self, hello: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        let contents = &self.snapshot.contents;
        let wants_node =
            self.party != Party::Client || hello.server_name().is_some_and(is_internal_name);
        let outside = contents.outside.as_ref().filter(|_| !wants_node);
        Some(Arc::clone(&outside.unwrap_or(&contents.own).key))
    }
}

impl ClientCertVerifier for Handshake {
    fn client_auth_mandatory(&self) -> bool {
        self.auth == ClientAuth::Required
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &self.subjects
    }

    fn verify_client_cert(
        &self,
        leaf: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        let chain = Chain {
            leaf,
            intermediates,
        };
        match self.snapshot.verify(chain, self.party, now) {
            Ok(verified) => {
                *lock(&self.shown) = Some(Ok(verified));
                Ok(ClientCertVerified::assertion())
            }
            Err(error) => {
                *lock(&self.shown) = summarize_der(leaf).ok().map(|summary| {
                    let name = summary.names.into_iter().next();
                    Err(name.unwrap_or(summary.subject))
                });
                Err(error)
            }
        }
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls12_signature(message, certificate, signed, self.algorithms())
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls13_signature(message, certificate, signed, self.algorithms())
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms().supported_schemes()
    }
}
