//! The key of a version. Short keys are inline, which saves a cache miss at each comparison.

use bytes::Bytes;

/// The longest inline key: with its length, it takes the space of a longer key's handle.
const INLINE_BYTES_MAX: usize = 38;

/// A user key, inline if it is short.
#[derive(Clone, Debug)]
pub(super) enum UserKey {
    Inline {
        length: u8,
        bytes: [u8; INLINE_BYTES_MAX],
    },
    Shared(Bytes),
}

const _: () = assert!(
    size_of::<UserKey>() == size_of::<Bytes>() + size_of::<usize>(),
    "short keys take no more room than long ones"
);

impl UserKey {
    pub(super) fn new(user_key: Bytes) -> Self {
        match u8::try_from(user_key.len()) {
            Ok(length) if user_key.len() <= INLINE_BYTES_MAX => {
                let mut bytes = [0; INLINE_BYTES_MAX];
                bytes[..user_key.len()].copy_from_slice(&user_key);
                Self::Inline { length, bytes }
            }
            _ => Self::Shared(user_key),
        }
    }

    #[inline]
    pub(super) fn as_slice(&self) -> &[u8] {
        match self {
            Self::Inline { length, bytes } => &bytes[..usize::from(*length)],
            Self::Shared(bytes) => bytes,
        }
    }
}
