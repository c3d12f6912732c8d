//! Gives a run the constants of a chunk. The script of a job queue has hundreds, and few steps.

use super::meter::COPY_BYTES_PER_STEP;
use super::{HashedText, Heap, Object};
use crate::{Id, Result, Value};

/// The strings of a chunk, with what it costs to create all of them.
#[derive(Debug, Default)]
pub(crate) struct Strings {
    texts: Vec<HashedText>,
    bytes: usize,
    steps: usize,
}

impl Strings {
    pub(crate) fn push(&mut self, text: HashedText) -> Id {
        self.bytes += text.bytes();
        self.steps += HashedText::STEPS + text.bytes() / COPY_BYTES_PER_STEP;
        self.texts.push(text);
        Id(self.texts.len() - 1)
    }
}

impl Heap {
    /// Appends `constants` to the roots. They name each of `strings` once, in order.
    pub(crate) fn add_constants(&mut self, constants: &[Value], strings: &Strings) -> Result {
        if !(self.strings.free.is_empty()
            && self.meter.try_allocate_all(strings.bytes, strings.steps))
        {
            return self.add_one_by_one(constants, strings);
        }
        let first = self.strings.slots.len();
        self.strings.slots.extend_from_slice(&strings.texts);
        self.roots
            .extend(constants.iter().map(|constant| match *constant {
                Value::String(Id(position)) => Value::String(Id(first + position)),
                plain => plain,
            }));
        Ok(())
    }

    /// Reuses free slots, and stops at the string that exceeds a limit.
    fn add_one_by_one(&mut self, constants: &[Value], strings: &Strings) -> Result {
        for mut constant in constants.iter().copied() {
            if let Value::String(id) = &mut constant {
                *id = self
                    .strings
                    .insert(strings.texts[id.0].clone(), &mut self.meter)?;
            }
            self.roots.push(constant);
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::RunOptions;
    use crate::heap::Meter;

    #[test]
    fn constants_cost_together_what_they_cost_one_by_one() {
        let (mut strings, mut constants) = (Strings::default(), Vec::new());
        for length in [0, 15, 16, 100] {
            let id = strings.push(HashedText::new(vec![7; length].into()));
            constants.extend([Value::String(id), Value::from(length)]);
        }
        for (steps_max, bytes_max) in
            (0..60).flat_map(|steps| (150..500).step_by(7).map(move |bytes| (steps, bytes)))
        {
            let [together, one_by_one] = [Heap::add_constants, Heap::add_one_by_one].map(|add| {
                let meter = Meter::new(&RunOptions {
                    steps_max,
                    bytes_max,
                    seed: 0,
                });
                let mut heap = Heap {
                    meter,
                    ..Heap::default()
                };
                let are_added = [(); 3].map(|()| add(&mut heap, &constants, &strings).is_ok());
                (
                    are_added,
                    heap.meter.steps(),
                    heap.meter.bytes(),
                    heap.roots,
                )
            });
            assert_eq!(together, one_by_one);
        }
    }
}
