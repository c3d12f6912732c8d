//! The syntax of the table's rows.
//!
//! ```text
//! name  arity  [flags; properties]  keys: access,  route => handler,  since  summary  { extras };
//!
//! "hset" -4 [Write DenyOom Fast] OneKey: Write, Log => hset, "2.0.0" "Sets fields.";
//! "move" 3 [Write; DatabaseAfterKey] OneKey: ReadWrite, Log => move_key, "1.0.0" "Moves a key.";
//! "ttl" 2 [ReadOnly Fast] OneKey: Read, View => ttl(TimeForm::Seconds), "1.0.0" "Returns the TTL.";
//! "role" 1 [Loading] NoKey, Node(Server(ServerCommand::Role)), "2.8.12" "Reports the role.";
//! ```
//!
//! A handler is a function, or a closure in parentheses. It receives the context and the arguments,
//! and then the parameters that its row gives it. The optional extras are fields of `Extras`.
//! A new data command has the extra `rule`, which hides it from older feature versions.
//!
//! The words are variants of `Flag`, `Property`, `Keys`, `KeyAccess` and `Route`. The access is what
//! a user needs:
//!
//! | Access | Meaning |
//! |---|---|
//! | `Read`, `Write`, `ReadWrite` | This, to each key. `Write` suffices if no value is returned or compared |
//! | Two of these | The first to the first key, the second to the others |
//! | `All` and one of these | This, to every key in the store |
//! | `Channel` | None, because its keys are channels |
//!
//! A row with keys and no access does not compile. Neither does a data command without a handler.
//! The arguments of each command are in `syntax.txt`, for the manual.

/// Defines `COMMANDS` from a `Group` and its rows.
macro_rules! commands {
    ($group:ident: $(
        $name:literal $arity:literal [$($flag:ident)* $(; $($property:ident)+)?]
        $keys:ident $(($($key:expr),*))? $(: $($access:ident)+)?,
        $route:ident $(($detail:expr))?
        $(=> $($handler:ident)::* $(($($parameter:expr),+))?)?,
        $since:literal $summary:literal $({ $($extra:ident: $value:expr),+ })?;
    )*) => {
        pub(crate) const COMMANDS: &[$crate::command::Command] = &[$($crate::command::Command {
            spec: $crate::table::Spec {
                index: 0,
                name: $name,
                arity: $arity,
                flags: &[$($crate::table::Flag::$flag),*],
                keys: $crate::table::Keys::$keys $(($($key),*))?,
                group: $crate::command::Group::$group.name(),
                since: $since,
                summary: $summary,
                handler: $crate::table::rows::handler!($route $(=> $($handler)::* $(($($parameter),+))?)?),
            },
            group: $crate::command::Group::$group,
            route: $crate::route::Route::$route $(($detail))?,
            key_use: $crate::table::rows::key_use!($keys $(: $($access)+)?),
            flag_bits: 0 $(| $crate::table::Flag::$flag.bit())*,
            is_subcommand: false,
            properties: 0 $($(| $crate::command::Property::$property.bit())+)?,
            extras: $crate::table::rows::extras!($($($extra: $value),+)?),
        }),*];
    };
}

macro_rules! handler {
    (Node) => {
        $crate::table::Handler::Node
    };
    (Container) => {
        $crate::table::Handler::Container
    };
    ($route:ident => ($closure:expr)) => {
        $crate::table::Handler::Data($closure)
    };
    ($route:ident => $($handler:ident)::+) => {
        $crate::table::Handler::Data($($handler)::+)
    };
    ($route:ident => $($handler:ident)::+ ($($parameter:expr),+)) => {
        $crate::table::Handler::Data(|context, arguments| {
            $($handler)::+(context, arguments, $($parameter),+)
        })
    };
}

macro_rules! key_use {
    (NoKey) => {
        $crate::acl::KeyUse::Nothing
    };
    ($keys:ident: Channel) => {
        $crate::acl::KeyUse::Nothing
    };
    (NoKey: All $access:ident) => {
        $crate::acl::KeyUse::All($crate::acl::KeyAccess::$access)
    };
    ($keys:ident: $access:ident) => {
        $crate::table::rows::key_use!($keys: $access $access)
    };
    ($keys:ident: $first:ident $others:ident) => {
        $crate::acl::KeyUse::Named(
            $crate::acl::KeyAccess::$first,
            $crate::acl::KeyAccess::$others,
        )
    };
}

macro_rules! extras {
    () => {
        $crate::command::Extras::NONE
    };
    ($($extra:ident: $value:expr),+) => {
        $crate::command::Extras { $($extra: Some($value),)+ ..$crate::command::Extras::NONE }
    };
}

pub(crate) use {commands, extras, handler, key_use};
