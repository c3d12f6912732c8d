"""The position of a watch. The server keeps none, so any node can continue it."""

import math
import time
from collections import deque
from typing import Any

from ._commands import Commands, Steps
from ._values import Entry, Key, Seconds, Word, integer, seconds

# The longest wait of one command, and so the delay of `close`.
BLOCK_SECONDS_MAX = 1.0


class WatchState:
    """What the watches of both clients share."""

    def __init__(self, commands: Commands, prefix: Key) -> None:
        if commands.max_connections == 1:
            raise ValueError("a watch would block the only connection; raise max_connections")
        self._commands, self._prefix = commands, prefix
        self._block = min(BLOCK_SECONDS_MAX, (commands.socket_timeout or math.inf) / 2)
        self._page: deque[Any] = deque()
        self._page_revision = 0
        self._is_closed = False

    @property
    def revision(self) -> int:
        """All changes up to this revision were returned. Pass it as `after` to resume.

        Keys that were written together share a revision, so that of a change could skip some.
        """
        return int(self._page[0][2]) - 1 if self._page else self._page_revision

    def close(self) -> None:
        """Ends the iteration. One that waits in another thread or task ends after its command."""
        self._is_closed = True

    def _start(self, after: int | None) -> Steps[None]:
        return self._fetch([] if after is None else ["AFTER", integer("after", after)], 0)

    def _next(self, timeout: Seconds = math.inf) -> Steps[Entry | None]:
        end = time.monotonic() + seconds("timeout", timeout, 0)
        while not self._page and not self._is_closed:
            block = max(0, min(self._block, end - time.monotonic()))
            yield from self._fetch(["AFTER", self._page_revision], block)
            if time.monotonic() >= end:
                break
        if self._is_closed or not self._page:
            return None
        # A change that cannot be decoded stays, so that `revision` does not pass it.
        change = self._commands.entry(self._page[0])
        self._page.popleft()
        return change

    def _fetch(self, after: list[Word], block: float) -> Steps[None]:
        words = ["KELP.CHANGES", self._prefix, *after]
        if block > 0:
            words += ["BLOCK", math.ceil(block * 1000)]
        within = self._commands.retry_for + block
        revision, changes = yield from self._commands.call(self._prefix, words, within)
        self._page.extend(changes)
        self._page_revision = int(revision)
