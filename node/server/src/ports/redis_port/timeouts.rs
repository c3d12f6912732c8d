//! How long a command may take. `ReplyClock` explains why replies must come so early.

use std::time::Duration;

/// Checked every 50 ms, so replies come within 2.5 s.
pub(super) const REPLY_TIME_MAX: Duration = Duration::from_millis(2_400);

/// The deadline of a command, even if earlier replies keep restarting the reply timer.
pub(super) const DEADLINE: Duration = Duration::from_mins(1);
