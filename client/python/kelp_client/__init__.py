"""Kelp's ranges, revisions, watches, exactly-once writes and locks for redis-py.

`Kelp` takes a blocking client, and `kelp_client.asyncio.Kelp` one of `redis.asyncio`.
"""

from ._blocking import Kelp, Lock, Range, Watch
from ._errors import (
    HistoryTrimmedError,
    KelpError,
    LockLostError,
    LockTimeoutError,
    NotKelpError,
    OutcomeUnknownError,
    SnapshotLostError,
    UnavailableError,
)
from ._values import Entry

__all__ = [
    "Entry",
    "HistoryTrimmedError",
    "Kelp",
    "KelpError",
    "Lock",
    "LockLostError",
    "LockTimeoutError",
    "NotKelpError",
    "OutcomeUnknownError",
    "Range",
    "SnapshotLostError",
    "UnavailableError",
    "Watch",
]
