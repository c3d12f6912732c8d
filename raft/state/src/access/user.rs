//! A user: its name, its credentials and its rights.

use std::fmt;
use std::sync::Arc;

use bytes::{BufMut, Bytes, BytesMut};
use kelp_redis::acl::{
    CHANNEL_RULES_MAX, COMMAND_RULES_MAX, KEY_RULES_MAX, KeyAccess, KeyPattern, KeyRule, Rights,
    SELECTORS_MAX, StoredSelector,
};

use super::stored::{put_list, put_short, read_flag, read_list, read_text};
use crate::model::{DecodeError, SliceReader};

/// The most passwords of a user. Replacing one without downtime needs two.
pub const PASSWORDS_MAX: usize = 8;

/// The most certificate names of a user: one for each host of a large application.
pub const CERTIFICATES_MAX: usize = 64;

/// The most rules about channels and databases: the patterns, `resetchannels` and `db=`.
const SCOPE_RULES_MAX: usize = CHANNEL_RULES_MAX + 2;

/// The number of a user. It is never reused, so a new user of an old name inherits nothing.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct UserId(pub(crate) u32);

impl UserId {
    /// `default`: connections without a credential.
    pub const DEFAULT: Self = Self(0);
    /// `admin`: the certificate `admin` and the certificates of nodes.
    pub const ADMIN: Self = Self(1);
    /// `legacy`: client certificates of the cluster that no user names.
    pub const LEGACY: Self = Self(2);
    /// No user: the owner of the sessions of relays.
    pub(crate) const NODES: Self = Self(u32::MAX);

    /// Whether the user exists in every cluster.
    pub(crate) fn is_built_in(self) -> bool {
        self <= Self::LEGACY
    }
}

/// One user.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct User {
    /// Its number. Apply assigns that of a new user.
    pub id: UserId,
    /// Whether it can log in.
    pub is_on: bool,
    /// Whether any password is accepted.
    pub needs_no_password: bool,
    /// The salt of all its passwords, so that a login needs one hash.
    pub salt: [u8; 16],
    /// The number of its newest password, which may be removed.
    pub password_last: u32,
    /// Its passwords.
    pub passwords: Vec<Password>,
    /// Client names of the cluster's CA, and whole alternative names of other certificates.
    pub certificates: Vec<String>,
    /// Its rights, which also hold its name.
    pub rights: Arc<Rights>,
}

/// A hashed password. The hash is never printed.
#[derive(Clone, PartialEq, Eq)]
pub struct Password {
    /// Its number among the passwords that the user ever had, from 1.
    pub number: u32,
    /// How it is hashed.
    pub kind: PasswordKind,
    /// The hash.
    pub hash: [u8; 32],
}

/// The hash function of a password.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum PasswordKind {
    /// Chosen by a person: Argon2id.
    Chosen = 1,
    /// 256 random bits: SHA-256.
    Generated = 2,
}

impl User {
    /// A user that is off and has no rights.
    pub fn new(name: &str) -> Self {
        Self {
            id: UserId::default(),
            is_on: false,
            needs_no_password: false,
            salt: [0; 16],
            password_last: 0,
            passwords: Vec::new(),
            certificates: Vec::new(),
            rights: Arc::new(Rights::none(name)),
        }
    }

    /// Its name.
    pub fn name(&self) -> &str {
        self.rights.user()
    }

    /// The user as the log and the state hold it.
    pub fn encode(&self) -> Bytes {
        let mut out = BytesMut::new();
        self.encode_into(&mut out);
        out.freeze()
    }

    /// Reads an encoded user.
    pub fn decode(bytes: &[u8]) -> Result<Self, DecodeError> {
        let mut reader = SliceReader::new(bytes, "user");
        let user = Self::read(&mut reader)?;
        reader.finish().map(|()| user)
    }

    /// The built-in users of an open cluster, in the order of their numbers.
    pub(super) fn built_in() -> [Self; 3] {
        let user = |id, name| Self {
            id,
            is_on: true,
            rights: Arc::new(Rights::all(name)),
            ..Self::new(name)
        };
        [
            Self {
                needs_no_password: true,
                ..user(UserId::DEFAULT, "default")
            },
            Self {
                certificates: vec!["admin".to_owned()],
                ..user(UserId::ADMIN, "admin")
            },
            user(UserId::LEGACY, "legacy"),
        ]
    }

    pub(super) fn encode_into(&self, out: &mut BytesMut) {
        out.put_u32(self.id.0);
        put_short(self.name().as_bytes(), out);
        out.put_slice(&[self.is_on.into(), self.needs_no_password.into()]);
        out.put_slice(&self.salt);
        out.put_u32(self.password_last);
        put_list(&self.passwords, out, |password, out| {
            out.put_u32(password.number);
            out.put_u8(password.kind as u8);
            out.put_slice(&password.hash);
        });
        put_texts(&self.certificates, out);
        let (root, added) = (
            self.rights.root().to_stored(),
            self.rights.added_selectors(),
        );
        put_commands_and_keys(&root, out);
        // Each list is left out unless it is needed, so that older releases can read the user.
        if !root.scope.is_empty() || !added.is_empty() {
            put_texts(&root.scope, out);
        }
        if !added.is_empty() {
            put_list(added, out, |selector, out| {
                let stored = selector.to_stored();
                put_commands_and_keys(&stored, out);
                put_texts(&stored.scope, out);
            });
        }
    }

    /// Reads a user, which must be the last field.
    pub(super) fn read(reader: &mut SliceReader<'_>) -> Result<Self, DecodeError> {
        let (id, name) = (UserId(reader.u32()?), read_text(reader)?);
        let (is_on, needs_no_password) = (read_flag(reader)?, read_flag(reader)?);
        let (salt, password_last) = (reader.array()?, reader.u32()?);
        let passwords = read_list(reader, PASSWORDS_MAX, Password::read)?;
        let certificates = read_list(reader, CERTIFICATES_MAX, read_text)?;
        let (mut root, mut added) = (read_commands_and_keys(reader)?, Vec::new());
        if !reader.is_empty() {
            root.scope = read_list(reader, SCOPE_RULES_MAX, read_text)?;
            let has_selectors = !reader.is_empty();
            if has_selectors {
                added = read_list(reader, SELECTORS_MAX, read_selector)?;
            }
            if added.is_empty() && (has_selectors || root.scope.is_empty()) {
                return Err(reader.malformed());
            }
        }
        let rights = Rights::from_stored(&name, root, added);
        Ok(Self {
            id,
            is_on,
            needs_no_password,
            salt,
            password_last,
            passwords,
            certificates,
            rights: Arc::new(rights.map_err(|_| reader.malformed())?),
        })
    }
}

fn put_texts(texts: &[String], out: &mut BytesMut) {
    put_list(texts, out, |text, out| put_short(text.as_bytes(), out));
}

fn put_commands_and_keys(selector: &StoredSelector, out: &mut BytesMut) {
    put_texts(&selector.commands, out);
    put_list(&selector.keys, out, |rule, out| {
        out.put_slice(&[rule.access as u8, rule.pattern as u8]);
        put_short(&rule.key, out);
    });
}

fn read_commands_and_keys(reader: &mut SliceReader<'_>) -> Result<StoredSelector, DecodeError> {
    Ok(StoredSelector {
        commands: read_list(reader, COMMAND_RULES_MAX, read_text)?,
        keys: read_list(reader, KEY_RULES_MAX, |reader| {
            Ok(KeyRule {
                access: KeyAccess::from_number(reader.u8()?).ok_or(reader.malformed())?,
                pattern: KeyPattern::from_number(reader.u8()?).ok_or(reader.malformed())?,
                key: Bytes::copy_from_slice(reader.short()?),
            })
        })?,
        scope: Vec::new(),
    })
}

fn read_selector(reader: &mut SliceReader<'_>) -> Result<StoredSelector, DecodeError> {
    let mut selector = read_commands_and_keys(reader)?;
    selector.scope = read_list(reader, SCOPE_RULES_MAX, read_text)?;
    Ok(selector)
}

impl Password {
    fn read(reader: &mut SliceReader<'_>) -> Result<Self, DecodeError> {
        Ok(Self {
            number: reader.u32()?,
            kind: match reader.u8()? {
                1 => PasswordKind::Chosen,
                2 => PasswordKind::Generated,
                _ => return Err(reader.malformed()),
            },
            hash: reader.array()?,
        })
    }
}

impl fmt::Debug for Password {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "Password({}, {:?})", self.number, self.kind)
    }
}
