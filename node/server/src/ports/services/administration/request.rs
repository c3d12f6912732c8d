//! The JSON of requests about users, and of their replies. Format: `docs/formats/access.md`.

use kelp_seams::mutant;
use kelp_state::DatabaseId;
use kelp_state::access::{AccessTable, User};
use serde::{Deserialize, Serialize};

/// A request. It has no `Debug`, because rules hold passwords.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
#[non_exhaustive]
pub enum AccessRequest {
    /// Returns the client's own [`UserInfo`].
    WhoAmI,
    /// Returns an [`AuthInfo`].
    AuthStatus,
    /// Returns a page of [`UserInfo`] in the order of the names; an empty one at the end.
    ListUsers {
        /// The lowest name.
        #[serde(default)]
        from: String,
    },
    /// Creates or changes a user, and returns [`Changed`].
    SetUser {
        /// Its name.
        name: String,
        /// The rules, as for ACL SETUSER.
        rules: Vec<String>,
        /// Whether the user must exist, or must not; absent: either.
        #[serde(default)]
        exists: Option<bool>,
        /// Adds a random password after the rules, and returns it.
        #[serde(default)]
        generate_password: bool,
    },
    /// Removes a user, and returns [`Changed`].
    DeleteUser {
        /// Its name.
        name: String,
    },
    /// Turns authentication on or off, and returns [`Changed`].
    SetAuth {
        /// False opens the cluster.
        on: bool,
    },
    /// Returns a page of audit records, oldest first; an empty one at the end.
    Audit {
        /// The lowest number.
        #[serde(default)]
        first: u64,
        /// Skips all but this many of the newest records.
        #[serde(default)]
        last_count: Option<u64>,
    },
    /// Manages CAs and revocations, and returns a [`CertsInfo`](super::CertsInfo).
    Certs(super::CertsRequest),
    /// Raises the feature version although it is held, and returns that version as a number.
    FinishUpgrade,
    /// Makes all later revisions of the node's shard higher, and returns whether they were not.
    RaiseRevisions {
        /// The highest revision of an imported file.
        above: u64,
    },
    /// Returns the [`NodeStanding`] of a node id.
    Standing {
        /// The node id.
        id: u16,
    },
    /// Manages the slot rule, and returns a [`SlotRuleReport`](super::SlotRuleReport).
    Shard(super::ShardRequest),
    /// Lists or splits shards.
    Shards(super::SplitRequest),
    /// Returns the bytes of the node's position, without an audit record.
    Position,
    /// Returns how the position with these bytes is [`Related`] to the node's history.
    Relate {
        /// An encoded position.
        position: Vec<u8>,
    },
    /// Asks the nodes of any shard.
    ShardQuery(super::ShardQuery),
}

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct Envelope<T> {
    access: T,
}

impl AccessRequest {
    /// The value of the client request `members`.
    pub fn encode(&self) -> String {
        let envelope = Envelope { access: self };
        serde_json::to_string(&envelope).expect("texts and numbers always encode")
    }

    /// `None` if the value is something else. The error quotes nothing, since that may be a password.
    pub(crate) fn decode(json: &[u8]) -> Option<Result<Self, &'static str>> {
        serde_json::from_slice::<Envelope<serde::de::IgnoredAny>>(json).ok()?;
        let request = serde_json::from_slice::<Envelope<Self>>(json);
        let text = "the access request is malformed, or of a newer version";
        Some(request.map(|envelope| envelope.access).map_err(|_| text))
    }
}

/// A user without its secrets.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct UserInfo {
    /// Its name.
    pub name: String,
    /// Whether it can log in.
    pub on: bool,
    /// Whether any password is accepted.
    pub nopass: bool,
    /// The numbers of its passwords. The rule `!NUMBER` removes one.
    pub passwords: Vec<u32>,
    /// The names of its certificates.
    pub certificates: Vec<String>,
    /// Its rules about keys.
    pub keys: Vec<String>,
    /// Its rules about commands, separated by spaces.
    pub commands: String,
    /// Its rules about channels; absent if it has all.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub channels: Option<Vec<String>>,
    /// Its rule about databases; absent if it has all.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub databases: Option<String>,
    /// Its selectors, each in parentheses; absent if it has none.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub selectors: Vec<String>,
}

impl UserInfo {
    pub(crate) fn of(user: &User) -> Self {
        let (root, added) = (user.rights.root(), user.rights.added_selectors());
        let keys = root.key_rules().iter();
        Self {
            name: user.name().to_owned(),
            on: user.is_on,
            nopass: user.needs_no_password,
            passwords: user.passwords.iter().map(|own| own.number).collect(),
            certificates: user.certificates.clone(),
            keys: keys.map(ToString::to_string).collect(),
            commands: root.describe_commands(),
            channels: root.channel_rules(),
            databases: root.database_rule(),
            selectors: added.iter().map(|own| format!("({own})")).collect(),
        }
    }
}

/// Whether the cluster demands a login.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct AuthInfo {
    /// Which of `default` and `legacy` admit clients that no user names. Empty once it is on.
    pub open_users: Vec<String>,
}

impl AuthInfo {
    pub(crate) fn of(table: &AccessTable) -> Self {
        let open_users = table.open_users().map(|user| user.name().to_owned());
        Self {
            open_users: open_users.collect(),
        }
    }
}

/// What the cluster knows of a node id: all that the node needs to return without its data.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct NodeStanding {
    /// Whether it is a member.
    pub is_member: bool,
    /// The highest id that was ever given to a node.
    pub newest: u16,
    /// The id of the data directory that it has announced.
    pub directory: Option<[u8; 16]>,
    /// Its highest boot number in the log.
    pub boot: u64,
    /// The current term.
    pub term: u64,
    /// The leader of that term.
    pub leader: u16,
    /// The shard that has answered.
    pub shard: u32,
}

impl NodeStanding {
    /// Whether it is the answer of `shard`. The name of a pod can still lead to its former
    /// address, which a pod of another shard has now.
    pub fn is_of(&self, shard: u32) -> bool {
        self.shard == shard || mutant!("standing_of_any_shard")
    }

    /// Whether `shard` has known this very directory, and has removed its node.
    pub fn has_removed(&self, shard: u32, directory: DatabaseId) -> bool {
        self.is_of(shard) && !self.is_member && self.directory == Some(*directory.as_bytes())
    }
}

/// Whether a position is the past of a node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum Related {
    /// It is, or nothing speaks against it.
    Continued,
    /// It is beyond all that the node's shard has committed.
    Ahead,
    /// It is of another history, for this cause.
    Other(String),
}

/// The reply to a change.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Changed {
    /// The generated password. It is shown only here.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub password: Option<String>,
}
