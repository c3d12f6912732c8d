//! Reads from the encoded commands of either port what decides whether they wait.

use bytes::Bytes;
use kelp_redis::command::{Command, Group};
use kelp_redis::eviction::key_hash;
use kelp_redis::route::Route;
use kelp_redis::{Request, staged_targets};
use kelp_state::access::Credential;
use kelp_state::{CommandHead, Commands, OperationRef};

use super::account::Price;

/// What the row of an element has besides its collection's key and the bytes of the command.
const ROW_BYTES: usize = 16;

#[derive(Default)]
pub(super) struct Effects {
    /// The hashes of the keys that the writes name.
    pub(super) keys: Vec<u64>,
    pub(super) adds_data: bool,
    command_bytes: u64,
    /// What the rows of their elements may add to the bytes of the commands.
    row_bytes: u64,
    /// The commands whose own size does not bound what they store.
    unbounded_count: u64,
    /// A script may also write keys that it does not name.
    pub(super) has_script: bool,
}

impl Effects {
    /// A malformed command has none: apply refuses it.
    pub(super) fn of(commands: &[u8]) -> Self {
        let mut effects = Self::default();
        effects.add_commands(commands);
        effects
    }

    pub(super) fn price(&self) -> Price {
        Price {
            bytes: self.command_bytes + self.row_bytes,
            unbounded_count: self.unbounded_count,
        }
    }

    pub(super) fn add_commands(&mut self, commands: &[u8]) {
        self.command_bytes += commands.len() as u64;
        for mut command in Commands::new(commands).flatten() {
            command.head.flags &= !CommandHead::NUMBERED;
            if let Some((_, command)) = Credential::detach(&command)
                && let Ok(operation) = OperationRef::decode(&command)
            {
                self.add(command.head.database, operation);
            }
        }
    }

    fn add(&mut self, database: u8, operation: OperationRef<'_>) {
        match operation {
            OperationRef::Delete { key } | OperationRef::Expire { key, .. } => {
                self.keys.push(key_hash(database, key));
            }
            OperationRef::Put { key, .. }
            | OperationRef::Append { key, .. }
            | OperationRef::Increment { key, .. }
            | OperationRef::CompareAndSwap { key, .. } => {
                self.keys.push(key_hash(database, key));
                self.adds_data |= operation.may_add_data();
            }
            OperationRef::Batch(batch) => batch.parts().for_each(|part| self.add(database, part)),
            OperationRef::Transaction(transaction) => {
                for part in transaction
                    .operations(true)
                    .chain(transaction.operations(false))
                {
                    self.add(database, part);
                }
            }
            OperationRef::Redis { request } => {
                if let Ok(request) = Request::decode(Bytes::copy_from_slice(request)) {
                    self.add_request(database, &request);
                }
            }
            _ => {}
        }
    }

    /// Internal commands do not resolve, so put-backs and steps never wait.
    fn add_request(&mut self, mut database: u8, request: &Request) {
        for words in &request.commands {
            let Ok(command) = Command::resolve(words) else {
                continue;
            };
            let (command, words) = command.innermost(words);
            database = command.selected_database(words).unwrap_or(database);
            if command.may_write() {
                self.has_script |= command.route == Route::ViewThenLog;
                if command.adds_data() {
                    self.add_data(command, words);
                }
                let keys = command.keys_of(words).into_iter();
                self.keys.extend(keys.map(|key| key_hash(database, key)));
                if command.route == Route::Staged {
                    // COPY and MOVE may write into another database.
                    let targets = staged_targets(database, words).into_iter();
                    self.keys
                        .extend(targets.map(|(database, key)| key_hash(database, key)));
                }
            }
        }
    }

    fn add_data(&mut self, command: &Command, words: &[Bytes]) {
        self.adds_data = true;
        self.unbounded_count += u64::from(command.stores_any_amount());
        let is_sorted = matches!(command.group, Group::Geo | Group::SortedSet);
        if (is_sorted || matches!(command.group, Group::Hash | Group::List | Group::Set))
            && let [_, key, elements @ ..] = words
        {
            self.row_bytes += (elements.len() * (key.len() + ROW_BYTES)) as u64;
            if is_sorted {
                // A member is in its row and in the order.
                self.row_bytes += elements.iter().map(Bytes::len).sum::<usize>() as u64;
            }
        }
    }
}

/// Whether the encoded commands can store more than their size says.
pub(crate) fn stores_any_amount(commands: &[u8]) -> bool {
    Effects::of(commands).unbounded_count > 0
}
