//! Queues the batches of keyspaces. They are encoded right into the queue's buffer.

use bytes::Bytes;
use crc32fast::Hasher;

use super::{FileEnd, Queue, Status};
use crate::base::codec::long;
use crate::base::ids::Lsn;
use crate::disk::file_number::FileNumber;
use crate::entries::batch::Operations;
use crate::log::wal::batch_record::{self, BatchPart};
use crate::log::wal::format::{self, FRAME_BODY_BYTES_TARGET, FRAME_HEADER_BYTES};

impl Queue {
    /// Queues a batch, and returns its start and end.
    #[inline]
    pub(crate) fn push_batch(&mut self, parts: &[BatchPart<'_, impl Operations>]) -> (Lsn, Lsn) {
        let payload_bytes = batch_record::encoded_bytes(parts);
        let start = if payload_bytes <= FRAME_BODY_BYTES_TARGET {
            let location = self.push_record(payload_bytes, |buffer| {
                let start = buffer.own.len();
                batch_record::encode(parts, &mut buffer.own);
                crc32fast::hash(&buffer.own[start..])
            });
            location.lsn
        } else {
            self.push_large(batch_record::encode_large(parts))
        };
        for part in parts {
            self.keyspaces.advance(part.place, part.last(), start);
        }
        (start, self.end())
    }

    /// Gives the caller the next `bytes` of `file` for a frame with `part`, and returns their start.
    /// `None` if records are queued, or if the frame reaches the middle or the end of the file.
    #[inline]
    pub(in crate::log::wal) fn reserve(
        &mut self,
        file: FileNumber,
        bytes: u64,
        part: &BatchPart<'_, impl Operations>,
    ) -> Option<Lsn> {
        let (start, end) = (self.file_lsn + self.offset, self.offset + bytes);
        let is_plain = matches!(self.status, Status::Open)
            && self.file == file
            && self.bytes.is_empty()
            && end + long(FRAME_HEADER_BYTES) < self.file_length
            && (end * 2 < self.file_length || self.offset * 2 >= self.file_length);
        if !is_plain {
            return None;
        }
        self.note_unsynced_writer();
        (self.offset, self.file_end) = (end, FileEnd::WhenFull);
        self.next_sequence += 1;
        let record = Lsn(start + long(FRAME_HEADER_BYTES));
        self.keyspaces.advance(part.place, part.last(), record);
        Some(Lsn(start))
    }

    /// Queues the batch that consists of `segments` without a copy, and returns its start.
    fn push_large(&mut self, segments: Vec<Bytes>) -> Lsn {
        let records = batch_record::records(segments);
        if records.len() > 1 {
            self.raise_version(format::SPLIT_VERSION);
        }
        let mut start = None;
        for record in records {
            let location = self.push_record(record.iter().map(Bytes::len).sum(), |buffer| {
                let mut hasher = Hasher::new();
                for segment in record {
                    hasher.update(&segment);
                    buffer.attach(segment);
                }
                hasher.finalize()
            });
            start.get_or_insert(location.lsn);
        }
        start.expect("a batch has a first record")
    }
}
