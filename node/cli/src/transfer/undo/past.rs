//! An earlier state of one shard: restored on this host, and read as an export.

use std::collections::BTreeMap;
use std::io::{self, Read};
use std::ops::Range;
use std::path::Path;

use bytes::{Buf as _, Bytes};
use kelp_backup::time_text;
use kelp_command::{Exit, Failure, terminal};
use kelp_raft::RestoreAs;
use kelp_redis::rdb::{Dialect, RdbOptions, RdbPiece, RdbWriter, Selection};
use kelp_redis::shard::Served;
use kelp_server::node::GROUP;
use kelp_state::shard::FIRST_SHARD;
use kelp_state::{GroupId, StateReader, StateView};
use kelp_storage::Database;

use crate::host::restore::origin::{self, Origin};

pub(super) struct Past {
    shard: GroupId,
    /// The slots of each shard, as this one knew them. It is empty before the first split.
    map: BTreeMap<GroupId, Range<u16>>,
    state: StateView,
    _database: Database,
}

/// The bytes of a file of the dialect `records`.
pub(super) struct Export {
    state: StateView,
    writer: RdbWriter,
    /// Written and not yet read.
    rest: Bytes,
}

impl Past {
    pub(super) fn restore(
        origin: Origin,
        shard: GroupId,
        directory: &Path,
    ) -> Result<Self, Failure> {
        let own = (origin.backup().revision, origin.backup().taken.get());
        let restored = origin.restore_for_reading(directory, RestoreAs::NewShard(shard))?;
        let database = origin::open(directory)?;
        let reader = StateReader::open(&database, GROUP);
        let state = reader.map_err(|error| unreadable(&error))?.view();
        let shards = state.shard_state().map_err(|error| unreadable(&error))?;
        let shards = shards.into_iter().flat_map(|own| own.map.shards);
        let map: BTreeMap<_, _> = shards.map(|(number, own)| (number, own.slots)).collect();
        let reached = restored.reached.map(|(last, time)| (last.get(), time));
        let (revision, time_ms) = reached.unwrap_or(own);
        let whose = match map.len() {
            0 => "the state".to_owned(),
            _ => format!("shard {shard}"),
        };
        let time = time_text(time_ms);
        terminal::message(format!("reading {whose} at revision {revision} of {time}"));
        Ok(Self {
            shard,
            map,
            state,
            _database: database,
        })
    }

    /// The other shards of that time, with their slots.
    pub(super) fn other_shards(&self) -> Vec<(GroupId, Range<u16>)> {
        let others = self.map.iter().filter(|(shard, _)| **shard != self.shard);
        others.map(|(shard, own)| (*shard, own.clone())).collect()
    }

    /// Its selected keys in `slots`, or else in all of its own. It may still have rows of others.
    pub(super) fn export(
        &self,
        selection: Selection,
        slots: Option<&Range<u16>>,
    ) -> Result<Export, Failure> {
        let own = self.map.get(&self.shard);
        if let (Some(own), Some(slots)) = (own, slots)
            && (slots.start < own.start || slots.end > own.end)
        {
            return Err(Failure::refused(format!(
                "shard {} had given slots away by then, and shard 0 did not know: name a point \
                 that is not so close to the split",
                self.shard
            )));
        }
        let mut writer = RdbWriter::new(RdbOptions {
            dialect: Dialect::Records,
            selection,
            ..RdbOptions::default()
        });
        writer.keep_to(slots.or(own).map(|slots| Served {
            first: slots.start,
            end: slots.end,
            paused_end: slots.end,
            has_databases: self.shard == FIRST_SHARD,
        }));
        Ok(Export {
            state: self.state.clone(),
            writer,
            rest: Bytes::new(),
        })
    }
}

impl Read for Export {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        while self.rest.is_empty() {
            let view = self.state.redis(0);
            let piece = view.and_then(|view| view.write_rdb(&mut self.writer));
            match piece.map_err(|error| io::Error::other(unreadable(&error).message))? {
                RdbPiece::Bytes(bytes) => self.rest = bytes,
                RdbPiece::End(_) => return Ok(0),
            }
        }
        let length = buffer.len().min(self.rest.len());
        self.rest.copy_to_slice(&mut buffer[..length]);
        Ok(length)
    }
}

fn unreadable(error: &dyn std::error::Error) -> Failure {
    let cause = Failure::caused(Exit::Refused, error);
    Failure::refused(format!("the restored state cannot be read: {cause}"))
}
