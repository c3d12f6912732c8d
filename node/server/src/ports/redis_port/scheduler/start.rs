//! Starts a command in the runner of its place.

use std::sync::Arc;

use bytes::Bytes;
use kelp_redis::command::{Command, Property};
use kelp_redis::route::TransactionCommand;
use kelp_state::{Batch, OperationRef};

use super::Scheduler;
use crate::observe::RequestKind;
use crate::ports::connections::lane::GROUPED_BYTES_MAX;
use crate::ports::failure::Result;
use crate::ports::redis_port::answer::Answer;
use crate::ports::redis_port::command_meta::{CommandMeta, Wait};
use crate::ports::redis_port::execute::Call;
use crate::ports::redis_port::order::{RunKey, StartRule};
use crate::ports::redis_port::plan::opcodes::operation_of;
use crate::ports::redis_port::plan::{Form, Place, Plan, Reading};
use crate::ports::redis_port::run::incoming::Incoming;
use crate::ports::redis_port::run::log::{may_publish, operations};
use crate::ports::redis_port::run::pops::is_pop;
use crate::ports::redis_port::run::script_calls::Observers;
use crate::ports::redis_port::run::{Next, blocking, node, relay, task, transaction, view};

impl Scheduler {
    /// The first two places need no copy of the arguments.
    #[inline]
    pub(crate) fn start(&mut self, plan: Plan, incoming: &mut Incoming<'_, '_>) {
        let is_queued = matches!(plan.place, Place::Queued);
        self.staged
            .note(incoming.command, incoming.bytes, is_queued);
        if let Some(stale) = &mut self.connection.stale_reads
            && !matches!(plan.place, Place::View(_))
        {
            if may_use_log(plan.place) {
                stale.note_write();
            }
            // A script, and a read after the end of stale reads, must not use a stale view.
            self.pass.drop_unshared_view();
        }
        match plan.place {
            Place::View(reading) => {
                let (view, connection) = (&mut self.view, &mut self.connection);
                let (replies, pass) = (&mut self.replies, &mut self.pass);
                if !view.answer_while_parsed(connection, replies, pass, reading, incoming) {
                    self.start_read(reading, incoming);
                }
            }
            Place::Log(form) => self.start_write(form, incoming),
            _ => self.start_copied(plan, incoming),
        }
    }

    /// See [`Incoming::open`].
    #[inline]
    pub(crate) fn open(&mut self, incoming: &Incoming<'_, '_>) -> CommandMeta {
        incoming.open(&mut self.connection, &mut self.replies, &mut self.pass)
    }

    /// Sends a request to the log, pipelined with the connection's other commands.
    pub(super) fn propose(&mut self, meta: &mut CommandMeta, wait: Wait, call: Arc<Call>) {
        if wait != Wait::Pop && self.log.has_waiting_message(&self.order) && may_publish(&call) {
            // Its messages would overtake that one.
            return self.proceed(
                meta,
                Next::in_turn(StartRule::Alone, |_, _| Next::Propose(call)),
            );
        }
        meta.wait = wait;
        let (lane, replies, pass) = (&mut self.lane, &mut self.replies, &mut self.pass);
        let (log, connection) = (&mut self.log, &self.connection);
        if let Err(failure) = log.propose(connection, lane, replies, pass, meta, call) {
            self.refuse(meta, failure);
        }
    }

    #[inline(never)]
    fn start_read(&mut self, reading: Reading, incoming: &mut Incoming<'_, '_>) {
        let mut meta = self.open(incoming);
        match view::start(&self.connection, reading, incoming.arguments) {
            Next::Read(read) => view::enqueue(&self.connection, &mut self.lane, &meta, read),
            next => self.proceed(&mut meta, next),
        }
    }

    #[inline]
    fn start_write(&mut self, form: Form, incoming: &mut Incoming<'_, '_>) {
        let (meta, sent) = (&mut self.open(incoming), incoming.arguments.sent);
        let submitted = match form {
            Form::Operation(opcode) => {
                let (answer, operation) =
                    operation_of(opcode, incoming.arguments).expect("the plan has found it");
                return self.submit(meta, *answer, std::slice::from_ref(operation));
            }
            Form::Pop if is_pop(&self.replies, meta) => {
                return self.start_request(meta, Wait::Pop, incoming);
            }
            Form::Request | Form::Pop => return self.start_request(meta, Wait::Request, incoming),
            Form::Puts => operations::puts(sent)
                .and_then(|batches| self.submit_batches(meta, Answer::Ok, &batches)),
            Form::Deletes => operations::deletes(sent).and_then(|batch| {
                let keys = sent.len() - 1;
                self.submit_batches(meta, Answer::Deleted { keys }, batch.as_slice())
            }),
        };
        if let Err(failure) = submitted {
            self.refuse(meta, failure);
        }
    }

    fn submit_batches(
        &mut self,
        meta: &mut CommandMeta,
        answer: Answer,
        batches: &[Batch],
    ) -> Result<()> {
        self.submit(meta, answer, &operations::of_batches(batches)?);
        Ok(())
    }

    fn submit(&mut self, meta: &mut CommandMeta, answer: Answer, operations: &[OperationRef<'_>]) {
        meta.wait = Wait::Write(answer);
        self.replies.clock.allow(operations::time_for(operations));
        let (lane, pass) = (&mut self.lane, &mut self.pass);
        self.log
            .submit(&self.connection, lane, pass, meta, operations);
    }

    /// A small request is encoded straight from the input. One that is large or may have to wait is copied.
    #[inline(never)]
    fn start_request(
        &mut self,
        meta: &mut CommandMeta,
        wait: Wait,
        incoming: &mut Incoming<'_, '_>,
    ) {
        let is_direct = meta.bytes <= GROUPED_BYTES_MAX
            && (wait != Wait::Pop || self.connection.numbers.is_none())
            && !(incoming.command.is(Property::WrapsCommand)
                && self.log.has_waiting_message(&self.order));
        if !is_direct {
            let call = self.connection.single_call(incoming.arguments.take_words());
            return self.propose(meta, wait, call);
        }
        meta.wait = wait;
        let (lane, pass) = (&mut self.lane, &mut self.pass);
        self.log
            .request(&self.connection, lane, pass, meta, incoming);
    }

    #[inline(never)]
    fn start_copied(&mut self, plan: Plan, incoming: &mut Incoming<'_, '_>) {
        let (command, meta) = (incoming.command, &mut self.open(incoming));
        let words = incoming.arguments.take_words();
        let (connection, replies, pass) = (&mut self.connection, &mut self.replies, &mut self.pass);
        let next = match plan.place {
            Place::View(_) | Place::Log(_) => unreachable!("it has started"),
            Place::Immediate => node::answer_at_once(connection, command, words),
            Place::Script => {
                let mut call = connection.single_call(words);
                let observers = Observers::of(connection, [command].into_iter());
                match observers.and_then(|own| own.ask(connection, &mut call)) {
                    Some(observers) => observers.run(connection, call),
                    None if connection.context.writing_scripts.contains(&call) => {
                        return self.propose(meta, Wait::Request, call);
                    }
                    None => self.view.run_script(connection, replies, pass, meta, call),
                }
            }
            Place::Blocking => self.start_blocking(meta, command, words),
            Place::Staged => self
                .staged
                .start(connection, &self.lane, replies, pass, meta, words),
            Place::Task(work) => task::start(connection, work, command, words),
            Place::Shard(target) => {
                if let Some(observers) = Observers::of(connection, [command].into_iter()) {
                    observers.note_unknown(connection);
                }
                let (order, call) = (&mut self.order, connection.single_call(words));
                self.relay
                    .start(connection, order, replies, meta, call, target)
            }
            Place::Spread => relay::spread(connection, meta, command, words),
            Place::Queued => transaction::queue(connection, replies, meta, command, words),
            Place::Transaction(TransactionCommand::Watch) => {
                transaction::watch(connection, replies, meta, plan.locality, command, words)
            }
            Place::Transaction(TransactionCommand::Exec) => {
                transaction::exec(connection, replies, pass, meta)
            }
            Place::Transaction(control) => transaction::control(connection, control),
            Place::Publish(topic, rule) => {
                self.log.note_publish(meta.slot);
                node::publish(connection, meta, rule, command, topic, &words)
            }
            Place::Copies => blocking::count_copies(connection, meta, words),
            Place::Node(node, rule) => node::start(connection, pass, rule, command, node, words),
        };
        self.proceed(meta, next);
    }

    fn start_blocking(
        &mut self,
        meta: &mut CommandMeta,
        command: &Command,
        words: Vec<Bytes>,
    ) -> Next {
        let (connection, lane, order) = (&self.connection, &mut self.lane, &mut self.order);
        let (log, replies, pass) = (&mut self.log, &mut self.replies, &mut self.pass);
        let call = connection.single_call(words);
        meta.kind = RequestKind::Wait;
        self.blocking.begin_command();
        let follows_run = order.may_block(&replies.slots);
        let is_pipelined = if follows_run {
            // The outcomes of one group arrive in order.
            lane.may_join_group(pass.write_deadline(&connection.context))
        } else {
            // Alone, it looks first: a worker whose queue is empty writes nothing to the log.
            lane.is_writing() || order.is_copy_next()
        };
        let keys =
            is_pipelined.then(|| blocking::keys_to_try(connection, replies, meta, command, &call));
        let Some(keys) = keys.flatten() else {
            // It reads outside the lane, and must see the connection's earlier writes.
            return blocking::block(call, None);
        };
        meta.wait = command.pop().map_or(Wait::Request, |_| Wait::Pop);
        if let Err(failure) = log.enqueue_call(connection, lane, replies, pass, meta, &call) {
            return Next::Refuse(failure);
        }
        let (blocking, group) = (&mut self.blocking, lane.open_group());
        let is_supplied = blocking.note_sent(log, group, meta, command, call, &keys);
        if !is_supplied || follows_run {
            order.take_turn(meta.slot, StartRule::With(RunKey::Copies), &replies.slots);
        }
        Next::Pending
    }
}

/// Whether the reply of a command in this place may come from an entry.
fn may_use_log(place: Place) -> bool {
    match place {
        Place::View(_) | Place::Immediate | Place::Queued => false,
        Place::Transaction(control) => control == TransactionCommand::Exec,
        _ => true,
    }
}
