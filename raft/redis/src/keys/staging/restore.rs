//! RESTORE in steps. Each adds a payload to a collection whose record is kept in the marker, and an
//! empty payload publishes it.

use bytes::{Buf, Bytes};

use super::{Marker, discard, id_of};
use crate::collection::Collection;
use crate::layout::{element_prefix, join};
use crate::rdb::dump::{self, BAD_FORMAT};
use crate::types::hash;
use crate::{Class, Context, Error, Kind, Reply, Result, keys};

pub(super) fn step(context: &mut Context<'_>, arguments: &[Bytes], state: &[u8]) -> Result<Reply> {
    let (key, payload, id) = (&arguments[1], &arguments[3], id_of(context, state)?);
    context.check_key_length(key)?;
    // After an error, the leader reclaims the rows.
    let (old, deadline) = dump::check_target(context, arguments)?;
    let prefix = element_prefix(context.database, key, id);
    let mut begun = None;
    if !state.is_empty() {
        let mut marker = Marker::decode(context.get(&prefix)?.ok_or(Error::of(
            "TRYAGAIN restoring a large key was interrupted; nothing was changed",
        ))?)?;
        let kind = Kind::from_number(marker.next.try_get_u8()?).ok_or(BAD_FORMAT)?;
        begun = Some(Collection::unsaved(context, key, kind, marker.next)?);
    }
    if !payload.is_empty() {
        // A collection that moves to rows takes the revision as its id.
        let revision = std::mem::replace(&mut context.environment.revision, id);
        let result = dump::add_part(context, key, begun, payload);
        context.environment.revision = revision;
        let result = result?;
        let marker = Marker {
            touched_at: context.environment.clock,
            source_revision: 0,
            next: join(&[&[result.kind as u8], &result.encode()]),
        };
        return marker.save(context, prefix, id);
    }
    let mut result = begun.ok_or(BAD_FORMAT)?;
    let may_be_empty = result.kind == Kind::Stream && context.rules.restores_groups_in_parts();
    if (result.count == 0 && !may_be_empty) || context.has_expired(deadline) {
        discard(context, prefix)?;
        if let Some(old) = &old {
            keys::delete(context, key, old)?;
        }
        return Ok(Reply::ok());
    }
    context.delete(prefix)?;
    result.displace(context)?;
    result.deadline = deadline;
    result.save(context, None)?;
    if result.kind == Kind::Hash {
        hash::schedule_expiry(context, &result)?;
    }
    context.notify(Class::Generic, "restore", key);
    Ok(Reply::ok())
}
