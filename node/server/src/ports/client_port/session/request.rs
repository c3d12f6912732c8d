//! Handles a decoded request: rights, admission checks and dispatch.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use kelp_state::access::CREDENTIAL_BYTES;
use kelp_state::{CommandHead, LARGE_COMMAND_BYTES_MAX, LogIndex, OperationRef};
use kelp_wire::{
    Consistency, Opcode, ReadOptions, Request, RequestError, RequestId, Scan, SessionAction,
    Status, Watch, WriteOptions,
};

use super::relay::Destination;
use super::replies::scan_refusal;
use super::spread::AllShards;
use super::{Job, RequestMark, Session, administration, translate};
use crate::access::Verdict;
use crate::observe::RequestKind;
use crate::observe::reports::ReportKind;
use crate::ports::client_port::read::Read;
use crate::ports::client_port::watching::WatchJob;
use crate::ports::client_port::{needs, slot_use};
use crate::ports::connections::KeyStart;
use crate::ports::connections::connection::{Flow, ProtocolSession};
use crate::ports::connections::lane::footprint::Footprint;
use crate::ports::connections::scan::ScanJob;
use crate::ports::shard::{self, expiry_in_log};

/// Deadline of a request that names none.
const DEADLINE_DEFAULT: Duration = Duration::from_secs(5);

/// Longest deadline a request can ask for, so that nothing waits for ever.
const DEADLINE_MAX: Duration = Duration::from_mins(1);

/// The task of a watch that waits.
const WATCH_BYTES: usize = 2 << 10;

impl Session {
    /// Takes one well-framed request. `None`: it must be presented again.
    pub(super) fn request(
        &mut self,
        id: RequestId,
        opcode: u8,
        frame: &[u8],
        request: Result<Request<'_>, RequestError>,
    ) -> Option<Flow> {
        let is_early = !self.is_greeted() && opcode != Opcode::Hello.to_byte();
        let request = match request {
            Ok(request) if !is_early => request,
            Err(error) if !is_early => {
                self.replies
                    .refuse_invalid(id, opcode, error.status(), &error.to_string());
                return Some(self.flow_after_fault());
            }
            _ => {
                let text = "the first frame must be hello (opcode 0x08)";
                self.replies
                    .refuse_invalid(id, opcode, Status::Refused, text);
                return Some(Flow::Close);
            }
        };
        let (started, bytes) = (self.port.clock.monotonic(), frame.len());
        let mark = RequestMark {
            id,
            opcode: request.opcode(),
            started,
            bytes,
            token: None,
            shard: self.port.replica.group,
            key: KeyStart::of(request.key()),
            is_major: false,
            waits: opcode == Opcode::Watch.to_byte(),
            is_redis: request.has_redis_option(),
            takes_large: self.greeting.takes_large,
            takes_omitted: self.greeting.takes_omitted,
            kind: RequestKind::of(request.opcode()),
        };
        if let Request::Hello(hello) = request {
            return self.greeting.hello(
                mark,
                &hello,
                &self.port,
                &mut self.gate,
                &mut self.replies,
                &mut self.has_user_changed,
            );
        }
        let verdict = self.gate.decide(|rights| needs::check(rights, &request));
        let verdict = self.gate.with_map(verdict, || needs::map(&request));
        if verdict == Verdict::Later {
            return None;
        }
        let destination = match self.port.replica.raft.slot_guard().served() {
            Some(served) if verdict == Verdict::Allowed => self.relay.destination_of(
                served,
                &request,
                mark.takes_large,
                &self.lane,
                &self.gate,
            )?,
            _ => Destination::Here,
        };
        self.replies.memory_use.in_flight_bytes += bytes;
        if let Verdict::Refused(refusal) = verdict {
            self.deny(mark, &refusal);
            return Some(Flow::Continue);
        }
        if let Some(text) = shard::refusal(&self.port, &self.replies.caller, || {
            shard::check_binary(&request)
        }) {
            self.replies.refuse(mark, Status::BadRequest, &text);
            return Some(Flow::Continue);
        }
        if self.sampler.is_due() {
            slot_use::sample(
                &mut self.sampler,
                &self.port.replica.shards.requests,
                &request,
            );
        }
        if destination == Destination::Here || !self.divert(destination, mark, &request, frame) {
            self.dispatch(mark, request);
        }
        Some(Flow::Continue)
    }

    /// Starts a request whose destination is not `Here`. Returns false if this shard tries it.
    #[inline(never)]
    fn divert(
        &mut self,
        destination: Destination,
        mut mark: RequestMark,
        request: &Request<'_>,
        frame: &[u8],
    ) -> bool {
        if !request.is_write() && mark.kind == RequestKind::Write {
            mark.kind = RequestKind::Read;
        }
        match destination {
            Destination::Here | Destination::Kept => {
                self.relay.keep(mark.id, frame);
                return false;
            }
            _ if !self.replies.admits(mark) => {}
            Destination::Shard(shard) => {
                let is_write = request.is_write();
                self.relay.send_to(shard, mark, frame, is_write, &self.gate);
            }
            Destination::Spread => self.spread(mark, request),
        }
        true
    }

    fn spread(&mut self, mark: RequestMark, request: &Request<'_>) {
        let shards = AllShards {
            services: &self.services,
            origin: self.relay.origin(&self.gate, mark.takes_large),
            audit: self.audit(),
        };
        match shards.job(mark, request) {
            Ok(job) => {
                self.relay.begin_spread(mark.id);
                job.start(&mut self.lane, &self.port);
            }
            Err((status, text)) => self.replies.refuse(mark, status, &text),
        }
    }

    /// A malformed hello closes an unauthenticated connection.
    fn flow_after_fault(&self) -> Flow {
        if self.is_greeted() {
            Flow::Continue
        } else {
            Flow::Close
        }
    }

    fn dispatch(&mut self, mark: RequestMark, request: Request<'_>) {
        match request {
            Request::Echo { value } => {
                if value.is_empty() || self.replies.admits(mark) {
                    self.replies.answer(mark, value);
                }
            }
            Request::Put {
                database,
                key,
                value,
                options,
            } => {
                let expiry = expiry_in_log(options.expiry);
                let operation = OperationRef::Put { key, value, expiry };
                self.write(mark, database, operation, &options);
            }
            Request::Delete {
                database,
                key,
                options,
            } => {
                self.write(mark, database, OperationRef::Delete { key }, &options);
            }
            Request::Get {
                database,
                key,
                without_value,
                options,
            } => {
                let read = Read::Get {
                    database,
                    key: Bytes::copy_from_slice(key),
                    without_value,
                };
                self.read(mark, read, options);
            }
            Request::Cas {
                database,
                key,
                condition,
                value,
                options,
            } => {
                let operation = OperationRef::CompareAndSwap {
                    key,
                    condition,
                    value,
                    expiry: expiry_in_log(options.expiry),
                };
                self.write(mark, database, operation, &options);
            }
            Request::Incr {
                database,
                key,
                delta,
                options,
            } => {
                let expiry = expiry_in_log(options.expiry);
                let operation = OperationRef::Increment { key, delta, expiry };
                self.write(mark, database, operation, &options);
            }
            Request::Expire {
                database,
                key,
                options,
            } => {
                let expiry = expiry_in_log(options.expiry);
                let operation = OperationRef::Expire { key, expiry };
                self.write(mark, database, operation, &options);
            }
            Request::Batch {
                database,
                operations,
                options,
            } => {
                let mark = self.audit().note_deletions(mark, database, &[operations]);
                let batch = translate::batch(operations);
                let operation = OperationRef::Batch(batch.borrow());
                self.write(mark, database, operation, &options);
            }
            Request::Txn {
                database,
                transaction,
                options,
            } => self.transaction(mark, database, transaction, &options),
            Request::Redis {
                database,
                commands,
                options,
            } => self.redis(mark, database, commands, &options),
            Request::Watch(watch) => self.watch(mark, &watch),
            Request::Session { action, deadline } => self.session(mark, action, deadline),
            Request::Scan(scan) => self.scan(mark, &scan),
            Request::Members { change, deadline } => self.change_members(mark, change, deadline),
            Request::Backup { step, deadline } => self.backup(mark, step, deadline),
            Request::Status => self.report(mark, ReportKind::Status),
            Request::Metrics => self.report(mark, ReportKind::Metrics),
            Request::SlowLog => self.slow_log(mark),
            Request::Hello(_) => {}
        }
    }

    fn change_members(&mut self, mark: RequestMark, json: &[u8], deadline: Option<Duration>) {
        let (services, actor) = (Arc::clone(&self.services), self.gate.actor());
        let caller = self.replies.caller.clone();
        match administration::change_members(services, actor, caller, mark, json, deadline) {
            Ok(job) => self.start(job),
            Err((status, text)) => self.replies.refuse(mark, status, &text),
        }
    }

    fn backup(&mut self, mark: RequestMark, step: &[u8], deadline: Option<Duration>) {
        let (services, actor) = (Arc::clone(&self.services), self.gate.actor());
        let caller = self.replies.caller.clone();
        let job = administration::backup(services, actor, caller, mark, step, deadline);
        self.start(job);
    }

    fn start(&mut self, job: Job) {
        if self.replies.admits(job.mark) {
            job.start(&mut self.lane, &self.port);
        }
    }

    fn report(&mut self, mark: RequestMark, kind: ReportKind) {
        let report = self.port.reports.report(kind);
        self.replies.answer(mark, report.as_bytes());
    }

    fn slow_log(&mut self, mark: RequestMark) {
        let report = self.port.reports.report(ReportKind::SlowLog);
        match administration::slow_log_for(&self.port, self.gate.actor(), &report) {
            Ok(report) => self.replies.answer(mark, &report),
            Err((status, text)) => self.replies.refuse(mark, status, &text),
        }
    }

    fn watch(&mut self, mut mark: RequestMark, watch: &Watch<'_>) {
        mark.bytes += WATCH_BYTES;
        self.replies.memory_use.in_flight_bytes += WATCH_BYTES;
        if self.replies.admits(mark) {
            let pending_request = self.lane.pending_request(mark);
            let job = WatchJob::new(&self.port, mark, watch, DEADLINE_MAX);
            let served = job.serve(self.gate.actor(), self.user_changes.subscribe());
            tokio::spawn(async move {
                let (served, share) = served.await;
                pending_request.finish_reserved(served, share);
            });
        }
    }

    fn session(&mut self, mark: RequestMark, action: SessionAction, deadline: Option<Duration>) {
        let operation = match action {
            SessionAction::Open => OperationRef::OpenSession,
            SessionAction::Close(session) => OperationRef::CloseSession { session },
        };
        let options = WriteOptions {
            deadline,
            ..WriteOptions::default()
        };
        self.write(mark, 0, operation, &options);
    }

    fn scan(&mut self, mark: RequestMark, scan: &Scan<'_>) {
        let job = ScanJob::new(scan, &self.port);
        let job = job.and_then(|job| Ok((job.view(mark.started)?, job)));
        match job {
            Ok((None, job)) => self.read(mark, Read::Scan(job), scan.options),
            Ok((Some(view), job)) if self.replies.admits(mark) => {
                let deadline = mark.started + deadline_of(scan.options.deadline);
                self.lane
                    .serve_pinned(mark, deadline, Read::Scan(job), view);
            }
            Ok(_) => {}
            Err(fault) => {
                let (status, text) = scan_refusal(fault);
                self.replies.refuse(mark, status, &text);
            }
        }
    }

    /// A read-only transaction is served as a read and bypasses the log.
    fn transaction(
        &mut self,
        mark: RequestMark,
        database: u8,
        transaction: kelp_wire::Transaction<'_>,
        options: &WriteOptions,
    ) {
        let is_read = transaction.is_read_only();
        let branches = [transaction.then, transaction.otherwise];
        let mark = self.audit().note_deletions(mark, database, &branches);
        let transaction = translate::transaction(transaction);
        if is_read {
            let options = ReadOptions {
                deadline: options.deadline,
                ..ReadOptions::default()
            };
            let read = Read::Transaction {
                database,
                transaction,
            };
            return self.read(mark, read, options);
        }
        let operation = OperationRef::Transaction(transaction.borrow());
        self.write(mark, database, operation, options);
    }

    pub(super) fn write(
        &mut self,
        mark: RequestMark,
        database: u8,
        operation: OperationRef<'_>,
        options: &WriteOptions,
    ) {
        if !self.replies.admits(mark) {
            return;
        }
        if let Some(reason) = self.port.disk_space.refusal()
            && operation.may_add_data()
        {
            return self.replies.refuse(mark, Status::Unavailable, &reason);
        }
        let deadline = mark.started + deadline_of(options.deadline);
        let head = CommandHead {
            identity: options.session.map(translate::identity),
            ..operation.head(database)
        };
        let bytes = head.encoded_bytes(operation.body_bytes() + CREDENTIAL_BYTES);
        if bytes > LARGE_COMMAND_BYTES_MAX {
            let text = format!(
                "the request is over {LARGE_COMMAND_BYTES_MAX} bytes as an entry of the log"
            );
            return self.replies.refuse(mark, Status::TooLarge, &text);
        }
        let footprint = Footprint::of_operation(database, &operation);
        let credential = self.gate.log_credential();
        self.lane
            .write(mark, footprint, deadline, credential, |buffer| {
                head.encode_into(operation.body_bytes(), buffer);
                operation.encode_body_into(buffer);
            });
    }

    pub(super) fn read(&mut self, mut mark: RequestMark, read: Read, mut options: ReadOptions) {
        mark.kind = RequestKind::Read;
        if !self.replies.admits(mark) {
            return;
        }
        if let Some(token) = options
            .token
            .take_if(|token| token.epoch != u64::from(mark.shard.get()))
        {
            let state = self.port.replica.raft.shard_state();
            if state.is_none_or(|state| token.epoch > u64::from(state.map.newest_shard.get())) {
                let text = "the token is of another history of this cluster; read again without it";
                return self.replies.refuse(mark, Status::RevisionGone, text);
            }
            // The index is of another shard's log.
            options.consistency = Consistency::Linearizable;
        }
        mark.token = options.token.map(|token| LogIndex::new(token.index));
        let deadline = mark.started + deadline_of(options.deadline);
        let footprint = read.footprint();
        let Consistency::Stale { max_age } = options.consistency else {
            return self.lane.read(mark, footprint, deadline, read);
        };
        match self.lane.replica().raft.stale_view(max_age, mark.token) {
            Ok(Some(view)) => self
                .lane
                .serve_stale(mark, footprint, deadline, (read, view)),
            // The local state is too stale: wait for a shared ReadIndex round.
            Ok(None) => self.lane.read_in_round(mark, footprint, deadline, read),
            Err(error) => self.replies.refuse_read(mark, &error),
        }
    }
}

pub(super) fn deadline_of(asked: Option<Duration>) -> Duration {
    asked.unwrap_or(DEADLINE_DEFAULT).min(DEADLINE_MAX)
}
