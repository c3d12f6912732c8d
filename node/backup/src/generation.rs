//! A generation: the tables of one flushed state, and the names of its objects.

use std::collections::BTreeMap;
use std::fmt;

use bytes::{Buf, BufMut};
use kelp_state::{ClusterId, GroupId, NodeId, Position, Revision};
use kelp_storage::{Backup, BackupFile, DatabaseId};

use crate::error::{RepositoryError, Result};
use crate::frame;

const MAGIC: [u8; 4] = *b"KGEN";

/// The list of tables has at most 16 MiB, and the directories 1.2 MiB.
pub(crate) const BYTES_MAX: usize = 18 << 20;

/// The data directories of the nodes, by node id. Release 0.3.0 has left out the ids above 9.
///
/// A cluster that starts again on empty disks keeps its id, and in time passes its old revisions.
/// Only its directories differ.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct History(pub BTreeMap<u16, [u8; 16]>);

impl History {
    pub(crate) fn of_directories(directories: &BTreeMap<NodeId, DatabaseId>) -> Self {
        let pairs = directories.iter();
        Self(
            pairs
                .map(|(node, directory)| (node.get(), *directory.as_bytes()))
                .collect(),
        )
    }

    /// The position of a state of which only the directories are known.
    pub(crate) fn position(
        &self,
        cluster: ClusterId,
        shard: GroupId,
        revision: Revision,
    ) -> Position {
        let mut position = Position::new(cluster, shard, revision);
        let typed =
            |(node, id): (&u16, &[u8; 16])| (NodeId::new(*node), DatabaseId::from_bytes(*id));
        position.directories.extend(self.0.iter().map(typed));
        position
    }
}

/// One backup in a repository.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Generation {
    /// Its cluster, time, revision and tables.
    pub backup: Backup,
    /// Empty if the node was too old to report it.
    pub history: History,
}

/// Identifies a generation. Later ones sort higher.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct GenerationName {
    /// Its last revision.
    pub revision: Revision,
    /// When it was taken, in Unix milliseconds.
    pub taken_ms: u64,
}

impl Generation {
    /// Its name in the repository.
    pub fn name(&self) -> GenerationName {
        GenerationName {
            revision: Revision::new(self.backup.revision),
            taken_ms: self.backup.taken.get(),
        }
    }

    /// Its tables.
    pub fn files(&self) -> Result<Vec<BackupFile>> {
        let files = self.backup.files();
        files.map_err(|fault| RepositoryError::Source(format!("the list of tables: {fault}")))
    }

    /// Its position without what only its tables have.
    pub(crate) fn listed_position(&self, shard: GroupId) -> Position {
        let cluster = ClusterId::new(self.backup.owner);
        self.history.position(cluster, shard, self.name().revision)
    }

    /// The bytes of its object.
    pub fn encode(&self) -> Vec<u8> {
        let mut out = frame::begin(MAGIC, 1);
        let directories = self.history.0.iter().take(u16::MAX.into());
        out.put_u16_le(u16::try_from(directories.len()).expect("no more were taken"));
        for (node, directory) in directories {
            out.put_u16_le(*node);
            out.put_slice(directory);
        }
        out.extend(self.backup.encode());
        frame::finish(out)
    }

    /// Reads the bytes of its object.
    pub fn decode(bytes: &[u8]) -> std::result::Result<Self, &'static str> {
        let (_, mut body) = frame::open(bytes, MAGIC, 1)?;
        let (mut history, short) = (History::default(), |_| "it is too short");
        for _ in 0..body.try_get_u16_le().map_err(short)? {
            let (node, mut directory) = (body.try_get_u16_le().map_err(short)?, [0; 16]);
            body.try_copy_to_slice(&mut directory).map_err(short)?;
            history.0.insert(node, directory);
        }
        let backup = Backup::decode(body)?;
        Ok(Self { backup, history })
    }
}

impl GenerationName {
    /// The name of the object with its position.
    pub(crate) fn of_position(self) -> String {
        self.to_string().replace(".gen", ".pos")
    }

    /// Reads the name of an object; `None` if it is not that of a generation.
    pub(crate) fn parse(name: &str) -> Option<Self> {
        let (revision, taken_ms) = name.strip_suffix(".gen")?.split_once('-')?;
        let parsed = Self {
            revision: Revision::new(revision.parse().ok()?),
            taken_ms: taken_ms.parse().ok()?,
        };
        (parsed.to_string() == name).then_some(parsed)
    }
}

impl fmt::Display for GenerationName {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            formatter,
            "{:020}-{}.gen",
            self.revision.get(),
            self.taken_ms
        )
    }
}

/// The name of a table's object. It has the hash, because a rebuilt node uses its numbers again.
pub(crate) fn table_name(file: &BackupFile) -> String {
    let birth = file.name.strip_suffix(".sst").unwrap_or(&file.name);
    format!("{birth}-{:016x}.sst", file.hash())
}

/// The table that an object is, or is a partial upload of; `None` for an object of another program.
pub(crate) fn table_in(name: &str) -> Option<&str> {
    let (stem, rest) = name.split_once(".sst")?;
    let is_hex = |part: &str| part.bytes().all(|byte| byte.is_ascii_hexdigit());
    let is_table = matches!(stem.split('-').collect::<Vec<_>>()[..],
        [origin, number, hash] if origin.len() == 32 && hash.len() == 16 && [origin, number, hash].map(is_hex) == [true; 3]);
    let is_own = rest.is_empty() || rest.ends_with(crate::store::PART_SUFFIX);
    (is_table && is_own).then(|| &name[..name.len() - rest.len()])
}
