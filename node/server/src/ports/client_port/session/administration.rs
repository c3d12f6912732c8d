//! Requests that a service of the node answers: members, users and backups.

use std::sync::Arc;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use kelp_redis::acl::{Action, Rights};
use kelp_wire::Status;
use tokio::time::timeout;

use super::request::deadline_of;
use super::{RequestMark, Session};
use crate::access::{AccessError, Actor};
use crate::base::task;
use crate::observe::logs::AUDIT_TARGET;
use crate::observe::reports::ReportRequest;
use crate::ports::client_port::answer;
use crate::ports::connections::PortContext;
use crate::ports::connections::disk_read::Shortage;
use crate::ports::connections::lane::LaneRefusal;
use crate::ports::connections::mailbox::ServedRead;
use crate::ports::services::administration::{self, AccessRequest, answer_of};
use crate::ports::services::backup::{PIECE_BYTES_MAX, Wanted, check_backup};
use crate::ports::services::members::{Answer, ChangeRequest};

/// Lets a backup step report its own timeout, which names the cause. Only a slow disk outlasts it.
const STEP_MARGIN: Duration = Duration::from_millis(250);

type Served = Result<Bytes, (Status, String)>;

impl Session {
    pub(super) fn change_members(
        &mut self,
        mut mark: RequestMark,
        json: &[u8],
        deadline: Option<Duration>,
    ) {
        let (services, actor) = (Arc::clone(&self.services), self.gate.actor());
        match AccessRequest::decode(json) {
            Some(Ok(request)) => {
                let work = async move { administration::serve(&services, actor, request).await };
                return self.spawn(mark, async move { served(work.await) });
            }
            Some(Err(text)) => return self.refuse(mark, Status::BadRequest, text),
            None => {}
        }
        let (json, deadline) = (Bytes::copy_from_slice(json), deadline_of(deadline));
        if ReportRequest::decode(&json).is_some() {
            mark.waits = true;
            let work = async move { served(services.members.serve(json, deadline).await) };
            return self.spawn(mark, work);
        }
        let change = match ChangeRequest::decode(&json) {
            Ok(request) => serde_json::to_string(&request.change).unwrap_or_default(),
            Err(text) => return self.refuse(mark, Status::BadRequest, &text),
        };
        mark.is_major = true;
        let caller = self.caller.clone();
        self.spawn(mark, async move {
            let port = &services.port;
            let check = |rights: &Rights| rights.check(Action::Members);
            let recorded = port
                .access
                .record(actor, &check, &format!("members {change}"))
                .await;
            recorded.map_err(|error| unrecorded(port, actor, error))?;
            let answer = services.members.serve(json.clone(), deadline).await;
            tracing::info!(
                target: AUDIT_TARGET,
                by = %caller,
                change = %json.escape_ascii(),
                outcome = answer.status.name(),
                answer = answer.text,
                "a client changes the cluster"
            );
            served(answer)
        });
    }

    pub(super) fn backup(&mut self, mark: RequestMark, step: &[u8], deadline: Option<Duration>) {
        let (services, actor) = (Arc::clone(&self.services), self.gate.actor());
        let (step, caller) = (Bytes::copy_from_slice(step), self.caller.clone());
        self.spawn(mark, async move {
            let port = &services.port;
            let wanted = Wanted::decode(&step);
            if wanted.is_some_and(|wanted| wanted.stale.is_none()) {
                tracing::info!(target: AUDIT_TARGET, by = %caller, "a client takes a backup");
                let recorded = port.access.record(actor, &check_backup, "backup").await;
                recorded.map_err(|error| unrecorded(port, actor, error))?;
            } else if wanted.is_some() {
                // Without a majority the record is never committed, so only this line remains.
                tracing::info!(target: AUDIT_TARGET, by = %caller, "a client takes a stale backup");
                port.access.note(actor, "backup --consistency stale");
            }
            // A client may ask for thousands of pieces at once.
            let busy = || (Status::Overloaded, Shortage::Busy.text().to_owned());
            let _reading = port
                .budget
                .reserve(PIECE_BYTES_MAX)
                .await
                .ok_or_else(busy)?;
            let deadline = deadline_of(deadline);
            let step = services.backups.serve(step, deadline);
            let late = |_| (Status::Unavailable, LaneRefusal::LateDisk.text().to_owned());
            timeout(deadline + STEP_MARGIN, step).await.map_err(late)?
        });
    }

    /// Answers the request from a task of its own.
    fn spawn(&mut self, mark: RequestMark, work: impl Future<Output = Served> + Send + 'static) {
        if !self.admits(mark) {
            return;
        }
        let (pending_request, port) = (self.lane.pending_request(mark), Arc::clone(&self.port));
        task::spawn(async move {
            let mut reply = BytesMut::new();
            let status = match work.await {
                Ok(value) => {
                    answer::value(&mut reply, mark, &value);
                    Status::Ok
                }
                Err((status, text)) => {
                    answer::refusal(&mut reply, mark, status, &text, &port);
                    status
                }
            };
            let mut share = port.budget.share();
            share.set(reply.len());
            pending_request.finish_reserved(ServedRead { status, reply }, Some(share));
        });
    }
}

fn served(Answer { status, text }: Answer) -> Served {
    match status {
        Status::Ok => Ok(text.into()),
        _ => Err((status, text)),
    }
}

/// The refusal of a request whose audit record was not written. Without a leader it names the
/// voters that do not answer, as that of any other request does.
fn unrecorded(port: &PortContext, actor: Actor, error: AccessError) -> (Status, String) {
    if matches!(error, AccessError::Unavailable(_)) && port.replica.leadership.is_lost() {
        return (Status::NoLeader, port.view.hints().no_leader_text.clone());
    }
    let Answer { status, text } = answer_of(&port.access, actor, error);
    (status, text)
}
