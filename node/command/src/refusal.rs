//! Advice for a refused login or a missing right. The protocol has one status for both, so the
//! node's message decides.

/// What a node says about a user that lacks a right.
const DENIALS: [&str; 2] = ["has no permissions to", "No permissions to"];

/// The start of a quoted command name, and the roles that have the command.
const ROLES: [(&str, &str); 9] = [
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
    ("'acl|", "it needs the role admin"),
];

/// Whether the message is about a missing right.
pub(crate) fn is_denial(message: &str) -> bool {
    DENIALS.iter().any(|denial| message.contains(denial))
}

/// Whether the message refuses a login, or a connection without one.
pub(crate) fn is_login_refusal(message: &str) -> bool {
    message.contains("login refused")
}

/// Whether a node has read a request about users or certificates as a change of members.
pub(crate) fn is_of_older_node(message: &str) -> bool {
    message.starts_with("not a change of members") || message.starts_with("a change of over")
}

/// The advice if the message is about a login or a right.
pub(crate) fn hint(message: &str) -> Option<&'static str> {
    if is_login_refusal(message) {
        return Some("see --user, --password-file, --certs and `kelp login`");
    }
    let role = ROLES.iter().find(|(name, _)| message.contains(name));
    let hint = role.map_or("`kelp user whoami` shows your rights", |(_, hint)| hint);
    is_denial(message).then_some(hint)
}

#[cfg(test)]
mod tests {
    use kelp_redis::acl::{Action, Denial};

    use super::*;
    use crate::access::Refusal;

    #[test]
    fn the_messages_of_a_node_are_recognized() {
        let advice = |denial: Denial| hint(&Refusal::Denied(denial.into()).text("ann")).unwrap();
        for action in Action::ALL.iter().skip(Action::Status as usize) {
            assert!(advice(Denial::Command(action.name())).contains("role"));
        }
        assert!(advice(Denial::Range).contains("whoami"));
        assert!(advice(Denial::Key("k".into())).contains("whoami"));
        assert!(hint(&Refusal::WrongLogin.text("")).is_some());
        assert_eq!(hint("node 3 is the last voter"), None);
    }
}
