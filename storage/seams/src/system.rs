//! What differs between operating systems: clocks and randomness, and the choice between Linux's own
//! calls and the portable ones for all crates (docs/adr/0072).
#![expect(clippy::disallowed_methods, reason = "this is behind the seams")]

use std::sync::LazyLock;

#[cfg(not(unix))]
pub(crate) use self::other::{Generator, boottime_nanos};
#[cfg(unix)]
pub(crate) use self::unix::{Generator, boottime_nanos};
use crate::MachineBoot;

/// Whether this process avoids the calls that only Linux has. On Linux, `KELP_PORTABLE=1` selects
/// that, to test the code for other systems.
pub fn is_portable() -> bool {
    static IS_SELECTED: LazyLock<bool> =
        LazyLock::new(|| std::env::var_os("KELP_PORTABLE").is_some_and(|value| value == "1"));
    !cfg!(target_os = "linux") || *IS_SELECTED
}

pub(crate) fn machine_boot() -> Option<MachineBoot> {
    if is_portable() {
        return None;
    }
    let name = std::fs::read_to_string("/proc/sys/kernel/random/boot_id").ok()?;
    // Kernels without time namespaces have no such file.
    let offsets = std::fs::read_to_string("/proc/self/timens_offsets").unwrap_or_default();
    MachineBoot::parse(&name, &offsets)
}

#[cfg(unix)]
mod unix {
    use std::fs::File;
    use std::io::{self, Read as _};

    use rustix::time::{ClockId, clock_gettime};

    use crate::SystemClock;

    /// On macOS, `CLOCK_MONOTONIC` counts sleep. `Instant` uses another clock, which does not.
    const WITH_SUSPEND: ClockId = cfg_select! {
        target_os = "linux" => ClockId::Boottime,
        _ => ClockId::Monotonic,
    };

    #[inline]
    pub(crate) fn boottime_nanos(_: &SystemClock) -> u64 {
        let now = clock_gettime(WITH_SUSPEND);
        let seconds = u64::try_from(now.tv_sec).unwrap_or_default();
        let nanos = u64::try_from(now.tv_nsec).unwrap_or_default();
        seconds.saturating_mul(1_000_000_000).saturating_add(nanos)
    }

    #[derive(Debug)]
    pub(crate) struct Generator(File);

    impl Generator {
        pub(crate) fn open() -> io::Result<Self> {
            File::open("/dev/urandom").map(Self)
        }

        pub(crate) fn fill(&self, out: &mut [u8]) -> io::Result<()> {
            (&self.0).read_exact(out)
        }
    }
}

#[cfg(not(unix))]
mod other {
    use std::io;

    use crate::{Clock as _, SystemClock};

    pub(crate) fn boottime_nanos(clock: &SystemClock) -> u64 {
        clock.monotonic().as_nanos()
    }

    #[derive(Debug)]
    pub(crate) struct Generator;

    impl Generator {
        pub(crate) fn open() -> io::Result<Self> {
            Self.fill(&mut [0]).map(|()| Self)
        }

        #[expect(clippy::unused_self, reason = "on Unix it has a file")]
        pub(crate) fn fill(&self, out: &mut [u8]) -> io::Result<()> {
            getrandom::fill(out).map_err(|error| io::Error::other(error.to_string()))
        }
    }
}
