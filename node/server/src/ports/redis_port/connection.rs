//! What a client has chosen and queued on its connection, and who it is.

pub(super) mod greetings;
pub(super) mod login;
pub(super) mod recipient;

use std::sync::Arc;

use bytes::Bytes;
use kelp_redis::Request;
use kelp_redis::command::{Command, Property};
use kelp_redis::table::Flag;
use kelp_state::shard::Coverage;
use kelp_state::{EXACT_FEATURES, StateView};
use kelp_wire::RespVersion;
use tokio::sync::oneshot;

use super::RedisContext;
use super::answer::FULL;
use super::execute::Call;
use super::input_pass::InputPass;
use super::listener::{PortMode, ServerKind};
use super::node::NodeCall;
use super::node::clients::{Addresses, Client, Interrupt};
use super::node::cluster::division::slots_of_request;
use super::node::sentinel::check_rights;
use super::plan::Passed;
use super::plan::facts::{Facts, NodeFacts};
use super::pops::PutBacks;
use super::relay::preamble::Numbers;
use super::replies::Replies;
use super::run::node::rdb::SyncOptions;
use super::state::{SentScripts, StaleReads, Transaction};
use crate::observe::RequestKind;
use crate::ports::connections::SMALL_REQUEST_BYTES;
use crate::ports::connections::mailbox::Mailbox;
use crate::ports::connections::memory_use::MemoryUse;
use crate::ports::failure::{Failure, Result};
use crate::ports::relay::{Origin, Signals};

use login::Login;
use recipient::Recipient;

/// State that a connection may hold even beyond the soft limit of the node's budget.
pub(super) const STATE_BYTES_FREE: usize = 64 << 10;

/// Enough for the largest transaction, or for 100,000 subscriptions.
const STATE_BYTES_MAX: usize = 96 << 20;

/// The memory of one key of a blocked command.
const WAITING_KEY_BYTES: usize = 512;

pub(super) struct Connection {
    pub(super) context: Arc<RedisContext>,
    pub(super) client: Arc<Client>,
    /// The port that it came through.
    pub(super) kind: ServerKind,
    /// How many relays its input has passed.
    pub(super) hops: u8,
    /// These two are set by the last of those relays.
    pub(super) signals: Option<Signals>,
    pub(super) numbers: Option<Box<Numbers>>,
    pub(super) input: Input,
    pub(super) version: RespVersion,
    pub(super) database: u8,
    pub(super) login: Login,
    pub(super) recipient: Recipient,
    pub(super) transaction: Transaction,
    pub(super) scripts: SentScripts,
    pub(super) stale_reads: Option<StaleReads>,
    pub(super) sync_options: SyncOptions,
    /// Set by its first pop in another shard.
    pub(super) relayed_pops: Option<PutBacks>,
    /// On the cluster-mode port, the slot of this shard for which it has got MOVED.
    pub(super) redirected_slot: Option<usize>,
    /// The command that blocks.
    pub(super) blocked: Option<Arc<Call>>,
    /// Dropping it cancels the command that waits for the end of CLIENT PAUSE.
    pub(super) paused: Option<oneshot::Sender<()>>,
}

/// Whether more commands can come, and why not.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Input {
    Open,
    NodeStops,
    /// The client may still read.
    ClosedByClient,
}

impl Connection {
    /// Lists the client, until this is dropped.
    pub(super) fn new(
        context: Arc<RedisContext>,
        login: Login,
        mode: PortMode,
        mailbox: Arc<Mailbox>,
    ) -> Self {
        let addresses = Addresses {
            client: login.caller.address(),
            listener: mode.address,
            is_cluster: mode.kind == ServerKind::Cluster,
        };
        let (id, now) = (context.next_client(), context.port.clock.monotonic());
        let client = context.registry().clients.add(id, addresses, now, mailbox);
        if context.replica().raft.shard_state().is_none() {
            // Only with shards are its writes noted one by one.
            client.written.add_own();
        }
        let connection = Self {
            kind: mode.kind,
            hops: 0,
            signals: None,
            numbers: None,
            input: Input::Open,
            version: RespVersion::default(),
            database: 0,
            login,
            recipient: Recipient::new(&context, &client, mode.kind == ServerKind::Sentinel),
            transaction: Transaction::default(),
            scripts: SentScripts::default(),
            stale_reads: None,
            sync_options: SyncOptions::default(),
            relayed_pops: None,
            redirected_slot: None,
            blocked: None,
            paused: None,
            client,
            context,
        };
        connection.show_user();
        connection
    }

    #[inline]
    pub(super) fn facts<'a>(&'a self, node: &'a NodeFacts, passed: Passed) -> Facts<'a> {
        Facts {
            node,
            kind: self.kind,
            database: self.database,
            transaction: &self.transaction,
            only_receives: self.only_receives(),
            is_relayed: self.hops > 0,
            tracking: &self.recipient.tracking,
            rights: self.login.gate.user().map(|user| &*user.rights),
            passed,
            is_numbered: self.numbers.is_some(),
        }
    }

    /// A view for its reads that needs no round: that of the only voter, or a stale one.
    /// `only_reads` says that it has nothing else in flight.
    #[inline]
    pub(super) fn view_without_round(&mut self, only_reads: bool) -> Option<StateView> {
        let replica = self.context.replica();
        replica
            .raft
            .view_alone()
            .or_else(|| self.stale_reads.as_mut()?.view(replica, only_reads))
    }

    /// Checks the rights for a command that has waited since its first check.
    pub(super) fn check_again(&self, command: &Command, arguments: &[Bytes]) -> Result<()> {
        let (database, is_sentinel) = (self.database, self.is_sentinel());
        self.login
            .check_again(|rights| check_rights(rights, database, command, arguments, is_sentinel))
    }

    pub(super) fn is_cluster(&self) -> bool {
        self.kind == ServerKind::Cluster
    }

    pub(super) fn is_sentinel(&self) -> bool {
        self.kind == ServerKind::Sentinel
    }

    pub(super) fn has_closed_its_side(&self) -> bool {
        self.input == Input::ClosedByClient
    }

    /// In RESP2, a subscriber cannot tell replies from messages.
    #[inline]
    pub(super) fn only_receives(&self) -> bool {
        self.version == RespVersion::V2 && self.recipient.is_subscribed()
    }

    /// The commands of a transaction count as one read or write, at EXEC.
    #[inline]
    pub(super) fn kind_of(&self, command: &Command) -> RequestKind {
        if self.transaction.is_open() {
            if !command.is_exec() {
                RequestKind::Other
            } else if self.transaction.may_write() {
                RequestKind::Write
            } else {
                RequestKind::Read
            }
        } else if command.may_write() {
            RequestKind::Write
        } else if command.has(Flag::ReadOnly) {
            RequestKind::Read
        } else {
            RequestKind::Other
        }
    }

    /// The call of the newest command, which has its slot.
    pub(super) fn call_of(&self, mut request: Request) -> Arc<Call> {
        request.is_disk_full = self.context.port.disk_space.refusal().is_some();
        request.reports_revision = self.numbers.as_ref().is_some_and(|own| own.wants_revisions)
            && self.context.replica().raft.features() >= EXACT_FEATURES;
        if self.is_cluster() {
            request.listed_slots = slots_of_request(&self.context, &request);
        }
        Arc::new(Call {
            database: self.database,
            request,
            number: self.numbers.as_ref().map(|own| own.of(own.slot)),
            credential: self.login.gate.actor().credential,
        })
    }

    pub(super) fn single_call(&self, arguments: Vec<Bytes>) -> Arc<Call> {
        self.call_of(Request::command(arguments, self.version))
    }

    /// CLIENT CACHING holds for one command or transaction.
    #[inline]
    pub(super) fn forget_caching(&mut self, command: &Command) {
        if !self.transaction.is_open() && !command.is(Property::KeepsCaching) {
            self.recipient.tracking.forget_caching();
        }
    }

    pub(super) fn node_call(&self, command: &'static Command, arguments: Vec<Bytes>) -> NodeCall {
        NodeCall {
            context: Arc::clone(&self.context),
            client: Arc::clone(&self.client),
            by: self.login.caller.to_string(),
            actor: self.login.gate.actor(),
            is_cluster: self.is_cluster(),
            is_sentinel: self.is_sentinel(),
            command,
            arguments,
        }
    }

    /// What a task needs of it.
    pub(super) fn handles(&self) -> (Arc<RedisContext>, Arc<Client>) {
        (Arc::clone(&self.context), Arc::clone(&self.client))
    }

    pub(super) fn origin(&self) -> Origin {
        Origin {
            credential: self.login.gate.actor().credential,
            address: self.login.caller.address(),
            takes_large: true,
            hops: self.hops,
        }
    }

    pub(super) fn coverage(&self) -> Coverage {
        if self.is_cluster() {
            Coverage::OwnShard
        } else {
            Coverage::Cluster
        }
    }

    /// After a refused WATCH, a pipelined EXEC must not succeed unwatched.
    pub(super) fn fail_watch(&mut self) {
        let watched = self.transaction.watch(&self.context);
        watched.add((self.database, Bytes::new()));
    }

    /// The memory of its queued commands, watched keys, subscriptions and tracked prefixes.
    #[inline]
    pub(super) fn state_bytes(&self) -> usize {
        self.transaction.bytes()
            + self.recipient.bytes()
            + self.blocked.as_deref().map_or(0, blocking_bytes)
            + self.scripts.bytes()
    }

    /// Refuses to grow that state by `more` bytes beyond the connection's limit or the node's budget.
    pub(super) fn may_hold(&self, more: usize, memory: &MemoryUse) -> Result<()> {
        let bytes = self.state_bytes() + more;
        let budget = &self.context.port.budget;
        let has_memory = bytes <= SMALL_REQUEST_BYTES
            || (bytes <= STATE_BYTES_FREE && !budget.is_full())
            || (memory.has_budget() && more <= budget.reply_bytes_free());
        if !has_memory {
            memory.note_refusal();
        }
        if bytes > STATE_BYTES_MAX || !has_memory {
            return Err(Failure::of(
                "OOM too many queued commands, watched keys or subscriptions on this connection",
            ));
        }
        Ok(())
    }

    /// Takes a table that has changed within this pass. Call it between taking a view or a message
    /// and using it. Returns whether the user has changed.
    #[inline]
    pub(super) fn follow_table(&mut self, replies: &mut Replies) -> bool {
        let has_changed = self.login.gate.refresh();
        if has_changed {
            self.follow_user(replies);
            // The connection has already had its turn to see that the user is gone.
            self.client.wake();
        }
        has_changed
    }

    /// Ends what the connection's user, which is new or has changed, may no longer do.
    pub(super) fn follow_user(&mut self, replies: &mut Replies) {
        self.show_user();
        if !self.login.take_slot(&self.context, &self.client) {
            replies.closing_message(&self.context, Failure::of(FULL));
        }
        if self.login.gate.user().is_none() {
            self.paused = None;
            self.recipient.stop();
            return self.interrupt(Some(Failure::NO_LOGIN));
        }
        if !self.recipient.is_allowed(&self.login, self.database) {
            self.recipient.stop();
            self.client.quit();
            return self.interrupt(None);
        }
        if !self.login.may_read_all() {
            // The client may cache keys whose changes it no longer receives.
            self.recipient.invalidate_all();
        }
        if let Some(call) = &self.blocked
            && let Err(error) = self
                .login
                .check_again(|rights| rights.check_request_in(call.database, &call.request))
        {
            self.interrupt(Some(error));
        }
    }

    /// What a Redis that cannot serve says on this port, in place of a failure without effect.
    pub(super) fn stalled(&self, failure: Failure) -> Failure {
        if self.is_cluster() {
            failure.into_cluster_down()
        } else {
            failure.into_loading()
        }
    }

    /// Updates what CLIENT LIST shows.
    #[inline]
    pub(super) fn update_details(&self, pass: &mut InputPass) {
        let last_command = pass.last_command.take();
        let last_command = last_command.map(|command| (command.name, pass.now(&self.context)));
        let mut details = self.client.details();
        details.last_command = last_command.or(details.last_command);
        (details.database, details.version) = (self.database, self.version);
        (details.queued, details.watched) = self.transaction.counts();
    }

    /// Updates the user that CLIENT LIST shows.
    pub(super) fn show_user(&self) {
        self.login
            .gate
            .user_name()
            .clone_into(&mut self.client.details().user);
    }

    /// Ends a blocking command with an error, or without a reply.
    fn interrupt(&self, error: Option<Failure>) {
        let sender = self.client.details().interrupt.take();
        if let Some((sender, error)) = sender.zip(error) {
            let _sent_or_served = sender.send(Interrupt::Refused(error));
        }
    }
}

impl Drop for Connection {
    fn drop(&mut self) {
        self.reset();
        self.client.details().interrupt = None;
        self.context.registry().clients.remove(self.client.id);
    }
}

/// The memory of a command while it blocks.
pub(super) fn blocking_bytes(call: &Call) -> usize {
    call.request.commands[0].len() * WAITING_KEY_BYTES
}
