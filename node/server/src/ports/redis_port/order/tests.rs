//! A model of a connection around [`Order`], in which each part works at any speed.

use bytes::BytesMut;
use kelp_state::GroupId;
use proptest::prelude::*;

use super::*;
use crate::ports::connections::output::Output;

#[derive(Clone, Copy, Debug, PartialEq)]
enum Kind {
    Write,
    /// The lane refuses it, and it then runs outside.
    Moving,
    /// The same, in a run.
    Blocking,
    Relayed(u8),
    /// Only checks that all earlier commands have run. Its reply may be late.
    Publish,
    /// Runs when it starts. Its reply may be late.
    Subscribe,
    Task,
    /// Runs while it is parsed.
    Login,
}

impl Kind {
    fn rule(self) -> StartRule {
        match self {
            Self::Write | Self::Login => StartRule::Pipelined,
            Self::Moving => StartRule::Last,
            Self::Blocking => StartRule::With(RunKey::Copies),
            Self::Relayed(shard) => {
                StartRule::With(RunKey::Shard(Owner::Shard(GroupId::new(shard.into()))))
            }
            Self::Publish => StartRule::AfterEarlier,
            Self::Subscribe => StartRule::Between,
            Self::Task => StartRule::Alone,
        }
    }
}

#[derive(Default)]
struct Model {
    input: Vec<Kind>,
    slots: ReplyOrder,
    output: Output,
    lane: VecDeque<u64>,
    refused: VecDeque<u64>,
    batch: VecDeque<(u64, u8)>,
    task: Option<u64>,
    late_replies: Vec<(u64, String)>,
    /// The commands that have run, in that order.
    history: Vec<u64>,
}

impl Model {
    fn kind(&self, slot: u64) -> Option<Kind> {
        self.input.get(usize::try_from(slot).unwrap()).copied()
    }

    /// The reply lists the commands that this one depends on, as far as they have run.
    fn execute(&mut self, slot: u64) -> String {
        let mut seen = self.history.clone();
        match self.kind(slot).unwrap() {
            Kind::Publish => seen.retain(|other| *other < slot),
            Kind::Write => seen.retain(|other| self.kind(*other) != Some(Kind::Publish)),
            _ => {}
        }
        seen.sort_unstable();
        self.history.push(slot);
        format!("{slot}: {seen:?}\n")
    }

    fn answer(&mut self, slot: u64, reply: &str) {
        self.slots
            .answer_with(slot, &mut self.output, BytesMut::from(reply));
    }

    fn finish(&mut self, slot: u64) {
        let reply = self.execute(slot);
        self.answer(slot, &reply);
    }

    fn enter(&mut self, order: &mut Order<u64>, slot: u64, rule: StartRule) {
        if order.enter(slot, rule, &self.slots, self.lane.is_empty()) {
            self.start(order, slot, rule);
        } else {
            order.wait(slot, rule, slot);
        }
    }

    fn start(&mut self, order: &mut Order<u64>, slot: u64, rule: StartRule) {
        match self.kind(slot).unwrap() {
            _ if rule == StartRule::Alone => {
                order.begin_task(slot, &self.slots);
                self.task = Some(slot);
            }
            Kind::Relayed(shard) => {
                assert!(self.batch.iter().all(|(_, other)| *other == shard));
                self.batch.push_back((slot, shard));
            }
            Kind::Publish | Kind::Subscribe => {
                let reply = self.execute(slot);
                self.late_replies.push((slot, reply));
            }
            Kind::Login => self.finish(slot),
            _ => self.lane.push_back(slot),
        }
    }

    fn parse(&mut self, order: &mut Order<u64>) {
        if let Some(kind) = self.kind(self.slots.next_slot())
            && order.accepts_input(&self.slots)
            && (kind != Kind::Login || order.admits_login(&self.slots))
            && order.admits(kind.rule(), &self.slots)
        {
            let slot = self.slots.open_command();
            self.enter(order, slot, kind.rule());
            order.expect_copy(kind == Kind::Blocking && self.kind(slot + 1) == Some(kind));
        }
    }

    /// Lets one part work. The numbers from 5 on parse.
    fn step(&mut self, order: &mut Order<u64>, part: u8) {
        match part {
            0 => match self.lane.pop_front() {
                Some(slot) if self.kind(slot) == Some(Kind::Write) => self.finish(slot),
                slot => self.refused.extend(slot),
            },
            1 if let Some(slot) = self
                .refused
                .pop_front_if(|slot| *slot == self.slots.next_reply()) =>
            {
                order.expect_copy(false);
                self.enter(order, slot, StartRule::Alone);
            }
            2 if let Some((slot, _)) =
                self.batch.pop_front_if(|_| order.close_batch(&self.slots)) =>
            {
                self.finish(slot);
            }
            3 if let Some(slot) = self.task.take() => {
                order.end_task();
                self.finish(slot);
            }
            4 if let Some((slot, reply)) = self.late_replies.pop() => self.answer(slot, &reply),
            1..5 => {}
            5.. => self.parse(order),
        }
        while let Some((rule, slot)) = order.next_due(&self.slots) {
            self.start(order, slot, rule);
        }
    }
}

fn run(input: &[Kind], schedule: impl IntoIterator<Item = u8>) -> Model {
    let (mut model, mut order) = (
        Model {
            input: input.to_vec(),
            ..Model::default()
        },
        Order::new(),
    );
    for part in schedule {
        model.step(&mut order, part);
    }
    model
}

#[test]
fn only_the_turns_that_need_it_hold_the_input() {
    use Kind::{Blocking, Login, Moving, Publish, Relayed, Subscribe, Task, Write};
    for (input, parsed_count) in [
        ([Write, Publish, Write, Publish], 4),
        ([Subscribe, Subscribe, Publish, Write], 4),
        ([Write, Subscribe, Write, Write], 2),
        ([Write, Relayed(1), Relayed(1), Relayed(2)], 3),
        ([Write, Blocking, Blocking, Write], 3),
        ([Write, Moving, Write, Write], 2),
        ([Write, Task, Write, Write], 2),
        ([Login, Write, Login, Write], 2),
    ] {
        assert_eq!(
            run(&input, [5; 8]).slots.next_slot(),
            parsed_count,
            "{input:?}"
        );
    }
}

const KINDS: &[Kind] = &[
    Kind::Write,
    Kind::Write,
    Kind::Moving,
    Kind::Blocking,
    Kind::Relayed(1),
    Kind::Relayed(2),
    Kind::Publish,
    Kind::Subscribe,
    Kind::Task,
    Kind::Login,
];

proptest! {
    #[test]
    fn a_pipeline_does_what_its_commands_do_one_at_a_time(
        input in prop::collection::vec(prop::sample::select(KINDS), 1..30),
        schedule in prop::collection::vec(0..10_u8, 0..400),
    ) {
        let mut alone = run(&input, []);
        let expected: String = (0..input.len() as u64).map(|slot| alone.execute(slot)).collect();
        let fair = (0..6).cycle().take(12 * (input.len() + 1));
        let model = run(&input, schedule.into_iter().chain(fair));
        prop_assert_eq!(String::from_utf8_lossy(&model.output.bytes), expected);
    }
}
