//! Finds a row of the table by its name in any case. Each request does that several times.

use std::sync::LazyLock;

use crate::command::Command;

/// There are several slots for each row.
const SLOT_BITS: u32 = 11;
const SLOT_COUNT: usize = 1 << SLOT_BITS;
/// No row has a longer name.
const NAME_BYTES_MAX: usize = 64;
/// A word holds all bytes of a name up to this length.
const WORD_BYTES_MAX: usize = 8;

pub(super) fn find(name: &[u8]) -> Option<&'static Command> {
    /// Each row with its word, at the first slot of that word or at the next free one.
    static SLOTS: LazyLock<Vec<Option<(u64, &Command)>>> = LazyLock::new(|| {
        let mut slots = vec![None; SLOT_COUNT];
        for command in Command::all() {
            let word = word_of(command.name.as_bytes());
            let mut at = first_slot(word);
            while slots[at].is_some() {
                at = (at + 1) % SLOT_COUNT;
            }
            slots[at] = Some((word, command));
        }
        slots
    });
    if name.len() > NAME_BYTES_MAX {
        return None;
    }
    let (slots, wanted) = (&SLOTS[..], word_of(name));
    let mut at = first_slot(wanted);
    loop {
        let (word, command) = slots[at]?;
        let own = command.name.as_bytes();
        if word == wanted
            && own.len() == name.len()
            && (own.len() <= WORD_BYTES_MAX || own.eq_ignore_ascii_case(name))
        {
            return Some(command);
        }
        at = (at + 1) % SLOT_COUNT;
    }
}

fn word_of(name: &[u8]) -> u64 {
    const ONES: u64 = u64::MAX / 0xFF;
    let mix = |word: u64, byte: u8| word.rotate_left(8) ^ u64::from(byte);
    if name.len() > WORD_BYTES_MAX {
        return name.iter().map(u8::to_ascii_lowercase).fold(0, mix);
    }
    // Pieces that overlap cover a short name without a loop.
    let word = match (name.first_chunk(), name.last_chunk(), name) {
        (Some(first), Some(last), _) => {
            u64::from(u32::from_le_bytes(*first)) << 32 | u64::from(u32::from_le_bytes(*last))
        }
        (_, _, [first, .., last]) => mix(mix(u64::from(*first), name[1]), *last),
        _ => name.first().copied().map_or(0, u64::from),
    };
    // The top bit of each byte of a sum says whether that byte is at least `least`.
    let at_least = |least: u8| (word & (0x7F * ONES)) + u64::from(0x80 - least) * ONES;
    let capitals = at_least(b'A') & !at_least(b'Z' + 1) & !word & (0x80 * ONES);
    word | capitals >> 2
}

fn first_slot(word: u64) -> usize {
    /// 2^64 divided by the golden ratio, which spreads similar words.
    const MULTIPLIER: u64 = 0x9E37_79B9_7F4A_7C15;
    (word.wrapping_mul(MULTIPLIER) >> (u64::BITS - SLOT_BITS)) as usize
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_row_is_found_by_its_name_in_any_case_and_by_no_other() {
        let index = |name: &[u8]| find(name).map(|command| command.index);
        for command in Command::all() {
            let name = command.name.as_bytes();
            assert_eq!(index(name), Some(command.index));
            assert_eq!(index(&name.to_ascii_uppercase()), Some(command.index));
            assert_eq!(index(&[b"\0", name].concat()), None);
            // Bytes at a distance of eight share their place in the word.
            let mut twin = name.to_vec();
            twin.iter_mut()
                .step_by(8)
                .take(2)
                .for_each(|byte| *byte ^= 0x80);
            assert_eq!(index(&twin), None);
            for (at, bit) in (0..name.len()).flat_map(|at| (0..8).map(move |bit| (at, bit))) {
                let mut near = name.to_vec();
                near[at] ^= 1 << bit;
                let is_found = index(&near) == Some(command.index);
                assert_eq!(is_found, near.eq_ignore_ascii_case(name), "{near:?}");
            }
        }
    }
}
