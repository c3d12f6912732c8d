//! The command names of what the binary protocol, HTTP and the log can do.

/// Declares the actions. One without categories has the name and the rights of a Redis command.
macro_rules! actions {
    ($($(#[$doc:meta])* $action:ident = $name:literal [$($category:literal)*];)*) => {
        /// A right that a request needs which is not a Redis command.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum Action {
            $($(#[$doc])* $action,)*
        }

        impl Action {
            /// All actions, in the order of their numbers.
            pub const ALL: &[Self] = &[$(Self::$action),*];

            /// Its name in rules.
            pub const fn name(self) -> &'static str {
                match self {
                    $(Self::$action => $name,)*
                }
            }

            pub(super) const fn own_categories(self) -> &'static [&'static str] {
                match self {
                    $(Self::$action => &[$($category),*],)*
                }
            }
        }
    };
}

actions! {
    /// Reads or compares a key.
    Get = "get" [];
    /// Writes a key.
    Set = "set" [];
    /// Removes a key.
    Delete = "del" [];
    /// Adds to a number.
    Increment = "incrby" [];
    /// Sets or clears a deadline.
    Expire = "expire" [];
    /// Appends to a value.
    Append = "append" [];
    /// Removes a range of keys.
    DeleteRange = "kelp.delete-range" ["write" "keyspace" "slow"];
    /// Reads a range of keys with their values.
    Scan = "kelp.scan" ["read" "keyspace" "slow"];
    /// Follows the changes of keys.
    Watch = "kelp.watch" ["read" "keyspace" "slow"];
    /// Reads a node's view of the cluster.
    Status = "kelp.status" ["metrics" "operate"];
    /// Reads a node's metrics.
    Metrics = "kelp.metrics" ["metrics"];
    /// Reads a node's slow requests.
    SlowLog = "kelp.slowlog" ["metrics"];
    /// Changes the members or the leader.
    Members = "kelp.members" ["operate" "dangerous"];
    /// Takes a backup.
    Backup = "kelp.backup" ["operate" "dangerous"];
    /// Reads the users.
    ListUsers = "acl|list" [];
    /// Creates or changes a user.
    SetUser = "acl|setuser" [];
    /// Removes a user.
    DeleteUser = "acl|deluser" [];
    /// Turns authentication on or off.
    Auth = "kelp.auth" ["admin" "dangerous"];
    /// Trusts and distrusts CAs, and revokes certificates.
    Certs = "kelp.certs" ["admin" "dangerous"];
    /// Reads the audit records.
    Audit = "kelp.audit" ["admin" "dangerous"];
    /// Sees the connections of other users in CLIENT LIST.
    ListClients = "client|list" [];
}
