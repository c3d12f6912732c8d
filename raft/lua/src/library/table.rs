//! The `table` library.

use super::Functions;
use super::output::Output;
use crate::heap::VALUE_BYTES;
use crate::{Id, Result, Value, Vm};

pub(super) const FUNCTIONS: Functions = &[
    ("concat", concat),
    ("foreach", for_each),
    ("foreachi", for_each_element),
    ("getn", |vm| {
        list(vm).and_then(|(_, length)| vm.push(length))
    }),
    ("insert", insert),
    ("maxn", largest_key),
    ("remove", remove),
    ("setn", |vm| {
        list(vm).and_then(|_| Err(vm.error("'setn' is obsolete")))
    }),
    ("sort", sort),
];

/// The first argument and its length.
fn list(vm: &mut Vm<'_>) -> Result<(Id, i64)> {
    let table = vm.table_argument(1)?;
    Ok((table, vm.heap.tables[table].length() as i64))
}

fn concat(vm: &mut Vm<'_>) -> Result {
    let separator = vm.optional(2, Vm::text_argument)?.unwrap_or_default();
    let (table, length) = list(vm)?;
    let (first, last) = (vm.integer_or(3, 1)?, vm.integer_or(4, length)?);
    Output::push_result(vm, |vm, joined| {
        for index in first..=last {
            let value = vm.get(table, index);
            let Some(text) = vm.to_text(value) else {
                let kind = value.type_name();
                return Err(vm.error(format!(
                    "invalid value ({kind}) at index {index} in table for 'concat'"
                )));
            };
            joined.append(vm, &text)?;
            if index < last {
                joined.append(vm, &separator)?;
            }
        }
        Ok(())
    })
}

fn for_each(vm: &mut Vm<'_>) -> Result {
    let (table, mut cursor) = (vm.table_argument(1)?, 0);
    visit(vm, |vm| vm.next(table, &mut cursor))
}

fn for_each_element(vm: &mut Vm<'_>) -> Result {
    let (table, length) = list(vm)?;
    let mut indexes = 1..=length;
    visit(vm, |vm| {
        indexes
            .next()
            .map(|index| (index.into(), vm.get(table, index)))
    })
}

/// Calls the second argument with each pair until it returns a value.
fn visit(vm: &mut Vm<'_>, mut next: impl FnMut(&Vm<'_>) -> Option<(Value, Value)>) -> Result {
    let function = vm.function_argument(2)?;
    while let Some((key, value)) = next(vm) {
        let result = vm.call(function, &[key, value])?;
        if !result.is_nil() {
            return vm.push(result);
        }
    }
    Ok(())
}

fn largest_key(vm: &mut Vm<'_>) -> Result {
    let (table, mut cursor, mut largest) = (vm.table_argument(1)?, 0, 0.0);
    while let Some((key, _)) = vm.next(table, &mut cursor) {
        if let Value::Number(key) = key
            && key > largest
        {
            largest = key;
        }
    }
    vm.push(largest)
}

fn insert(vm: &mut Vm<'_>) -> Result {
    let (table, length) = list(vm)?;
    let position = match vm.arguments().len() {
        2 => return vm.set(table, length + 1, vm.argument(2)),
        3 => vm.integer_argument(2)?,
        _ => return Err(vm.error("wrong number of arguments to 'insert'")),
    };
    if (1..=length).contains(&position) {
        vm.set(table, length + 1, vm.get(table, length))?;
        elements(vm, table, position, length).rotate_right(1);
    } else {
        for index in (position..=length).rev() {
            vm.charge(2)?;
            vm.set(table, index + 1, vm.get(table, index))?;
        }
    }
    vm.set(table, position, vm.argument(3))
}

fn remove(vm: &mut Vm<'_>) -> Result {
    let (table, length) = list(vm)?;
    let position = vm.integer_or(2, length)?;
    if !(1..=length).contains(&position) {
        return Ok(());
    }
    vm.push(vm.get(table, position))?;
    vm.set(table, position, Value::Nil)?;
    elements(vm, table, position, length).rotate_left(1);
    Ok(())
}

/// The elements from `first` to `last`, within the length. It counts the steps for moving them.
fn elements<'a>(vm: &'a mut Vm<'_>, table: Id, first: i64, last: i64) -> &'a mut [Value] {
    let elements = &mut vm.heap.tables[table].array[first as usize - 1..last as usize];
    // A move in place is several times faster than a copy into new memory.
    vm.heap.meter.count_copy(elements.len() * VALUE_BYTES / 4);
    elements
}

/// Quicksort with the median of three as pivot, so that equal elements end up as in Lua 5.1.
fn sort(vm: &mut Vm<'_>) -> Result {
    let (table, length) = list(vm)?;
    let sorter = Sorter {
        table,
        order: vm.optional(2, Vm::function_argument)?,
    };
    let mut ranges = vec![(1, length)];
    while let Some((low, high)) = ranges.pop() {
        if low < high {
            sorter.order_pair(vm, low, high)?;
        }
        let middle = low.midpoint(high);
        if high - low >= 2 && !sorter.order_pair(vm, low, middle)? {
            sorter.order_pair(vm, middle, high)?;
        }
        if high - low >= 3 {
            let split = sorter.partition(vm, low, high)?;
            let (left, right) = ((low, split - 1), (split + 1, high));
            // Taking the smaller part first keeps the list short.
            ranges.extend(if split - low < high - split {
                [right, left]
            } else {
                [left, right]
            });
        }
    }
    Ok(())
}

struct Sorter {
    table: Id,
    order: Option<Value>,
}

impl Sorter {
    fn less(&self, vm: &mut Vm<'_>, left: Value, right: Value) -> Result<bool> {
        vm.charge(3)?;
        match self.order {
            Some(function) => vm.call(function, &[left, right]).map(Value::is_true),
            None => vm.less(left, right, false),
        }
    }

    fn swap(&self, vm: &mut Vm<'_>, left: i64, right: i64) -> Result {
        let moved = vm.get(self.table, left);
        vm.set(self.table, left, vm.get(self.table, right))?;
        vm.set(self.table, right, moved)
    }

    /// Returns whether the two elements had to be swapped.
    fn order_pair(&self, vm: &mut Vm<'_>, left: i64, right: i64) -> Result<bool> {
        let reversed = self.less(vm, vm.get(self.table, right), vm.get(self.table, left))?;
        if reversed {
            self.swap(vm, left, right)?;
        }
        Ok(reversed)
    }

    /// Returns the final position of the middle element.
    fn partition(&self, vm: &mut Vm<'_>, low: i64, high: i64) -> Result<i64> {
        const INVALID: &str = "invalid order function for sorting";
        self.swap(vm, low.midpoint(high), high - 1)?;
        let pivot = vm.get(self.table, high - 1);
        // The order function may remove the pivot from the table. The stack keeps it alive.
        vm.push(pivot)?;
        let (mut up, mut down) = (low + 1, high - 2);
        loop {
            while self.less(vm, vm.get(self.table, up), pivot)? {
                if up > high {
                    return Err(vm.error(INVALID));
                }
                up += 1;
            }
            while self.less(vm, pivot, vm.get(self.table, down))? {
                if down < low {
                    return Err(vm.error(INVALID));
                }
                down -= 1;
            }
            if down < up {
                vm.thread.stack.pop();
                return self.swap(vm, high - 1, up).map(|()| up);
            }
            self.swap(vm, up, down)?;
            (up, down) = (up + 1, down - 1);
        }
    }
}
