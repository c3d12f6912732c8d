"""The protocol of a lock, which is that of the Rust and JavaScript clients.

The key holds a random id. Renewal, release and guarded writes compare that value, which stays
while the revision changes. The token is the revision of the write that took the lock.
"""

import logging
import math
import random
import threading
import uuid
from collections.abc import Callable, Iterator, Sequence
from contextlib import suppress
from typing import Any

from ._clock import now
from ._commands import PAUSE_SECONDS_MAX, Commands, Steps
from ._errors import CLIENT_ERRORS, LockLostError, LockTimeoutError
from ._values import Key, Seconds, Word, seconds

# A renewal may then fail once, or wait for an election.
RENEWALS_PER_TTL = 3
# A renewal without a reply is joined by another after each such part of the TTL. So a frozen node
# costs a tenth of the TTL, whatever the timeouts of the client are.
ATTEMPTS_PER_TTL = 10
# A shorter TTL would end during a write. The longest fits the timers of every platform.
TTL_SECONDS_MIN, TTL_SECONDS_MAX = 0.01, 7 * 24 * 3600
# A lock that expires this often before its reply arrives has too short a TTL.
LATE_GRANTS_MAX = 3
# A lost lock expires by itself, so its release does not wait for the end of an outage.
CLEANUP_SECONDS = 1
# A waiter pauses for this share of the time that it has waited, which bounds the time that it loses.
# A blocking read would be quicker, but many of them could take the connections that a holder needs.
POLL_SHARE, POLL_SECONDS_MIN = 1 / 20, 0.001

# Lua rounds integers from 2^53 on. So the sum of a counter is read again, and returned as digits.
_IF_HELD = """if redis.call('KELP.GET', KEYS[1])[1] ~= ARGV[1] then
  return redis.error_reply('LOCKLOST its key has expired or was changed')
end
local function is_exact(reply)
  if type(reply) ~= 'table' then return type(reply) ~= 'number' or math.abs(reply) < 2^53 end
  for _, item in ipairs(reply) do
    if not is_exact(item) then return false end
  end
  return true
end
local reply, name = redis.pcall(unpack(ARGV, 2)), ARGV[2]:upper()
if is_exact(reply) then return reply end
if name == 'HINCRBY' then
  reply = redis.pcall('HGET', ARGV[3], ARGV[4])
elseif name == 'INCR' or name == 'DECR' or name == 'INCRBY' or name == 'DECRBY' then
  reply = redis.pcall('KELP.GET', ARGV[3])[1]
end
if type(reply) == 'string' then return reply end
return redis.error_reply('INEXACT the command was executed, but a lock cannot return its ' ..
  'integer of 2^53 or more; read the key')"""
_COUNTERS = ("INCR", "DECR", "INCRBY", "DECRBY", "HINCRBY")

_log = logging.getLogger("kelp_client")


class LockState:
    """What the locks of both clients share. Invariant: a lock that is lost stays lost."""

    token: int
    """The fencing token. It is above that of every earlier holder, and renewals keep it."""

    def __init__(
        self, commands: Commands, key: Key, ttl: Seconds, on_lost: Callable[[], None]
    ) -> None:
        self.key = key
        self._commands, self._on_lost = commands, on_lost
        self._ttl = seconds("ttl", ttl, TTL_SECONDS_MIN, TTL_SECONDS_MAX)
        self._owner = ""
        self._mutex = threading.RLock()
        # The end of the TTL, counted from before it was sent.
        self._end = 0.0
        self._loss: str | None = None
        self._is_released = False

    @property
    def held(self) -> bool:
        """Whether the lock is neither released nor known to be lost. Sends no command."""
        with self._mutex:
            if self._time_left() <= 0:
                self._lose_unless_released("it was not renewed within its TTL")
            return self._loss is None and not self._is_released

    def check(self) -> None:
        """Raises `LockLostError` unless the lock is `held`."""
        if not self.held:
            raise self._error()

    def _acquire(self, wait: Seconds | None) -> Steps[None]:
        wait = math.inf if wait is None else seconds("wait", wait, 0)
        began = now()
        for _ in range(LATE_GRANTS_MAX):
            while not (yield from self._take()):
                waited = now() - began
                if waited >= wait:
                    raise LockTimeoutError(f"the lock {self.key!r} was not free within {wait} s")
                pause = min(max(POLL_SECONDS_MIN, waited * POLL_SHARE), PAUSE_SECONDS_MAX)
                yield min(random.uniform(pause / 2, pause), wait - waited)
            # A late reply says only that the lock was taken once.
            with suppress(LockLostError):
                if self._time_to_renewal() <= 0:
                    self._end = yield from self._extend(self._commands.retry_for)
                if self._time_left() > 0:
                    return
        raise LockLostError(f"the lock {self.key!r} expires before its reply arrives; raise ttl")

    def _take(self) -> Steps[bool]:
        # Waiters only read, so they add nothing to the log.
        _, revision, _ = yield from self._commands.call(self.key, ["KELP.GET", self.key])
        if int(revision) != 0:
            return False
        self._owner, self._end = f"{uuid.uuid4().hex}:", now() + self._ttl
        self.token = (yield from self._commands.set(self.key, self._owner, 0, self._ttl, None)) or 0
        return self.token != 0

    def _extend(self, within: float, detour: int = 0) -> Steps[float]:
        end = now() + self._ttl
        words = self._if_held(["PEXPIRE", self.key, math.ceil(self._ttl * 1000)])
        yield from self._commands.call(self.key, words, within, detour)
        return end

    def _renew(self) -> Steps[None]:
        self.check()
        yield from self._attempt_renewal(0)
        self.check()

    def _renewals(self) -> Iterator[float | Steps[None]]:
        """Yields seconds to pause, and attempts to run beside the earlier ones.

        They continue during the release, which may wait for a frozen node.
        """
        detour = 0
        while self._loss is None and self._time_left() > 0:
            if (pause := self._time_to_renewal()) > 0:
                detour = 0
                yield pause
            else:
                yield self._attempt_renewal(detour)
                detour += 1
                yield self._ttl / ATTEMPTS_PER_TTL

    def _attempt_renewal(self, detour: int) -> Steps[None]:
        before = self._end
        try:
            end = yield from self._extend(self._time_left(), detour)
        except CLIENT_ERRORS as error:
            # The failure of one attempt says nothing about the others.
            if isinstance(error, LockLostError) or (detour == 0 and self._end == before):
                self._lose_unless_released(f"a renewal failed: {error}")
            return
        with self._mutex:
            if self._time_left() > 0:
                self._end = max(self._end, end)

    def _once(self, words: Sequence[Word], id: str | None) -> Steps[Any]:
        # A repetition must get the reply of its first attempt, also after a loss.
        if id is None:
            self.check()
        try:
            reply = yield from self._commands.write(self.key, self._if_held(words), id)
        except LockLostError as error:
            self._lose_unless_released(str(error))
            raise self._error() from None
        if isinstance(reply, bytes) and str(words[0]).upper() in _COUNTERS:
            return int(reply)
        return self._commands.decode(reply)

    def _release(self) -> Steps[None]:
        with self._mutex:
            was_held, was_released = self.held, self._is_released
            self._is_released = True
        words = self._if_held(["DEL", self.key])
        if was_held:
            try:
                yield from self._commands.write(self.key, words)
            except LockLostError as error:
                self._lose(str(error))
        elif not was_released:
            with suppress(*CLIENT_ERRORS):
                yield from self._commands.call(self.key, words, CLEANUP_SECONDS)
        if self._loss is not None:
            raise self._error()

    def _exit(self, raised: BaseException | None) -> Steps[None]:
        """Releases the lock at the end of a block, whose own exception comes first."""
        try:
            yield from self._release()
        except CLIENT_ERRORS as error:
            if raised is None:
                raise
            if self._loss is None:
                _log.warning("the lock %r may stay until its TTL ends: %s", self.key, error)

    def _if_held(self, words: Sequence[Word]) -> list[Word]:
        return ["EVAL", _IF_HELD, 1, self.key, self._owner, *words]

    def _time_left(self) -> float:
        return self._end - now()

    def _time_to_renewal(self) -> float:
        return self._time_left() - self._ttl * (1 - 1 / RENEWALS_PER_TTL)

    def _lose_unless_released(self, reason: str) -> None:
        """A renewal that was overtaken by the release finds no key, which is no loss."""
        with self._mutex:
            if self._loss is None and not self._is_released:
                self._lose(reason)

    def _lose(self, reason: str) -> None:
        self._loss = reason
        _log.warning("%s", self._error())
        self._on_lost()

    def _error(self) -> LockLostError:
        state = "was released" if self._loss is None else f"is lost: {self._loss}"
        return LockLostError(f"the lock {self.key!r} {state}")
