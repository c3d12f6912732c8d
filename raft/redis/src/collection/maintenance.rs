//! Steps that change how a collection is stored, and not its value.
//!
//! They convert rows to pages, and delete what a large removal has cut off a sorted set. Each write
//! converts a few members of its collection. The leader finds the rest, and logs `kelp.maintain`.

use bytes::Bytes;

use super::Collection;
use crate::layout::{encode_record, owner_of, record_key};
use crate::stored::Stored;
use crate::types::sorted_set;
use crate::{Context, Environment, Error, Kind, Overlay, Reply, Result, Rules, Store, table};

/// A write converts this many members, which makes it about ten times as expensive.
const WRITE_STEP_COUNT: usize = 16;
/// It converts none once its request has used this part of the budget, which a script needs itself.
const WRITE_BUDGET_DIVISOR: u64 = 64;
/// One `kelp.maintain` handles this many members, so that other writes wait only for milliseconds.
const COMMAND_STEP_COUNT: usize = 2_048;
/// A collection counts as at least this many members.
const COLLECTION_COUNT_MIN: usize = 32;

/// `kelp.maintain PREFIX...` does one step for the collections with these rows, in their order.
/// It returns how many of the first need no further step.
pub(crate) fn maintain(context: &mut Context<'_>, arguments: &[Bytes]) -> Result<Reply> {
    if !context.rules.has_pages() {
        return Err(table::unknown(arguments));
    }
    let owners: Option<Vec<_>> = arguments[1..]
        .iter()
        .map(|prefix| owner_of(prefix))
        .collect();
    let (mut count_left, mut finished) = (COMMAND_STEP_COUNT, 0_u64);
    for (database, key, id) in owners.ok_or_else(Error::syntax)? {
        let is_finished = context.in_database(database, |context| {
            if !context.serves(database, &key) {
                return Ok(true);
            }
            match open_if_due(context, &key)?.filter(|collection| collection.id == id) {
                Some(collection) => collection.maintain(context, &mut count_left),
                None => Ok(true),
            }
        })?;
        finished += u64::from(is_finished);
        // Large members must not add up.
        let is_long = context.work() > context.environment.work_max / WRITE_BUDGET_DIVISOR;
        if !is_finished || count_left == 0 || is_long {
            break;
        }
    }
    Ok(Reply::count(finished))
}

/// Does one step for a key of the current database, if it needs one. It must be the first write of
/// its request.
pub(crate) fn step_if_due(context: &mut Context<'_>, key: &Bytes) -> Result<bool> {
    if !context.rules.has_pages() {
        return Ok(false);
    }
    let Some(collection) = open_if_due(context, key)? else {
        return Ok(false);
    };
    let mut count_left = COMMAND_STEP_COUNT;
    collection.maintain(context, &mut count_left).map(|_| true)
}

/// What a collection needs.
pub(crate) enum Due {
    Conversion,
    /// Of detached pages, and of the rows of their members.
    Deletion,
}

/// What `kelp.maintain` would do for the collection with these rows. It reads one record.
pub(crate) fn due_for(store: &dyn Store, prefix: &[u8]) -> Result<Option<Due>> {
    let (database, key, id) = owner_of(prefix).ok_or(Error::Corrupt("element key"))?;
    let mut overlay = Overlay::default();
    let context = Context::new(store, &mut overlay, Environment::new(0, 0), database);
    // Only what is due at every feature version. Larger sets are converted by their writes.
    let context = context.with_rules(Rules::at(Rules::first_version_with(Rules::has_pages)));
    let found = open_if_due(&context, &key)?.filter(|collection| collection.id == id);
    Ok(found.map(|collection| {
        if collection.has_detached() {
            Due::Deletion
        } else {
            Due::Conversion
        }
    }))
}

/// Reads the record as it is. A lookup could expire the key or its fields, which is a change.
fn open_if_due(context: &Context<'_>, key: &Bytes) -> Result<Option<Collection>> {
    let record = context.get(&record_key(context.database, key))?;
    let stored = record.map(Stored::decode).transpose()?;
    let Some(value) = stored.and_then(|stored| stored.whole()) else {
        return Ok(None);
    };
    if !matches!(value.kind, Kind::Hash | Kind::Set | Kind::SortedSet) {
        return Ok(None);
    }
    let collection = Collection::decode(context, key, value)?;
    let is_due = collection.needs_conversion(context) || collection.has_detached();
    Ok(is_due.then_some(collection))
}

impl Collection {
    /// Converts a few members of a collection that a command is about to save.
    pub(super) fn convert_with_write(&mut self, context: &mut Context<'_>) -> Result<()> {
        if self.needs_conversion(context)
            && context.rules.has_pages()
            && context.environment.is_replicated
            && context.work() < context.environment.work_max / WRITE_BUDGET_DIVISOR
        {
            self.convert(context, WRITE_STEP_COUNT)?;
        }
        Ok(())
    }

    pub(super) fn has_detached(&self) -> bool {
        self.tree().is_some_and(super::tree::Tree::has_detached)
    }

    /// Does a step within `count_left`, and returns whether it was the last. The record keeps its
    /// revision, so no WATCH fails and no watcher hears of it.
    fn maintain(mut self, context: &mut Context<'_>, count_left: &mut usize) -> Result<bool> {
        let count = if self.has_detached() {
            let entries = self.tree_mut().delete_detached(context, *count_left)?;
            for entry in &entries {
                self.delete_row_of_entry(context, entry)?;
            }
            entries.len()
        } else {
            self.convert(context, *count_left)?
        };
        *count_left = count_left.saturating_sub(count.max(COLLECTION_COUNT_MIN));
        self.paging_mut().maintained_at = context.environment.revision;
        let revision = self.old.as_ref().map_or(0, |old| old.revision);
        let record = encode_record(self.kind, revision, self.deadline, &self.encode());
        context.put(record_key(context.database, &self.key), record)?;
        context.settle_silently();
        Ok(!self.needs_conversion(context) && !self.has_detached())
    }

    fn needs_conversion(&self, context: &Context<'_>) -> bool {
        match self.kind {
            _ if self.is_inline() => false,
            Kind::Hash | Kind::Set => {
                self.has_rows_to_convert(context.paged_count_max_of(self.kind))
            }
            Kind::SortedSet => self.whole_tree().is_none(),
            Kind::String | Kind::List | Kind::Stream => false,
        }
    }

    fn convert(&mut self, context: &mut Context<'_>, count_max: usize) -> Result<usize> {
        match self.kind {
            Kind::SortedSet => sorted_set::convert(context, self, count_max),
            _ => self.convert_rows(context, count_max),
        }
    }
}
