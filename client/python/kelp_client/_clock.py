"""The clock of deadlines. It counts the time that this machine sleeps, as the cluster does."""

import sys
import time


def now() -> float:
    """Seconds since some start. `time.monotonic` stops in a sleep on Linux and macOS."""
    if sys.platform == "linux":
        return time.clock_gettime(time.CLOCK_BOOTTIME)
    elif sys.platform == "darwin":
        return time.clock_gettime(time.CLOCK_MONOTONIC)
    else:
        return time.monotonic()
