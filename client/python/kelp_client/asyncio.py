"""The client for `redis.asyncio.Redis` and `redis.asyncio.RedisCluster`."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Generator
from typing import TYPE_CHECKING, Any, Generic, cast

import redis.asyncio
from redis.client import NEVER_DECODE

from ._clock import now
from ._commands import Commands, Result, Send, Steps, node_of, sentinel_of
from ._errors import CLIENT_ERRORS
from ._lock import LockState
from ._range import RangeState, range_words
from ._values import Data, Entry, Key, Seconds, Word
from ._watch import WatchState

if TYPE_CHECKING:
    from typing_extensions import Self

__all__ = ["Kelp", "Lock", "Range", "Watch"]


class Kelp(Generic[Data]):
    """`kelp_client.Kelp` for asyncio. A write that is cancelled may have been executed."""

    def __init__(
        self, client: redis.asyncio.Redis | redis.asyncio.RedisCluster, *, retry_for: Seconds = 30
    ) -> None:
        if not isinstance(client, (redis.asyncio.Redis, redis.asyncio.RedisCluster)):
            raise TypeError(
                "expected Redis, RedisCluster or the result of Sentinel.master_for from "
                f"redis.asyncio, not {type(client)}; for a blocking client, use kelp_client.Kelp"
            )
        self._client: Any = client
        self._is_cluster = isinstance(client, redis.asyncio.RedisCluster)
        self._commands = Commands(client, retry_for)

    async def get(self, key: Key) -> Entry[Data]:
        """Returns the value and revision of a key. An absent key has revision 0."""
        return await self._run(self._commands.get(key))

    async def set(
        self,
        key: Key,
        value: Word,
        *,
        if_revision: int | None = None,
        ttl: Seconds | None = None,
        id: str | None = None,
    ) -> int | None:
        """Returns the new revision, or None if the key does not have `if_revision`."""
        return await self._run(self._commands.set(key, value, if_revision, ttl, id))

    async def delete(
        self, key: Key, *, if_revision: int | None = None, id: str | None = None
    ) -> bool:
        """Returns False if the key is absent or does not have `if_revision`."""
        return await self._run(self._commands.delete(key, if_revision, id))

    async def once(self, command: str, *arguments: Word, id: str | None = None) -> Any:
        """Executes a write or a script once, and returns the server's reply."""
        return await self._run(self._commands.once(command, arguments, id))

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
        """The keys from `start` up to `end`, which is excluded, for `async for`."""
        words = range_words(start, end, prefix, reverse, values, snapshot)
        return Range(self, words, prefix or start, limit)

    def watch(self, prefix: Key = "", *, after: int | None = None) -> Watch[Data]:
        """The changes of keys with the prefix. `await`, `async with` or `async for` starts it."""
        return Watch(self, prefix, after)

    def lock(
        self, key: Key, *, ttl: Seconds = 30, wait: Seconds | None = None, keep_alive: bool = True
    ) -> _StartingLock:
        """Takes the lock at `await` or `async with`. With `keep_alive`, a task renews it.

        If the call is cancelled, the lock may be taken until its TTL ends.
        """
        return _StartingLock(Lock(self, key, ttl)._open(wait, keep_alive))

    async def _run(self, steps: Steps[Result]) -> Result:
        try:
            step = next(steps)
            while True:
                try:
                    reply = await self._perform(step)
                except CLIENT_ERRORS as error:
                    step = steps.throw(error)
                else:
                    step = steps.send(reply)
        except StopIteration as end:
            return cast(Result, end.value)
        finally:
            steps.close()

    async def _perform(self, step: Send | float) -> Any:
        if not isinstance(step, Send):
            return await asyncio.sleep(step)
        # Before Python 3.12, `wait_for` can swallow the caller's cancellation.
        attempt = asyncio.create_task(self._send(step))
        # Without this, asyncio logs the error of an attempt that was given up.
        attempt.add_done_callback(lambda task: task.cancelled() or task.exception())
        try:
            await asyncio.wait([attempt], timeout=step.deadline - now())
        finally:
            attempt.cancel()
        if not attempt.done():
            raise redis.TimeoutError("redis-py was still connecting, logging in or waiting")
        return attempt.result()

    async def _send(self, step: Send) -> Any:
        if sentinel := sentinel_of(self._client, step):
            pool = self._client.connection_pool
            connection = pool.connection_class(**pool.connection_kwargs)
            try:
                await connection.connect_to(await sentinel.discover_master(pool.service_name))
                await connection.send_command(*step.words)
                return await connection.read_response(disable_decoding=True)
            finally:
                await connection.disconnect(nowait=True)
        options = {NEVER_DECODE: True}
        if self._is_cluster:
            # It reads the slot map at the start and after a failure.
            await self._client.initialize()
            options["target_nodes"] = node_of(self._client, step)
        try:
            return await self._client.execute_command(*step.words, **options)
        except redis.BusyLoadingError:
            # A node that is cut off from the others sends no MOVED, so redis-py would stay with it.
            # The public way to a new slot map, `aclose`, would break the user's other calls.
            if self._is_cluster:
                self._client._initialize = True
            raise


class Range(RangeState, Generic[Data]):
    """An asynchronous iterator over keys in order, which reads a page at a time."""

    def __init__(self, kelp: Kelp[Data], words: list[Word], key: Key, limit: int | None) -> None:
        super().__init__(kelp._commands, words, key, limit)
        self._kelp = kelp

    def __aiter__(self) -> Range[Data]:
        return self

    async def __anext__(self) -> Entry[Data]:
        if entry := self._buffered() or await self._kelp._run(self._next()):
            return entry
        raise StopAsyncIteration


class Watch(WatchState, Generic[Data]):
    """An asynchronous iterator over changes. A cancelled wait loses none."""

    def __init__(self, kelp: Kelp[Data], prefix: Key, after: int | None) -> None:
        super().__init__(kelp._commands, prefix, after)
        self._kelp = kelp

    def __await__(self) -> Generator[Any, None, Self]:
        return self.__aenter__().__await__()

    async def poll(self, timeout: Seconds = 0) -> Entry[Data] | None:
        """Returns the next change, or None if there is none within `timeout` seconds."""
        return await self._kelp._run(self._next(timeout))

    def __aiter__(self) -> Watch[Data]:
        return self

    async def __anext__(self) -> Entry[Data]:
        if change := await self._kelp._run(self._next()):
            return change
        raise StopAsyncIteration

    async def __aenter__(self) -> Self:
        await self._kelp._run(self._reader.run(self._start()))
        return self

    async def __aexit__(self, *_: object) -> None:
        self.close()


class Lock(LockState):
    """A lock that was taken. The end of an `async with` block releases it."""

    lost: asyncio.Event
    """Set when the lock is lost."""

    def __init__(self, kelp: Kelp[Any], key: Key, ttl: Seconds) -> None:
        self.lost = asyncio.Event()
        super().__init__(kelp._commands, key, ttl, self.lost.set)
        self._kelp = kelp

    async def once(self, command: str, *arguments: Word, id: str | None = None) -> Any:
        """Executes a command once if the lock is held at that time, or raises `LockLostError`."""
        return await self._kelp._run(self._once([*command.split(), *arguments], id))

    async def renew(self) -> None:
        """Starts the TTL again, or raises `LockLostError`."""
        await self._kelp._run(self._renew())

    async def release(self) -> None:
        """Frees the lock. Raises `LockLostError` if it was lost before."""
        await self.__aexit__(None, None, None)

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, kind: object, raised: BaseException | None, trace: object) -> None:
        try:
            await self._kelp._run(self._exit(raised))
        finally:
            for task in self._tasks:
                task.cancel()

    async def _open(self, wait: Seconds | None, keep_alive: bool) -> Self:
        await self._kelp._run(self._acquire(wait))
        jobs = [self._report_expiry, self._keep_alive] if keep_alive else [self._report_expiry]
        self._tasks: list[asyncio.Task[None]] = [asyncio.create_task(job()) for job in jobs]
        return self

    async def _report_expiry(self) -> None:
        while self.held:
            await asyncio.sleep(self._time_left())

    async def _keep_alive(self) -> None:
        attempts: set[asyncio.Task[None]] = set()
        try:
            for step in self._renewals():
                if isinstance(step, float):
                    await asyncio.sleep(step)
                else:
                    attempts = {task for task in attempts if not task.done()}
                    attempts.add(asyncio.create_task(self._kelp._run(step)))
        finally:
            for task in attempts:
                task.cancel()


class _StartingLock:
    """Lets the caller choose between `await` and `async with`."""

    def __init__(self, start: Awaitable[Lock]) -> None:
        self._start = start

    def __await__(self) -> Generator[Any, None, Lock]:
        return self._start.__await__()

    async def __aenter__(self) -> Lock:
        self._started = await self
        return self._started

    async def __aexit__(self, kind: object, raised: BaseException | None, trace: object) -> None:
        await self._started.__aexit__(kind, raised, trace)
