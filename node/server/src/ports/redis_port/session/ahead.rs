//! Parses the next reads of a pipeline together, so that their rows are loaded together
//! (docs/adr/0085). Each then takes the path of any command, and is not parsed again.

use bytes::Bytes;
use kelp_redis::command::Command;
use kelp_redis::prefetch::{COMMAND_COUNT, Target};
use kelp_redis::route::Route;
use kelp_wire::ShortCommand;

use super::{Session, dispatch};
use crate::ports::connections::connection::{Flow, ProtocolSession};
use crate::ports::redis_port::arguments::Arguments;

#[derive(Clone, Copy, Default)]
struct ParsedRead {
    row: Option<&'static Command>,
    sent: ShortCommand,
    /// Its end in the input.
    end: usize,
}

/// Takes the reads at the start of `input`, for as long as each is answered while it is parsed.
/// Returns their length. The command before them was answered so too.
#[inline(never)]
pub(super) fn take_reads(session: &mut Session, input: &[u8]) -> usize {
    let (mut reads, mut taken) = ([ParsedRead::default(); COMMAND_COUNT], 0);
    while session.accepts_input() {
        let rest = &input[taken..];
        let reads = parse(rest, &mut reads);
        let (Some(last), Some(view)) = (reads.last(), &session.scheduler.pass.view) else {
            break;
        };
        let database = session.scheduler.connection.database;
        view.prefetch(reads.iter().filter_map(|read| {
            let sent = read.sent.arguments(rest);
            Target::of_row(database, read.row?, sent.get(1)?, sent.get(2))
        }));
        let (frozen, start) = (Bytes::copy_from_slice(&rest[..last.end]), taken);
        for read in reads {
            let arguments = &mut Arguments::new(read.sent.arguments(&frozen));
            arguments.frozen = Some(&frozen);
            let scheduler = &mut session.scheduler;
            let bytes = start + read.end - taken;
            match dispatch::take(scheduler, read.row, arguments, &input[taken..], bytes) {
                Some(Flow::Continue) => taken += bytes,
                Some(Flow::Close) => unreachable!("only an unknown name closes at once"),
                None => return taken,
            }
            if !(scheduler.pass.has_answered() && session.accepts_input()) {
                return taken;
            }
        }
    }
    taken
}

/// Fills `reads` up to the first command that is long, incomplete or no read.
fn parse<'r>(input: &[u8], reads: &'r mut [ParsedRead]) -> &'r [ParsedRead] {
    let (mut count, mut start) = (0, 0);
    while let Some(read) = reads.get_mut(count)
        && let Some(end) = read.sent.parse(input, start)
        && let Some(row) = dispatch::row_of(read.sent.arguments(input))
        && (row.is_get() || matches!(row.route, Route::View))
    {
        (read.row, read.end) = (Some(row), end);
        (count, start) = (count + 1, end);
    }
    &reads[..count]
}
