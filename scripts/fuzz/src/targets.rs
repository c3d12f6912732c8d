//! The table of all fuzz targets. Each has a module with a function `run`.

mod backup;
mod console;
mod description;
mod hard_state;
mod hash_store;
mod history;
mod identity;
mod manifest;
mod peers;
mod quarantine;
mod raft_apply;
mod raft_entry;
mod raft_message;
mod raft_outcome;
mod raft_state;
mod redis_peer;
mod redis_rdb;
mod redis_reply;
mod redis_request;
mod redis_rows;
mod redis_script;
mod repository;
mod shell_line;
mod sstable;
mod tree_store;
mod user_rules;
mod wal_file;
mod wal_record;
mod wire_datagram;
mod wire_request;
mod wire_resp;
mod wire_response;

use crate::seeds::Seeds::{self, Files, Frames, Lines};

/// One entry point for arbitrary bytes.
pub struct Target {
    /// The name of its module.
    pub name: &'static str,
    /// Panics if Kelp mishandles the input.
    pub run: fn(&[u8]),
    /// The valid inputs from which mutation starts.
    pub seeds: &'static [Seeds],
}

/// Declares [`TARGETS`], and one test for each target.
macro_rules! targets {
    ($($name:ident: $seeds:expr,)*) => {
        /// All targets.
        pub const TARGETS: &[Target] = &[
            $(Target { name: stringify!($name), run: $name::run, seeds: &$seeds },)*
        ];

        #[cfg(test)]
        mod survives_mutations {
            $(#[test]
            fn $name() {
                crate::mutation::run(stringify!($name));
            })*
        }
    };
}

targets! {
    backup: [Files("storage/testdata/v1/backup.bin")],
    console: [Files("node/testdata/v1/recent_reply.json")],
    description: [Files("storage/testdata/v1/description.bin"), Files("storage/testdata/v1/description_store.bin")],
    hard_state: [Files("storage/testdata/v1/HARDSTATE")],
    hash_store: [Files("storage/testdata/v1/hash_seed.bin")],
    history: [Files("node/history/testdata/v1/*.jsonl"), Files("node/history/testdata/v2/*.jsonl")],
    identity: [Files("storage/testdata/v1/IDENTITY")],
    manifest: [Files("storage/testdata/v1/MANIFEST-*")],
    peers: [
        Files("node/testdata/v1/peers_slot.bin"),
        Files("node/testdata/v1/positions_*.bin"),
        Files("node/testdata/v1/certificates_*.bin"),
        Files("node/testdata/v1/relay.bin"),
        Files("node/testdata/v1/shards.bin"),
    ],
    quarantine: [Files("storage/testdata/v1/QUARANTINE")],
    raft_apply: [Files("raft/state/testdata/v1/entry.bin"), Files("raft/testdata/v1/membership.bin")],
    raft_entry: [Files("raft/state/testdata/v1/entry.bin")],
    raft_message: [
        Files("raft/testdata/v1/peer_*.bin"),
        Files("raft/testdata/v1/membership.bin"),
        Files("raft/testdata/v1/vote_record.bin"),
    ],
    raft_outcome: [Files("raft/state/testdata/v1/entry_outcome.bin")],
    raft_state: [Files("raft/state/testdata/v1/state_*.bin")],
    redis_peer: [Files("node/testdata/v1/redis_requests.bin"), Files("node/testdata/v1/redis_requests_*.bin")],
    redis_rdb: [Files("raft/redis/testdata/rdb/*.rdb")],
    redis_reply: [Frames("reply*")],
    redis_request: [Lines("raft/redis/testdata/examples*.txt")],
    redis_rows: [Lines("raft/redis/testdata/fixture.txt")],
    redis_script: [Files("raft/redis/testdata/script_seed.lua")],
    repository: [Files("node/backup/testdata/v1/*.bin"), Files("node/backup/testdata/s3/*")],
    shell_line: [Files("node/testdata/v1/shell_history.txt")],
    sstable: [Files("storage/testdata/v1/*.sst")],
    tree_store: [
        Files("storage/testdata/v1/tree_store.parts"),
        Files("storage/testdata/v1/tree_expiry.parts")
    ],
    user_rules: [Files("node/testdata/v1/user_rules.txt")],
    wal_file: [Files("storage/testdata/v1/*.wal")],
    wal_record: [Files("storage/testdata/v1/*.wal")],
    wire_datagram: [Frames("heartbeat_*"), Frames("telemetry")],
    wire_request: [Frames("request_*")],
    wire_resp: [Frames("command_*"), Frames("reply*")],
    wire_response: [Frames("response_*")],
}

impl Target {
    /// The target with this name.
    pub fn find(name: &str) -> Option<&'static Self> {
        TARGETS.iter().find(|target| target.name == name)
    }

    /// Reads the seeds from the repository.
    pub fn inputs(&self) -> Vec<Vec<u8>> {
        self.seeds.iter().flat_map(Seeds::read).collect()
    }
}
