//! The commands that undo a pop, made from the pop and its reply.

use bytes::Bytes;
use kelp_redis::Reply;
use kelp_redis::arguments::{integer, is};
use kelp_redis::command::Command;
use kelp_redis::route::Pop;
use kelp_redis::table::Keys;

/// A pop may return more than one request can add. A chunk has a small part of the work budget.
const CHUNK_ELEMENTS_MAX: usize = 10_000;
/// A larger element goes alone.
const CHUNK_BYTES_MAX: usize = 1 << 20;

/// The commands, to be executed in order. Moves and stream reads lose nothing and have none.
pub(super) fn inverse(command: &[Bytes], reply: &Reply) -> Vec<Vec<Bytes>> {
    let Some(Push {
        name,
        key,
        has_scores,
    }) = Push::undoing(command)
    else {
        return Vec::new();
    };
    let mut items = Vec::new();
    flatten(reply, &mut items);
    let mut items = items.into_iter();
    let Some(key) = key.cloned().or_else(|| items.next()) else {
        return Vec::new();
    };
    // A member that was added again meanwhile keeps its newer score.
    let (head, width) = if has_scores {
        (vec![name.into(), key, "nx".into()], 2)
    } else {
        (vec![name.into(), key], 1)
    };
    // Reversed, elements return to their order and each score precedes its member.
    let items: Vec<_> = items.rev().collect();
    let (mut chunks, mut count, mut bytes) = (Vec::<Vec<Bytes>>::new(), 0, 0);
    for element in items.chunks(width) {
        let element_bytes: usize = element.iter().map(Bytes::len).sum();
        let fits = count < CHUNK_ELEMENTS_MAX && bytes + element_bytes <= CHUNK_BYTES_MAX;
        if let Some(chunk) = chunks.last_mut().filter(|_| fits) {
            chunk.extend_from_slice(element);
            (count, bytes) = (count + 1, bytes + element_bytes);
        } else {
            chunks.push([&head[..], element].concat());
            (count, bytes) = (1, element_bytes);
        }
    }
    chunks
}

/// Whether an encoded reply to this command may hold elements that are no longer stored.
pub(super) fn has_elements(command: &[Bytes], reply: &[u8]) -> bool {
    has_strings(reply) && Push::undoing(command).is_some()
}

/// Whether an encoded reply is a string, or an array or set that is not empty.
pub(super) fn has_strings(reply: &[u8]) -> bool {
    matches!(
        reply,
        [b'$', b'0'..=b'9', ..] | [b'*' | b'~', b'1'..=b'9', ..]
    )
}

/// The command that adds what a pop removes.
struct Push<'a> {
    name: &'static str,
    /// `None` if the pop has several keys. Its reply then starts with the key.
    key: Option<&'a Bytes>,
    has_scores: bool,
}

impl<'a> Push<'a> {
    fn undoing(arguments: &'a [Bytes]) -> Option<Self> {
        let command = Command::find(arguments.first()?)?;
        let pop = command.pop()?;
        let name = match pop {
            Pop::ListHead => "lpush",
            Pop::ListEnd if is(after_keys(command, arguments)?, "left") => "lpush",
            Pop::ListTail | Pop::ListEnd => "rpush",
            Pop::SetMembers => "sadd",
            Pop::ScoredMembers => "zadd",
            Pop::Move => return None,
        };
        Some(Self {
            name,
            key: arguments
                .get(1)
                .filter(|_| matches!(command.keys, Keys::OneKey)),
            has_scores: pop == Pop::ScoredMembers,
        })
    }
}

/// The argument that follows the counted keys of a command.
fn after_keys<'a>(command: &Command, arguments: &'a [Bytes]) -> Option<&'a Bytes> {
    let Keys::Counted(count_at) = command.keys else {
        return None;
    };
    let key_count = usize::try_from(integer(arguments.get(count_at)?).ok()?).ok()?;
    arguments.get(key_count.checked_add(count_at + 1)?)
}

fn flatten(reply: &Reply, out: &mut Vec<Bytes>) {
    match reply {
        Reply::Array(items) | Reply::Set(items) => {
            for item in items {
                flatten(item, out);
            }
        }
        Reply::Bulk(bytes) => out.push(bytes.clone()),
        Reply::Double(score) => out.push(format!("{score:e}").into()),
        _ => {}
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn words(line: &'static str) -> Vec<Bytes> {
        line.split(' ').map(Bytes::from).collect()
    }

    #[test]
    fn elements_return_to_the_end_and_order_that_they_came_from() {
        for (command, reply, expected) in [
            ("BLPOP q 0", "*2 $1 q $1 a ", Some("lpush q a")),
            ("LPOP q", "$1 a ", Some("lpush q a")),
            ("rpop q 2", "*2 $1 b $1 a ", Some("rpush q a b")),
            ("lmpop 2 p q LEFT", "*2 $1 q *1 $1 a ", Some("lpush q a")),
            (
                "blmpop 0 1 left RIGHT count 2",
                "*2 $4 left *2 $1 b $1 a ",
                Some("rpush left a b"),
            ),
            ("spop s", "$1 a ", Some("sadd s a")),
            ("spop s 2", "~2 $1 a $1 b ", Some("sadd s b a")),
            ("zpopmin z", "*2 $1 a $3 1.5 ", Some("zadd z nx 1.5 a")),
            ("zpopmax z 1", "*1 *2 $1 a ,20 ", Some("zadd z nx 2e1 a")),
            (
                "bzmpop 0 1 z min count 2",
                "*2 $1 z *2 *2 $1 a ,1.5 *2 $1 b ,inf ",
                Some("zadd z nx inf b 1.5e0 a"),
            ),
            ("brpop q 1", "*-1 ", None),
            ("lpop q", "_ ", None),
            ("zpopmin z", "*0 ", None),
            ("lpop q", "-WRONGTYPE ", None),
            ("blmove q r left left 0", "$1 a ", None),
        ] {
            let mut encoded = Bytes::from(reply.replace(' ', "\r\n"));
            let has_any = has_elements(&words(command), &encoded);
            assert_eq!(has_any, expected.is_some(), "{command}");
            let reply = Reply::decode(&mut encoded).unwrap();
            let expected: Vec<_> = expected.map(words).into_iter().collect();
            assert_eq!(inverse(&words(command), &reply), expected, "{command}");
        }
    }

    #[test]
    fn many_or_large_elements_return_in_chunks() {
        let counts = |elements: Vec<Bytes>| {
            let chunks = inverse(&words("lpop q 99999"), &Reply::bulks(elements.clone()));
            let pushed = chunks.iter().flat_map(|chunk| &chunk[2..]);
            assert!(pushed.eq(elements.iter().rev()));
            let counts = chunks.iter().map(|chunk| chunk.len() - 2);
            counts.collect::<Vec<_>>()
        };
        let numbers = (0..=CHUNK_ELEMENTS_MAX).map(|number| number.to_string().into());
        assert_eq!(counts(numbers.collect()), [CHUNK_ELEMENTS_MAX, 1]);
        let sizes = [1, 1, CHUNK_BYTES_MAX + 1, 1];
        let elements = sizes.map(|bytes| Bytes::from(vec![b'x'; bytes]));
        assert_eq!(counts(elements.to_vec()), [1, 1, 2]);
    }
}
