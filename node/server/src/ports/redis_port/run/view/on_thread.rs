//! Runs a read on a thread that may block. Its reply arrives as an outcome of the lane.

use std::sync::Arc;

use kelp_redis::Lookups;
use kelp_redis::command::Command;
use kelp_state::StateView;
use kelp_wire::{RespEncoder, Status};

use crate::ports::connections::disk_read::{ReadClass, ReadLimit};
use crate::ports::redis_port::command_meta::CommandMeta;
use crate::ports::redis_port::connection::Connection;
use crate::ports::redis_port::key_count::KeyCount;
use crate::ports::redis_port::read::{Access, Read, keys};
use crate::ports::redis_port::scheduler::CommandLane;

/// Takes the read that the lane has just returned, and that the connection's task could not answer.
#[inline(never)]
pub(super) fn start(
    lane: &mut CommandLane,
    connection: &Connection,
    class: ReadClass,
    ready: (CommandMeta, Read, Arc<StateView>),
) {
    let (context, meta) = (&connection.context, ready.0);
    let rights = Arc::clone(connection.login.checked_rights());
    match ready.1.clone() {
        Read::Get(..) => unreachable!("it has become a request"),
        Read::Request(call) => {
            let (seed, metrics) = (context.next_seed(), Arc::clone(&context.metrics));
            lane.read_from_disk(class, ready, move |view, out, mut limit| {
                if meta.command.is_some_and(Command::is_get) {
                    // It reads one value, and a second try would read that again.
                    limit.work_max = ReadLimit::NONE.work_max;
                }
                let view = view.redis(seed)?.with_rights(&rights);
                let (outcome, lookups) =
                    Lookups::of(|| limit.execute(view, call.database, &call.request));
                Ok(outcome?.map(|outcome| {
                    metrics.activity.add_lookups(lookups);
                    *out = outcome.reply.encode(meta.version);
                    Status::Ok
                }))
            });
        }
        Read::Keys(database, pattern) => {
            lane.read_from_disk(class, ready, move |view, out, limit| {
                let found = keys(view, &rights, (database, None), &pattern, limit)?;
                Ok(found.map(|found| {
                    *out = found.encode(meta.version);
                    Status::Ok
                }))
            });
        }
        Read::Size(database) => {
            let count = KeyCount::new(&context.port, rights, database);
            lane.read_from_disk(class, ready, move |view, out, _| {
                *out = count.reply(view)?.encode(meta.version);
                Ok(Some(Status::Ok))
            });
        }
        Read::Scan(database, job) => lane.read_from_disk(class, ready, move |view, out, _| {
            let mut encoder = RespEncoder::new(out, meta.version);
            job.serve(database, view, &rights, Access::Disk, &mut encoder)
        }),
    }
}
