//! One side of the byte streams between two nodes. It does no I/O: calls move its segments.
//!
//! Each stream has a window of its own, so a client that reads slowly delays no other.

use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, Mutex};
use std::task::Waker;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use kelp_admin::lock::lock;
use kelp_state::NodeId;
use tokio::sync::Notify;
use tokio::time::Instant;

use super::message::{Origin, Segment, Service, StreamEnd};
use super::stream::Stream;
use super::{Signal, SilenceLimit};

/// The unread bytes of a stream in one direction: about a socket buffer.
pub(super) const WINDOW_BYTES: usize = 128 << 10;

/// A call takes no further stream of a queue beyond this size.
const QUEUE_BYTES_TARGET: usize = 512 << 10;

/// A stream with more to send waits in the second queue.
const SHORT_BYTES_MAX: usize = 4 << 10;

/// How long `collect` waits for segments. A link has 16,384 calls at most behind its oldest open one.
pub(super) const COLLECT_TIME_MAX: Duration = Duration::from_millis(200);

/// The next `collect` is overdue after this time.
const SILENCE_MAX: Duration = COLLECT_TIME_MAX.saturating_mul(2);

/// The signals that one side sends in a row.
const SIGNAL_COUNT_MAX: usize = 2;

pub(super) struct Trunk {
    state: Mutex<State>,
    has_segments: Notify,
}

/// Invariant: a pipe with `is_due` is in `due`. Asserted in `next_segments`.
struct State {
    pipes: BTreeMap<u64, Pipe>,
    /// Those with little to send come first, so that they do not wait for the windows of all others.
    due: [VecDeque<u64>; 2],
    last_opened: u64,
    /// When segments were last asked for.
    asked: Instant,
    /// It opens no more streams.
    is_retired: bool,
    /// What its node has said last; `None` until it has one.
    node: Option<NodeId>,
}

/// The buffers of one stream. It outlives its [`Stream`] until its end is sent.
#[derive(Default)]
pub(super) struct Pipe {
    /// Until that is sent.
    pub(super) opening: Option<Segment>,
    pub(super) unsent: BytesMut,
    /// The bytes that were given to a call.
    pub(super) sent_bytes: u64,
    /// Those of them that the other side has not read, as far as is known.
    unread_bytes: usize,
    pub(super) received: BytesMut,
    /// Read, and not yet returned as credit.
    pub(super) read_bytes: usize,
    /// Follows `unsent`.
    pub(super) own_end: Option<StreamEnd>,
    /// Follows `received`.
    pub(super) other_end: Option<StreamEnd>,
    pub(super) waker: Option<Waker>,
    pub(super) unsent_signals: Vec<Signal>,
    pub(super) signals: VecDeque<Signal>,
    pub(super) signal_waker: Option<Waker>,
    /// Its requests lose nothing by going to another node.
    pub(super) is_movable: bool,
    silence_limit: SilenceLimit,
    is_dropped: bool,
    is_due: bool,
}

/// A stream that the other side has opened.
pub(super) type Opened = (Service, Origin, Stream);

impl Trunk {
    pub(super) fn new() -> Arc<Self> {
        Arc::new(Self {
            state: Mutex::new(State {
                pipes: BTreeMap::new(),
                due: Default::default(),
                last_opened: 0,
                asked: Instant::now(),
                is_retired: false,
                node: None,
            }),
            has_segments: Notify::new(),
        })
    }

    /// `None` once it is retired.
    pub(super) fn open(
        self: &Arc<Self>,
        service: Service,
        origin: Origin,
        silence_limit: SilenceLimit,
    ) -> Option<Stream> {
        let mut state = Some(lock(&self.state)).filter(|state| !state.is_retired)?;
        state.last_opened += 1;
        let (number, opening) = (state.last_opened, Some(Segment::Open(service, origin)));
        state.pipes.insert(
            number,
            Pipe {
                opening,
                silence_limit,
                ..Pipe::default()
            },
        );
        Some(Stream::new(self, number))
    }

    /// Changes the pipe of a live stream, and has its segments sent.
    pub(super) fn with_pipe<T>(&self, number: u64, change: impl FnOnce(&mut Pipe) -> T) -> T {
        self.try_with_pipe(number, change)
            .expect("a pipe outlives its stream")
    }

    /// Like `with_pipe`; `None` once the stream has ended.
    pub(super) fn try_with_pipe<T>(
        &self,
        number: u64,
        change: impl FnOnce(&mut Pipe) -> T,
    ) -> Option<T> {
        let State { pipes, due, .. } = &mut *lock(&self.state);
        let pipe = pipes.get_mut(&number)?;
        let result = change(pipe);
        if pipe.becomes_due() {
            due[pipe.queue()].push_back(number);
            self.has_segments.notify_one();
        }
        Some(result)
    }

    /// Takes over the pipe of a stream that is dropped. Unless that `is_finished`, it is reset with
    /// the next call: a call of its own would delay the client's next request.
    pub(super) fn release(&self, number: u64, is_finished: bool) {
        let State { pipes, due, .. } = &mut *lock(&self.state);
        let pipe = pipes.get_mut(&number).expect("a pipe outlives its stream");
        (pipe.is_dropped, pipe.waker, pipe.received) = (true, None, BytesMut::new());
        if !is_finished {
            (pipe.unsent, pipe.own_end) = (BytesMut::new(), Some(StreamEnd::Lost(String::new())));
        }
        if pipe.opening.is_some() || pipe.is_over() {
            pipes.remove(&number);
        } else if pipe.becomes_due() {
            due[pipe.queue()].push_back(number);
        }
    }

    /// The segments for the next call. They may be none after [`COLLECT_TIME_MAX`].
    pub(super) async fn next_segments(&self) -> Bytes {
        lock(&self.state).note_asked();
        let waited = tokio::time::timeout(COLLECT_TIME_MAX, self.has_segments.notified()).await;
        let State { pipes, due, .. } = &mut *lock(&self.state);
        let mut out = BytesMut::new();
        for queue in &mut *due {
            let end = out.len() + QUEUE_BYTES_TARGET;
            while out.len() < end
                && let Some(number) = queue.pop_front()
            {
                if let Some(pipe) = pipes.get_mut(&number) {
                    pipe.put_segments(number, &mut out);
                    if pipe.is_over() {
                        pipes.remove(&number);
                    }
                }
            }
        }
        if !due.iter().all(VecDeque::is_empty) {
            self.has_segments.notify_one();
        } else if waited.is_err() {
            // Only while idle, because it visits every stream.
            assert!(
                pipes.values().all(|pipe| !pipe.is_due),
                "a stream is due and in no queue"
            );
        }
        out.freeze()
    }

    /// Takes the segments of the other side. `None` if they are malformed or exceed a window.
    pub(super) fn receive(self: &Arc<Self>, mut segments: Bytes) -> Option<Vec<Opened>> {
        // Dropped after the lock, which a stream takes when it ends.
        let mut opened = Vec::new();
        let state = &mut *lock(&self.state);
        while !segments.is_empty() {
            let (number, segment) = Segment::take(&mut segments)?;
            match (segment, state.pipes.get_mut(&number)) {
                (Segment::Open(service, origin), None) if !state.is_retired => {
                    state.pipes.insert(number, Pipe::default());
                    opened.push((service, origin, Stream::new(self, number)));
                }
                (_, None) => {}
                (segment, Some(pipe)) => {
                    pipe.take(segment)?;
                    if pipe.is_over() {
                        state.pipes.remove(&number);
                    } else if pipe.becomes_due() {
                        state.due[pipe.queue()].push_back(number);
                        self.has_segments.notify_one();
                    }
                }
            }
        }
        Some(opened)
    }

    /// Retires it, and fails the streams that have this limit or a shorter one.
    pub(super) fn fail(&self, silence_limit: SilenceLimit, cause: &str) {
        lock(&self.state).fail(&|pipe| pipe.silence_limit <= silence_limit, cause);
    }

    /// If it leads to `node`, retires it, and fails the streams that can go to another one.
    pub(super) fn leave(&self, node: NodeId) {
        let mut state = lock(&self.state);
        if state.node == Some(node) {
            state.fail(
                &|pipe| pipe.is_movable,
                &format!("node {node} is not ready"),
            );
        }
    }

    pub(super) fn note_ready(&self, node: NodeId) {
        let mut state = lock(&self.state);
        state.node = Some(node);
        state.pipes.values_mut().for_each(Pipe::wake);
    }

    /// Its streams are woken when it gets one.
    pub(super) fn has_node(&self) -> bool {
        lock(&self.state).node.is_some()
    }

    pub(super) fn retire(&self) {
        lock(&self.state).is_retired = true;
    }

    pub(super) fn is_retired(&self) -> bool {
        lock(&self.state).is_retired
    }

    /// How many streams this side has opened, if none is left.
    pub(super) fn count_if_idle(&self) -> Option<u64> {
        let state = lock(&self.state);
        state.pipes.is_empty().then_some(state.last_opened)
    }

    /// How long nobody has asked for segments.
    pub(super) fn silence(&self) -> Duration {
        lock(&self.state).asked.elapsed()
    }

    /// Whether the next `collect` is overdue.
    pub(super) fn is_silent(&self) -> bool {
        self.silence() > SILENCE_MAX
    }
}

impl State {
    fn fail(&mut self, is_affected: &dyn Fn(&Pipe) -> bool, cause: &str) {
        self.is_retired = true;
        for pipe in self.pipes.values_mut().filter(|pipe| is_affected(pipe)) {
            pipe.withdraw();
            pipe.other_end = Some(StreamEnd::Lost(cause.to_owned()));
            pipe.wake();
        }
    }

    /// Ends a silence, in which streams have taken no output.
    fn note_asked(&mut self) {
        if std::mem::replace(&mut self.asked, Instant::now()).elapsed() > SILENCE_MAX {
            self.pipes.values_mut().for_each(Pipe::wake);
        }
    }
}

impl Pipe {
    /// What counts as unsent now is never sent, nor an end that would make the rest look whole.
    pub(super) fn withdraw(&mut self) {
        self.unsent = BytesMut::new();
        self.unsent_signals.clear();
        self.own_end.take_if(|end| *end == StreamEnd::Closed);
    }

    pub(super) fn is_lost(&self) -> bool {
        matches!(self.other_end, Some(StreamEnd::Lost(_)))
    }

    fn queue(&self) -> usize {
        (self.unsent.len() > SHORT_BYTES_MAX).into()
    }

    fn is_over(&self) -> bool {
        self.is_dropped && self.own_end.is_none()
    }

    fn owes_credit(&self) -> bool {
        self.read_bytes >= WINDOW_BYTES / 2
    }

    /// Marks it as due if it has a segment and was not.
    fn becomes_due(&mut self) -> bool {
        let has_output = if self.unsent.is_empty() {
            self.own_end.is_some()
        } else {
            self.unread_bytes < WINDOW_BYTES
        };
        (has_output || self.owes_credit() || !self.unsent_signals.is_empty())
            && !std::mem::replace(&mut self.is_due, true)
    }

    fn put_segments(&mut self, number: u64, out: &mut BytesMut) {
        self.is_due = false;
        if let Some(opening) = self.opening.take() {
            opening.put(number, out);
        }
        if self.owes_credit() {
            let bytes = u32::try_from(std::mem::take(&mut self.read_bytes));
            Segment::Credit(bytes.unwrap_or(u32::MAX)).put(number, out);
        }
        for signal in self.unsent_signals.drain(..) {
            Segment::Signal(signal).put(number, out);
        }
        let bytes = self.unsent.len().min(WINDOW_BYTES - self.unread_bytes);
        if bytes > 0 {
            if self.unsent.len() >= WINDOW_BYTES {
                self.wake();
            }
            Segment::Data(self.unsent.split_to(bytes).freeze()).put(number, out);
            self.unread_bytes += bytes;
            self.sent_bytes += bytes as u64;
        }
        if let Some(end) = self.own_end.take_if(|_| self.unsent.is_empty()) {
            Segment::End(end).put(number, out);
        }
    }

    fn take(&mut self, segment: Segment) -> Option<()> {
        match segment {
            Segment::Open(..) => return None,
            _ if self.is_lost() => {}
            Segment::Data(bytes) if self.received.len() + bytes.len() > WINDOW_BYTES => {
                return None;
            }
            Segment::Data(bytes) => self.received.extend_from_slice(&bytes),
            Segment::Signal(_) if self.signals.len() == SIGNAL_COUNT_MAX => return None,
            Segment::Signal(signal) => {
                self.signals.push_back(signal);
                if let Some(waker) = self.signal_waker.take() {
                    waker.wake();
                }
            }
            Segment::Credit(bytes) => {
                self.unread_bytes = self.unread_bytes.checked_sub(bytes.try_into().ok()?)?;
            }
            Segment::End(end) => {
                if matches!(end, StreamEnd::Lost(_)) {
                    (self.unsent, self.own_end) = (BytesMut::new(), None);
                }
                self.other_end = Some(end);
            }
        }
        self.wake();
        Some(())
    }

    fn wake(&mut self) {
        if let Some(waker) = self.waker.take() {
            waker.wake();
        }
    }
}
