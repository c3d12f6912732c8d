//! Turns the value that a script returns into its reply.
//!
//! A table that appears twice is copied twice, so a cycle describes a reply of any size. `measure`
//! therefore checks the limits before `build` allocates anything.

use bytes::Bytes;
use kelp_lua::{Id, Result, Value, Vm, truncate};
use kelp_wire::RespVersion;

use super::convert::{trim_line_ends, until_zero, without_nan_sign};
use crate::Reply;

/// Nesting of a script's reply. Replies are encoded, decoded and dropped by recursion.
const DEPTH_MAX: usize = 200;
/// The counted size of an item of a reply.
pub(super) const ITEM_BYTES: usize = 48;

const _: () = assert!(
    size_of::<Reply>() <= ITEM_BYTES,
    "an item counts its memory"
);

/// Counts the reply for `value` towards the limits of the script, and returns its number of items.
pub(super) fn measure(vm: &mut Vm<'_>, value: Value, depth: usize) -> Result<usize> {
    vm.allocate(ITEM_BYTES)?;
    let mut count = 1;
    match Shape::of(vm, value, depth) {
        Shape::Text(_, string) => vm.allocate(vm.text(string).len())?,
        Shape::Aggregate(mut items) => {
            while let Some(item) = items.next(vm) {
                count += measure(vm, item, depth + 1)?;
            }
        }
        Shape::Double(_) | Shape::TooDeep | Shape::Plain => {}
    }
    Ok(count)
}

/// The reply for a value that `measure` has accepted.
pub(super) fn build(vm: &Vm<'_>, value: Value, version: RespVersion, depth: usize) -> Reply {
    match (Shape::of(vm, value, depth), value) {
        (Shape::Text(form, string), _) => form.reply(vm.text(string).clone().into()),
        (Shape::Aggregate(mut items), _) => {
            let mut replies = Vec::with_capacity(items.count(vm));
            while let Some(item) = items.next(vm) {
                replies.push(build(vm, item, version, depth + 1));
            }
            match items.kind {
                Aggregate::Array => Reply::Array(replies),
                Aggregate::Map => Reply::Map(replies),
                Aggregate::Set => Reply::Set(replies),
            }
        }
        (Shape::Double(number), _) => Reply::Double(without_nan_sign(number)),
        (Shape::TooDeep, _) => Reply::Error("ERR reached lua stack limit".into()),
        (Shape::Plain, Value::Number(number)) => Reply::Integer(truncate(number)),
        (Shape::Plain, Value::Boolean(value)) if version == RespVersion::V3 => {
            Reply::Boolean(value)
        }
        (Shape::Plain, Value::Boolean(true)) => Reply::Integer(1),
        (Shape::Plain, _) => Reply::Null,
    }
}

/// What a value stands for. A lookup in a table counts steps, so their order is part of the log format.
enum Shape {
    Text(TextForm, Id),
    Aggregate(Items),
    Double(f64),
    TooDeep,
    /// Neither a string nor a table.
    Plain,
}

impl Shape {
    fn of(vm: &Vm<'_>, value: Value, depth: usize) -> Self {
        let table = match value {
            Value::String(string) => return Self::Text(TextForm::Bulk, string),
            Value::Table(_) if depth == DEPTH_MAX => return Self::TooDeep,
            Value::Table(table) => table,
            _ => return Self::Plain,
        };
        if let Value::String(string) = vm.field(table, "err") {
            Self::Text(TextForm::Error, string)
        } else if let Value::String(string) = vm.field(table, "ok") {
            Self::Text(TextForm::Status, string)
        } else if let Value::Number(number) = vm.field(table, "double") {
            Self::Double(number)
        } else if let Value::String(string) = vm.field(table, "big_number") {
            Self::Text(TextForm::BigNumber, string)
        } else if let Value::Table(inner) = vm.field(table, "verbatim_string")
            && let Value::String(format) = vm.field(inner, "format")
            && let Value::String(string) = vm.field(inner, "string")
        {
            let format = std::array::from_fn(|index| *vm.text(format).get(index).unwrap_or(&b' '));
            Self::Text(TextForm::Verbatim(format), string)
        } else if let Value::Table(inner) = vm.field(table, "map") {
            Self::aggregate(Aggregate::Map, inner)
        } else if let Value::Table(inner) = vm.field(table, "set") {
            Self::aggregate(Aggregate::Set, inner)
        } else {
            Self::aggregate(Aggregate::Array, table)
        }
    }

    fn aggregate(kind: Aggregate, table: Id) -> Self {
        Self::Aggregate(Items {
            kind,
            table,
            cursor: 0,
            value: None,
        })
    }
}

#[derive(Clone, Copy)]
enum TextForm {
    Bulk,
    Error,
    Status,
    BigNumber,
    Verbatim([u8; 3]),
}

impl TextForm {
    fn reply(self, text: Bytes) -> Reply {
        match self {
            Self::Bulk => Reply::Bulk(text),
            Self::Error => Reply::Error(text.slice_ref(trim_line_ends(until_zero(&text)))),
            Self::Status => Reply::Simple(text.slice_ref(until_zero(&text))),
            Self::BigNumber => {
                let on_one_line = |byte| if b"\r\n".contains(&byte) { b' ' } else { byte };
                Reply::BigNumber(text.into_iter().map(on_one_line).collect())
            }
            Self::Verbatim(format) => Reply::Verbatim(format, text),
        }
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Aggregate {
    Array,
    Map,
    Set,
}

/// The items of a table that are left. An array ends at its first `nil`.
#[derive(Clone)]
struct Items {
    kind: Aggregate,
    table: Id,
    cursor: usize,
    /// The value of a map whose key was the last item.
    value: Option<Value>,
}

impl Items {
    fn next(&mut self, vm: &Vm<'_>) -> Option<Value> {
        if self.kind == Aggregate::Array {
            self.cursor += 1;
            return Some(vm.get(self.table, self.cursor))
                .filter(|item| !matches!(item, Value::Nil));
        }
        self.value.take().or_else(|| {
            let (key, value) = vm.next(self.table, &mut self.cursor)?;
            self.value = (self.kind == Aggregate::Map).then_some(value);
            Some(key)
        })
    }

    fn count(&self, vm: &Vm<'_>) -> usize {
        let mut rest = self.clone();
        std::iter::from_fn(|| rest.next(vm)).count()
    }
}
