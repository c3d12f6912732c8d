//! The glob pattern of a key rule, as an automaton that takes one step for each byte of a key.
//!
//! Apply matches keys that clients choose. [`Glob`] backtracks, so it would need a budget, and a
//! right would then depend on the other rules and keys of a request.

use bytes::Bytes;

use crate::Glob;
use crate::glob::match_element;

/// The most characters, `?` and classes after the literal start. Each is one bit of the state.
pub(super) const ELEMENTS_MAX: usize = u128::BITS as usize - 1;

/// Bit `n` of a state is set if the bytes so far can match the first `n` elements.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct KeyGlob {
    prefix: Bytes,
    /// For each byte, its position in `masks`.
    positions: [u8; 256],
    /// The bits of the elements that match a byte. Each mask is listed once.
    masks: Vec<u128>,
    /// The bits that a star follows, which stay set.
    stars: u128,
    /// The bit of the last element.
    end: u128,
}

impl KeyGlob {
    /// `None` if the pattern has over [`ELEMENTS_MAX`] elements.
    pub(super) fn new(pattern: &[u8]) -> Option<Self> {
        let prefix = Bytes::copy_from_slice(Glob::new(pattern).prefix());
        let (mut rest, mut by_byte) = (&pattern[prefix.len()..], [0_u128; 256]);
        let (mut stars, mut end) = (0, 1_u128);
        while !rest.is_empty() {
            if let [b'*', behind @ ..] = rest {
                stars |= end;
                rest = behind;
                continue;
            }
            end = end.checked_mul(2)?;
            // No key gets past a class without bytes, so what follows it does not matter.
            let element = std::mem::take(&mut rest);
            for (byte, mask) in (0..=u8::MAX).zip(&mut by_byte) {
                if let Some(behind) = match_element(element, byte) {
                    *mask |= end;
                    rest = behind;
                }
            }
        }
        let mut masks = Vec::new();
        let positions = by_byte.map(|mask| {
            let position = masks.iter().take_while(|known| **known != mask).count();
            masks.extend((position == masks.len()).then_some(mask));
            u8::try_from(position).expect("each byte adds at most one mask")
        });
        Some(Self {
            prefix,
            positions,
            masks,
            stars,
            end,
        })
    }

    /// The literal start of all matching keys.
    pub(super) fn prefix(&self) -> &Bytes {
        &self.prefix
    }

    pub(super) fn matches(&self, key: &[u8]) -> bool {
        self.run(key).0 & self.end != 0
    }

    /// The shortest start of `key` with which every key matches.
    pub(super) fn deciding_start<'k>(&self, key: &'k [u8]) -> Option<&'k [u8]> {
        let (state, length) = self.run(key);
        self.is_decided(state).then(|| &key[..length])
    }

    /// The state once the result is certain or the key has ended, and the bytes read until then.
    fn run(&self, key: &[u8]) -> (u128, usize) {
        if !key.starts_with(&self.prefix) {
            return (0, 0);
        }
        let mut state = 1;
        for (at, byte) in key.iter().enumerate().skip(self.prefix.len()) {
            if state == 0 || self.is_decided(state) {
                return (state, at);
            }
            let mask = self.masks[usize::from(self.positions[usize::from(*byte)])];
            state = ((state << 1) & mask) | (state & self.stars);
        }
        (state, key.len())
    }

    fn is_decided(&self, state: u128) -> bool {
        state & self.end & self.stars != 0
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn only_the_elements_after_the_literal_start_are_limited() {
        let pattern = |count| format!("{}*{}", "p".repeat(500), "a".repeat(count));
        let longest = KeyGlob::new(pattern(ELEMENTS_MAX).as_bytes()).unwrap();
        assert!(longest.matches(pattern(ELEMENTS_MAX + 5).as_bytes()));
        assert!(!longest.matches(pattern(ELEMENTS_MAX - 1).as_bytes()));
        assert_eq!(KeyGlob::new(pattern(ELEMENTS_MAX + 1).as_bytes()), None);
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(2_048))]

        #[test]
        fn it_matches_what_a_glob_matches(
            pattern in r"([ab*?]|[ab*?\[\]^\\-]){0,6}",
            key in r"([ab]|[ab*\]\\-]){0,5}",
            more in "[ab]{0,2}",
        ) {
            let (own, glob) = (KeyGlob::new(pattern.as_bytes()).unwrap(), Glob::new(pattern.as_bytes()));
            prop_assert_eq!(own.matches(key.as_bytes()), glob.matches(key.as_bytes()));
            if let Some(start) = own.deciding_start(key.as_bytes()) {
                prop_assert!(glob.matches(&[start, more.as_bytes()].concat()));
            }
        }
    }
}
