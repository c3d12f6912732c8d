//! Certificates in PEM text, and the short forms that commands print.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;
use sha2::{Digest, Sha256};

use super::CertificateSummary;
use super::summary::without_leading_zeros;

/// RFC 7468 has lines of 64 characters, which are 48 bytes.
const LINE_BYTES: usize = 48;

/// The bytes of a SHA-256 that name a CA. They tell CAs apart and secure nothing.
const KEY_ID_BYTES: usize = 8;

/// RFC 5280 allows 20 bytes, and some CAs use a few more.
const SERIAL_BYTES_MAX: usize = 32;

/// Undoes what hides a certificate from the parser. Editors add a byte order mark. Vault's fields
/// end without a newline, and get concatenated.
pub fn repaired(text: &str) -> String {
    let text = text.replace('\u{feff}', "");
    text.replace("----------BEGIN", "-----\n-----BEGIN")
}

/// The certificates in `pem`, at least one.
pub fn certificates(pem: &str) -> Result<Vec<CertificateDer<'static>>, String> {
    let found: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(pem.as_bytes()).collect();
    match found {
        Ok(found) if found.is_empty() => Err("it holds no certificate".to_owned()),
        found => found.map_err(|error| error.to_string()),
    }
}

/// The PEM text of certificates.
pub fn encode<'a>(certificates: impl IntoIterator<Item = &'a CertificateDer<'a>>) -> String {
    let mut text = String::new();
    for certificate in certificates {
        text.push_str("-----BEGIN CERTIFICATE-----\n");
        for line in certificate.chunks(LINE_BYTES) {
            STANDARD.encode_string(line, &mut text);
            text.push('\n');
        }
        text.push_str("-----END CERTIFICATE-----\n");
    }
    text
}

/// The id of a CA: the start of the SHA-256 of its public key, in hexadecimal.
pub fn key_id(certificate: &CertificateSummary) -> String {
    hex::encode(&Sha256::digest(&certificate.public_key)[..KEY_ID_BYTES])
}

/// Reads a serial number as OpenSSL, Vault and Kelp print it: hexadecimal, perhaps with separators.
pub fn parse_serial(text: &str) -> Result<Vec<u8>, String> {
    let bare = text
        .trim()
        .trim_start_matches("serial=")
        .trim_start_matches("0x");
    let digits = bare.replace([':', '-'], "");
    let padding = "0".repeat(digits.len() % 2);
    let bytes = hex::decode(padding + &digits).ok();
    let bytes = bytes.filter(|bytes| (1..=SERIAL_BYTES_MAX).contains(&bytes.len()));
    let bytes = bytes.ok_or_else(|| {
        format!(
            "a serial number has 1 to {} hexadecimal digits",
            2 * SERIAL_BYTES_MAX
        )
    })?;
    Ok(without_leading_zeros(&bytes).to_vec())
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn a_serial_number_is_read_as_tools_print_it() {
        for text in [
            "0af2",
            "AF2",
            "00:0a:f2",
            "0a-f2",
            "serial=0AF2\r\n",
            "0xaf2",
        ] {
            assert_eq!(parse_serial(text), Ok(vec![0x0a, 0xf2]), "{text}");
        }
        for text in ["", ":", "app/client.crt", &"f".repeat(65)] {
            assert!(parse_serial(text).is_err(), "{text}");
        }
    }

    proptest! {
        #[test]
        fn a_printed_serial_number_is_read_back(
            serial in prop::collection::vec(any::<u8>(), 1..=SERIAL_BYTES_MAX),
            other: String,
        ) {
            prop_assert_eq!(parse_serial(&hex::encode(&serial)).unwrap(), without_leading_zeros(&serial));
            let _ = parse_serial(&other);
        }
    }
}
