//! The parameters of CONFIG SET that hold for the whole cluster.

use bytes::{Buf, Bytes};

use crate::arguments::{self, shown};
use crate::eviction::Order;
use crate::layout::{Global, join};
use crate::{Class, Context, Error, Event, Reply, Result, Store};

/// The letter of each [`Class`].
const LETTERS: &[u8] = b"g$lshzxetdnKEm";
/// The classes that the letter A stands for.
const ALL_TYPES: u16 = (1 << Class::New as u16) - 1;
const VERSION: u8 = 1;

/// The eviction policies. The order is part of the format.
const POLICIES: [&str; 8] = [
    "noeviction",
    "volatile-lru",
    "volatile-lfu",
    "volatile-random",
    "volatile-ttl",
    "allkeys-lru",
    "allkeys-lfu",
    "allkeys-random",
];

/// The replicated settings.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Settings {
    classes: u16,
    /// The limit of live data in bytes; 0 is none.
    pub maxmemory: u64,
    policy: u8,
    /// Whether the data is over `maxmemory` and nothing can be evicted.
    pub is_full: bool,
}

impl Settings {
    /// Reads the settings from the state.
    pub fn load(store: &dyn Store) -> Result<Self> {
        let Some(mut row) = store.get(&Global::Settings.key(&[]))? else {
            return Ok(Self::default());
        };
        let version = row.try_get_u8()?;
        let settings = Self {
            classes: row.try_get_u16()?,
            maxmemory: row.try_get_u64()?,
            policy: row.try_get_u8()?,
            is_full: row.try_get_u8()? != 0,
        };
        if version != VERSION || usize::from(settings.policy) >= POLICIES.len() {
            return Err(Error::Corrupt("settings"));
        }
        Ok(settings)
    }

    /// The name of the eviction policy.
    pub fn policy(&self) -> &'static str {
        POLICIES[usize::from(self.policy)]
    }

    /// Which keys are evicted first; `None` for `noeviction`.
    pub fn eviction_order(&self) -> Option<Order> {
        // `POLICIES` lists these for volatile keys, then for all keys.
        const ORDERS: [Order; 4] = [
            Order::Recency,
            Order::Frequency,
            Order::Random,
            Order::Deadline,
        ];
        Some(ORDERS[usize::from(self.policy.checked_sub(1)?) % ORDERS.len()])
    }

    /// The names and values for CONFIG GET.
    pub fn parameters(&self) -> [(&'static str, String); 3] {
        let has_all = self.classes & ALL_TYPES == ALL_TYPES;
        let first = if has_all { Class::New as usize } else { 0 };
        // No event has the last class, which older versions have stored.
        let letters = (first..Class::Miss as usize)
            .filter(|bit| self.classes >> bit & 1 == 1)
            .map(|bit| char::from(LETTERS[bit]));
        let letters = has_all.then_some('A').into_iter().chain(letters);
        [
            ("maxmemory", self.maxmemory.to_string()),
            ("maxmemory-policy", self.policy().to_owned()),
            ("notify-keyspace-events", letters.collect()),
        ]
    }

    /// Sets the parameter with the lower-case `name`. Returns false if it is not a replicated one.
    pub fn set(&mut self, name: &[u8], value: &[u8]) -> Result<bool> {
        match name {
            b"maxmemory" => {
                self.maxmemory = memory_value(value)
                    .ok_or_else(|| refusal(name, "argument must be a memory value"))?;
                self.is_full &= self.maxmemory != 0;
            }
            b"maxmemory-policy" => {
                let policy = (0..)
                    .zip(POLICIES)
                    .find(|(_, policy)| arguments::is(value, policy));
                let choices = || {
                    let names = POLICIES[1..].join(", ");
                    format!("argument(s) must be one of the following: {names}, noeviction")
                };
                self.policy = policy.ok_or_else(|| refusal(name, &choices()))?.0;
            }
            b"notify-keyspace-events" => {
                let classes = value.iter().try_fold(0, |classes, letter| match letter {
                    b'A' => Some(classes | ALL_TYPES),
                    _ => Some(classes | 1 << LETTERS.iter().position(|known| known == letter)?),
                });
                let reason = "Invalid event class character. Use 'Ag$lshzxeKEtmdn'.";
                self.classes = classes.ok_or_else(|| refusal(name, reason))?;
            }
            _ => return Ok(false),
        }
        Ok(true)
    }

    /// Whether notifications of this class are enabled.
    pub fn notifies(&self, class: Class) -> bool {
        self.classes >> class as u16 & 1 == 1
    }

    /// Appends the messages of a keyspace notification, if its class is enabled.
    pub fn notify(
        &self,
        class: Class,
        name: &'static str,
        database: u8,
        key: &[u8],
        events: &mut Vec<Event>,
    ) {
        if !self.notifies(class) {
            return;
        }
        for (class, space, subject, payload) in [
            (Class::Keyspace, "keyspace", key, name.as_bytes()),
            (Class::Keyevent, "keyevent", name.as_bytes(), key),
        ] {
            if self.notifies(class) {
                events.push(Event::Message {
                    channel: join(&[format!("__{space}@{database}__:").as_bytes(), subject]),
                    payload: Bytes::copy_from_slice(payload),
                    is_sharded: false,
                });
            }
        }
    }

    pub(crate) fn save(self, context: &mut Context<'_>) -> Result<Reply> {
        let tail = [self.policy, u8::from(self.is_full)];
        let row = join(&[
            &[VERSION],
            &self.classes.to_be_bytes(),
            &self.maxmemory.to_be_bytes(),
            &tail,
        ]);
        context.put(Global::Settings.key(&[]), row)?;
        context.environment.settings = self;
        context.emit(Event::Configured(self))?;
        Ok(Reply::ok())
    }
}

/// The error of CONFIG SET for a parameter.
pub fn refusal(name: &[u8], reason: &str) -> Error {
    Error::new(format!(
        "ERR CONFIG SET failed (possibly related to argument '{}') - {reason}",
        shown(name)
    ))
}

/// Reads a size such as `100mb`.
pub fn memory_value(text: &[u8]) -> Option<u64> {
    let (digits, unit) =
        text.split_at(text.iter().take_while(|byte| byte.is_ascii_digit()).count());
    let unit = match &arguments::keyword(unit)[..] {
        b"" | b"b" => 1,
        b"k" => 1_000,
        b"kb" => 1 << 10,
        b"m" => 1_000_000,
        b"mb" => 1 << 20,
        b"g" => 1_000_000_000,
        b"gb" => 1 << 30,
        _ => return None,
    };
    let number: u64 = str::from_utf8(digits).ok()?.parse().ok()?;
    number.checked_mul(unit)
}
