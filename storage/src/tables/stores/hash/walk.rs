//! The check and the salvage. Each reads whole extents, in the order of their numbers.

use std::ops::ControlFlow;
use std::sync::Arc;

use super::HashState;
use super::extent::Extent;
use super::map::Loader;
use crate::base::damage::ReadError;
use crate::disk::check::{Check, CheckStep};
use crate::tables::stores::{Root, Salvaged, StoreFile};

/// Verifies the stored map, and then the records.
pub(super) struct HashCheck {
    state: Arc<HashState>,
    next_part: usize,
    next_extent: u32,
}

impl HashCheck {
    pub(super) fn new(state: Arc<HashState>) -> Self {
        Self {
            state,
            next_part: 0,
            next_extent: 0,
        }
    }

    /// Verifies one part of the map or one extent, and returns its length; none at the end.
    fn advance(&mut self) -> Result<Option<usize>, ReadError> {
        let HashState { file, map, .. } = &*self.state;
        if let Some((part, copy)) = map.part(self.next_part) {
            let bytes = part.read(file, copy)?;
            self.next_part += 1;
            return Ok(Some(bytes.len()));
        }
        let Some((number, extent)) = map.extents_from(self.next_extent).next() else {
            return Ok(None);
        };
        let bytes = file.read_once(extent.offset, extent.bytes())?;
        for slot in extent.live_slots() {
            extent.record_in(file, &bytes, slot)?;
        }
        self.next_extent = number + 1;
        Ok(Some(bytes.len()))
    }
}

impl Check for HashCheck {
    fn step(&mut self, bytes_max: usize) -> Result<CheckStep, ReadError> {
        let mut bytes = 0;
        let is_done = loop {
            match self.advance()? {
                Some(count) => bytes += count,
                None => break true,
            }
            if bytes >= bytes_max {
                break false;
            }
        };
        Ok(CheckStep { bytes, is_done })
    }

    fn restart(&mut self) {
        (self.next_part, self.next_extent) = (0, 0);
    }
}

/// Gives `emit` each intact live record of `root`, and each damaged part, until it breaks. Reports
/// no damage.
///
/// A record is given only if an intact block of the map says that it is live, so no deleted or
/// replaced value comes back.
pub(crate) fn salvage(
    file: &Arc<StoreFile>,
    root: &Root,
    emit: &mut dyn FnMut(Salvaged) -> ControlFlow<()>,
) {
    let _ = salvage_map(file, root, emit);
}

type Emit<'a> = dyn FnMut(Salvaged) -> ControlFlow<()> + 'a;

fn salvage_map(file: &StoreFile, root: &Root, emit: &mut Emit<'_>) -> ControlFlow<()> {
    let opened = Loader::new(file, root).and_then(|loader| {
        let blocks = loader.blocks(0).or_else(|_| loader.blocks(1))?;
        Ok((loader, blocks))
    });
    let (mut loader, blocks) = match opened {
        Ok(opened) => opened,
        Err(error) => return emit(Salvaged::Lost(error)),
    };
    for block in blocks {
        match loader.extents(block) {
            Ok(extents) => {
                let mut extents = extents.iter().flatten();
                extents.try_for_each(|extent| salvage_extent(file, extent, emit))?;
            }
            Err(error) => emit(Salvaged::Lost(error))?,
        }
    }
    ControlFlow::Continue(())
}

/// Reads slot by slot if the whole extent cannot be read. Consecutive lost records are one finding.
fn salvage_extent(file: &StoreFile, extent: &Extent, emit: &mut Emit<'_>) -> ControlFlow<()> {
    let whole = file.read_once(extent.offset, extent.bytes());
    let mut was_lost = false;
    for slot in extent.live_slots() {
        let offset = extent.slot_offset(slot);
        let bytes = match &whole {
            Ok(whole) => Ok(whole.slice(extent.slot_range(slot))),
            Err(_) => file.read_once(offset, extent.slot_bytes),
        };
        let entry = bytes.and_then(|bytes| {
            let record = extent.record(&bytes, slot);
            let record = record.map_err(|fault| file.corruption(offset, fault))?;
            let key = bytes.slice_ref(record.key);
            Ok(Salvaged::Entry(key, record.shared_change(&bytes)))
        });
        let is_lost = entry.is_err();
        if !(is_lost && was_lost) {
            emit(entry.unwrap_or_else(Salvaged::Lost))?;
        }
        was_lost = is_lost;
    }
    ControlFlow::Continue(())
}
