//! Requests about users, authentication, certificates, audit records, upgrades and shards.
//!
//! They are JSON objects in the client request `members`, as reports are: an older node refuses them
//! as an invalid membership change, and the public opcodes stay as they are.

mod certificates;
mod nodes;
mod request;
mod revisions;

use kelp_redis::acl::Action;
use kelp_state::access::AccessTable;
use kelp_wire::Status;
use serde::Serialize;

use super::Services;
use super::members::Answer;
use super::shards;
use crate::access::{AccessError, AccessRefusal, Actor, UserEdit, audit_page_in_time};
use crate::ports::connections::VisibleKeys;

pub use super::shards::{
    BusyKey, KeyName, LargeKey, PrefixUsage, SlotKey, Total, Usage, UsageQuery,
};
pub use super::shards::{
    CHECK_TIME_MAX, DatabaseSize, NodeFindings, ReportedFinding, ReportedShard, ReportedSplit,
    ShardLoad, ShardNode, ShardQuery, ShardRequest, ShardSlots, ShardsReport, SlotRange,
    SlotRuleReport, SlotSummary, SlotUsage, SplitRequest,
};
pub use crate::access::AuditEntry;
pub use crate::replica::shard::AffectedClients;
pub use certificates::{CaInfo, CertsInfo, CertsRequest, MemberCertificate, RevokedInfo};
pub use request::{AccessRequest, AuthInfo, Changed, NodeStanding, Related, UserInfo};

impl AccessRequest {
    /// The right that it needs; `None` if every user may ask.
    pub(crate) fn action(&self) -> Option<Action> {
        match self {
            Self::WhoAmI | Self::AuthStatus => None,
            Self::ListUsers { .. } => Some(Action::ListUsers),
            Self::SetUser { .. } => Some(Action::SetUser),
            Self::DeleteUser { .. } => Some(Action::DeleteUser),
            Self::SetAuth { .. } => Some(Action::Auth),
            Self::Audit { .. } => Some(Action::Audit),
            Self::Certs(_) => Some(Action::Certs),
            Self::RaiseRevisions { .. } => Some(Action::Set),
            Self::FinishUpgrade | Self::Standing { .. } => Some(Action::Members),
            Self::Position | Self::Relate { .. } => Some(Action::Status),
            Self::Shard(request) => Some(request.action()),
            Self::Shards(request) => Some(request.action()),
            Self::ShardQuery(query) => Some(query.action()),
        }
    }
}

/// The users in one reply. With their rules they usually take 200 KB.
const PAGE_USERS_MAX: usize = 1_000;

/// A page ends at about this size, far below the limit of a frame.
const PAGE_BYTES_MAX: usize = 1 << 20;

/// Executes a request.
pub(crate) async fn serve(services: &Services, actor: Actor, request: AccessRequest) -> Answer {
    match execute(services, actor, request).await {
        Ok(text) => Answer::new(Status::Ok, text),
        Err(error) => answer_of(error),
    }
}

/// The status and the message of a failed request.
pub(crate) fn answer_of(error: AccessError) -> Answer {
    match error {
        AccessError::Refused(refusal) => Answer::new(status_of(&refusal), refusal.text()),
        AccessError::Invalid(text) => Answer::new(Status::BadRequest, text),
        AccessError::Unavailable(text) => Answer::new(Status::Unavailable, text),
        AccessError::Unconfirmed(text) => Answer::new(Status::OutcomeUnknown, text),
        AccessError::Unknown => Answer::new(
            Status::OutcomeUnknown,
            "the leader has not answered; the change may or may not be made",
        ),
    }
}

/// The status of a refusal in the binary protocol.
pub(crate) fn status_of(refusal: &AccessRefusal) -> Status {
    match refusal {
        AccessRefusal::NoLogin | AccessRefusal::WrongLogin | AccessRefusal::Denied(_) => {
            Status::Refused
        }
        AccessRefusal::Unconfirmed => Status::Unavailable,
        AccessRefusal::Busy => Status::Overloaded,
    }
}

async fn execute(
    services: &Services,
    actor: Actor,
    request: AccessRequest,
) -> Result<String, AccessError> {
    let port = &services.port;
    let (access, action) = (&*port.access, request.action());
    let check = |rights: &kelp_redis::acl::Rights| action.map_or(Ok(()), |own| rights.check(own));
    Ok(match request {
        AccessRequest::WhoAmI => {
            let table = access.table();
            let user = table
                .user_of(&actor.credential)
                .ok_or(AccessRefusal::NoLogin)?;
            json(&UserInfo::of(user))
        }
        AccessRequest::AuthStatus => json(&AuthInfo::of(&*access.authorize(actor, check).await?)),
        AccessRequest::ListUsers { from } => {
            json(&users_page(&*access.authorize(actor, check).await?, &from))
        }
        AccessRequest::SetUser {
            name,
            rules,
            exists,
            generate_password,
        } => {
            let mut edit =
                UserEdit::parse(name.as_bytes(), &rules).map_err(AccessError::Invalid)?;
            let password = generate_password.then(|| access.generate_password(&mut edit));
            access.edit_user(actor, check, &edit, exists).await?;
            json(&Changed { password })
        }
        AccessRequest::DeleteUser { name } => {
            if access
                .delete_users(actor, std::slice::from_ref(&name))
                .await?
                == 0
            {
                return Err(AccessError::Invalid(format!("no user is named '{name}'")));
            }
            json(&Changed::default())
        }
        AccessRequest::SetAuth { on } => {
            access.set_auth(actor, on).await?;
            json(&Changed::default())
        }
        AccessRequest::Certs(request) => {
            json(&certificates::execute(access, actor, request).await?)
        }
        AccessRequest::FinishUpgrade => json(&nodes::finish_upgrade(access, actor).await?),
        AccessRequest::RaiseRevisions { above } => {
            json(&revisions::raise(access, actor, above).await?)
        }
        AccessRequest::Shard(request) => json(&shards::execute(services, actor, request).await?),
        AccessRequest::Shards(request) => json(&shards::execute_split(port, actor, request).await?),
        AccessRequest::ShardQuery(query) => shards::execute_query(services, actor, query).await?,
        AccessRequest::Standing { id } => {
            access.authorize(actor, check).await?;
            json(&nodes::standing(access, id).await?)
        }
        AccessRequest::Position => {
            access.authorize(actor, check).await?;
            json(&nodes::position(access).await?)
        }
        AccessRequest::Relate { position } => {
            access.authorize(actor, check).await?;
            json(&nodes::relate(access, &position).await?)
        }
        AccessRequest::Audit { first, last_count } => {
            access.authorize(actor, check).await?;
            let (raft, executor) = (&port.replica.raft, &*port.executor);
            let mut page = audit_page_in_time(raft, executor, first, last_count).await?;
            if !VisibleKeys::of(&*access.rights_of(actor)?).has_all() {
                page.iter_mut().for_each(AuditEntry::hide_keys);
            }
            json(&page)
        }
    })
}

fn users_page(table: &AccessTable, from: &str) -> Vec<UserInfo> {
    let mut bytes = 0;
    let users = table.users().skip_while(|user| user.name() < from);
    let users = users.map(|user| UserInfo::of(user)).take(PAGE_USERS_MAX);
    let page = users.take_while(|user| {
        let fits = bytes < PAGE_BYTES_MAX;
        bytes += user
            .keys
            .iter()
            .chain(&user.certificates)
            .map(String::len)
            .sum::<usize>();
        bytes += user.commands.len();
        fits
    });
    page.collect()
}

pub(super) fn json(value: &impl Serialize) -> String {
    serde_json::to_string(value).expect("texts and numbers always encode")
}
