//! Advice for a refused login or a missing right. The protocol has one status for both, so the
//! node's message decides.

use std::sync::OnceLock;

use crate::Failure;

/// Where the password that this process sends came from. A process has one login, also as a shell,
/// and its refusal arrives in many places that have only the node's message.
static PASSWORD_ORIGIN: OnceLock<String> = OnceLock::new();

/// Why this process does not use a saved login or its CA, and what to do.
static UNUSED_LOGIN: OnceLock<String> = OnceLock::new();

/// Parts of the messages that a missing login or CA causes.
const MISSING_LOGIN: [&str; 3] = ["`kelp login`", "needs a password", "--ca"];

/// What a node says about a user that lacks a right.
const DENIALS: [&str; 2] = ["has no permissions to", "No permissions to"];

/// The start of a quoted command name, and the roles that have the command.
const ROLES: [(&str, &str); 10] = [
    ("'kelp.status'", "it needs the role metrics or operate"),
    ("'kelp.metrics'", "it needs the role metrics"),
    ("'kelp.slowlog'", "it needs the role metrics"),
    ("'kelp.members'", "it needs the role operate"),
    (
        "'kelp.backup'",
        "it needs the role backup, or the roles operate and read",
    ),
    ("'kelp.auth'", "it needs the role admin"),
    ("'kelp.certs'", "it needs the role admin"),
    ("'kelp.audit'", "it needs the role admin"),
    ("'client|list'", "it needs the role write or admin"),
    ("'acl|", "it needs the role admin"),
];

/// Whether the message is about a missing right.
pub fn is_denial(message: &str) -> bool {
    DENIALS.iter().any(|denial| message.contains(denial))
}

/// Whether the message refuses a login, or a connection without one.
pub(crate) fn is_login_refusal(message: &str) -> bool {
    message.contains("login refused")
}

/// Whether a node of the last release has refused a request that it does not know.
pub fn is_of_older_node(message: &str) -> bool {
    message.starts_with("the access request is malformed")
}

/// The advice if the message is about a login or a right.
pub fn hint(message: &str) -> Option<&'static str> {
    if is_login_refusal(message) {
        return Some("see --user, --password-file, --certs and `kelp login`");
    }
    let role = ROLES.iter().find(|(name, _)| message.contains(name));
    let hint = role.map_or("`kelp user whoami` shows your rights", |(_, hint)| hint);
    is_denial(message).then_some(hint)
}

/// Records where the password of this process came from, for [`wrong_password`].
pub fn note_password_origin(origin: String) {
    PASSWORD_ORIGIN.get_or_init(|| origin);
}

/// Records why a saved login does not apply to this process, for [`with_unused_login`].
pub fn note_unused_login(reason: String) {
    UNUSED_LOGIN.get_or_init(|| reason);
}

/// Adds why a saved login does not apply, if the failure may follow from that.
pub fn with_unused_login(failure: Failure) -> Failure {
    let may_follow = MISSING_LOGIN
        .iter()
        .any(|part| failure.message.contains(part));
    match UNUSED_LOGIN.get() {
        Some(reason) if may_follow => failure.hint(reason),
        _ => failure,
    }
}

/// The failure for a node's message, if that refuses the password which this process has sent. A node
/// does not say whether the user exists. The text omits the name, which may be a mistyped password.
pub fn wrong_password(message: &str) -> Option<Failure> {
    let origin = PASSWORD_ORIGIN
        .get()
        .filter(|_| is_login_refusal(message))?;
    let text = format!(
        "login refused: wrong password, or the user is unknown or off; the password came from \
         {origin}"
    );
    Some(Failure::refused(text))
}
