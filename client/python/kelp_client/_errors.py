"""The errors of this package, and what those of redis-py mean for a call."""

from redis import exceptions


class KelpError(exceptions.RedisError):
    """The base of this package's errors. Other error replies are raised as by redis-py."""


class NotKelpError(KelpError):
    """The server lacks Kelp's commands."""


class UnavailableError(KelpError):
    """No attempt succeeded in time. `__cause__` is the last failure."""


class OutcomeUnknownError(UnavailableError):
    """A write may have been executed. To find out, repeat the call with this `id`."""

    id: str


class HistoryTrimmedError(KelpError):
    """The changes after a watch's revision are not kept. Read the range again."""


class SnapshotLostError(KelpError):
    """The snapshot of a range has ended, or is on another node. Start again."""


class LockTimeoutError(KelpError):
    """The lock had another holder for all of `wait`."""


class LockLostError(KelpError):
    """The lock is no longer held, so it may have another holder."""


_BY_CODE: dict[str, type[KelpError]] = {
    "TRIMMED": HistoryTrimmedError,
    "NOSNAPSHOT": SnapshotLostError,
    "LOCKLOST": LockLostError,
    "INEXACT": KelpError,
}

# redis-py raises these from a connection that was closed under it, as by another thread or task
# that has read a new slot map.
_CLOSED_IN_USE = (AttributeError, TypeError, ValueError)

CLIENT_ERRORS = (exceptions.RedisError, exceptions.RedisClusterException, *_CLOSED_IN_USE)

_TRANSIENT = (
    *_CLOSED_IN_USE,
    exceptions.ConnectionError,
    exceptions.TimeoutError,
    exceptions.ClusterError,
    exceptions.TryAgainError,
)


def is_denial(error: BaseException) -> bool:
    """Whether the login or a right is missing."""
    kinds = (
        exceptions.AuthenticationError,
        exceptions.AuthorizationError,
        exceptions.NoPermissionError,
    )
    return isinstance(error, kinds) or isinstance(error.__cause__, kinds)


def is_transient(error: BaseException) -> bool:
    """Whether the same command may succeed later."""
    if is_denial(error):
        return False
    text = str(error)
    if isinstance(error, exceptions.RedisClusterException):
        # redis-py has this one type for an outdated slot map and for the caller's mistakes.
        return "same key slot" not in text and "mode is not enabled" not in text
    # Older versions of redis-py have types for these codes only in the cluster client.
    return isinstance(error, _TRANSIENT) or text.startswith(("CLUSTERDOWN", "TRYAGAIN", "INDOUBT"))


def translate(error: BaseException) -> KelpError | None:
    """This package's error for an error reply, if it has one."""
    text = str(error)
    if text.lower().startswith(("unknown command 'kelp.", "unknown command `kelp.")):
        return NotKelpError("the server has no KELP commands; connect to Kelp 0.3.0 or later")
    code, _, message = text.partition(" ")
    return _BY_CODE[code](message) if code in _BY_CODE else None
