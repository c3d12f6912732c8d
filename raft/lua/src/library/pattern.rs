//! Lua patterns: parsed into a list of items, and matched by backtracking without recursion.
//!
//! A pattern has no alternatives, so a match passes every item in order. Captures therefore need
//! no undoing, and each item has at most one open choice.

use std::ops::Range;

use super::format::until_zero;
use crate::{Result, Value, Vm, number};

/// Captures of one pattern, as in Lua 5.1.
const CAPTURES_MAX: usize = 32;
/// The counted size of an item and its choice.
const ITEM_BYTES: usize = 64;

pub(super) struct Matcher<'a> {
    subject: &'a [u8],
    items: Vec<Item<'a>>,
    captures: Vec<Capture>,
    /// Repetitions that can still end elsewhere: the item, where it starts and where it ends now.
    choices: Vec<(usize, usize, usize)>,
    pub(super) is_anchored: bool,
}

#[derive(Clone, Copy)]
enum Item<'a> {
    /// As many bytes as possible, between a minimum and a maximum.
    Greedy(Class<'a>, u8, u32),
    Lazy(Class<'a>),
    Open(usize),
    Close(usize),
    BackReference(usize),
    Balanced(u8, u8),
    Frontier(Class<'a>),
    End,
    /// Lua reports a malformed pattern only if a match gets this far.
    Malformed(&'static str),
}

#[derive(Clone, Copy)]
enum Class<'a> {
    Any,
    Byte(u8),
    Escape(u8),
    /// Whether the set is negated, and its members.
    Set(bool, &'a [u8]),
}

#[derive(Default)]
struct Capture {
    range: Range<usize>,
    is_position: bool,
    is_closed: bool,
}

type Parsed<T> = std::result::Result<T, &'static str>;

impl<'a> Matcher<'a> {
    pub(super) fn new(
        vm: &Vm<'_>,
        subject: &'a [u8],
        pattern: &'a [u8],
        allows_anchor: bool,
    ) -> Result<Self> {
        vm.charge(8 + pattern.len())?;
        vm.heap
            .meter
            .admit(pattern.len().saturating_mul(ITEM_BYTES))?;
        let is_anchored = allows_anchor && pattern.starts_with(b"^");
        let mut rest = until_zero(&pattern[is_anchored.into()..]);
        let mut matcher = Self {
            subject,
            items: Vec::with_capacity(rest.len()),
            captures: Vec::new(),
            choices: Vec::new(),
            is_anchored,
        };
        while !rest.is_empty() {
            let item;
            (item, rest) = matcher
                .parse_item(rest)
                .unwrap_or_else(|message| (Item::Malformed(message), &[]));
            matcher.items.push(item);
        }
        Ok(matcher)
    }

    pub(super) fn bytes(&self) -> usize {
        self.items.len() * ITEM_BYTES
    }

    /// Finds the first match that starts at `from` or later.
    pub(super) fn search(&mut self, vm: &mut Vm<'_>, from: usize) -> Result<Option<Range<usize>>> {
        for start in from..=self.subject.len() {
            if let Some(end) = self.match_at(vm, start)? {
                return Ok(Some(start..end));
            }
            if self.is_anchored {
                break;
            }
        }
        Ok(None)
    }

    pub(super) fn capture_count(&self) -> usize {
        self.captures.len()
    }

    /// A capture of the last match, from 0. Without captures, the `whole` match is the first.
    pub(super) fn capture(
        &self,
        vm: &mut Vm<'_>,
        index: usize,
        whole: &Range<usize>,
    ) -> Result<Value> {
        match self.captures.get(index) {
            None if index == 0 => vm.string(&self.subject[whole.clone()]),
            None => Err(vm.error("invalid capture index")),
            Some(capture) if !capture.is_closed => Err(vm.error("unfinished capture")),
            Some(capture) if capture.is_position => Ok((capture.range.start + 1).into()),
            Some(capture) => vm.string(&self.subject[capture.range.clone()]),
        }
    }

    pub(super) fn all_captures(&self, vm: &mut Vm<'_>, whole: &Range<usize>) -> Result<Vec<Value>> {
        (0..self.captures.len().max(1))
            .map(|index| self.capture(vm, index, whole))
            .collect()
    }

    fn parse_item(&mut self, pattern: &'a [u8]) -> Parsed<(Item<'a>, &'a [u8])> {
        Ok(match pattern {
            [b'(', ..] if self.captures.len() == CAPTURES_MAX => return Err("too many captures"),
            [b'(', rest @ ..] => {
                self.captures.push(Capture {
                    is_position: rest.starts_with(b")"),
                    ..Capture::default()
                });
                (Item::Open(self.captures.len() - 1), rest)
            }
            [b')', rest @ ..] => {
                let open = self.captures.iter().rposition(|capture| !capture.is_closed);
                let index = open.ok_or("invalid pattern capture")?;
                self.captures[index].is_closed = true;
                (Item::Close(index), rest)
            }
            [b'$'] => (Item::End, &[]),
            [b'%', b'b', open, close, rest @ ..] => (Item::Balanced(*open, *close), rest),
            [b'%', b'b', ..] => return Err("unbalanced pattern"),
            [b'%', b'f', b'[', rest @ ..] => {
                let (class, rest) = Class::parse_set(rest)?;
                (Item::Frontier(class), rest)
            }
            [b'%', b'f', ..] => return Err("missing '[' after '%f' in pattern"),
            [b'%', digit @ b'0'..=b'9', rest @ ..] => {
                let index = usize::from(digit.wrapping_sub(b'1'));
                let capture = self.captures.get(index);
                if !capture.is_some_and(|capture| capture.is_closed) {
                    return Err("invalid capture index");
                }
                (Item::BackReference(index), rest)
            }
            _ => match Class::parse(pattern)? {
                (class, [b'*', rest @ ..]) => (Item::Greedy(class, 0, u32::MAX), rest),
                (class, [b'+', rest @ ..]) => (Item::Greedy(class, 1, u32::MAX), rest),
                (class, [b'?', rest @ ..]) => (Item::Greedy(class, 0, 1), rest),
                (class, [b'-', rest @ ..]) => (Item::Lazy(class), rest),
                (class, rest) => (Item::Greedy(class, 1, 1), rest),
            },
        })
    }

    fn match_at(&mut self, vm: &mut Vm<'_>, start: usize) -> Result<Option<usize>> {
        self.choices.clear();
        let (mut index, mut position) = (0, start);
        while index < self.items.len() {
            vm.charge(1)?;
            if let Some(length) = self.match_item(vm, index, position)? {
                position += length;
            } else if let Some(choice) = self.backtrack(vm) {
                (index, position) = choice;
            } else {
                return Ok(None);
            }
            index += 1;
        }
        Ok(Some(position))
    }

    /// Returns the number of bytes that the item takes at first.
    fn match_item(
        &mut self,
        vm: &mut Vm<'_>,
        index: usize,
        position: usize,
    ) -> Result<Option<usize>> {
        let rest = &self.subject[position..];
        Ok(match self.items[index] {
            Item::Greedy(class, minimum, maximum) => {
                let (minimum, mut length) = (usize::from(minimum), 0);
                while length < rest.len().min(maximum as usize) && class.contains(vm, rest[length])
                {
                    vm.charge(1)?;
                    length += 1;
                }
                if length > minimum {
                    self.choices
                        .push((index, position + minimum, position + length));
                }
                (length >= minimum).then_some(length)
            }
            Item::Lazy(_) => {
                self.choices.push((index, position, position));
                Some(0)
            }
            Item::Open(capture) => {
                self.captures[capture].range.start = position;
                Some(0)
            }
            Item::Close(capture) => {
                self.captures[capture].range.end = position;
                Some(0)
            }
            Item::BackReference(capture) => {
                let capture = &self.captures[capture];
                let text = &self.subject[capture.range.clone()];
                vm.heap.meter.count_copy(text.len());
                (!capture.is_position && rest.starts_with(text)).then_some(text.len())
            }
            Item::Balanced(open, _) if rest.first() != Some(&open) => None,
            Item::Balanced(open, close) => {
                let mut depth = 1;
                let inner = rest[1..].iter().position(|byte| {
                    depth += if *byte == close {
                        -1
                    } else {
                        i64::from(*byte == open)
                    };
                    depth == 0
                });
                vm.charge(inner.unwrap_or(rest.len()) / 4)?;
                inner.map(|inner| inner + 2)
            }
            Item::Frontier(class) => {
                let contains = |byte: Option<&u8>| class.contains(vm, byte.copied().unwrap_or(0));
                (!contains(self.subject[..position].last()) && contains(rest.first())).then_some(0)
            }
            Item::End => rest.is_empty().then_some(0),
            Item::Malformed(message) => return Err(vm.error(message)),
        })
    }

    /// Moves the end of the latest repetition that allows it. Returns its item and new end.
    fn backtrack(&mut self, vm: &Vm<'_>) -> Option<(usize, usize)> {
        loop {
            let (index, start, end) = self.choices.pop()?;
            let moved = match self.items[index] {
                Item::Lazy(class) => self
                    .subject
                    .get(end)
                    .filter(|byte| class.contains(vm, **byte))
                    .map(|_| end + 1),
                _ => (end > start).then(|| end - 1),
            };
            if let Some(end) = moved {
                self.choices.push((index, start, end));
                return Some((index, end));
            }
        }
    }
}

impl<'a> Class<'a> {
    fn parse(pattern: &'a [u8]) -> Parsed<(Self, &'a [u8])> {
        match pattern {
            [] | [b'%'] => Err("malformed pattern (ends with '%')"),
            [b'%', letter, rest @ ..] => Ok((Self::Escape(*letter), rest)),
            [b'[', rest @ ..] => Self::parse_set(rest),
            [b'.', rest @ ..] => Ok((Self::Any, rest)),
            [byte, rest @ ..] => Ok((Self::Byte(*byte), rest)),
        }
    }

    fn parse_set(pattern: &'a [u8]) -> Parsed<(Self, &'a [u8])> {
        let negated = pattern.starts_with(b"^");
        let (members, mut end) = (&pattern[negated.into()..], 0);
        loop {
            end += match members.get(end).ok_or("malformed pattern (missing ']')")? {
                b']' if end > 0 => {
                    return Ok((Self::Set(negated, &members[..end]), &members[end + 1..]));
                }
                b'%' => 2,
                _ => 1,
            };
        }
    }

    fn contains(self, vm: &Vm<'_>, byte: u8) -> bool {
        let (negated, mut members) = match self {
            Self::Any => return true,
            Self::Byte(expected) => return byte == expected,
            Self::Escape(letter) => return escape_contains(letter, byte),
            Self::Set(negated, members) => (negated, members),
        };
        vm.heap.meter.count(members.len() / 4);
        let mut found = false;
        while !found {
            (found, members) = match members {
                [] => break,
                [b'%', letter, rest @ ..] => (escape_contains(*letter, byte), rest),
                [low, b'-', high, rest @ ..] => ((*low..=*high).contains(&byte), rest),
                [member, rest @ ..] => (*member == byte, rest),
            };
        }
        found != negated
    }
}

fn escape_contains(letter: u8, byte: u8) -> bool {
    let found = match letter.to_ascii_lowercase() {
        b'a' => byte.is_ascii_alphabetic(),
        b'c' => byte.is_ascii_control(),
        b'd' => byte.is_ascii_digit(),
        b'l' => byte.is_ascii_lowercase(),
        b'p' => byte.is_ascii_punctuation(),
        b's' => number::is_space(byte),
        b'u' => byte.is_ascii_uppercase(),
        b'w' => byte.is_ascii_alphanumeric(),
        b'x' => byte.is_ascii_hexdigit(),
        b'z' => byte == 0,
        _ => return letter == byte,
    };
    found == letter.is_ascii_lowercase()
}
