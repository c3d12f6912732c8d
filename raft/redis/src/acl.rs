//! Rights in the ACL language of Redis. They apply to all ports.
//!
//! [`Rights`] is the parsed form of a user's rules, as one or more [`Selector`]s. It checks Redis
//! commands by their row in the table, and requests of the other protocols by their [`Action`].
//! It knows no passwords or users.
//!
//! Apply checks rights too, so the categories and the key access of data commands are part of the
//! log format. `testdata/rights.txt` records them.

mod absent;
mod action;
mod command_rules;
mod key_glob;
mod key_rule;
mod key_rules;
mod key_use;
mod missing;
mod rights;
mod scope;
mod selector;
mod targets;
#[cfg(test)]
mod tests;

pub use action::Action;
pub use command_rules::COMMAND_RULES_MAX;
pub use key_rule::{KeyAccess, KeyPattern, KeyRule};
pub(crate) use key_rules::GLOB_RULES_MAX;
pub use key_rules::{KEY_RULES_MAX, ReadFilter, ReadableKeys};
pub(crate) use key_use::KeyUse;
pub use missing::{Denial, MissingRight, Refusal, ScriptRefusal};
pub use rights::{Rights, RuleError, SELECTORS_MAX};
pub use scope::{CHANNEL_RULES_MAX, channel_rule};
pub(crate) use scope::{CHECK_STEPS_MAX, ScopedCall};
pub use selector::{Selector, StoredSelector};
pub use targets::{CATEGORIES, in_category, is_free};

use crate::route::NodeCommand::{Acl, Connection};
use crate::route::{AclCommand, ConnectionCommand};
use crate::table::commands;

// No row is a data command: one would reach the log, where version 7 does not know it.
commands! {
    Server:
    "acl" -2 [] NoKey, Container, "6.0.0"
        "Manages users and their rights.";
    "acl|cat" -2 [NoScript Loading; OneOptionalArgument] NoKey, Node(Acl(AclCommand::Categories)), "6.0.0"
        "Lists the categories, or the commands of one.";
    "acl|deluser" -3 [Admin NoScript] NoKey, Node(Acl(AclCommand::DeleteUser)), "6.0.0"
        "Removes users and closes their connections.";
    "acl|dryrun" -4 [Admin NoScript] NoKey, Node(Acl(AclCommand::DryRun)), "7.0.0"
        "Checks whether a user may run a command.";
    "acl|genpass" -2 [NoScript Loading; OneOptionalArgument] NoKey, Node(Acl(AclCommand::GeneratePassword)), "6.0.0"
        "Returns a random password.";
    "acl|getuser" 3 [Admin NoScript] NoKey, Node(Acl(AclCommand::GetUser)), "6.0.0"
        "Describes a user.";
    "acl|help" 2 [Loading; DescribesTable] NoKey, Node(Acl(AclCommand::Help)), "6.0.0"
        "Lists the subcommands.";
    "acl|list" 2 [Admin NoScript] NoKey, Node(Acl(AclCommand::List)), "6.0.0"
        "Returns the rules of all users.";
    "acl|load" 2 [Admin NoScript Loading] NoKey, Node(Acl(AclCommand::File)), "6.0.0"
        "Is refused, because users are not kept in a file.";
    "acl|log" -2 [Admin NoScript Loading; OneOptionalArgument] NoKey, Node(Acl(AclCommand::Log)), "6.0.0"
        "Returns this node's refused logins and commands.";
    "acl|save" 2 [Admin NoScript Loading] NoKey, Node(Acl(AclCommand::File)), "6.0.0"
        "Is refused, because each change is already durable.";
    "acl|setuser" -3 [Admin NoScript] NoKey, Node(Acl(AclCommand::SetUser)), "6.0.0"
        "Creates or changes a user.";
    "acl|users" 2 [Admin NoScript] NoKey, Node(Acl(AclCommand::Users)), "6.0.0"
        "Lists the names of the users.";
    "acl|whoami" 2 [NoScript Loading; Free] NoKey, Node(Connection(ConnectionCommand::WhoAmI)), "6.0.0"
        "Returns the user of the connection.";
}
