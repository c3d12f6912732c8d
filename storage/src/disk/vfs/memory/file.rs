//! An in-memory file: its visible content, durable content and pending changes.

use std::collections::VecDeque;
use std::io;
use std::path::Path;
use std::sync::{Arc, Mutex};

use super::crash::{Crash, CrashPart, LARGE_SECTOR_BYTES};
use super::image::Image;
use super::{MemFs, lock};
use crate::base::codec::{index, long};
use crate::disk::vfs::VfsFile;

/// Invariants:
/// - Applying `pending` to `durable`, in order, gives `visible`.
/// - `pending` is sorted by change number.
#[derive(Clone, Default)]
pub(super) struct Content {
    visible: Image,
    durable: Image,
    pending: Vec<Pending>,
    /// Former durable content of overwritten sectors, oldest first.
    earlier: VecDeque<(u64, Vec<u8>)>,
}

#[derive(Clone)]
struct Pending {
    at: u64,
    /// Lost by a failed sync: visible, but never durable.
    lost: bool,
    change: Change,
}

#[derive(Clone)]
enum Change {
    Write { offset: u64, data: Vec<u8> },
    SetLength(u64),
}

impl Change {
    fn apply(&self, image: &mut Image) {
        match self {
            Self::Write { offset, data } => image.write(*offset, data),
            Self::SetLength(length) => image.set_length(*length),
        }
    }

    /// Applies the now durable change `later` to the data of this lost write.
    fn hide_behind(&mut self, later: &Self) {
        let Self::Write { offset, data } = self else {
            return;
        };
        let end = *offset + long(data.len());
        match later {
            Self::SetLength(length) => {
                let left = length.saturating_sub(*offset).min(end - *offset);
                data.truncate(index(left));
            }
            Self::Write {
                offset: start,
                data: newer,
            } => {
                let from = (*start).max(*offset);
                let to = (*start + long(newer.len())).min(end);
                if from < to {
                    data[index(from - *offset)..index(to - *offset)]
                        .copy_from_slice(&newer[index(from - *start)..index(to - *start)]);
                }
            }
        }
    }
}

impl Content {
    pub(super) fn visible(&self) -> &Image {
        &self.visible
    }

    pub(super) fn durable(&self) -> &Image {
        &self.durable
    }

    pub(super) fn earlier(&self) -> impl Iterator<Item = &(u64, Vec<u8>)> {
        self.earlier.iter()
    }

    fn change(&mut self, at: u64, change: Change) {
        change.apply(&mut self.visible);
        self.pending.push(Pending {
            at,
            lost: false,
            change,
        });
    }

    /// Makes the changes before number `before` durable. Remembers up to `keep` replaced sectors.
    pub(super) fn sync(&mut self, before: u64, keep: usize) {
        let end = self.pending.partition_point(|pending| pending.at < before);
        let rest = self.pending.split_off(end);
        let mut lost: Vec<Pending> = Vec::new();
        for pending in std::mem::replace(&mut self.pending, rest) {
            if pending.lost {
                lost.push(pending);
                continue;
            }
            if keep > 0 {
                self.keep_earlier(&pending.change, keep);
            }
            pending.change.apply(&mut self.durable);
            for lost in &mut lost {
                lost.change.hide_behind(&pending.change);
            }
        }
        self.pending.splice(0..0, lost);
    }

    fn keep_earlier(&mut self, change: &Change, keep: usize) {
        let Change::Write { offset, data } = change else {
            return;
        };
        let end = offset + long(data.len());
        let mut start = offset - offset % LARGE_SECTOR_BYTES;
        while start < end.min(long(self.durable.stored.len())) {
            let mut bytes = vec![0; index(LARGE_SECTOR_BYTES)];
            let count = self.durable.read(&mut bytes, start);
            bytes.truncate(count);
            self.earlier.push_back((start, bytes));
            start += LARGE_SECTOR_BYTES;
        }
        while self.earlier.len() > keep {
            self.earlier.pop_front();
        }
    }

    /// Marks writes from change `since` on as lost. Length changes are not in the page cache, so
    /// they stay.
    pub(super) fn lose_dirty(&mut self, since: u64) {
        for pending in &mut self.pending {
            pending.lost |= pending.at >= since && matches!(pending.change, Change::Write { .. });
        }
    }

    pub(super) fn rewrite(&mut self, change: impl FnOnce(&mut Vec<u8>)) {
        let mut bytes = std::mem::take(&mut self.visible).stored;
        change(&mut bytes);
        self.visible = Image::of(bytes);
        self.durable = self.visible.clone();
        self.pending.clear();
    }

    /// Replaces durable bytes; false if the range is not durable or has a pending change.
    pub(super) fn overwrite(&mut self, offset: u64, bytes: &[u8]) -> bool {
        let end = offset + long(bytes.len());
        let touched = self.pending.iter().any(|pending| match &pending.change {
            Change::SetLength(length) => *length < end,
            Change::Write {
                offset: start,
                data,
            } => *start < end && offset < *start + long(data.len()),
        });
        if touched || end > self.durable.length {
            return false;
        }
        self.durable.write(offset, bytes);
        self.visible.write(offset, bytes);
        true
    }

    /// A copy as of before change `before`; pending changes stay pending.
    pub(super) fn copy(&self, before: u64) -> Self {
        let mut copy = self.clone();
        let end = copy.pending.partition_point(|pending| pending.at < before);
        if end < copy.pending.len() {
            copy.pending.truncate(end);
            copy.visible = copy.durable.clone();
            for pending in &copy.pending {
                pending.change.apply(&mut copy.visible);
            }
        }
        copy
    }

    /// The file after a power cut before the change `before`.
    pub(super) fn after_crash(
        &self,
        path: &Path,
        before: u64,
        recycled: &[u8],
        crash: &mut dyn Crash,
    ) -> Self {
        let mut image = self.durable.clone();
        let reached = self.pending.iter().take_while(|one| one.at < before);
        for pending in reached.filter(|pending| !pending.lost) {
            match &pending.change {
                Change::SetLength(length) => {
                    if crash.survives(CrashPart::Length(path)) {
                        image.set_length(*length);
                    }
                }
                Change::Write { offset, data } => {
                    let write = Write {
                        path,
                        at: pending.at,
                        offset: *offset,
                        data,
                        recycled,
                    };
                    write.survive(&mut image, crash);
                }
            }
        }
        Self {
            visible: image.clone(),
            durable: image,
            pending: Vec::new(),
            earlier: self.earlier.clone(),
        }
    }
}

struct Write<'a> {
    path: &'a Path,
    at: u64,
    offset: u64,
    data: &'a [u8],
    recycled: &'a [u8],
}

impl Write<'_> {
    /// Writes the surviving sectors; a sector beyond the end needs the growth to survive too.
    fn survive(&self, image: &mut Image, crash: &mut dyn Crash) {
        let former = image.length;
        let end = self.offset + long(self.data.len());
        let grows = end > former && crash.survives(CrashPart::Growth(self.path));
        let mut lost = Vec::new();
        let mut start = self.offset;
        while start < end {
            let sector_bytes = crash.sector_bytes();
            let stop = ((start / sector_bytes + 1) * sector_bytes).min(end);
            let fits = grows || stop <= former;
            let sector = CrashPart::Sector {
                path: self.path,
                change: self.at,
                offset: start,
            };
            if fits && crash.survives(sector) {
                image.write(
                    start,
                    &self.data[index(start - self.offset)..index(stop - self.offset)],
                );
            } else {
                lost.push((start.max(former), stop));
            }
            start = stop;
        }
        if grows && image.length < end && crash.survives(CrashPart::Length(self.path)) {
            image.set_length(end);
        }
        for (start, stop) in lost {
            let stop = stop.min(image.length);
            if start < stop {
                let mut bytes = vec![0; index(stop - start)];
                crash.fill_lost(self.path, &mut bytes, self.recycled);
                image.write(start, &bytes);
            }
        }
    }
}

pub(super) struct MemFile {
    pub(super) disk: MemFs,
    pub(super) content: Arc<Mutex<Content>>,
}

impl MemFile {
    fn change(&self, change: Change) {
        let mut content = lock(&self.content);
        content.change(self.disk.next_change(), change);
    }
}

impl VfsFile for MemFile {
    fn read_at(&self, out: &mut [u8], offset: u64) -> io::Result<usize> {
        Ok(lock(&self.content).visible.read(out, offset))
    }

    fn write_at(&self, data: &[u8], offset: u64) -> io::Result<()> {
        let end = offset.saturating_add(long(data.len()));
        self.disk.check_growth(self.len()?, end)?;
        self.change(Change::Write {
            offset,
            data: data.to_vec(),
        });
        Ok(())
    }

    fn sync_data(&self) -> io::Result<()> {
        self.disk.sync_file(&self.content);
        Ok(())
    }

    fn sync_all(&self) -> io::Result<()> {
        self.sync_data()
    }

    fn set_len(&self, length: u64) -> io::Result<()> {
        self.disk.check_growth(self.len()?, length)?;
        self.change(Change::SetLength(length));
        Ok(())
    }

    fn allocate(&self, length: u64) -> io::Result<()> {
        if self.len()? < length {
            self.disk.check_growth(self.len()?, length)?;
            self.change(Change::SetLength(length));
        }
        Ok(())
    }

    fn len(&self) -> io::Result<u64> {
        Ok(lock(&self.content).visible.length)
    }
}
