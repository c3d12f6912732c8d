//! The channels that are reserved for the events of Sentinel. Clients connect where an event says,
//! so no user may publish there.

use crate::arguments::shown;
use crate::{Error, Result};

/// The channels of Redis Sentinel on which client libraries act. Other names with a sign, such as
/// phone numbers, belong to applications. The list is part of the log format.
pub const EVENT_CHANNELS: [&str; 16] = [
    "+switch-master",
    "+sdown",
    "-sdown",
    "+odown",
    "-odown",
    "+convert-to-slave",
    "+elected-leader",
    "+failover-end",
    "+failover-end-for-timeout",
    "+fix-slave-config",
    "+replica-reconf-done",
    "+reset-master",
    "+role-change",
    "+sentinel",
    "+slave",
    "+slave-reconf-done",
];

/// Whether the channel is one of [`EVENT_CHANNELS`].
pub fn is_event_channel(channel: &[u8]) -> bool {
    matches!(channel.first(), Some(b'+' | b'-'))
        && EVENT_CHANNELS.iter().any(|own| own.as_bytes() == channel)
}

/// Checks the channel of a message.
///
/// # Errors
/// It is one of [`EVENT_CHANNELS`].
pub fn check_unreserved(channel: &[u8]) -> Result<()> {
    if is_event_channel(channel) {
        return Err(Error::new(format!(
            "ERR the channel '{}' is reserved for the events of Sentinel",
            shown(channel)
        )));
    }
    Ok(())
}
