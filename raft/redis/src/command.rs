//! A complete row of the command table: its public [`Spec`], and all that decides how it runs.
//!
//! The ports and the check of rights read these fields. They do not compare names.

use std::ops::{ControlFlow, Deref};

use bytes::Bytes;

use crate::acl::KeyUse;
use crate::keys::staging::ResultSource;
use crate::keys::transfer::Verb;
use crate::own::KeyRange;
use crate::route::{DirectCommand, NodeCommand, Opcode, Pop, Route, TransactionCommand};
use crate::rules::Rule;
use crate::shard::has_only_one_key;
use crate::table::{Flag, Spec};
use crate::{Context, Reply, Result, arguments};

/// One row of the table. `table::rows` explains how rows are written.
///
/// Invariant: `route` is `Node` or `Container` exactly if the handler of `spec` is.
#[derive(Clone, Copy, Debug)]
pub struct Command {
    pub spec: Spec,
    pub group: Group,
    pub route: Route,
    /// The access that a user needs to its keys, without options.
    pub(crate) key_use: KeyUse,
    /// The sum of the bits of its flags.
    pub(crate) flag_bits: u16,
    /// Set by [`Command::all`].
    pub(crate) is_subcommand: bool,
    /// The sum of the bits of its properties.
    pub(crate) properties: u32,
    pub(crate) extras: Extras,
}

/// What only a few rows have.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Extras {
    /// Without this rule, apply and scripts do not know the command.
    pub(crate) rule: Option<Rule>,
    /// Without this rule, scripts do not see the command.
    pub(crate) script_rule: Option<Rule>,
    /// The rule of an option, and whether a call has that option. A node refuses such a call until
    /// the cluster has the rule. The handler tests the rule itself.
    pub(crate) option_rule: Option<(Rule, HasOption)>,
    /// The keys that a call reads, all of which need read access.
    pub(crate) covered_range: Option<CoveredRange>,
    /// What scripts run in the place of a node's command. It is part of the log format.
    pub(crate) in_script: Option<WithState<Result<Reply>>>,
    /// Whether a call of a scripting command promises that it changes no key.
    pub(crate) declares_no_writes: Option<WithState<bool>>,
    /// The client's command whose right an internal one needs.
    pub(crate) right_of: Option<&'static str>,
    /// Categories that forbid it as in Redis, but do not grant it: a stored user must not gain rights.
    pub(crate) forbidden_with: Option<&'static [&'static str]>,
    /// How `kelp.stage` takes its value to another key.
    pub(crate) staged_transfer: Option<Verb>,
    /// Where `kelp.stage` gets the parts of its result.
    pub(crate) staged_result: Option<ResultSource>,
    /// Set if `kelp.stage` takes its payload in parts.
    pub(crate) staged_payload: Option<()>,
    /// How `kelp.stage` executes one step of a removal.
    pub(crate) staged_removal: Option<RemovalStep>,
}

/// What a command of the route `Staged` makes its key from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Staging {
    /// Its first key.
    Transfer,
    /// The keys after its first.
    Result,
    /// The result of DUMP.
    Payload,
}

/// Takes a command and the count that earlier steps have removed.
pub(crate) type RemovalStep =
    fn(&mut Context<'_>, &[Bytes], u64) -> Result<ControlFlow<Reply, u64>>;

type HasOption = fn(&[Bytes]) -> bool;

type CoveredRange = fn(&[Bytes]) -> Option<KeyRange>;

/// A function of the state and of a command's name and arguments.
type WithState<T> = fn(&Context<'_>, &[Bytes]) -> T;

impl Extras {
    pub(crate) const NONE: Self = Self {
        rule: None,
        script_rule: None,
        option_rule: None,
        covered_range: None,
        in_script: None,
        declares_no_writes: None,
        right_of: None,
        forbidden_with: None,
        staged_transfer: None,
        staged_removal: None,
        staged_payload: None,
        staged_result: None,
    };
}

/// The group of a command in the manual and in COMMAND DOCS. It is also an ACL category.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Group {
    Bitmap,
    Cluster,
    Connection,
    Generic,
    Geo,
    Hash,
    HyperLogLog,
    List,
    PubSub,
    Scripting,
    Server,
    Set,
    SortedSet,
    Stream,
    String,
    Transactions,
}

/// Like [`Flag`], for what Redis clients do not see.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Property {
    /// A transaction refuses it, because it would not see the transaction's state.
    OutsideTransactions,
    /// Its reply shows the table itself, which may differ between the versions of replicas.
    DescribesTable,
    /// It takes at most one argument more than its arity demands.
    OneOptionalArgument,

    /// Client libraries need it to connect, so a user needs no rule for it.
    Free,
    /// Its arguments from 2 on are another command, whose rights it needs.
    WrapsCommand,
    /// It also needs read access if it has the option GET, or a condition on the value.
    ReadsIfComparing,
    /// It also needs read access if it has the option INCR.
    ReadsIfIncrementing,
    /// Its options BY and GET can read keys that are not among its arguments.
    ReadsByPattern,
    /// It affects or observes other clients and does not go through the log. So its check of rights
    /// needs the newest users, which only a leader can confirm.
    AffectsOthers,
    /// Each call leaves an audit record.
    Audited,

    /// It deletes the keys that it names.
    DeletesKeys,
    /// It deletes all keys of the current database.
    ClearsDatabase,
    /// It deletes all keys of all databases.
    ClearsAllDatabases,
    /// It exchanges the two databases that it names.
    SwapsDatabases,
    /// The argument after its key names another database.
    DatabaseAfterKey,
    /// Its option DB names another database.
    DatabaseOption,
    /// Under the slot rule it may name any keys, and is atomic only for those of one slot.
    AtomicPerSlot,

    /// A write that keeps what it reads, for its reply or to write it again.
    CollectsReads,
    /// A read that can pass many large values without keeping them.
    PassesValues,
    /// It only reads here, but writes in Redis. So CLIENT PAUSE WRITE delays it.
    WritesInRedis,
    /// It is a use of its keys for eviction, even after CLIENT NO-TOUCH.
    AlwaysTouches,
    /// It only inspects its keys, which is no use for eviction.
    NeverTouches,
    /// The choice of CLIENT CACHING still holds for the command after it.
    KeepsCaching,
}

impl Command {
    /// Like [`Spec::has`], without a search.
    #[inline]
    pub fn has(&self, flag: Flag) -> bool {
        self.flag_bits & flag.bit() != 0
    }

    #[inline]
    pub fn is(&self, property: Property) -> bool {
        self.properties & property.bit() != 0
    }

    #[inline]
    pub fn is_get(&self) -> bool {
        matches!(self.route, Route::Opcode(Opcode::Get))
    }

    #[inline]
    pub fn is_exec(&self) -> bool {
        matches!(
            self.route,
            Route::Node(NodeCommand::Transaction(TransactionCommand::Exec))
        )
    }

    /// Whether some call of it changes keys, or publishes.
    #[inline]
    pub fn may_write(&self) -> bool {
        self.has(Flag::Write) || (self.has(Flag::MayWrite) && !self.has(Flag::ReadOnly))
    }

    /// Whether `maxmemory` holds it back.
    pub fn adds_data(&self) -> bool {
        let is_refused_when_full = self.has(Flag::DenyOom) && self.pop().is_none();
        self.may_write() && (self.route == Route::ViewThenLog || is_refused_when_full)
    }

    /// Whether it adds data, and its own size does not bound how much.
    pub fn stores_any_amount(&self) -> bool {
        self.adds_data()
            && match self.group {
                // They have an offset.
                Group::Bitmap => true,
                Group::String => self.name == "setrange",
                Group::Stream => false,
                Group::Geo | Group::Hash | Group::List | Group::Set | Group::SortedSet => {
                    !has_only_one_key(self)
                }
                _ => self.route == Route::Staged || !has_only_one_key(self),
            }
    }

    /// Whether it is EVAL, EVALSHA or FCALL, in either form.
    pub fn runs_script(&self) -> bool {
        self.group == Group::Scripting && matches!(self.keys, crate::table::Keys::Counted(_))
    }

    /// Whether it deletes or replaces all keys of a database.
    #[inline]
    pub fn replaces_database(&self) -> bool {
        self.is(Property::ClearsDatabase)
            || self.is(Property::ClearsAllDatabases)
            || self.is(Property::SwapsDatabases)
    }

    /// Whether `kelp.stage` executes it in steps that are each visible.
    pub fn removes_in_steps(&self) -> bool {
        self.extras.staged_removal.is_some()
    }

    /// Exactly the route `Staged` has one.
    pub fn staging(&self) -> Option<Staging> {
        let extras = &self.extras;
        (extras.staged_transfer.map(|_| Staging::Transfer))
            .or(extras.staged_result.map(|_| Staging::Result))
            .or(extras.staged_payload.map(|()| Staging::Payload))
    }

    /// What it removes, if it is a pop.
    pub fn pop(&self) -> Option<Pop> {
        match self.route {
            Route::Pop(pop) | Route::Blocking(pop) => Some(pop),
            _ => None,
        }
    }

    /// The command that it wraps, with its arguments, unless that is invalid or wraps another.
    pub fn wrapped<'a>(&self, arguments: &'a [Bytes]) -> Option<(&'static Self, &'a [Bytes])> {
        let arguments = arguments
            .get(2..)
            .filter(|_| self.is(Property::WrapsCommand))?;
        let command = Self::resolve(arguments).ok()?;
        (!command.is(Property::WrapsCommand)).then_some((command, arguments))
    }

    /// Like `wrapped`, or else the call itself.
    pub fn innermost<'a>(&'static self, arguments: &'a [Bytes]) -> (&'static Self, &'a [Bytes]) {
        self.wrapped(arguments).unwrap_or((self, arguments))
    }

    /// The database that it chooses, if it is a valid SELECT. The arity was checked.
    pub fn selected_database(&self, arguments: &[Bytes]) -> Option<u8> {
        let is_select = self.route == Route::Direct(DirectCommand::Select);
        is_select.then(|| arguments::database(&arguments[1]).ok())?
    }
}

impl Deref for Command {
    type Target = Spec;

    #[inline]
    fn deref(&self) -> &Spec {
        &self.spec
    }
}

impl Group {
    /// Its name in Redis.
    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::Bitmap => "bitmap",
            Self::Cluster => "cluster",
            Self::Connection => "connection",
            Self::Generic => "generic",
            Self::Geo => "geo",
            Self::Hash => "hash",
            Self::HyperLogLog => "hyperloglog",
            Self::List => "list",
            Self::PubSub => "pubsub",
            Self::Scripting => "scripting",
            Self::Server => "server",
            Self::Set => "set",
            Self::SortedSet => "sorted-set",
            Self::Stream => "stream",
            Self::String => "string",
            Self::Transactions => "transactions",
        }
    }
}

impl Flag {
    #[inline]
    pub(crate) const fn bit(self) -> u16 {
        1 << self as u16
    }
}

impl Property {
    /// A row with a property beyond the 32nd does not compile, because the shift overflows.
    #[inline]
    pub(crate) const fn bit(self) -> u32 {
        1 << self as u32
    }
}
