//! How a connection has authenticated, and how a command carries that into the log.

use bytes::{BufMut, BytesMut};
use xxhash_rust::xxh3::xxh3_64;

use super::{SerialId, UserId};
use crate::model::{CommandRef, Commands};

/// The flag of a command whose body ends with a credential.
pub(crate) const FLAG_CREDENTIAL: u8 = 0x40;

/// The bytes that a credential adds to a command.
pub const CREDENTIAL_BYTES: usize = 17;

const KIND_NODE: u8 = 1;
const KIND_PASSWORD: u8 = 2;
const KIND_CERTIFICATE: u8 = 3;
const KIND_OUTSIDE_CERTIFICATE: u8 = 4;

/// The proof of a connection. It holds no secret, and is valid as long as the table says so.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Credential {
    /// None: the user `default`, while it needs no password. It adds nothing to a command.
    Anonymous,
    /// The node itself, which has all rights.
    Node,
    /// A password.
    Password {
        /// The user.
        user: UserId,
        /// The number of the password; 0 if the user needs none.
        password: u32,
    },
    /// A client certificate.
    Certificate {
        /// The name in it that decides the user.
        name: CertificateId,
        /// Its serial number.
        serial: SerialId,
        /// Whether a CA of the cluster issued it. Only then can it be the user `legacy`.
        is_of_cluster: bool,
    },
}

/// The hash of a name in a certificate.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct CertificateId(pub(super) u64);

impl CertificateId {
    /// The id of a name. The hash is not cryptographic: a port compares the names themselves.
    pub fn of(name: &str) -> Self {
        Self(xxh3_64(name.as_bytes()))
    }
}

impl Credential {
    /// Adds the credential to each encoded command in `commands[start..]`.
    #[inline]
    pub fn attach(self, commands: &mut BytesMut, start: usize) {
        if let Some(encoded) = self.encode() {
            attach(&encoded, commands, start);
        }
    }

    /// Splits a command into its credential and the command without it. `None` if it is malformed.
    #[inline]
    pub fn detach<'a>(command: &CommandRef<'a>) -> Option<(Self, CommandRef<'a>)> {
        if command.head.flags & FLAG_CREDENTIAL == 0 {
            return Some((Self::Anonymous, *command));
        }
        let (body, encoded) = command.body.split_last_chunk()?;
        let mut head = command.head;
        head.flags &= !FLAG_CREDENTIAL;
        Some((Self::decode(encoded)?, CommandRef { head, body }))
    }

    /// The encoded credential; `None` for an anonymous client.
    #[inline]
    pub fn encode(self) -> Option<[u8; CREDENTIAL_BYTES]> {
        let (kind, first, second) = match self {
            Self::Anonymous => return None,
            Self::Node => (KIND_NODE, 0, 0),
            Self::Password { user, password } => (KIND_PASSWORD, user.0.into(), password.into()),
            Self::Certificate {
                name,
                serial,
                is_of_cluster: true,
            } => (KIND_CERTIFICATE, name.0, serial.0),
            Self::Certificate { name, serial, .. } => (KIND_OUTSIDE_CERTIFICATE, name.0, serial.0),
        };
        let mut encoded = [kind; CREDENTIAL_BYTES];
        encoded[1..9].copy_from_slice(&first.to_be_bytes());
        encoded[9..].copy_from_slice(&second.to_be_bytes());
        Some(encoded)
    }

    /// Reads an encoded credential; `None` if it is malformed.
    #[inline]
    pub fn decode([kind, numbers @ ..]: &[u8; CREDENTIAL_BYTES]) -> Option<Self> {
        let first = u64::from_be_bytes(*numbers.first_chunk()?);
        let second = u64::from_be_bytes(*numbers.last_chunk()?);
        Some(match *kind {
            KIND_NODE => Self::Node,
            KIND_PASSWORD => Self::Password {
                user: UserId(first.try_into().ok()?),
                password: second.try_into().ok()?,
            },
            KIND_CERTIFICATE | KIND_OUTSIDE_CERTIFICATE => Self::Certificate {
                name: CertificateId(first),
                serial: SerialId(second),
                is_of_cluster: *kind == KIND_CERTIFICATE,
            },
            _ => return None,
        })
    }
}

/// A single command, the usual case, is extended in place.
fn attach(credential: &[u8; CREDENTIAL_BYTES], commands: &mut BytesMut, start: usize) {
    if crate::model::extend_only_command(&mut commands[start..], FLAG_CREDENTIAL, CREDENTIAL_BYTES)
    {
        return commands.extend_from_slice(credential);
    }
    let bare = commands.split_off(start);
    for command in Commands::new(&bare) {
        let CommandRef { mut head, body } = command.expect("the node has encoded it");
        head.flags |= FLAG_CREDENTIAL;
        head.encode_into(body.len() + CREDENTIAL_BYTES, commands);
        commands.put_slice(body);
        commands.put_slice(credential);
    }
}
