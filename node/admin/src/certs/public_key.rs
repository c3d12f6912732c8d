//! The public half of a key that a node has generated, for the CA that signs it.

use rcgen::{PKCS_ECDSA_P256_SHA256, PublicKeyData, SignatureAlgorithm};
use rustls::pki_types::SubjectPublicKeyInfoDer;
use rustls::pki_types::pem::PemObject;

use super::CertsError;

/// An uncompressed point of P-256: a tag and two coordinates.
const POINT_BYTES: usize = 65;

/// An ECDSA P-256 key, the only kind that Kelp generates.
pub(super) struct PublicKey([u8; POINT_BYTES]);

impl PublicKey {
    /// Reads the first `PUBLIC KEY` in `pem`.
    pub(super) fn from_pem(pem: &str) -> Result<Self, CertsError> {
        let key = SubjectPublicKeyInfoDer::from_pem_slice(pem.as_bytes())
            .ok()
            .and_then(|der| {
                let key = Self(*der.last_chunk()?);
                (key.subject_public_key_info() == *der).then_some(key)
            });
        Ok(key.ok_or(rcgen::Error::CouldNotParseKeyPair)?)
    }
}

impl PublicKeyData for PublicKey {
    fn der_bytes(&self) -> &[u8] {
        &self.0
    }

    fn algorithm(&self) -> &'static SignatureAlgorithm {
        &PKCS_ECDSA_P256_SHA256
    }
}
