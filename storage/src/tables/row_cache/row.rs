//! A row as it is in a segment: header, key, value, and padding to [`ALIGNMENT`].

use bytes::BytesMut;

/// Rows start at multiples of this, which shortens their positions.
pub(super) const ALIGNMENT: usize = 4;

/// Where the fields start, after the id. A sequence number has 56 bits, so the state takes its
/// highest byte.
const SINCE: usize = 8;
const STATE: usize = 15;
const KEY_LENGTH: usize = 16;
const VALUE_LENGTH: usize = 18;
const HEADER_BYTES: usize = 20;

/// A key, and its hash combined with its keyspace.
#[derive(Clone, Copy)]
pub(super) struct RowKey<'a> {
    pub(super) id: u64,
    pub(super) bytes: &'a [u8],
}

#[derive(Clone, Copy)]
pub(super) enum RowState {
    /// Not read since the last eviction in its segment.
    Unread,
    Read,
    /// Not in the table; its bytes wait to be reused.
    Removed,
}

/// The bytes from the start of a row on.
pub(super) struct Row<'a>(pub(super) &'a mut [u8]);

impl<'a> Row<'a> {
    /// The length of a row whose key and value have `data_bytes`.
    #[inline]
    pub(super) fn bytes_for(data_bytes: usize) -> usize {
        (HEADER_BYTES + data_bytes).next_multiple_of(ALIGNMENT)
    }

    /// Appends an unread row.
    pub(super) fn append(segment: &mut BytesMut, key: RowKey<'_>, since: u64, value: &[u8]) {
        let length = |bytes: &[u8]| u16::try_from(bytes.len()).expect("rows are short");
        let mut header = [0; HEADER_BYTES];
        header[..SINCE].copy_from_slice(&key.id.to_le_bytes());
        header[KEY_LENGTH..VALUE_LENGTH].copy_from_slice(&length(key.bytes).to_le_bytes());
        header[VALUE_LENGTH..].copy_from_slice(&length(value).to_le_bytes());
        Row(&mut header).set_since(since);
        Row(&mut header).mark(RowState::Unread);
        segment.extend_from_slice(&header);
        segment.extend_from_slice(key.bytes);
        segment.extend_from_slice(value);
        segment.resize(segment.len().next_multiple_of(ALIGNMENT), 0);
    }

    #[inline]
    pub(super) fn bytes(&self) -> usize {
        Self::bytes_for(self.length(KEY_LENGTH) + self.length(VALUE_LENGTH))
    }

    #[inline]
    pub(super) fn id(&self) -> u64 {
        u64::from_le_bytes(self.field(0))
    }

    #[inline]
    pub(super) fn has(&self, key: RowKey<'_>) -> bool {
        self.id() == key.id && self.0[HEADER_BYTES..][..self.length(KEY_LENGTH)] == *key.bytes
    }

    /// The key has had this value from this sequence number on.
    #[inline]
    pub(super) fn since(&self) -> u64 {
        u64::from_le_bytes(self.field(SINCE)) & (u64::MAX >> 8)
    }

    #[inline]
    pub(super) fn set_since(&mut self, since: u64) {
        self.0[SINCE..STATE].copy_from_slice(&since.to_le_bytes()[..STATE - SINCE]);
    }

    #[inline]
    pub(super) fn is(&self, state: RowState) -> bool {
        self.0[STATE] == state as u8
    }

    #[inline]
    pub(super) fn mark(&mut self, state: RowState) {
        self.0[STATE] = state as u8;
    }

    #[inline]
    pub(super) fn into_value(self) -> &'a mut [u8] {
        let (key_bytes, value_bytes) = (self.length(KEY_LENGTH), self.length(VALUE_LENGTH));
        &mut self.0[HEADER_BYTES + key_bytes..][..value_bytes]
    }

    #[inline]
    fn length(&self, start: usize) -> usize {
        usize::from(u16::from_le_bytes(self.field(start)))
    }

    #[inline]
    fn field<const N: usize>(&self, start: usize) -> [u8; N] {
        *self.0[start..].first_chunk().expect("a row has a header")
    }
}
