//! Requests that a service of the node answers: members, users and backups.

use std::sync::Arc;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use kelp_admin::logs::AUDIT_TARGET;
use kelp_redis::acl::{Action, Rights};
use kelp_redis::rdb::{DataKinds, Selection};
use kelp_wire::Status;
use tokio::time::timeout;

use super::request::deadline_of;
use super::{Job, Refusal, RequestMark};
use crate::access::{AccessError, Actor};
use crate::observe::reports::{ReportKind, ReportRequest};
use crate::ports::client_port::answer;
use crate::ports::connections::caller::Caller;
use crate::ports::connections::disk_read::Shortage;
use crate::ports::connections::lane::LaneRefusal;
use crate::ports::connections::mailbox::ServedRead;
use crate::ports::connections::{PortContext, VisibleKeys, hide_slow_keys};
use crate::ports::services::Services;
use crate::ports::services::administration::{self, AccessRequest, answer_of};
use crate::ports::services::backup::{CopyStep, PIECE_BYTES_MAX, Wanted, check_backup, withheld};
use crate::ports::services::members::{Answer, ChangeRequest};

/// Lets a backup step report its own timeout, which names the cause. Only a slow disk outlasts it.
const STEP_MARGIN: Duration = Duration::from_millis(250);

type Served = Result<Bytes, Refusal>;

pub(super) fn change_members(
    services: Arc<Services>,
    actor: Actor,
    caller: Caller,
    mut mark: RequestMark,
    json: &[u8],
    deadline: Option<Duration>,
) -> Result<Job, Refusal> {
    match AccessRequest::decode(json) {
        Some(Ok(request)) => {
            let work = async move { administration::serve(&services, actor, request).await };
            return Ok(job(mark, async move { served(work.await) }));
        }
        Some(Err(text)) => return Err((Status::BadRequest, text.to_owned())),
        None => {}
    }
    let (json, deadline) = (Bytes::copy_from_slice(json), deadline_of(deadline));
    if let Some(ReportRequest { report, .. }) = ReportRequest::decode(&json) {
        mark.waits = true;
        return Ok(job(mark, async move {
            let answer = services.members.serve(json, deadline).await;
            if (report, answer.status) == (ReportKind::SlowLog, Status::Ok) {
                return slow_log_for(&services.port, actor, &answer.text);
            }
            served(answer)
        }));
    }
    let change = match ChangeRequest::decode(&json) {
        Ok(request) => serde_json::to_string(&request.change).unwrap_or_default(),
        Err(text) => return Err((Status::BadRequest, text)),
    };
    mark.is_major = true;
    Ok(job(mark, async move {
        let port = &services.port;
        let check = |rights: &Rights| rights.check(Action::Members);
        let recorded = port
            .access
            .record(actor, check, &format!("members {change}"))
            .await;
        recorded.map_err(|error| unrecorded(port, error))?;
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
    }))
}

/// The slow requests of a node as `actor` may see them.
pub(super) fn slow_log_for(port: &PortContext, actor: Actor, report: &str) -> Served {
    let rights = match port.access.rights_of(actor) {
        Ok(rights) => rights,
        Err(refusal) => return served(answer_of(refusal.into())),
    };
    let shown = hide_slow_keys(report, &VisibleKeys::of(&rights));
    shown.map(Bytes::from).map_err(|_| {
        let text = "the node's list of slow requests is not understood";
        (Status::Refused, text.to_owned())
    })
}

pub(super) fn backup(
    services: Arc<Services>,
    actor: Actor,
    caller: Caller,
    mark: RequestMark,
    step: &[u8],
    deadline: Option<Duration>,
) -> Job {
    let step = Bytes::copy_from_slice(step);
    job(mark, async move {
        let port = &services.port;
        let (wanted, mut withheld) = (Wanted::decode(&step), DataKinds::default());
        if let Ok(CopyStep::BeginExport { request, .. }) = serde_json::from_slice(&step) {
            withheld = admit_export(port, actor, &caller, &request.selection)?;
        } else if wanted.is_some_and(|wanted| wanted.stale.is_none()) {
            tracing::info!(target: AUDIT_TARGET, by = %caller, "a client takes a backup");
            let recorded = port.access.record(actor, check_backup, "backup").await;
            recorded.map_err(|error| unrecorded(port, error))?;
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
        let step = services.backups.serve(step, withheld, deadline);
        let late = |_| (Status::Unavailable, LaneRefusal::LateDisk.text().to_owned());
        timeout(deadline + STEP_MARGIN, step).await.map_err(late)?
    })
}

/// Records an export, and returns what it must not have.
fn admit_export(
    port: &PortContext,
    actor: Actor,
    caller: &Caller,
    selection: &Selection,
) -> Result<DataKinds, Refusal> {
    let rights = port.access.rights_of(actor);
    let rights = rights.map_err(|refusal| unrecorded(port, refusal.into()))?;
    tracing::info!(target: AUDIT_TARGET, by = %caller, "a client exports");
    // Audit records are few. Users who may only read, and small exports, must not displace them.
    if check_backup(&rights).is_ok() && selection.prefix.is_empty() {
        port.access.note(actor, "export");
    }
    Ok(withheld(&rights, selection))
}

fn job(mark: RequestMark, value: impl Future<Output = Served> + Send + 'static) -> Job {
    let work = Box::pin(async move {
        let (value, mut reply) = (value.await?, BytesMut::new());
        answer::value(&mut reply, mark, &value);
        Ok(ServedRead {
            status: Status::Ok,
            reply,
        })
    });
    Job { mark, work }
}

fn served(Answer { status, text }: Answer) -> Served {
    match status {
        Status::Ok => Ok(text.into()),
        _ => Err((status, text)),
    }
}

/// The refusal of a request whose audit record was not written. Without a leader it names the
/// voters that do not answer, as that of any other request does.
fn unrecorded(port: &PortContext, error: AccessError) -> Refusal {
    if matches!(error, AccessError::Unavailable(_)) && port.replica.leadership.is_lost() {
        return (Status::NoLeader, port.view.hints().no_leader_text.clone());
    }
    let Answer { status, text } = answer_of(error);
    (status, text)
}
