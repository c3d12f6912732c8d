//! Converts between the image of a stream and its sequence of elements.

use super::Element;
use crate::{ConsumerImage, GroupImage, IdempotenceImage, StreamImage};

pub(super) fn to_elements(image: StreamImage) -> Vec<Element> {
    let entry = |(id, fields)| Element::Entry(id, fields);
    let mut elements: Vec<_> = image.entries.into_iter().map(entry).collect();
    elements.push(Element::Counters {
        last_id: image.last_id,
        max_deleted_id: image.max_deleted_id,
        entries_added: image.entries_added,
    });
    for group in image.groups {
        elements.push(Element::Group {
            name: group.name,
            last_id: group.last_id,
            entries_read: group.entries_read,
        });
        for consumer in group.consumers {
            elements.push(Element::Consumer {
                name: consumer.name,
                seen_at: consumer.seen_at,
                active_at: consumer.active_at,
            });
            elements.extend(consumer.pending.into_iter().map(Element::Pending));
        }
    }
    if let Some(IdempotenceImage {
        seconds,
        size,
        messages,
    }) = image.idempotence
    {
        elements.push(Element::Idempotence { seconds, size });
        elements.extend(messages.into_iter().map(Element::Message));
    }
    elements
}

/// `None` if the elements are not those of a stream.
pub(super) fn from_elements(elements: Vec<Element>) -> Option<StreamImage> {
    let mut image = StreamImage::default();
    for element in elements {
        match element {
            Element::Entry(id, fields) => image.entries.push((id, fields)),
            Element::Counters {
                last_id,
                max_deleted_id,
                entries_added,
            } => {
                (image.last_id, image.max_deleted_id) = (last_id, max_deleted_id);
                image.entries_added = entries_added;
            }
            Element::Group {
                name,
                last_id,
                entries_read,
            } => image.groups.push(GroupImage {
                name,
                last_id,
                entries_read,
                consumers: Vec::new(),
            }),
            Element::Consumer {
                name,
                seen_at,
                active_at,
            } => image.groups.last_mut()?.consumers.push(ConsumerImage {
                name,
                seen_at,
                active_at,
                pending: Vec::new(),
            }),
            Element::Pending(entry) => {
                let group = image.groups.last_mut()?;
                group.consumers.last_mut()?.pending.push(entry);
            }
            Element::Idempotence { seconds, size } => {
                image.idempotence = Some(IdempotenceImage {
                    seconds,
                    size,
                    messages: Vec::new(),
                });
            }
            Element::Message(message) => image.idempotence.as_mut()?.messages.push(message),
            Element::Plain(_) | Element::Scored(..) | Element::Field(..) => return None,
        }
    }
    Some(image)
}
