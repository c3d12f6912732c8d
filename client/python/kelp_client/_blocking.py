"""The client for `redis.Redis` and `redis.RedisCluster`."""

from __future__ import annotations

import threading
import time
from typing import TYPE_CHECKING, Any, Generic, cast

import redis
from redis.client import NEVER_DECODE

from ._commands import Commands, Result, Send, Steps, node_of, sentinel_of
from ._errors import CLIENT_ERRORS
from ._lock import LockState
from ._range import RangeState, range_words
from ._values import Data, Entry, Key, Seconds, Word
from ._watch import WatchState

if TYPE_CHECKING:
    from typing_extensions import Self


class Kelp(Generic[Data]):
    """Kelp's own commands on a client of redis-py, which stays open. Threads can share it.

    A call is repeated through failures for `retry_for` seconds, and a write is executed once.
    Annotate it as `Kelp[str]` with `decode_responses`, or else as `Kelp[bytes]`.
    """

    def __init__(
        self, client: redis.Redis | redis.RedisCluster, *, retry_for: Seconds = 30
    ) -> None:
        if not isinstance(client, (redis.Redis, redis.RedisCluster)):
            raise TypeError(
                "expected redis.Redis, redis.RedisCluster or the result of Sentinel.master_for, "
                f"not {type(client)}; for redis.asyncio, use kelp_client.asyncio.Kelp"
            )
        self._client: Any = client
        self._is_cluster = isinstance(client, redis.RedisCluster)
        self._commands = Commands(client, retry_for)

    def get(self, key: Key) -> Entry[Data]:
        """Returns the value and revision of a key. An absent key has revision 0."""
        return self._run(self._commands.get(key))

    def set(
        self,
        key: Key,
        value: Word,
        *,
        if_revision: int | None = None,
        ttl: Seconds | None = None,
        id: str | None = None,
    ) -> int | None:
        """Returns the new revision, or None if the key does not have `if_revision`.

        As with SET, the key loses its former TTL.
        """
        return self._run(self._commands.set(key, value, if_revision, ttl, id))

    def delete(self, key: Key, *, if_revision: int | None = None, id: str | None = None) -> bool:
        """Returns False if the key is absent or does not have `if_revision`."""
        return self._run(self._commands.delete(key, if_revision, id))

    def once(self, command: str, *arguments: Word, id: str | None = None) -> Any:
        """Executes a write or a script once, and returns the server's reply.

        For 10 minutes, a call with the same `id` only returns that reply. The default is random.
        """
        return self._run(self._commands.once(command, arguments, id))

    def range(
        self,
        start: Key = "",
        end: Key = "",
        *,
        prefix: Key = "",
        reverse: bool = False,
        limit: int | None = None,
        values: bool = True,
        snapshot: bool = False,
    ) -> Range[Data]:
        """Iterates over the keys from `start` up to `end`, which is excluded.

        An empty bound is open. With `snapshot`, all pages show the state of the first.
        """
        words = range_words(start, end, prefix, reverse, values, snapshot)
        return Range(self, words, prefix or start, limit)

    def watch(self, prefix: Key = "", *, after: int | None = None) -> Watch[Data]:
        """Iterates over the changes of keys with the prefix, after a revision or from now on."""
        watch = Watch(self, prefix, after)
        self._run(watch._start())
        return watch

    def lock(
        self, key: Key, *, ttl: Seconds = 30, wait: Seconds | None = None, keep_alive: bool = True
    ) -> Lock:
        """Takes the lock when it is free, or raises `LockTimeoutError` after `wait` seconds.

        It expires `ttl` after its last renewal. With `keep_alive`, a thread renews it.
        """
        lock = Lock(self, key, ttl)
        self._run(lock._acquire(wait))
        # A renewal can hang on its socket, so another thread reports the expiry.
        threading.Thread(target=lock._report_expiry, name="kelp-lock-expiry", daemon=True).start()
        if keep_alive:
            threading.Thread(target=lock._keep_alive, name="kelp-lock-renewal", daemon=True).start()
        return lock

    def _run(self, steps: Steps[Result]) -> Result:
        try:
            step = next(steps)
            while True:
                try:
                    reply = self._perform(step)
                except CLIENT_ERRORS as error:
                    step = steps.throw(error)
                else:
                    step = steps.send(reply)
        except StopIteration as end:
            return cast(Result, end.value)
        finally:
            steps.close()

    def _perform(self, step: Send | float) -> Any:
        if not isinstance(step, Send):
            return time.sleep(step)
        if sentinel := sentinel_of(self._client, step):
            pool = self._client.connection_pool
            connection = pool.connection_class(**pool.connection_kwargs)
            try:
                connection.connect_to(sentinel.discover_master(pool.service_name))
                connection.send_command(*step.words)
                return connection.read_response(disable_decoding=True)
            finally:
                connection.disconnect()
        options = {NEVER_DECODE: True}
        if self._is_cluster:
            options["target_nodes"] = node_of(self._client, step)
        return self._client.execute_command(*step.words, **options)


class Range(RangeState, Generic[Data]):
    """An iterator over keys in order, which reads a page at a time."""

    def __init__(self, kelp: Kelp[Data], words: list[Word], key: Key, limit: int | None) -> None:
        super().__init__(kelp._commands, words, key, limit)
        self._kelp = kelp

    def __iter__(self) -> Range[Data]:
        return self

    def __next__(self) -> Entry[Data]:
        if entry := self._buffered() or self._kelp._run(self._next()):
            return entry
        raise StopIteration


class Watch(WatchState, Generic[Data]):
    """An iterator over changes. It uses a connection of the pool only while it waits."""

    def __init__(self, kelp: Kelp[Data], prefix: Key, after: int | None) -> None:
        super().__init__(kelp._commands, prefix, after)
        self._kelp = kelp

    def poll(self, timeout: Seconds = 0) -> Entry[Data] | None:
        """Returns the next change, or None if there is none within `timeout` seconds."""
        return self._kelp._run(self._next(timeout))

    def __iter__(self) -> Watch[Data]:
        return self

    def __next__(self) -> Entry[Data]:
        if change := self._kelp._run(self._next()):
            return change
        raise StopIteration

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()


class Lock(LockState):
    """A lock that was taken. The end of a `with` block releases it."""

    lost: threading.Event
    """Set when the lock is lost."""

    def __init__(self, kelp: Kelp[Any], key: Key, ttl: Seconds) -> None:
        self.lost = threading.Event()
        super().__init__(kelp._commands, key, ttl, self.lost.set)
        self._kelp = kelp
        self._stop = threading.Event()

    def once(self, command: str, *arguments: Word, id: str | None = None) -> Any:
        """Executes a command once if the lock is held at that time, or raises `LockLostError`."""
        return self._kelp._run(self._once([*command.split(), *arguments], id))

    def renew(self) -> None:
        """Starts the TTL again, or raises `LockLostError`."""
        self._kelp._run(self._renew())

    def release(self) -> None:
        """Frees the lock. Raises `LockLostError` if it was lost before."""
        self.__exit__(None, None, None)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, kind: object, raised: BaseException | None, traceback: object) -> None:
        try:
            self._kelp._run(self._exit(raised))
        finally:
            self._stop.set()

    def _report_expiry(self) -> None:
        while self.held and not self._stop.is_set():
            self._stop.wait(self._time_left())

    def _keep_alive(self) -> None:
        for step in self._renewals():
            if not isinstance(step, float):
                name = "kelp-lock-attempt"
                threading.Thread(target=self._kelp._run, args=[step], name=name, daemon=True).start()
            elif self._stop.wait(step):
                return
