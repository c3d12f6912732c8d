//! The mixed data: numbered keys of all types, and a read and a write for each.
//!
//! Keys arrive in random order and values do not compress, which is the worst case for compaction.

use kelp_seams::{Rng as _, SeededRng};

pub(super) type Words = Vec<Vec<u8>>;

/// One type of key. In the commands, `KEY` is the key, `NAME` names an element, `SCORE` is a random
/// number and `VALUE` has `value_bytes` random bytes.
struct Shape {
    /// Creates the key, with `element` appended `element_count` times.
    create: &'static str,
    element: &'static str,
    element_count: u64,
    value_bytes: usize,
    read: &'static str,
    write: &'static str,
}

const STRING: Shape = Shape {
    create: "SET KEY",
    element: "VALUE",
    element_count: 1,
    value_bytes: 1_000,
    read: "GET KEY",
    write: "SET KEY VALUE",
};

const SHAPES: [Shape; 7] = [
    STRING,
    Shape {
        value_bytes: 16_000,
        ..STRING
    },
    Shape {
        create: "HSET KEY",
        element: "NAME VALUE",
        element_count: 40,
        value_bytes: 200,
        read: "HGET KEY NAME",
        write: "HSET KEY NAME VALUE",
    },
    Shape {
        create: "RPUSH KEY",
        element: "VALUE",
        element_count: 10,
        value_bytes: 1_000,
        read: "LRANGE KEY 0 4",
        write: "RPUSH KEY VALUE",
    },
    Shape {
        create: "SADD KEY",
        element: "VALUE",
        element_count: 20,
        value_bytes: 32,
        read: "SMEMBERS KEY",
        write: "SADD KEY VALUE",
    },
    Shape {
        create: "ZADD KEY",
        element: "SCORE NAME",
        element_count: 20,
        value_bytes: 0,
        read: "ZRANK KEY NAME",
        write: "ZADD KEY SCORE NAME",
    },
    Shape {
        create: "XADD KEY *",
        element: "NAME VALUE",
        element_count: 4,
        value_bytes: 500,
        read: "XRANGE KEY - + COUNT 5",
        write: "XADD KEY * NAME VALUE",
    },
];

/// The key with one number.
#[derive(Clone, Copy)]
pub(super) struct Key(pub(super) u64);

impl Key {
    /// How many keys have `bytes` of data.
    pub(super) fn count_for(bytes: u64) -> u64 {
        let (random, shape_count) = (SeededRng::new(0), SHAPES.len() as u64);
        let commands = (0..shape_count).map(|number| Self(number).create(&random));
        let arguments = commands.flat_map(|words| words.into_iter().skip(1));
        bytes.div_ceil(arguments.map(|word| word.len() as u64).sum()) * shape_count
    }

    pub(super) fn create(self, random: &SeededRng) -> Words {
        let shape = self.shape();
        let mut words = self.words(shape.create, 0, random);
        for element in 0..shape.element_count {
            words.extend(self.words(shape.element, element, random));
        }
        words
    }

    pub(super) fn read(self, random: &SeededRng) -> Words {
        self.words(self.shape().read, random.next_u64(), random)
    }

    pub(super) fn write(self, random: &SeededRng) -> Words {
        self.words(self.shape().write, random.next_u64(), random)
    }

    fn shape(self) -> &'static Shape {
        let position = usize::try_from(self.0 % SHAPES.len() as u64);
        &SHAPES[position.expect("it is below a length")]
    }

    fn words(self, line: &str, element: u64, random: &SeededRng) -> Words {
        let shape = self.shape();
        let word = |word: &str| match word {
            "KEY" => format!("{:016x}", SeededRng::new(self.0).next_u64()).into_bytes(),
            "NAME" => format!("name:{:03}", element % shape.element_count).into_bytes(),
            "SCORE" => format!("{:08}", random.next_u64() % 100_000_000).into_bytes(),
            "VALUE" => {
                let mut value = vec![0; shape.value_bytes];
                random.fill(&mut value);
                value
            }
            word => word.into(),
        };
        line.split(' ').map(word).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_keys_have_the_wanted_size() {
        let random = SeededRng::new(1);
        let commands = (0..Key::count_for(5_000_000)).map(|number| Key(number).create(&random));
        let bytes: usize = commands.map(|words| words[1..].concat().len()).sum();
        assert!((5_000_000..5_050_000).contains(&bytes), "{bytes}");
    }
}
