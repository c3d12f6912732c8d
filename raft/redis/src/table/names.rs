//! Finds a row of the table by its name in any case. Each request does that several times.

use std::sync::LazyLock;

use crate::command::Command;

/// There are several slots for each row.
const SLOT_BITS: u32 = 11;
const SLOT_COUNT: usize = 1 << SLOT_BITS;
/// No row has a longer name.
const NAME_BYTES_MAX: usize = 64;
/// A word holds the length and all bytes of a name up to this length.
const WORD_BYTES_MAX: usize = 7;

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
    name.iter().fold(name.len() as u64, |word, byte| {
        word.rotate_left(8) ^ u64::from(byte.to_ascii_lowercase())
    })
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
        }
    }
}
