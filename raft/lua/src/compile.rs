//! Source text to a [`Chunk`]: tokens, a syntax tree with resolved variables, then instructions.

mod expressions;
mod generator;
mod lexer;
mod parser;
mod scopes;
mod tree;

use crate::code::{Chunk, display_name};

/// Bounds the time and memory of one compilation. The largest scripts of job queues have 50 KiB.
const SOURCE_BYTES_MAX: usize = 2 << 20;
/// Nesting of blocks and expressions, as in Lua 5.1. It bounds all recursion over the tree.
const LEVELS_MAX: usize = 200;
const TOO_DEEP: &str = "chunk has too many syntax levels";
/// The width of a chunk's name in a syntax error, as in Lua 5.1.
const NAME_WIDTH: usize = 80;

/// A script that does not compile. It displays as the message of Lua 5.1.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct SyntaxError(String);

/// A line and a message. The box keeps the stack frames of the parser small.
struct Failure(Box<(u32, String)>);

type Result<T = ()> = std::result::Result<T, Failure>;

impl Failure {
    fn new(line: u32, message: impl Into<String>) -> Self {
        Self(Box::new((line, message.into())))
    }
}

/// Compiles `source`. Messages show a `name` that starts with `@` without that character.
pub fn compile(source: &[u8], name: &[u8]) -> std::result::Result<Chunk, SyntaxError> {
    let result = if source.len() > SOURCE_BYTES_MAX {
        let message = format!("chunk has more than {SOURCE_BYTES_MAX} bytes");
        Err(Failure::new(1, message))
    } else {
        parser::parse(source)
            .and_then(|(main, variables)| generator::generate(&main, &variables, name))
    };
    result.map_err(|failure| {
        let (line, message) = *failure.0;
        let name = display_name(name, NAME_WIDTH);
        SyntaxError(format!("{name}:{line}: {message}"))
    })
}
