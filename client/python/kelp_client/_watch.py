"""The position of a watch. The server keeps none, so any node can continue it."""

import math
from collections import deque
from typing import Any

from ._clock import now
from ._commands import Commands, OneReader, Steps
from ._errors import KelpError
from ._values import Entry, Key, Seconds, Word, integer, seconds

# The longest wait of one command, and so the delay of `close`.
BLOCK_SECONDS_MAX = 1.0


class WatchState:
    """What the watches of both clients share."""

    def __init__(self, commands: Commands, prefix: Key, after: int | None) -> None:
        if commands.max_connections == 1:
            raise ValueError("a watch would block the only connection; raise max_connections")
        self._commands, self._prefix = commands, prefix
        self._block = min(BLOCK_SECONDS_MAX, (commands.socket_timeout or math.inf) / 2)
        self._reader = OneReader()
        self._page: deque[Any] = deque()
        self._page_revision = None if after is None else integer("after", after)
        self._is_started = self._is_closed = False

    @property
    def revision(self) -> int:
        """All changes up to this revision were returned. Pass it as `after` to resume.

        Keys that were written together share a revision, so that of a change could skip some.
        """
        if self._page_revision is None:
            raise KelpError("a watch has no revision before its start; await it first")
        return int(self._page[0][2]) - 1 if self._page else self._page_revision

    def close(self) -> None:
        """Ends the iteration. One that waits in another thread or task ends after its command."""
        self._is_closed = True

    def _start(self) -> Steps[None]:
        if not self._is_started:
            yield from self._fetch(0)

    def _next(self, timeout: Seconds = math.inf) -> Steps[Entry | None]:
        return self._reader.run(self._read(timeout))

    def _read(self, timeout: Seconds) -> Steps[Entry | None]:
        end = now() + seconds("timeout", timeout, 0)
        yield from self._start()
        while not self._page and not self._is_closed:
            block = max(0, min(self._block, end - now()))
            yield from self._fetch(block)
            if now() >= end:
                break
        if self._is_closed or not self._page:
            return None
        # A change that cannot be decoded stays, so that `revision` does not pass it.
        change = self._commands.entry(self._page[0])
        self._page.popleft()
        return change

    def _fetch(self, block: float) -> Steps[None]:
        words: list[Word] = ["KELP.CHANGES", self._prefix]
        if self._page_revision is not None:
            words += ["AFTER", self._page_revision]
        if block > 0:
            words += ["BLOCK", math.ceil(block * 1000)]
        within = self._commands.retry_for + block
        revision, changes = yield from self._commands.call(self._prefix, words, within)
        self._page.extend(changes)
        self._page_revision, self._is_started = int(revision), True
