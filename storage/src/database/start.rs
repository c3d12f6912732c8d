//! Starts a recovered database: the write-ahead log, its writer and the background jobs.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;

use super::seams::Standby;
use super::{Compaction, DatabaseOptions, Scrub, Seams, Shared};
use crate::base::metrics::Counters;
use crate::base::sync::Mutex;
use crate::disk::identity::Identity;
use crate::disk::quarantine::{DamageWatch, QuarantineJob, QuarantineParts, RefuseWrites};
use crate::disk::vfs::VfsLock;
use crate::keyspace::flush_control::{FlushControl, FlushJobs};
use crate::keyspace::notices::Notices;
use crate::keyspace::pace::L0Forecast;
use crate::keyspace::replay::{ReplayKeyspaces, ReplayedKeyspace};
use crate::keyspace::subject::Subject;
use crate::keyspace::{Keyspace, KeyspaceParts, Keyspaces, Limits};
use crate::log::hard_state::HardState;
use crate::log::wal::Wal;
use crate::log::wal::files::{FileJob, WalFile, WalFiles};
use crate::log::wal::flusher::shared::{Flusher, SharedWriter};
use crate::log::wal::group_commit::GroupCommit;
use crate::log::wal::queue::{Queue, QueueStart};
use crate::log::wal::recover::Recovery;
use crate::log::{LogNumber, LogShared, LogState, ReplayLogs};
use crate::tables::catalog::Catalog;
use crate::upkeep::compaction::{CompactionCounters, CompactionOptions, Compactor};
use crate::upkeep::flush::{FLUSH_MEMTABLES_MAX, FlushJob, FlushParts, flush_at_open};
use crate::upkeep::parts::Helpers;
use crate::upkeep::rewrite::Rewriter;
use crate::upkeep::scrub::{ScrubCounters, ScrubFiles, ScrubFilesParts, ScrubJob, ScrubParts};

/// The state that an open has read from a directory, besides the catalog.
pub(super) struct Recovered {
    pub(super) identity: Identity,
    pub(super) hard_state: HardState,
    pub(super) recovery: Recovery,
    pub(super) logs: ReplayLogs,
    pub(super) keyspaces: ReplayKeyspaces,
    pub(super) damage: Arc<DamageWatch>,
}

/// `recovered` must have been made durable.
pub(super) fn start(
    directory: &Path,
    options: DatabaseOptions,
    seams: Seams,
    recovered: Recovered,
    catalog: Arc<Catalog>,
    lock: Box<dyn VfsLock>,
    standby: Standby,
) -> Shared {
    let Recovered {
        identity,
        hard_state,
        recovery,
        logs,
        keyspaces: replayed,
        damage,
    } = recovered;
    let states = logs.into_states();
    let heads = states.iter();
    let start = QueueStart {
        database: identity.database,
        file_bytes: options.wal_file_bytes,
        file: recovery.next_file,
        predecessor: recovery.predecessor(),
        file_lsn: recovery.end(),
        next_sequence: recovery.next_sequence(),
        heads: heads
            .map(|(number, state)| (*number, state.to_head()))
            .collect(),
        keyspaces: replayed.marks(),
    };
    let wal = wal(directory, &options, &seams, start, recovery.files, &damage);
    let hard_state = Arc::new(hard_state);
    let writer = start_writer(&seams, &wal, &hard_state);
    let time = Arc::clone(catalog.time());
    let commits = Arc::new(GroupCommit::new(
        Arc::clone(&wal),
        Arc::clone(&writer),
        Arc::clone(&seams.clock),
        time,
        Arc::clone(catalog.space()),
    ));
    let logs = shared_logs(states, &wal, &options);
    let keyspaces = Arc::<Keyspaces>::default();
    let tables = Arc::<L0Forecast>::default();
    let notices = Arc::<Notices>::default();
    let compaction = start_compaction(&options, &seams, &notices, &catalog, &tables);
    let flush_parts = FlushParts {
        catalog: Arc::clone(&catalog),
        wal: Arc::clone(&wal),
        clock: Arc::clone(&seams.clock),
        compaction: compaction.job.clone(),
        interval: options.flush_interval,
        wal_bytes_max: options.wal_bytes_max,
        table_bytes: options.table_bytes,
        helpers: flush_helpers(&options, &seams),
    };
    let (limits, reclaimer) = (Limits::from(&options), Arc::clone(replayed.reclaimer()));
    let flush = FlushControl::new(&catalog, &commits, notices, &limits, reclaimer, tables);
    let flush = Arc::new(flush);
    for ReplayedKeyspace { name, sources } in replayed.into_keyspaces() {
        let parts = KeyspaceParts {
            rows: Arc::clone(catalog.cache().rows()),
            limits,
            control: Arc::clone(&flush),
            log: Some(Arc::clone(&commits)),
        };
        keyspaces.add(Keyspace::new(&name, sources, parts));
    }
    // Before the job, which would be a second writer of the same tables.
    let inline_parts = flush_parts.without_helpers();
    flush_at_open(&keyspaces.all(), &inline_parts, &flush);
    start_flush(flush_parts, &seams, &flush);
    start_quarantine(directory, &seams, &wal, &flush);
    let files = ScrubFilesParts {
        vfs: Arc::clone(&seams.vfs),
        directory: directory.to_owned(),
        database: identity.database,
        hard_state: Arc::clone(&hard_state),
        catalog: Arc::clone(&catalog),
        wal: Arc::clone(&wal.files),
    };
    let scrub = start_scrub(files, &options, &seams, &damage);
    Shared {
        directory: directory.to_owned(),
        options,
        seams,
        hard_state,
        identity: Mutex::new(identity),
        wal,
        writer,
        commits,
        logs: Mutex::new(logs),
        catalog,
        flush,
        closing: Mutex::new(Some(inline_parts)),
        compaction,
        scrub,
        standby,
        keyspaces,
        damage,
        lock: Mutex::new(Some(lock)),
    }
}

/// Starts the flusher, and the job that creates and removes log files.
fn start_writer(seams: &Seams, wal: &Arc<Wal>, hard_state: &Arc<HardState>) -> Arc<SharedWriter> {
    let clock = Arc::clone(&seams.clock);
    let writer = Arc::new(SharedWriter::new(
        Arc::clone(wal),
        Arc::clone(hard_state),
        clock,
    ));
    let flusher = Box::new(Flusher(Arc::clone(&writer)));
    let flusher = seams.executor.spawn_idle("wal-flusher", flusher);
    let notify = flusher.clone();
    let file_job = FileJob {
        files: Arc::clone(&wal.files),
        notify_flusher: Box::new(move || notify.notify()),
    };
    let file_job = seams.executor.spawn_idle("wal-keeper", Box::new(file_job));
    wal.attach(flusher, file_job);
    writer
}

fn start_compaction(
    options: &DatabaseOptions,
    seams: &Seams,
    notices: &Arc<Notices>,
    catalog: &Arc<Catalog>,
    tables: &Arc<L0Forecast>,
) -> Compaction {
    let counters = Arc::<CompactionCounters>::default();
    let changes = Arc::clone(notices);
    let subjects = move || {
        let subject = |keyspace| Arc::new(keyspace) as Arc<dyn Subject>;
        changes.tables.take().into_iter().map(subject).collect()
    };
    // Only the job itself keeps a rate limit.
    let thread_count = match options.compaction_bytes_per_second {
        Some(_) => 1,
        None => options.merge_thread_count(seams.executor.core_count()),
    };
    let helpers = Helpers::spawn(&*seams.executor, "compaction", thread_count);
    let board = helpers.board();
    let job = Compactor::new(
        Arc::clone(catalog),
        Box::new(subjects),
        CompactionOptions::from(options),
        Arc::clone(&seams.clock),
        Arc::clone(&counters),
        Arc::clone(tables),
        helpers,
    );
    let job = seams.executor.spawn_idle("compaction", Box::new(job));
    board.attach(job.clone());
    notices.attach_compactor(job.clone());
    Compaction { job, counters }
}

fn flush_helpers(options: &DatabaseOptions, seams: &Seams) -> Helpers {
    let thread_count = options.merge_thread_count(seams.executor.core_count());
    Helpers::spawn(
        &*seams.executor,
        "flush",
        thread_count.min(FLUSH_MEMTABLES_MAX),
    )
}

fn start_flush(parts: FlushParts, seams: &Seams, control: &Arc<FlushControl>) {
    let poison = Arc::clone(&parts.wal.poison);
    let board = parts.helpers.board();
    let rewriter = Rewriter::new(Arc::clone(&parts.catalog), Arc::clone(control));
    let executor = &seams.executor;
    let jobs = FlushJob::pair(parts, control);
    let [main, second] = jobs.map(|job| executor.spawn_idle("flush", Box::new(job)));
    board.attach(main.clone());
    control.attach(FlushJobs {
        main,
        second,
        rewriter: executor.spawn_idle("compaction", Box::new(rewriter)),
    });
    let flush = Arc::downgrade(control);
    // Stalled writers would otherwise wait forever.
    poison.on_poisoned(Box::new(move |_| {
        if let Some(flush) = flush.upgrade() {
            flush.notify();
        }
    }));
}

fn start_scrub(
    files: ScrubFilesParts,
    options: &DatabaseOptions,
    seams: &Seams,
    damage: &Arc<DamageWatch>,
) -> Scrub {
    let counters = Arc::new(ScrubCounters::new());
    let job = options.scrub_interval.map(|interval| {
        let job = ScrubJob::new(ScrubParts {
            interval,
            bytes_per_second: options.scrub_bytes_per_second,
            files: ScrubFiles::new(files),
            damage: Arc::clone(damage),
            clock: Arc::clone(&seams.clock),
            counters: Arc::clone(&counters),
        });
        seams.executor.spawn("scrub", Box::new(job))
    });
    Scrub { job, counters }
}

fn start_quarantine(directory: &Path, seams: &Seams, wal: &Arc<Wal>, flush: &Arc<FlushControl>) {
    let watch = Arc::clone(&wal.damage);
    let parts = QuarantineParts {
        watch: Arc::clone(&watch),
        refuse_writes: refusal_of(Arc::clone(wal)),
        vfs: Arc::clone(&seams.vfs),
        directory: directory.to_owned(),
        clock: Arc::clone(&seams.clock),
    };
    let job = QuarantineJob::new(parts);
    watch.attach(seams.executor.spawn_idle("quarantine", Box::new(job)));
    let flush = Arc::downgrade(flush);
    // Stalled writers would otherwise wait forever.
    watch.on_damage(Box::new(move |_| {
        if let Some(flush) = flush.upgrade() {
            flush.notify();
        }
    }));
}

/// Fails all queued callbacks. Those of the group in flight are failed by its writer.
fn refusal_of(wal: Arc<Wal>) -> RefuseWrites {
    Box::new(move |error| {
        let (callbacks, error) = (wal.refuse_writes(), error.clone());
        vec![Box::new(move || {
            for callback in callbacks {
                callback(Err(error.clone()));
            }
        })]
    })
}

fn wal(
    directory: &Path,
    options: &DatabaseOptions,
    seams: &Seams,
    start: QueueStart,
    recovered: Vec<WalFile>,
    damage: &Arc<DamageWatch>,
) -> Arc<Wal> {
    let files = WalFiles::new(
        Arc::clone(&seams.vfs),
        directory.to_owned(),
        start.database,
        start.file_bytes,
        options.wal_mapped,
        recovered,
        start.file_lsn,
    );
    let queue = Queue::new(start);
    let (files, counters) = (Arc::new(files), Arc::new(Counters::new()));
    Arc::new(Wal::new(queue, files, counters, Arc::clone(damage)))
}

fn shared_logs(
    states: BTreeMap<LogNumber, LogState>,
    wal: &Arc<Wal>,
    options: &DatabaseOptions,
) -> BTreeMap<LogNumber, Arc<LogShared>> {
    let shared = states.into_iter().map(|(number, state)| {
        let log = LogShared::new(number, state, Arc::clone(wal), options.hot_tail_bytes);
        (number, Arc::new(log))
    });
    shared.collect()
}
