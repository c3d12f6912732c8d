//! Online backups and exports of a node's data.
//!
//! A copy is a flushed state whose files stay pinned while they are read. The receiver pulls one
//! chunk at a time, so a slow receiver costs only disk space. An idle copy expires.
//!
//! ```text
//! kelp backup --begin--> pinned state --read, read, ...--> end, or a minute of silence
//! ```

mod export;
mod generation;
mod rdb;
mod remote;
mod succession;
mod take;

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

use bytes::{Buf, BufMut, Bytes, BytesMut};
use kelp_admin::lock::lock;
use kelp_raft::{PinError, PinnedState, Raft, ReadError};
use kelp_redis::acl::{Action, Denial, KeyAccess, Rights};
use kelp_redis::rdb::{DataKinds, RdbOptions, RdbPiece};
use kelp_seams::{Clock, Executor, Monotonic, Rng};
use kelp_state::{ClusterId, StateView};
use kelp_storage::Backup;
use kelp_storage::raft::PinnedVersion;
use kelp_wire::Status;
use serde::{Deserialize, Serialize};
use tokio::time::sleep;

use crate::ports::services::shards;
use crate::replica::shard::Shards;
use rdb::RdbFile;

pub use crate::ports::services::shards::ExpectedShard;
pub use export::ExportRequest;
pub(crate) use export::{check_step, withheld};
pub use generation::{AddedGeneration, add_generation};
pub use remote::{RemoteCopy, RemoteExport};
pub use take::{TakeError, TakeOptions, Taken, take};

/// The public path of this module, which the log filters of operators name.
const LOG_TARGET: &str = "kelp_server::ports::backup";

/// Maximum concurrent copies. Each pins files that could otherwise be deleted.
const COPIES_MAX: usize = 4;

/// The same for exports. They count apart, so that users who may only read cannot keep backups out.
const EXPORTS_MAX: usize = 16;

/// A copy expires after this long without a request.
const SILENCE_MAX: Duration = Duration::from_mins(1);

/// Maximum bytes per reply.
pub(crate) const PIECE_BYTES_MAX: usize = 1 << 20;

/// How long a stale backup tries to catch up with a leader: a few heartbeats.
const CATCH_UP_TIME_MAX: Duration = Duration::from_millis(500);

/// A backup holds all values of all databases.
pub(crate) fn check_backup(rights: &Rights) -> Result<(), Denial> {
    rights.check_all_keys(Action::Backup, KeyAccess::Read)
}

/// One request of the backup protocol.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum BackupStep {
    /// Pins the state. Returns the copy's number and description.
    Begin,
    /// The next bytes of a file, up to 1 MiB; none at its end.
    Read {
        /// The number of the copy.
        copy: u64,
        /// The 0-based index of the file.
        file: usize,
        /// The byte offset in the file.
        offset: u64,
    },
    /// Releases the copy.
    End {
        /// The number of the copy.
        copy: u64,
        /// False if the receiver has no complete backup.
        complete: Option<bool>,
    },
}

/// The step that begins a copy of what the node has applied, even without a majority.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum StaleStep {
    BeginStale {
        /// The most time by which the copy may be behind the cluster; without it, any.
        max_age_ms: Option<u64>,
    },
}

/// What a new copy is of.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Wanted {
    /// Given if it may lack acknowledged writes.
    pub stale: Option<StaleStep>,
    /// Given if it is of one shard of several.
    pub part: Option<ExpectedShard>,
}

impl Wanted {
    /// `None` unless this JSON asks for a new copy.
    pub(crate) fn decode(json: &[u8]) -> Option<Self> {
        if let Ok(CopyStep::BeginShard(wanted)) = serde_json::from_slice(json) {
            return Some(wanted);
        }
        let stale: Option<StaleStep> = serde_json::from_slice(json).ok();
        let begins =
            stale.is_some() || matches!(serde_json::from_slice(json), Ok(BackupStep::Begin));
        begins.then_some(Self { stale, part: None })
    }
}

/// The steps for shards, and those that read a copy in another form than its files. A node of
/// 0.4.0 refuses those of an export.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum CopyStep {
    /// The map, as JSON. The role `backup` cannot ask for it otherwise.
    Shards,
    BeginShard(Wanted),
    /// Pins the state for an export.
    BeginExport {
        wanted: Wanted,
        request: ExportRequest,
    },
    /// A piece of its RDB file. They are numbered from 0, and are read in order.
    Export {
        copy: u64,
        piece: u64,
        request: ExportRequest,
    },
    /// Releases an export.
    EndExport {
        copy: u64,
    },
}

/// The reply bytes, or an error status and message.
pub(crate) type Answer = Result<Bytes, (Status, String)>;

pub(crate) struct BackupParts {
    pub(crate) cluster: ClusterId,
    pub(crate) raft: Raft,
    pub(crate) shards: Arc<Shards>,
    pub(crate) clock: Arc<dyn Clock>,
    pub(crate) rng: Arc<dyn Rng>,
    pub(crate) executor: Arc<dyn Executor>,
    /// When the last copy was complete, in milliseconds since the Unix epoch.
    pub(crate) taken: Arc<AtomicU64>,
}

/// Serves backup requests.
pub(crate) struct BackupService {
    parts: BackupParts,
    copies: Mutex<BTreeMap<u64, Copying>>,
}

struct Copying {
    files: PinnedVersion,
    heard: Monotonic,
    /// Whether it is a backup with all acknowledged writes. Only then does it count as the last one.
    is_current: bool,
    revision: u64,
    /// Set for an export.
    export: Option<ExportRequest>,
    rdb: Option<Arc<Mutex<RdbFile>>>,
}

impl BackupService {
    pub(crate) fn new(parts: BackupParts) -> Arc<Self> {
        Arc::new(Self {
            parts,
            copies: Mutex::default(),
        })
    }

    /// Executes one step and returns the reply. An export that it begins lacks `withheld`.
    pub(crate) async fn serve(
        self: &Arc<Self>,
        step: Bytes,
        withheld: DataKinds,
        deadline: Duration,
    ) -> Answer {
        if let Some(wanted) = Wanted::decode(&step) {
            return self.begin(wanted, deadline).await;
        }
        match serde_json::from_slice(&step) {
            Ok(CopyStep::Shards) => {
                let json = serde_json::to_vec(&shards::map_of(&self.parts.shards));
                return Ok(json.expect("texts and numbers are JSON").into());
            }
            Ok(CopyStep::BeginExport { wanted, request }) => {
                return self.begin_export(wanted, request, withheld, deadline).await;
            }
            Ok(CopyStep::Export {
                copy,
                piece,
                request,
            }) => {
                // The rights were checked for this request.
                if !self.with_copy(copy, |copying| copying.export == Some(request))? {
                    let text = "the copy was begun for another request";
                    return Err((Status::BadRequest, text.to_owned()));
                }
                return Ok(export::encode_piece(&self.read_rdb(copy, piece).await?));
            }
            Ok(CopyStep::EndExport { copy }) => {
                if self.with_copy(copy, |copying| copying.export.is_some()) == Ok(true) {
                    self.release(copy);
                }
                return Ok(Bytes::new());
            }
            Ok(CopyStep::BeginShard(_)) | Err(_) => {}
        }
        let step = serde_json::from_slice(&step);
        let step = step.map_err(|error| (Status::BadRequest, error.to_string()))?;
        match step {
            BackupStep::Begin => self.begin(Wanted::default(), deadline).await,
            BackupStep::Read { copy, file, offset } => self.read(copy, file, offset).await,
            BackupStep::End { copy, complete } => {
                let ended = lock(&self.copies).remove(&copy);
                if complete != Some(false) && ended.as_ref().is_some_and(|copy| copy.is_current) {
                    let now = self.parts.clock.wall().get();
                    self.parts.taken.store(now, Ordering::Relaxed);
                }
                drop(ended);
                Ok(Bytes::new())
            }
        }
    }

    pub(crate) async fn begin(self: &Arc<Self>, wanted: Wanted, deadline: Duration) -> Answer {
        self.begin_copy(wanted, None, deadline).await
    }

    async fn begin_export(
        self: &Arc<Self>,
        wanted: Wanted,
        request: ExportRequest,
        withheld: DataKinds,
        deadline: Duration,
    ) -> Answer {
        let options = RdbOptions {
            dialect: request.dialect,
            selection: request.selection.clone(),
            withheld,
            ..RdbOptions::default()
        };
        let answer = self.begin_copy(wanted, Some(request), deadline).await?;
        self.open_rdb(answer.clone().get_u64(), options)?;
        Ok(answer)
    }

    async fn begin_copy(
        self: &Arc<Self>,
        wanted: Wanted,
        export: Option<ExportRequest>,
        deadline: Duration,
    ) -> Answer {
        check_capacity(&lock(&self.copies), export.is_some())?;
        let raft = &self.parts.raft;
        let (state, is_current) = match wanted.stale {
            None => (raft.pin_state(deadline).await, true),
            Some(StaleStep::BeginStale { max_age_ms }) => {
                let is_current = self
                    .catch_up(max_age_ms.map(Duration::from_millis), deadline)
                    .await?;
                (raft.pin_applied_state(deadline / 2).await, is_current)
            }
        };
        let state = state.map_err(|error| refusal(&error))?;
        shards::check_pinned(raft.shard_state().as_deref(), wanted.part)?;
        self.offer(state, is_current && export.is_none(), export)
    }

    /// Returns whether this node has all acknowledged writes now. Fails if its state is too old.
    async fn catch_up(
        &self,
        max_age: Option<Duration>,
        deadline: Duration,
    ) -> Result<bool, (Status, String)> {
        let (raft, brief) = (&self.parts.raft, CATCH_UP_TIME_MAX.min(deadline / 4));
        let is_current = match raft.read_index(brief).await {
            Ok(point) => raft.wait_applied(point.index, brief).await.is_ok(),
            Err(_) => false,
        };
        if !is_current {
            self.check_age(max_age)?;
        }
        Ok(is_current)
    }

    /// The state is at most as old as its last entry, or as the last contact with a leader whose
    /// entries it has applied.
    fn check_age(&self, max_age: Option<Duration>) -> Result<(), (Status, String)> {
        let (raft, now) = (&self.parts.raft, self.parts.clock.wall().get());
        let status = raft.status();
        if status.applied.is_none() {
            return Err((Status::Unavailable, "this node has no data yet".to_owned()));
        }
        let time = raft.state().view().time();
        let written = time.map_err(|error| refusal(&error.into()))?.unix_millis();
        let age = Duration::from_millis(now.saturating_sub(written));
        let has_applied = status.applied >= status.committed;
        let contact = status.leader_contact.filter(|_| has_applied);
        let age = contact.map_or(age, |contact| contact.min(age));
        if max_age.is_none_or(|max_age| age <= max_age) {
            return Ok(());
        }
        let text = format!(
            "the data of this node may be {} ms old; `--consistency stale` accepts any age",
            age.as_millis()
        );
        Err((Status::NoLeader, text))
    }

    /// Keeps `state` for the reads of a copy, and returns its number and description.
    fn offer(
        self: &Arc<Self>,
        state: PinnedState,
        is_current: bool,
        export: Option<ExportRequest>,
    ) -> Answer {
        let backup = Backup {
            owner: self.parts.cluster.get(),
            taken: self.parts.clock.wall(),
            revision: state.revision.get(),
            description: state.files.description(),
        };
        let number = self.parts.rng.next_u64();
        let copying = Copying {
            files: state.files,
            heard: self.parts.clock.monotonic(),
            is_current,
            revision: backup.revision,
            export,
            rdb: None,
        };
        {
            let mut copies = lock(&self.copies);
            // Others may have begun meanwhile.
            check_capacity(&copies, copying.export.is_some())?;
            copies.insert(number, copying);
        }
        tokio::spawn(expire_idle(Arc::downgrade(self), number));
        let content = backup.encode();
        let mut answer = BytesMut::with_capacity(8 + content.len());
        answer.put_u64(number);
        answer.put_slice(&content);
        tracing::debug!(target: LOG_TARGET, revision = backup.revision, "a backup is being taken");
        Ok(answer.freeze())
    }

    /// Releases a copy that does not count as a backup.
    pub(crate) fn release(&self, copy: u64) {
        let released = lock(&self.copies).remove(&copy);
        drop(released);
    }

    /// Begins an RDB file of a copy, instead of any earlier one. It gets the copy's revision.
    pub(crate) fn open_rdb(&self, copy: u64, options: RdbOptions) -> Result<(), (Status, String)> {
        self.with_copy(copy, |copying| {
            let (state, revision) = (StateView::new(copying.files.view()), copying.revision);
            let file = RdbFile::new(
                state,
                RdbOptions {
                    revision,
                    ..options
                },
            );
            copying.rdb = Some(Arc::new(Mutex::new(file)));
        })
    }

    pub(crate) async fn read_rdb(
        &self,
        copy: u64,
        piece: u64,
    ) -> Result<RdbPiece, (Status, String)> {
        let file = self.with_copy(copy, |copying| copying.rdb.clone())?;
        let file =
            file.ok_or_else(|| (Status::BadRequest, "the copy has no RDB file".to_owned()))?;
        self.on_disk(move || lock(&file).read(piece)).await
    }

    async fn read(&self, copy: u64, file: usize, offset: u64) -> Answer {
        let files = self.with_copy(copy, |copying| copying.files.clone())?;
        self.on_disk(move || {
            let piece = files.read(file, offset, PIECE_BYTES_MAX);
            piece.map_err(|error| format!("a file cannot be read: {error}"))
        })
        .await
    }

    /// Each use keeps a copy from expiring.
    fn with_copy<T>(
        &self,
        copy: u64,
        take: impl FnOnce(&mut Copying) -> T,
    ) -> Result<T, (Status, String)> {
        let taken = lock(&self.copies).get_mut(&copy).map(|copying| {
            copying.heard = self.parts.clock.monotonic();
            take(copying)
        });
        taken.ok_or_else(|| {
            let text = "this node does not know the backup or export any more: begin it again";
            (Status::BadRequest, text.to_owned())
        })
    }

    async fn on_disk<T: Send + 'static>(
        &self,
        read: impl FnOnce() -> Result<T, String> + Send + 'static,
    ) -> Result<T, (Status, String)> {
        let read = kelp_seams::blocking(self.parts.executor.as_ref(), read).await;
        let read = read.unwrap_or_else(|_| Err("the node stops".to_owned()));
        read.map_err(|text| (Status::Unavailable, text))
    }
}

fn check_capacity(
    copies: &BTreeMap<u64, Copying>,
    is_export: bool,
) -> Result<(), (Status, String)> {
    let (count_max, name) = if is_export {
        (EXPORTS_MAX, "exports")
    } else {
        (COPIES_MAX, "backups")
    };
    let alike = copies
        .values()
        .filter(|own| own.export.is_some() == is_export);
    if alike.count() < count_max {
        return Ok(());
    }
    let text = format!("{count_max} {name} are being taken from this node already");
    Err((Status::Overloaded, text))
}

fn refusal(error: &PinError) -> (Status, String) {
    let status = match error {
        PinError::Read(ReadError::NoLeader { .. } | ReadError::NoQuorum) => Status::NoLeader,
        _ => Status::Unavailable,
    };
    (status, error.to_string())
}

/// Releases a copy once it has been idle for too long.
async fn expire_idle(service: Weak<BackupService>, number: u64) {
    let mut wait = SILENCE_MAX;
    loop {
        sleep(wait).await;
        let Some(service) = service.upgrade() else {
            return;
        };
        let now = service.parts.clock.monotonic();
        let mut copies = lock(&service.copies);
        let Some(copying) = copies.get(&number) else {
            return;
        };
        let silent = now.saturating_duration_since(copying.heard);
        if silent >= SILENCE_MAX {
            let forgotten = copies.remove(&number);
            drop(copies);
            drop(forgotten);
            tracing::warn!(target: LOG_TARGET, "an idle backup has expired");
            return;
        }
        wait = SILENCE_MAX
            .saturating_sub(silent)
            .max(Duration::from_secs(1));
    }
}
