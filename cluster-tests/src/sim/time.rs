//! Updates the intercepted OS clock.

use kelp_seams::Clock;

use super::clock::WorldClock;

/// Sets the intercepted OS clock to the simulated time. No effect without interception.
pub(super) fn show(world: &WorldClock) {
    kelp_sim_shims::set_time(world.monotonic().as_nanos());
}
