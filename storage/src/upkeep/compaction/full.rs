//! Plans the compaction of a whole keyspace that a caller has requested.
//!
//! The plan goes from level 0 to the bottom. On reaching a level it notes the tables there, and moves
//! their key ranges down piece by piece. Data never moves up, so all older data has then left the
//! level, and new writes cannot add to the work that remains in it. At the bottom it rewrites the
//! tables that may still hold tombstones or expired values.

use std::collections::VecDeque;
use std::sync::Arc;

use kelp_seams::Completion;

use super::CompactionOptions;
use super::candidates::{Candidates, Picked};
use super::pick::{Compaction, complete, oldest_within, rewrite};
use super::shape::{BOTTOM, Shape, TableInfo, shape};
use crate::base::error::StorageError;
use crate::base::ids::KeyspaceId;
use crate::disk::file_number::FileNumber;
use crate::keyspace::maintenance::CompactionRequest;
use crate::keyspace::subject::Subject;
use crate::tables::catalog::Catalog;
use crate::tables::table::{Table, TableMeta};

/// Failures in a row after which the caller gets the error. The retries in between give the removal
/// of dead files the time to free space.
const FAILURES_MAX: usize = 3;

/// The requests, served in order of arrival. Each has a blocked thread, which bounds their count.
#[derive(Default)]
pub(super) struct FullCompactions {
    requests: VecDeque<(Arc<dyn Subject>, CompactionRequest)>,
    /// The plan of the first request.
    plan: Option<Plan>,
    failures: usize,
}

struct Plan {
    /// A clear or an install ends this incarnation, and with it the work.
    id: KeyspaceId,
    /// Tables from this number on were written during the plan, without the values expired before.
    numbers_end: FileNumber,
    level: usize,
    /// The tables that `level` had when the plan reached it, less those that are done.
    left: Vec<TableMeta>,
}

impl FullCompactions {
    /// Queues the new requests of `subject`.
    pub(super) fn accept(&mut self, subject: &Arc<dyn Subject>) {
        let requests = subject.take_requests().into_iter();
        self.requests
            .extend(requests.map(|request| (Arc::clone(subject), request)));
    }

    /// The next piece of work. Answers the requests that have none left. No compaction may be
    /// running.
    pub(super) fn pick(
        &mut self,
        catalog: &Arc<Catalog>,
        candidates: &Candidates,
        options: &CompactionOptions,
        completions: &mut Vec<Completion>,
    ) -> Option<Picked> {
        loop {
            let subject = Arc::clone(&self.requests.front()?.0);
            let halted = candidates.halted(subject.handle_id()).cloned();
            let version = subject.version();
            if let Some(error) = subject.check().err().or(halted) {
                self.refuse(error);
                continue;
            }
            let levels = shape(&version);
            let begin = || Plan::new(version.id(), catalog.numbers_end(), &levels);
            let plan = self.plan.get_or_insert_with(begin);
            if plan.id == version.id()
                && let Some(compaction) = plan.next(&levels, options)
            {
                return Some((subject, version, compaction));
            }
            let (request, catalog) = (self.finish()?, Arc::clone(catalog));
            // The receiver is gone if the caller has seen an error itself.
            let answer = Box::new(move || drop(request.send(Ok(()))));
            completions.push(Box::new(move || catalog.after_removals(answer)));
        }
    }

    /// Records a commit. It may be that of an L0 compaction for which the piece was suspended.
    pub(super) fn done(&mut self, compaction: &Compaction<Table>) {
        self.failures = 0;
        // Level 0 has several pieces for one noted table; `inputs` finds out when that is gone.
        if let Some(plan) = self.plan.as_mut().filter(|_| compaction.upper_level > 0) {
            plan.left.pop();
        }
    }

    /// Records that the last piece failed.
    pub(super) fn failed(&mut self, error: &StorageError) {
        self.failures += 1;
        if self.failures == FAILURES_MAX {
            self.refuse(error.clone().typed_if_no_space());
        }
    }

    fn refuse(&mut self, error: StorageError) {
        if let Some(request) = self.finish() {
            let _ = request.send(Err(error));
        }
    }

    fn finish(&mut self) -> Option<CompactionRequest> {
        (self.plan, self.failures) = (None, 0);
        self.requests.pop_front().map(|(_, request)| request)
    }
}

impl Plan {
    fn new(id: KeyspaceId, numbers_end: FileNumber, levels: &Shape<'_, Table>) -> Self {
        let mut plan = Self {
            id,
            numbers_end,
            level: 0,
            left: Vec::new(),
        };
        plan.enter(0, levels);
        plan
    }

    fn enter(&mut self, level: usize, levels: &Shape<'_, Table>) {
        let has_work = |table: &&Arc<Table>| {
            let meta = table.meta();
            let may_have_expired =
                table.reader().properties().expires && meta.number < self.numbers_end;
            level < BOTTOM || may_have_expired || meta.tombstones > 0 || table.deletes_ranges()
        };
        let tables = levels.level(level).iter().filter(has_work);
        self.left = tables.map(|table| table.meta().clone()).collect();
        self.level = level;
    }

    /// The next compaction, or `None` at the end.
    fn next(
        &mut self,
        levels: &Shape<'_, Table>,
        options: &CompactionOptions,
    ) -> Option<Compaction<Table>> {
        loop {
            let Some(noted) = self.left.last() else {
                if self.level == BOTTOM {
                    return None;
                }
                self.enter(self.level + 1, levels);
                continue;
            };
            let upper = inputs(levels, self.level, noted, options);
            if upper.is_empty() {
                self.left.pop();
            } else if self.level == BOTTOM {
                return Some(rewrite(BOTTOM, upper));
            } else {
                let mut deeper = self.level + 1..BOTTOM;
                let output = deeper.find(|level| !levels.level(*level).is_empty());
                let output = output.unwrap_or(BOTTOM);
                return Some(complete(levels, options, self.level, upper, output));
            }
        }
    }
}

/// The tables of `level` to compact for the table `noted`; none if its data has left the level.
fn inputs(
    levels: &Shape<'_, Table>,
    level: usize,
    noted: &TableMeta,
    options: &CompactionOptions,
) -> Vec<Arc<Table>> {
    if level > 0 {
        // Another compaction may have rewritten it within the level.
        let tables = levels.overlapping(level, &noted.smallest, &noted.largest);
        return tables.to_vec();
    }
    // Tables leave level 0 oldest first, so that none moves below older data.
    let tables = levels.level(0);
    let is_noted = |table: &Arc<Table>| table.meta().number == noted.number;
    if !tables.iter().any(is_noted) {
        return Vec::new();
    }
    oldest_within(tables, options).to_vec()
}
