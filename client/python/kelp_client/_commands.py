"""Builds commands, repeats them after failures, and reads their replies.

Nothing here does I/O. An operation is a generator of steps, which the blocking client and the
asyncio client both run: it yields a `Send` and gets the reply or error, or yields seconds to pause.
"""

import copy
import random
import threading
import uuid
from collections.abc import Generator, Iterator, Sequence
from dataclasses import dataclass
from typing import Any, TypeVar

from . import _errors
from ._clock import now
from ._values import Entry, Key, Seconds, Word, integer, seconds

# Half the time for which the cluster keeps a reply. A later repetition could execute again.
RETRY_SECONDS_MAX = 300
# The longest pause is below the time of an election.
PAUSE_SECONDS_MIN, PAUSE_SECONDS_MAX = 0.01, 0.2

_SET = """if not redis.call('SET', KEYS[1], unpack(ARGV)) then return false end
return redis.call('KELP.GET', KEYS[1])[2]"""


@dataclass(frozen=True)
class Send:
    words: Sequence[Word]
    key: Word
    """Selects the node of a cluster client."""
    deadline: float
    detour: int
    """From 1 on, the number of another node or sentinel to use, because the usual one is silent."""


Result = TypeVar("Result")
Steps = Generator[Send | float, Any, Result]


def pauses() -> Iterator[float]:
    """Exponential backoff with jitter."""
    pause = PAUSE_SECONDS_MIN
    while True:
        yield random.uniform(pause / 2, pause)
        pause = min(pause * 2, PAUSE_SECONDS_MAX)


def node_of(cluster: Any, send: Send) -> Any:
    """The node of a cluster client. Any node of a shard takes its keys, and the others redirect."""
    owner = cluster.get_node_from_key(send.key)
    others = [node for node in cluster.get_nodes() if node != owner] if send.detour else []
    return others[send.detour % len(others)] if others else owner


def sentinel_of(client: Any, send: Send) -> Any:
    """For a detour of a Sentinel client, a copy of its `Sentinel` that asks only one of them."""
    manager = getattr(getattr(client, "connection_pool", None), "sentinel_manager", None)
    if manager is None or not send.detour:
        return None
    manager = copy.copy(manager)
    manager.sentinels = [manager.sentinels[send.detour % len(manager.sentinels)]]
    return manager


class OneReader:
    """Refuses a second thread or task, which would get the same page."""

    def __init__(self) -> None:
        self._mutex = threading.Lock()

    def run(self, steps: Steps[Result]) -> Steps[Result]:
        if not self._mutex.acquire(blocking=False):
            raise _errors.KelpError("another thread or task is reading this watch or range")
        try:
            return (yield from steps)
        finally:
            self._mutex.release()


class Commands:
    """The commands for one client of redis-py, of which only the settings are read."""

    def __init__(self, client: Any, retry_for: Seconds) -> None:
        if hasattr(client, "execute"):
            raise TypeError("Kelp takes a client, not a pipeline")
        if getattr(client, "connection", None) or getattr(client, "single_connection_client", None):
            raise ValueError(
                "watches and locks need a connection pool; leave out single_connection_client"
            )
        self.retry_for = seconds("retry_for", retry_for, 0.001, RETRY_SECONDS_MAX)
        settings = client.get_connection_kwargs()
        self.socket_timeout: float | None = settings.get("socket_timeout")
        pool = getattr(client, "connection_pool", None)
        self.max_connections = pool.max_connections if pool else settings.get("max_connections")
        self._encoder = client.get_encoder()

    def call(
        self, key: Word, words: Sequence[Word], within: float | None = None, detour: int = 0
    ) -> Steps[Any]:
        """Sends a command that is safe to repeat, until it has a reply."""
        within = self.retry_for if within is None else within
        # A word that cannot be encoded fails here, where it is not taken for a broken connection.
        for word in words:
            self._encoder.encode(word)
        send, backoff = Send(words, key, now() + within, detour), pauses()
        first_failure = ""
        while True:
            try:
                return (yield send)
            except _errors.CLIENT_ERRORS as error:
                if translated := _errors.translate(error):
                    raise translated from None
                # This comes before the server looks for an earlier attempt.
                if first_failure and _errors.is_denial(error):
                    raise _errors.UnavailableError(f"{first_failure}; then {error}") from error
                if not _errors.is_transient(error):
                    raise
                first_failure, failure = first_failure or str(error) or repr(error), error
            yield next(backoff)
            if now() >= send.deadline:
                reasons = "; then ".join(dict.fromkeys([first_failure, str(failure)]))
                message = f"no reply within {within:.3g} s: {reasons}"
                raise _errors.UnavailableError(message) from failure

    def write(self, key: Word, words: Sequence[Word], id: str | None = None) -> Steps[Any]:
        """Executes a write once, however often this package or redis-py sends it."""
        id = uuid.uuid4().hex if id is None else id
        try:
            return (yield from self.call(key, ["KELP.ONCE", id, *words]))
        except _errors.UnavailableError as error:
            unknown = _errors.OutcomeUnknownError(f"write {id} may have been executed; {error}")
            unknown.id = id
            raise unknown from error.__cause__

    def once(self, command: str, arguments: Sequence[Word], id: str | None) -> Steps[Any]:
        # A command whose key is elsewhere may get MOVED, which redis-py follows.
        position = 2 if command.upper() in ("EVAL", "EVALSHA", "FCALL") else 0
        key = arguments[position] if position < len(arguments) else ""
        return self.decode((yield from self.write(key, [*command.split(), *arguments], id)))

    def get(self, key: Key) -> Steps[Entry]:
        reply = yield from self.call(key, ["KELP.GET", key])
        return self.entry([self._encoder.encode(key), *reply])

    def set(
        self, key: Key, value: Word, if_revision: int | None, ttl: Seconds | None, id: str | None
    ) -> Steps[int | None]:
        words = ["EVAL", _SET, 1, key, value, *_condition(if_revision)]
        if ttl is not None:
            words += ["PX", round(seconds("ttl", ttl, 0.001) * 1000)]
        revision = yield from self.write(key, words, id)
        return int(revision) if revision else None

    def delete(self, key: Key, if_revision: int | None, id: str | None) -> Steps[bool]:
        return bool((yield from self.write(key, ["DELEX", key, *_condition(if_revision)], id)))

    def entry(self, reply: Sequence[Any]) -> Entry:
        key, value, revision, kind = reply
        decode = self._encoder.decode
        try:
            return Entry(decode(key), decode(value), int(revision), kind.decode())
        except UnicodeDecodeError as error:
            raise _undecodable(f"the key {key[:100]!r} or its value", error) from error

    def decode(self, reply: Any) -> Any:
        """Applies `decode_responses`. A failure in redis-py's parser would not name the key."""
        if isinstance(reply, list | set):
            return [self.decode(item) for item in reply]
        if isinstance(reply, dict):
            return dict(self.decode(list(pair)) for pair in reply.items())
        try:
            return self._encoder.decode(reply)
        except UnicodeDecodeError as error:
            raise _undecodable("the reply of the executed write", error) from error


def _undecodable(subject: str, error: UnicodeDecodeError) -> _errors.KelpError:
    message = f"{subject} is not {error.encoding}; use a client without decode_responses"
    return _errors.KelpError(message)


def _condition(revision: int | None) -> list[Word]:
    return [] if revision is None else ["IFREV", integer("if_revision", revision)]
