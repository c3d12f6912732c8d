//! One node of the serving shard fails while pipelines are in each stage of their way.
//!
//! Each write must get its reply and run once, also after that node has returned with its old work.

use std::collections::BTreeMap;
use std::sync::mpsc::Receiver;
use std::time::Duration;

use kelp_state::{CommandOpcode, CommandRef, LogIndex, NodeId, SubBatch};

use super::super::faults;
use super::super::router::{Answer, Unserved};
use super::super::scripts::SECOND;
use super::super::sharded::Sharded;
use super::{Route, count_logged, cut, logged, send, shown};
use crate::sim::plan::FaultKind;
use crate::sim::scenario::demand;
use crate::sim::{Cut, Failure};

/// Each relaying node gets a pipeline in each of so many ticks, which a relayed write takes.
const TICKS: usize = 10;

/// Above what the session of a client keeps.
const JOB_BYTES: usize = 5 << 10;

/// Above what is kept of other replies. The pipelines of one tick pop such jobs.
const LARGE_JOB_BYTES: [usize; 4] = [70 << 10, 70 << 10, 70 << 10, 1 << 20];

/// With a large argument it is charged more than an entry's work, and fails at once.
const SPEND: &str = "redis.call('SADD',KEYS[1],1);redis.call('SRANDMEMBER',KEYS[1],ARGV[1])";

/// A relaying node has left a silent one by then.
const CANCEL_TIME_MAX: Duration = Duration::from_millis(1_500);

/// A command and its reply. `*` at the end of a reply stands for any text.
type Step = (String, String);

/// The commands for one key. Each part is a pipeline.
#[derive(Default)]
struct Case {
    before: Vec<Step>,
    /// It blocks until `during` is executed.
    waiter: Vec<Step>,
    during: Vec<Step>,
    after: Vec<Step>,
}

struct Sent {
    node: NodeId,
    steps: Vec<Step>,
    answers: Receiver<Vec<Answer>>,
}

#[derive(Clone, Copy, Debug)]
enum Loss {
    Node(FaultKind, Cut),
    /// It executes the commands, and its replies do not arrive.
    Replies,
    /// All that it sends arrives when it returns.
    Output,
    /// It hears its shard and answers the relay, but does not reach its shard.
    OutputToShard,
}

const LOSSES: [Loss; 12] = [
    Loss::Node(FaultKind::Kill, Cut::Reset),
    Loss::Node(FaultKind::PowerCut, Cut::Silent),
    Loss::Node(FaultKind::Freeze, Cut::Late),
    Loss::Node(FaultKind::Freeze, Cut::Late),
    Loss::Node(FaultKind::Isolation, Cut::Late),
    Loss::Node(FaultKind::Isolation, Cut::Reset),
    Loss::Node(FaultKind::Isolation, Cut::Silent),
    Loss::Replies,
    Loss::Output,
    Loss::Output,
    Loss::OutputToShard,
    Loss::OutputToShard,
];

pub(super) fn lose_serving_node(run: &mut Sharded, route: &Route) -> Result<(), Failure> {
    let count = TICKS * route.relaying.len();
    let large_tick = run.rng.index(TICKS);
    let case = |number| {
        let key = route.new_key(run);
        match run.rng.below(5) {
            _ if number / route.relaying.len() == large_tick => {
                Case::pops(&key, *run.rng.pick(&LARGE_JOB_BYTES))
            }
            0 | 1 => Case::increments(&key),
            2 | 3 => Case::pops(&key, JOB_BYTES),
            _ => Case::wait(&key),
        }
    };
    let cases: Vec<_> = (0..count).map(case).collect();
    lose_during(run, route, &cases)
}

pub(super) fn lose_in_deferral(run: &mut Sharded, route: &Route) -> Result<(), Failure> {
    let (key, first) = (
        route.new_key(run),
        run.world.committed_in(route.shard).end(),
    );
    let calm = Case::deferred(&key);
    for steps in [&calm.before, &calm.during] {
        Sent::new(run, route.relaying[0], steps).check(run)?;
    }
    // A deferred command is logged again.
    let is_last = |command: &CommandRef<'_>| command.body.windows(4).any(|part| part == b"last");
    demand(count_logged(run, route.shard, first, &is_last) > 1, || {
        "the script defers no command".to_owned()
    })?;
    let case = |number| {
        let key = route.new_key(run);
        if number % 4 == 0 {
            Case::deferred(&key)
        } else {
            Case::increments(&key)
        }
    };
    let cases: Vec<_> = (0..TICKS * route.relaying.len()).map(case).collect();
    lose_during(run, route, &cases)
}

fn lose_during(run: &mut Sharded, route: &Route, cases: &[Case]) -> Result<(), Failure> {
    let send_all = |run: &Sharded, cases: &[Case], part: fn(&Case) -> &[Step]| -> Vec<_> {
        let pairs = cases.iter().map(part).zip(route.relaying.iter().cycle());
        pairs
            .filter(|(steps, _)| !steps.is_empty())
            .map(|(steps, node)| Sent::new(run, *node, steps))
            .collect()
    };
    // Newest first: a failed push explains more than its waiter.
    let check_all =
        |run: &mut Sharded, all: Vec<Sent>| all.iter().rev().try_for_each(|own| own.check(run));
    check_all(run, send_all(run, cases, |case| &case.before))?;
    // A follower that lags behind the large jobs would be a second fault.
    run.settle()?;
    let mut sent = send_all(run, cases, |case| &case.waiter);
    run.pass(SECOND / 10)?;
    let first = run.world.committed_in(route.shard).end();
    for cases in cases.chunks(route.relaying.len()) {
        sent.extend(send_all(run, cases, |case| &case.during));
        run.pass(run.world.plan.knobs.tick)?;
    }
    let (loss, victim) = (*run.rng.pick(&LOSSES), *run.rng.pick(&route.serving));
    tracing::warn!(?loss, %victim, "fault");
    match loss {
        Loss::Node(kind, how) => faults::set(&mut run.world.cluster, kind, &[victim], Some(how)),
        Loss::Replies => cut(run, &[victim], &route.relaying, Cut::Silent),
        Loss::OutputToShard => cut(run, &[victim], &route.serving, Cut::Late),
        Loss::Output => cut(run, &[victim], &run.world.cluster.ids(), Cut::Late),
    }
    // It returns between the cancels, or after all replies.
    if run.rng.chance(400) {
        run.pass_while(CANCEL_TIME_MAX, |run| {
            count_logged(run, route.shard, first, &|command| {
                command.head.opcode == CommandOpcode::CANCEL
            }) == 0
        })?;
    } else {
        check_all(run, std::mem::take(&mut sent))?;
    }
    run.world.cluster.network().heal_all();
    run.world.cluster.freeze(victim, false);
    run.world.cluster.start(victim);
    check_all(run, sent)?;
    run.pass(SECOND)?;
    check_all(run, send_all(run, cases, |case| &case.after))?;
    check_cancels(run, route, first)
}

/// The first cancel of a round has its highest number. On one thread all of them join one sub-batch,
/// so no reply would show another order.
fn check_cancels(run: &Sharded, route: &Route, first: LogIndex) -> Result<(), Failure> {
    let (sub_batches, mut rounds) = (logged(run, route.shard, first), BTreeMap::new());
    let commands = sub_batches.iter().flat_map(SubBatch::commands).flatten();
    let cancels = commands.filter(|command| command.head.opcode == CommandOpcode::CANCEL);
    for number in cancels.filter_map(|command| command.head.identity) {
        let highest = *rounds
            .entry((number.session, number.floor))
            .or_insert(number.sequence);
        demand(number.sequence <= highest, || {
            format!("number {highest} is cancelled while {number:?} can still be executed")
        })?;
    }
    Ok(())
}

impl Case {
    fn increments(key: &str) -> Self {
        let step = |name, value: u8| (format!("{name} {key}"), value.to_string());
        Self {
            before: vec![step("INCR", 1)],
            during: vec![
                step("GET", 1),
                step("INCR", 2),
                step("GET", 2),
                step("INCR", 3),
                step("INCR", 4),
            ],
            after: vec![step("GET", 4)],
            ..Self::default()
        }
    }

    fn deferred(key: &str) -> Self {
        let spend = |count, reply: &str| {
            (
                format!("EVAL {SPEND} 1 {key}set -{count}"),
                reply.to_owned(),
            )
        };
        let mut case = Self::increments(key);
        // Only a script that was seen to write is pipelined.
        case.before.push(spend(1, "null"));
        case.during.splice(3..3, vec![spend(20_000_000, "ERR*"); 2]);
        case.during
            .push((format!("INCR {key}last"), "1".to_owned()));
        case
    }

    fn pops(key: &str, bytes: usize) -> Self {
        let push = format!("RPUSH {key} {}a b c d", "0".repeat(bytes));
        Self {
            before: vec![(push, "4".to_owned())],
            during: vec![
                (format!("LPOP {key}"), format!("{bytes}+a")),
                (format!("LPOP {key}"), "b".to_owned()),
                (format!("BLPOP {key} 0"), format!("{key} c")),
            ],
            after: vec![(format!("LRANGE {key} 0 -1"), "d".to_owned())],
            ..Self::default()
        }
    }

    fn wait(key: &str) -> Self {
        Self {
            waiter: vec![(format!("BLPOP {key} 0"), format!("{key} a"))],
            during: vec![(format!("RPUSH {key} a b"), "2".to_owned())],
            after: vec![(format!("LRANGE {key} 0 -1"), "b".to_owned())],
            ..Self::default()
        }
    }
}

impl Sent {
    fn new(run: &Sharded, node: NodeId, steps: &[Step]) -> Self {
        let lines = steps.iter().map(|(line, _)| line.clone()).collect();
        Self {
            node,
            steps: steps.to_vec(),
            answers: send(run, node, lines),
        }
    }

    fn check(&self, run: &mut Sharded) -> Result<(), Failure> {
        let answers = run.receive("a pipeline", &self.answers)?;
        for ((line, expected), answer) in self.steps.iter().zip(&answers) {
            // A command without an effect is not repeated behind a later write.
            let is_passed = (line.starts_with("GET") || expected.starts_with("ERR"))
                && answers.len() > 1
                && matches!(answer, Err(Unserved::Refused(_)));
            let found = shown(answer);
            let has_start = expected
                .strip_suffix('*')
                .is_some_and(|start| found.starts_with(start));
            demand(is_passed || has_start || found == *expected, || {
                let all: Vec<_> = answers.iter().map(shown).collect();
                format!(
                    "{line:.60} through node {} must get {expected}, in {all:?}",
                    self.node
                )
            })?;
        }
        Ok(())
    }
}
