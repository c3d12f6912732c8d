//! Error messages with the positions and variable names of Lua 5.1.
//!
//! Level 0 is the running function, level 1 its caller, and so on.

use super::Vm;
use super::calls::Frame;
use crate::code::{Operand, Origin, Prototype, display_name};
use crate::heap::Body;
use crate::{Error, Text, Value};

/// The width of a chunk's name in a run-time error, as in Lua 5.1.
const NAME_WIDTH: usize = 60;
const ERROR_STEPS: usize = 40;

impl Vm<'_> {
    /// An error of a library or host function. It starts with the position of the caller.
    pub fn error(&mut self, message: impl AsRef<[u8]>) -> Error {
        self.error_at(1, message.as_ref())
    }

    /// The chunk name and line of the call `level` calls below the running one, if that is Lua
    /// code.
    pub fn position(&self, level: usize) -> Option<(Text, u32)> {
        let (frame, prototype) = self.lua_frame(level)?;
        let line = prototype.lines[frame.next.saturating_sub(1)];
        Some((prototype.chunk_name.clone(), line))
    }

    #[cold]
    pub(crate) fn error_at(&mut self, level: usize, message: &[u8]) -> Error {
        self.heap
            .meter
            .count(ERROR_STEPS + level.min(self.thread.frames.len()));
        let prefix = self
            .position(level)
            .map(|(name, line)| format!("{}:{line}: ", display_name(&name, NAME_WIDTH)));
        match self.string([prefix.unwrap_or_default().as_bytes(), message].concat()) {
            Ok(message) => Error::Raised(message),
            Err(limit) => limit,
        }
    }

    #[cold]
    pub(super) fn type_error(
        &mut self,
        action: &str,
        value: Value,
        source: Option<Operand>,
    ) -> Error {
        let type_name = value.type_name();
        let message = match source.and_then(|source| self.origin(0, source)) {
            Some(Origin { kind, name }) => [
                format!("attempt to {action} {kind} '").as_bytes(),
                name,
                format!("' (a {type_name} value)").as_bytes(),
            ]
            .concat(),
            None => format!("attempt to {action} a {type_name} value").into(),
        };
        self.error_at(0, &message)
    }

    /// An error about the argument at `position`, from 1.
    #[cold]
    pub(crate) fn argument_error(&mut self, position: usize, problem: impl AsRef<[u8]>) -> Error {
        let origin = self
            .lua_frame(1)
            .and_then(|(caller, _)| self.origin(1, (self.frame().slot - caller.base) as Operand));
        let name = origin.map_or(&b"?"[..], |origin| &origin.name);
        let is_method = origin.is_some_and(|origin| origin.kind == "method");
        let (start, end) = match position.saturating_sub(is_method.into()) {
            0 if is_method => ("calling '".into(), "' on bad self ("),
            position => (format!("bad argument #{position} to '"), "' ("),
        };
        let message = [
            start.as_bytes(),
            name,
            end.as_bytes(),
            problem.as_ref(),
            b")",
        ]
        .concat();
        self.error(message)
    }

    fn lua_frame(&self, level: usize) -> Option<(&Frame, &Prototype)> {
        // A call that a tail call replaced still counts as a level, without a position.
        let mut levels = self.thread.frames.iter().rev().flat_map(|frame| {
            std::iter::once(Some(frame)).chain(frame.is_tail_call.then_some(None))
        });
        let frame = levels.nth(level)??;
        match &self.heap.functions[frame.function].body {
            Body::Lua(prototype, _) => Some((frame, prototype)),
            _ => None,
        }
    }

    fn origin(&self, level: usize, source: Operand) -> Option<&Origin> {
        let (frame, Prototype { origins, .. }) = self.lua_frame(level)?;
        let current = frame.next.checked_sub(1)?;
        origins[origins.partition_point(|(index, ..)| *index < current)..]
            .iter()
            .take_while(|(index, ..)| *index == current)
            .find_map(|(_, operand, origin)| (*operand == source).then_some(origin))
    }
}
