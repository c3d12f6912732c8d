//! Looks ahead in a pipeline of reads, so that their rows are loaded together (docs/adr/0053).
//!
//! This only guesses. The parser still reads each command, and reports what is malformed.

use kelp_redis::prefetch::{COMMAND_COUNT, Target, WORD_COUNT};

use crate::ports::redis_port::run::parts::Parts;

/// A command with more words does enough work of its own, and ends the look-ahead.
const WORD_COUNT_MAX: usize = 8;

/// Prefetches for the commands in `input`, which follow a read that was answered directly.
pub(crate) fn prefetch(parts: &mut Parts, input: &[u8]) {
    let Some(view) = parts.pass.view() else {
        return;
    };
    let (mut rest, database) = (input, parts.connection.database);
    let commands = std::iter::from_fn(|| {
        let mut words = [&[][..]; WORD_COUNT];
        let count;
        (count, rest) = skim(rest, &mut words)?;
        Some(Target::of_command(database, &words[..count]))
    });
    view.prefetch(commands.take(COMMAND_COUNT).flatten());
    parts.pass.prefetched_bytes = input.len() - rest.len();
}

/// Sets the first words of the command at the start of `input`. Returns their count and the input
/// after the command, if that is a complete array.
#[inline]
fn skim<'a>(input: &'a [u8], words: &mut [&'a [u8]; WORD_COUNT]) -> Option<(usize, &'a [u8])> {
    let (count, mut rest) = length(b'*', input).filter(|(count, _)| *count <= WORD_COUNT_MAX)?;
    for at in 0..count {
        let (bytes, start) = length(b'$', rest)?;
        rest = start.get(bytes + 2..)?;
        if let Some(word) = words.get_mut(at) {
            *word = &start[..bytes];
        }
    }
    Some((count.min(WORD_COUNT), rest))
}

/// The number in a line that starts with `mark`, if it has at most three digits, and what follows.
#[inline]
fn length(mark: u8, input: &[u8]) -> Option<(usize, &[u8])> {
    let (mut number, mut rest) = (0, input.strip_prefix(&[mark])?);
    loop {
        match rest {
            [b'\r', b'\n', after @ ..] => return Some((number, after)),
            [digit @ b'0'..=b'9', after @ ..] if number < 100 => {
                (number, rest) = (10 * number + usize::from(digit - b'0'), after);
            }
            _ => return None,
        }
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use kelp_redis::Reply;
    use kelp_wire::RespVersion;
    use proptest::collection::vec;
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn a_command_is_skimmed_once_it_is_complete(
            sent in vec(vec(any::<u8>(), 0..1_000), 0..=WORD_COUNT_MAX),
            cut: prop::sample::Index,
        ) {
            let command = Reply::bulks(sent.iter().cloned().map(Bytes::from)).encode(RespVersion::V2);
            let (input, mut words) = ([&command[..], b"*1"].concat(), [&[][..]; WORD_COUNT]);
            let (count, rest) = skim(&input, &mut words).unwrap();
            prop_assert_eq!(&words[..count], &sent[..sent.len().min(WORD_COUNT)]);
            prop_assert_eq!(rest, b"*1");
            prop_assert_eq!(skim(&command[..cut.index(command.len())], &mut words), None);
        }

        #[test]
        fn any_input_is_refused_or_shortened(input in "\\*[0-9]{0,2}\r\n([$*-]?[0-9]{0,22}(\r\n)?[a-c]{0,3}){0,9}") {
            if let Some((_, rest)) = skim(input.as_bytes(), &mut [&[][..]; WORD_COUNT]) {
                prop_assert!(rest.len() < input.len());
            }
        }
    }
}
