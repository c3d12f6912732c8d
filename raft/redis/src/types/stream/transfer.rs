//! Converts between a stored stream and its image.

use bytes::Bytes;

use super::delivery::Delivery;
use super::group::Group;
use super::id::ALL;
use super::idempotence::Producers;
use super::record::{Stream, decode_fields};
use crate::collection::Collection;
use crate::{
    ConsumerImage, Context, Direction, Error, GroupImage, PendingImage, Result, StreamImage,
};

/// Rolls back what was written before the fault was found.
const INVALID: Error = Error::Abort(Bytes::from_static(b"ERR Bad data format"));

/// The image of a stream. Groups and consumers are ordered by name, pending entries by id.
pub(crate) fn read_all(context: &Context<'_>, collection: &Collection) -> Result<StreamImage> {
    let stream = Stream::decode(collection.clone().into())?;
    let rows = stream.entries.scan(context, ALL, Direction::Forward);
    let entries = rows.map(|row| {
        let (id, value) = row?;
        Ok((id, decode_fields(context, value)?))
    });
    let groups = Group::all(context, &stream)?.into_iter();
    let groups = groups.map(|group| read_group(context, group));
    Ok(StreamImage {
        entries: entries.collect::<Result<_>>()?,
        last_id: stream.last_id,
        max_deleted_id: stream.max_deleted_id,
        entries_added: stream.entries_added,
        groups: groups.collect::<Result<_>>()?,
        idempotence: if context.rules.has_stream_producers() {
            Producers::open(context, &stream)?.read_all(context)?
        } else {
            None
        },
    })
}

/// Writes an image into an empty collection, or continues one with its next part, which may repeat
/// a group and a consumer. An inconsistent image aborts the request.
pub(crate) fn fill(
    context: &mut Context<'_>,
    collection: &mut Collection,
    image: StreamImage,
) -> Result<()> {
    let is_first = collection.is_inline();
    let mut stream = if is_first {
        Stream::new(context, collection.clone().into())
    } else {
        Stream::decode(collection.clone().into())?
    };
    for (id, fields) in image.entries {
        if id <= stream.last_id || id > image.last_id || !fields.len().is_multiple_of(2) {
            return Err(INVALID);
        }
        context.charge(fields.iter().map(|field| field.len() as u64 + 1).sum())?;
        stream.append(context, id, &fields)?;
    }
    stream.last_id = image.last_id;
    stream.max_deleted_id = image.max_deleted_id;
    stream.entries_added = image.entries_added;
    let may_repeat = !is_first && context.rules.restores_groups_in_parts();
    for group in image.groups {
        fill_group(context, &mut stream, group, may_repeat)?;
    }
    if let Some(image) = image.idempotence
        && !Producers::open(context, &stream)?.fill(context, image)?
    {
        return Err(INVALID);
    }
    *collection = *stream.into_collection(context)?;
    Ok(())
}

fn read_group(context: &Context<'_>, group: Group) -> Result<GroupImage> {
    let mut consumers = Vec::new();
    for consumer in group.consumers(context)? {
        let pending = group
            .deliveries(context, Some(&consumer), ALL)
            .map(|delivery| {
                let Delivery { id, at, count, .. } = delivery?;
                Ok(PendingImage {
                    id,
                    delivered_at: at,
                    delivery_count: count,
                })
            });
        consumers.push(ConsumerImage {
            pending: pending.collect::<Result<_>>()?,
            name: consumer.row.name.clone(),
            seen_at: consumer.seen_at,
            active_at: consumer.active_at,
        });
    }
    add_released(context, &group, &mut consumers)?;
    Ok(GroupImage {
        name: group.row.name,
        last_id: group.last_id,
        entries_read: group.entries_read,
        consumers,
    })
}

/// Gives the entries that XNACK released to the consumer with an empty name, as the RDB reader does.
/// The payloads of Redis 7 have no other place for them.
fn add_released(
    context: &Context<'_>,
    group: &Group,
    consumers: &mut Vec<ConsumerImage>,
) -> Result<()> {
    let owned: usize = consumers.iter().map(|image| image.pending.len()).sum();
    if owned as u64 == group.pending.count {
        return Ok(());
    }
    if consumers.first().is_none_or(|first| !first.name.is_empty()) {
        consumers.insert(0, ConsumerImage::default());
    }
    let pending = &mut consumers[0].pending;
    for delivery in group.deliveries(context, None, ALL) {
        let delivery = delivery?;
        pending.extend(delivery.consumer().is_none().then_some(PendingImage {
            id: delivery.id,
            delivered_at: 0,
            delivery_count: delivery.count,
        }));
    }
    pending.sort_by_key(|entry| entry.id);
    Ok(())
}

fn fill_group(
    context: &mut Context<'_>,
    stream: &mut Stream,
    image: GroupImage,
    may_repeat: bool,
) -> Result<()> {
    let mut group = match Group::create(context, stream, &image.name)? {
        Some(group) => group,
        None if may_repeat => Group::require(context, stream, &image.name)?,
        None => return Err(INVALID),
    };
    (group.last_id, group.entries_read) = (image.last_id, image.entries_read);
    let keeps_released = context.rules.restores_released_entries();
    for image in image.consumers {
        if !(keeps_released && ConsumerImage::stands_for_none(&image.name, image.seen_at)) {
            if !group.add_consumer(context, &image.name)? && !may_repeat {
                return Err(INVALID);
            }
            let consumer = group.consumer(context, &image.name)?;
            (consumer.seen_at, consumer.active_at) = (image.seen_at, image.active_at);
        }
        for pending in image.pending {
            if group.delivery(context, pending.id)?.is_some() {
                return Err(INVALID);
            }
            let delivery = if keeps_released && pending.is_released(&image.name) {
                Delivery::released(pending.id, pending.delivery_count)
            } else {
                Delivery {
                    id: pending.id,
                    at: pending.delivered_at,
                    count: pending.delivery_count,
                    owner: image.name.clone(),
                }
            };
            group.assign(context, None, &delivery)?;
        }
    }
    group.save(context)
}
