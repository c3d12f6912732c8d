//! The rules of ACL SETUSER and `kelp user`: parsing them, and applying them to a user.
//!
//! No error or description made here contains a password or its hash.

use std::borrow::Cow;
use std::fmt::Write;
use std::sync::Arc;

use bytes::Bytes;
use kelp_admin::certs::client_name;
use kelp_redis::acl::{CHANNEL_RULES_MAX, COMMAND_RULES_MAX, KEY_RULES_MAX, Rights, RuleError};
use kelp_redis::arguments::shown;
use kelp_state::access::{CERTIFICATES_MAX, PASSWORDS_MAX, Password, PasswordKind, User};

use super::certificate_users::is_whole_name;
use super::passwords::{PasswordDigest, number_of};

/// The longest name of a user. The hello of the binary protocol has a byte for its length.
const NAME_BYTES_MAX: usize = 255;

/// The longest name in a certificate: a DNS name, or a URI of a workload.
const CERTIFICATE_BYTES_MAX: usize = 1_024;

/// The most rules of one change: all that a user can have, twice.
const RULES_MAX: usize =
    2 * (COMMAND_RULES_MAX + KEY_RULES_MAX + CHANNEL_RULES_MAX + CERTIFICATES_MAX);

/// The most passwords that one change may add or remove. Each takes a slow hash.
const HASHES_MAX: usize = 2 * PASSWORDS_MAX;

/// A parsed change of one user. All its rules take effect, or none.
pub(crate) struct UserEdit {
    name: String,
    steps: Vec<Step>,
}

enum Step {
    Turn(bool),
    AddPassword(PasswordDigest),
    AddGenerated(PasswordDigest),
    RemovePassword(PasswordDigest),
    RemovePasswordNumber(u32),
    NoPassword,
    ResetPasswords,
    AddCertificate(String),
    RemoveCertificate(String),
    ResetCertificates,
    Reset,
    Right(Bytes),
}

impl UserEdit {
    /// Parses the rules for the user `name`. The error is a message for the client.
    pub(crate) fn parse(name: &[u8], rules: &[impl AsRef<[u8]>]) -> Result<Self, String> {
        let is_plain = |name: &&str| {
            (1..=NAME_BYTES_MAX).contains(&name.len())
                && !name
                    .contains(|character: char| character.is_whitespace() || character.is_control())
        };
        let name = std::str::from_utf8(name).ok().filter(is_plain).ok_or(format!(
            "Usernames can't contain spaces or null characters, and are 1 to {NAME_BYTES_MAX} bytes of UTF-8"
        ))?;
        if rules.len() > RULES_MAX {
            return Err(format!("One change has at most {RULES_MAX} rules"));
        }
        let rules = join_selectors(rules.iter().map(AsRef::as_ref))?;
        let steps = rules.iter().map(|rule| Step::parse(rule));
        let edit = Self {
            name: name.to_owned(),
            steps: steps.collect::<Result<_, _>>()?,
        };
        if edit.digests().count() > HASHES_MAX {
            return Err(format!("One change has at most {HASHES_MAX} passwords"));
        }
        Ok(edit)
    }

    pub(crate) fn name(&self) -> &str {
        &self.name
    }

    /// Adds a password of 256 random bits.
    pub(super) fn add_generated(&mut self, password: &str) {
        let digest = PasswordDigest::of(password.as_bytes());
        self.steps.push(Step::AddGenerated(digest));
    }

    /// The passwords whose slow hash `apply` needs.
    pub(super) fn digests(&self) -> impl Iterator<Item = PasswordDigest> {
        self.steps.iter().filter_map(|step| match step {
            Step::AddPassword(digest) | Step::RemovePassword(digest) => Some(*digest),
            _ => None,
        })
    }

    /// The change for an audit record.
    pub(super) fn describe(&self) -> String {
        let mut text = format!("set user {}", self.name);
        for step in &self.steps {
            write!(text, " {}", step.describe()).expect("a string takes all writes");
        }
        text
    }

    /// Changes `user`. `hashes` are those of [`digests`](Self::digests) with its salt, in order.
    pub(super) fn apply(&self, user: &mut User, hashes: &[[u8; 32]]) -> Result<(), String> {
        let mut hashes = hashes.iter();
        let mut next_hash = || *hashes.next().expect("each digest has a hash");
        self.steps.iter().try_for_each(|step| {
            let applied = step.apply(user, &mut next_hash);
            applied.map_err(|problem| modifier_error(&step.describe(), &problem))
        })
    }
}

impl Step {
    fn parse(rule: &[u8]) -> Result<Self, String> {
        let lower = String::from_utf8_lossy(rule).to_ascii_lowercase();
        let digest = |sign: &str| {
            parse_digest(&lower[1..]).ok_or_else(|| {
                let problem = "The password hash must be exactly 64 characters and contain only \
                               lowercase hexadecimal characters";
                modifier_error(&format!("{sign}..."), problem)
            })
        };
        Ok(match (lower.as_str(), rule) {
            ("on" | "off", _) => Self::Turn(lower == "on"),
            ("nopass", _) => Self::NoPassword,
            ("resetpass", _) => Self::ResetPasswords,
            ("resetcerts", _) => Self::ResetCertificates,
            ("reset", _) => Self::Reset,
            (_, [b'>', password @ ..]) => Self::AddPassword(PasswordDigest::of(password)),
            (_, [b'<', password @ ..]) => Self::RemovePassword(PasswordDigest::of(password)),
            (_, [b'#', ..]) => Self::AddPassword(digest("#")?),
            (_, [b'!', ..]) => match lower[1..].parse() {
                Ok(number) if lower.len() <= 11 => Self::RemovePasswordNumber(number),
                _ => Self::RemovePassword(digest("!")?),
            },
            _ if lower.starts_with("cert=") => Self::AddCertificate(parse_certificate(&rule[5..])?),
            _ if lower.starts_with("nocert=") => {
                Self::RemoveCertificate(parse_certificate(&rule[7..])?)
            }
            _ => {
                let valid = Rights::none("").apply(rule);
                valid.map_err(|error| invalid_right(rule, error))?;
                Self::Right(Bytes::copy_from_slice(rule))
            }
        })
    }

    fn describe(&self) -> String {
        match self {
            Self::Turn(true) => "on".into(),
            Self::Turn(false) => "off".into(),
            Self::AddPassword(_) | Self::AddGenerated(_) => ">...".into(),
            Self::RemovePassword(_) => "<...".into(),
            Self::RemovePasswordNumber(number) => format!("!{number}"),
            Self::NoPassword => "nopass".into(),
            Self::ResetPasswords => "resetpass".into(),
            Self::AddCertificate(name) => format!("cert={name}"),
            Self::RemoveCertificate(name) => format!("nocert={name}"),
            Self::ResetCertificates => "resetcerts".into(),
            Self::Reset => "reset".into(),
            Self::Right(rule) => shown(rule).to_string(),
        }
    }

    fn apply(
        &self,
        user: &mut User,
        next_hash: &mut dyn FnMut() -> [u8; 32],
    ) -> Result<(), String> {
        match self {
            Self::Turn(is_on) => user.is_on = *is_on,
            Self::AddPassword(digest) => {
                let hash = next_hash();
                if find_password(user, digest, &hash).is_none() {
                    add_password(user, PasswordKind::Chosen, hash)?;
                }
            }
            Self::AddGenerated(digest) => {
                add_password(user, PasswordKind::Generated, digest.quick_hash(&user.salt))?;
            }
            Self::RemovePassword(digest) => {
                remove_password(user, find_password(user, digest, &next_hash()))?;
            }
            Self::RemovePasswordNumber(number) => remove_password(user, Some(*number))?,
            Self::NoPassword | Self::ResetPasswords => {
                user.passwords.clear();
                user.needs_no_password = matches!(self, Self::NoPassword);
            }
            Self::AddCertificate(name) if user.certificates.contains(name) => {}
            Self::AddCertificate(_) if user.certificates.len() >= CERTIFICATES_MAX => {
                return Err(format!(
                    "A user has at most {CERTIFICATES_MAX} certificates"
                ));
            }
            Self::AddCertificate(name) => user.certificates.push(name.clone()),
            Self::RemoveCertificate(name) if !user.certificates.contains(name) => {
                return Err("The user has no such certificate".into());
            }
            Self::RemoveCertificate(name) => user.certificates.retain(|own| own != name),
            Self::ResetCertificates => user.certificates.clear(),
            Self::Reset => {
                *user = User {
                    salt: user.salt,
                    password_last: user.password_last,
                    ..new_user(user.name())
                };
            }
            Self::Right(rule) => {
                let applied = Arc::make_mut(&mut user.rights).apply(rule);
                applied.map_err(|error| error.to_string())?;
            }
        }
        Ok(())
    }
}

/// Makes one rule of the words from `(` to `)`, as Redis does.
fn join_selectors<'a>(
    mut words: impl Iterator<Item = &'a [u8]>,
) -> Result<Vec<Cow<'a, [u8]>>, String> {
    let mut rules = Vec::new();
    while let Some(first) = words.next() {
        let mut rule = Cow::Borrowed(first);
        while rule.starts_with(b"(") && !rule.ends_with(b")") {
            let Some(word) = words.next() else {
                let start = first[1..].split(u8::is_ascii_whitespace).next();
                let start = without_secret(start.unwrap_or_default());
                return Err(format!(
                    "Unmatched parenthesis in acl selector starting at '({start}'."
                ));
            };
            rule.to_mut().extend(b" ".iter().chain(word));
        }
        rules.push(rule);
    }
    Ok(rules)
}

fn invalid_right(rule: &[u8], error: RuleError) -> String {
    let name = match rule {
        [b'(', text @ .., b')'] => {
            let words = text.split(u8::is_ascii_whitespace);
            let words: Vec<_> = words.map(without_secret).collect();
            shown(format!("({})", words.join(" ")).as_bytes()).into_owned()
        }
        _ => without_secret(rule).into_owned(),
    };
    modifier_error(&name, &error.to_string())
}

/// A word without the sign of a right may be a password, also one that lacks its `>`.
fn without_secret(word: &[u8]) -> Cow<'_, str> {
    let has_sign = word.first().is_none_or(|sign| b"+-~%&".contains(sign))
        || word.to_ascii_lowercase().starts_with(b"db=");
    if has_sign { shown(word) } else { "...".into() }
}

/// A user before its first rule, and after `reset`. As in Redis 7, it has no channels.
pub(super) fn new_user(name: &str) -> User {
    let mut user = User::new(name);
    let applied = Arc::make_mut(&mut user.rights).apply(b"resetchannels");
    applied.expect("this rule is valid");
    user
}

/// Gives each password that `after` has removed and added again its number in `before`. Tools that
/// send `reset >password ...` on every run then close no connection.
pub(super) fn keep_password_numbers(before: &User, after: &mut User) {
    for password in &mut after.passwords {
        let number = number_of(before, password.kind, &password.hash);
        password.number = number.unwrap_or(password.number);
    }
}

fn find_password(user: &User, digest: &PasswordDigest, slow_hash: &[u8; 32]) -> Option<u32> {
    number_of(user, PasswordKind::Chosen, slow_hash).or_else(|| {
        number_of(
            user,
            PasswordKind::Generated,
            &digest.quick_hash(&user.salt),
        )
    })
}

fn add_password(user: &mut User, kind: PasswordKind, hash: [u8; 32]) -> Result<(), String> {
    let number = user.password_last.checked_add(1);
    let number = number
        .filter(|_| user.passwords.len() < PASSWORDS_MAX)
        .ok_or(format!("A user has at most {PASSWORDS_MAX} passwords"))?;
    user.passwords.push(Password { number, kind, hash });
    (user.password_last, user.needs_no_password) = (number, false);
    Ok(())
}

fn remove_password(user: &mut User, number: Option<u32>) -> Result<(), String> {
    let mut passwords = user.passwords.iter();
    let position = passwords.position(|password| Some(password.number) == number);
    let problem = "The password you are trying to remove from the user does not exist";
    user.passwords.remove(position.ok_or(problem)?);
    Ok(())
}

fn parse_digest(digits: &str) -> Option<PasswordDigest> {
    let mut digest = [0; 32];
    hex::decode_to_slice(digits, &mut digest).ok()?;
    Some(PasswordDigest(digest))
}

fn parse_certificate(name: &[u8]) -> Result<String, String> {
    let is_valid = |name: &&str| {
        let is_whole = is_whole_name(name)
            && name.len() <= CERTIFICATE_BYTES_MAX
            && name
                .bytes()
                .all(|byte| byte.is_ascii_graphic() && byte != b'*')
            && !name.to_ascii_lowercase().ends_with("kelp.internal");
        is_whole || client_name(kelp_state::ClusterId::new([0; 16]), name).is_ok()
    };
    let valid = std::str::from_utf8(name).ok().filter(is_valid);
    valid.map(str::to_owned).ok_or_else(|| {
        let problem = "A certificate is named as in `kelp certs issue --client`, or by a whole DNS \
                       name, URI or email address in it";
        modifier_error(&format!("cert={}", shown(name)), problem)
    })
}

fn modifier_error(rule: &str, problem: &str) -> String {
    format!("Error in ACL SETUSER modifier '{rule}': {problem}")
}
