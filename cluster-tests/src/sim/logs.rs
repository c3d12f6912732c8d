//! The log lines of simulated nodes.
//!
//! The usual subscriber creates hash maps, which changes the seeds of later maps and so the run.
//! This subscriber does not affect the run.

use std::fmt::{self, Write as _};
use std::sync::atomic::{AtomicU64, Ordering};

use kelp_seams::Clock;
use kelp_state::NodeId;
use tracing::field::{Field, Visit};
use tracing::span::{Attributes, Id, Record};
use tracing::{Event, Level, Metadata, Subscriber};

use super::clock::WorldClock;

/// Receives each of Kelp's lines of at least INFO with its node, before that node continues.
pub(super) type Listener = Box<dyn Fn(NodeId, &str) + Send + Sync>;

/// Prints events of at least a level, with the time of the world and the node.
struct Printer {
    level: Option<Level>,
    listener: Option<Listener>,
    clock: WorldClock,
    /// The node whose machine runs; 0 outside of all.
    node: AtomicU64,
}

/// Prints the log lines of all nodes of at least `level` from now on, and calls `listener`.
///
/// # Errors
/// Something in this process prints log lines already.
pub(super) fn subscribe(
    level: Option<Level>,
    listener: Option<Listener>,
    clock: WorldClock,
) -> anyhow::Result<()> {
    let printer = Printer {
        level,
        listener,
        clock,
        node: AtomicU64::new(0),
    };
    Ok(tracing::subscriber::set_global_default(printer)?)
}

impl Printer {
    fn prints(&self, metadata: &Metadata<'_>) -> bool {
        self.level.is_some_and(|level| *metadata.level() <= level)
    }

    fn listener_of(&self, metadata: &Metadata<'_>) -> Option<&Listener> {
        let is_wanted = *metadata.level() <= Level::INFO && metadata.target().starts_with("kelp");
        self.listener.as_ref().filter(|_| is_wanted)
    }
}

impl Subscriber for Printer {
    fn enabled(&self, metadata: &Metadata<'_>) -> bool {
        if metadata.is_span() {
            return metadata.name() == super::node::SPAN;
        }
        self.prints(metadata) || self.listener_of(metadata).is_some()
    }

    /// Only node spans are enabled. The span id is the node id.
    fn new_span(&self, span: &Attributes<'_>) -> Id {
        let mut number = Number(0);
        span.record(&mut number);
        Id::from_u64(number.0.max(1))
    }

    fn record(&self, _span: &Id, _values: &Record<'_>) {}

    fn record_follows_from(&self, _span: &Id, _follows: &Id) {}

    #[expect(clippy::print_stderr, reason = "a program tells people what happens")]
    fn event(&self, event: &Event<'_>) {
        let mut line = Line(String::new());
        event.record(&mut line);
        let seconds = std::time::Duration::from_nanos(self.clock.monotonic().as_nanos());
        let metadata = event.metadata();
        if let Some(listener) = self.listener_of(metadata)
            && let Ok(node) = u16::try_from(self.node.load(Ordering::Relaxed))
        {
            listener(NodeId::new(node), &line.0);
        }
        if !self.prints(metadata) {
            return;
        }
        eprintln!(
            "{:9.3} n{} {:5} {}:{}",
            seconds.as_secs_f64(),
            self.node.load(Ordering::Relaxed),
            metadata.level(),
            metadata.target(),
            line.0
        );
    }

    fn enter(&self, span: &Id) {
        self.node.store(span.into_u64(), Ordering::Relaxed);
    }

    fn exit(&self, _span: &Id) {
        self.node.store(0, Ordering::Relaxed);
    }
}

/// The number in the fields of a span.
struct Number(u64);

impl Visit for Number {
    fn record_u64(&mut self, _field: &Field, value: u64) {
        self.0 = value;
    }

    fn record_debug(&mut self, _field: &Field, _value: &dyn fmt::Debug) {}
}

/// The fields of an event as text.
struct Line(String);

impl Visit for Line {
    fn record_debug(&mut self, field: &Field, value: &dyn fmt::Debug) {
        let named = field.name() != "message";
        // Text is written to memory, which does not fail.
        let _ = if named {
            write!(self.0, " {}={value:?}", field.name())
        } else {
            write!(self.0, " {value:?}")
        };
    }
}
