//! `string.find`, `match`, `gmatch` and `gsub`.

use std::ops::Range;

use super::format::until_zero;
use super::pattern::Matcher;
use super::string::index_argument;
use crate::{Result, Text, Value, Vm};

const SPECIAL: &[u8] = b"^$*+?.([%-";

/// The subject, the pattern and the offset at which to start.
fn search_arguments(vm: &mut Vm<'_>) -> Result<(Text, Text, usize)> {
    let (subject, pattern) = (vm.text_argument(1)?, vm.text_argument(2)?);
    let from = index_argument(vm, 3, 1, &subject)?.saturating_sub(1);
    Ok((subject, pattern, from))
}

pub(super) fn find(vm: &mut Vm<'_>) -> Result {
    let (subject, pattern, from) = search_arguments(vm)?;
    vm.charge(pattern.len() / 2)?;
    let is_special = |byte: &u8| SPECIAL.contains(byte);
    if vm.argument(4).is_true() || !until_zero(&pattern).iter().any(is_special) {
        return match find_plain(vm, &subject, &pattern, from)? {
            Some(start) => vm.push_all(&[(start + 1).into(), (start + pattern.len()).into()]),
            None => vm.push(Value::Nil),
        };
    }
    let mut matcher = Matcher::new(vm, &subject, &pattern, true)?;
    let Some(found) = matcher.search(vm, from)? else {
        return vm.push(Value::Nil);
    };
    vm.push_all(&[(found.start + 1).into(), found.end.into()])?;
    if matcher.capture_count() > 0 {
        push_captures(vm, &matcher, &found)?;
    }
    Ok(())
}

fn find_plain(
    vm: &Vm<'_>,
    subject: &[u8],
    needle: &[u8],
    mut from: usize,
) -> Result<Option<usize>> {
    let Some(first) = needle.first() else {
        return Ok(Some(from));
    };
    loop {
        let skipped = subject[from..]
            .iter()
            .take_while(|byte| *byte != first)
            .count();
        vm.heap.meter.count_copy(2 * skipped + needle.len());
        vm.charge(1)?;
        from += skipped;
        match subject.get(from..from + needle.len()) {
            None => return Ok(None),
            Some(candidate) if candidate == needle => return Ok(Some(from)),
            Some(_) => from += 1,
        }
    }
}

fn push_captures(vm: &mut Vm<'_>, matcher: &Matcher<'_>, found: &Range<usize>) -> Result {
    let captures = matcher.all_captures(vm, found)?;
    vm.push_all(&captures)
}

pub(super) fn first_match(vm: &mut Vm<'_>) -> Result {
    let (subject, pattern, from) = search_arguments(vm)?;
    let mut matcher = Matcher::new(vm, &subject, &pattern, true)?;
    match matcher.search(vm, from)? {
        Some(found) => push_captures(vm, &matcher, &found),
        None => vm.push(Value::Nil),
    }
}

pub(super) fn gmatch(vm: &mut Vm<'_>) -> Result {
    vm.text_argument(1)?;
    vm.text_argument(2)?;
    let iterator = vm.native(next_match, &[vm.argument(1), vm.argument(2), 0.0.into()])?;
    vm.push(iterator)
}

fn next_match(vm: &mut Vm<'_>) -> Result {
    let [subject, pattern, Value::Number(from)] = *vm.state() else {
        unreachable!("gmatch made the state")
    };
    let [subject, pattern] =
        [subject, pattern].map(|value| vm.to_text(value).expect("gmatch checked it"));
    let mut matcher = Matcher::new(vm, &subject, &pattern, false)?;
    let Some(found) = matcher.search(vm, from as usize)? else {
        return Ok(());
    };
    vm.check_state()?;
    vm.state()[2] = found.end.max(found.start + 1).into();
    push_captures(vm, &matcher, &found)
}

pub(super) fn gsub(vm: &mut Vm<'_>) -> Result {
    let (subject, pattern) = (vm.text_argument(1)?, vm.text_argument(2)?);
    let count_max = vm.integer_or(4, i64::MAX)?;
    let template = vm.to_text(vm.argument(3));
    let is_valid =
        template.is_some() || matches!(vm.argument(3), Value::Table(_) | Value::Function(_));
    vm.require(is_valid, 3, "string/function/table expected")?;
    let mut matcher = Matcher::new(vm, &subject, &pattern, true)?;
    let count_max = if matcher.is_anchored {
        count_max.min(1)
    } else {
        count_max
    };
    let (mut output, mut copied, mut from, mut count) = (Vec::new(), 0, 0, 0);
    while count < count_max
        && let Some(found) = matcher.search(vm, from)?
    {
        // The captures of earlier matches are garbage.
        vm.holding(output.len() + matcher.bytes(), Vm::collect_if_due)?;
        vm.append(&mut output, &subject[copied..found.start])?;
        let whole = &subject[found.clone()];
        if let Some(template) = &template {
            expand(vm, &mut output, template, whole, |vm, index| {
                matcher.capture(vm, index, &found)
            })?;
        } else {
            let text = vm.holding(output.len() + matcher.bytes(), |vm| {
                look_up(vm, &matcher, &found)
            })?;
            vm.append(&mut output, text.as_deref().unwrap_or(whole))?;
        }
        (copied, from) = (found.end, found.end.max(found.start + 1));
        count += 1;
    }
    vm.append(&mut output, &subject[copied..])?;
    vm.push_string(output)?;
    vm.push(count)
}

/// Appends a replacement string, with captures for `%0` to `%9`.
fn expand(
    vm: &mut Vm<'_>,
    output: &mut Vec<u8>,
    template: &[u8],
    whole: &[u8],
    capture: impl Fn(&mut Vm<'_>, usize) -> Result<Value>,
) -> Result {
    let mut bytes = template.iter().copied();
    while let Some(byte) = bytes.next() {
        match (byte == b'%').then(|| bytes.next().unwrap_or(0)) {
            Some(b'0') => vm.append(output, whole)?,
            Some(digit @ b'1'..=b'9') => {
                let value = capture(vm, usize::from(digit - b'1'))?;
                vm.append(output, &vm.to_text(value).unwrap_or_default())?;
            }
            escaped => vm.append(output, &[escaped.unwrap_or(byte)])?,
        }
    }
    Ok(())
}

/// Asks a table or a function for the replacement. `None` keeps the match.
fn look_up(vm: &mut Vm<'_>, matcher: &Matcher<'_>, found: &Range<usize>) -> Result<Option<Text>> {
    let captures = matcher.all_captures(vm, found)?;
    let value = match vm.argument(3) {
        table @ Value::Table(_) => vm.index(table, captures[0], None),
        function => vm.call(function, &captures),
    }?;
    match vm.to_text(value) {
        None if value.is_true() => Err(vm.error(format!(
            "invalid replacement value (a {})",
            value.type_name()
        ))),
        text => Ok(text),
    }
}
