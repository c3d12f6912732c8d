"""The position of a range between its pages."""

from collections import deque
from typing import Any

from ._commands import Commands, OneReader, Steps
from ._errors import KelpError
from ._values import Entry, Key, Word, integer

# The server's default. It also ends a page at about 1 MiB.
PAGE_ENTRIES = 1000


class RangeState:
    """What the ranges of both clients share."""

    def __init__(self, commands: Commands, words: list[Word], key: Key, limit: int | None) -> None:
        self._commands, self._words, self._key = commands, words, key
        self._left = float("inf") if limit is None else integer("limit", limit)
        self._reader = OneReader()
        self._page: deque[Any] = deque()
        # The words that ask for the next page, or None after the last.
        self._cursor: list[Word] | None = []
        self._revision: int | None = None

    @property
    def revision(self) -> int:
        """The revision of the first page. A watch after it has every change that the range lacks."""
        if self._revision is None:
            raise KelpError("a range has no revision before its first page; iterate over it first")
        return self._revision

    def _buffered(self) -> Entry | None:
        """The next entry, if it needs no command. That saves the steps of `_next` for most."""
        try:
            return self._commands.entry(self._page.popleft())
        except IndexError:
            return None

    def _next(self) -> Steps[Entry | None]:
        return self._reader.run(self._read())

    def _read(self) -> Steps[Entry | None]:
        while not self._page:
            if self._cursor is None or self._left == 0:
                return None
            words = [*self._words, "LIMIT", min(self._left, PAGE_ENTRIES), *self._cursor]
            cursor, revision, entries = yield from self._commands.call(self._key, words)
            self._cursor = None if cursor is None else ["CURSOR", cursor]
            self._left -= len(entries)
            self._page.extend(entries)
            if self._revision is None:
                self._revision = int(revision)
        return self._commands.entry(self._page.popleft())


def range_words(
    start: Key, end: Key, prefix: Key, reverse: bool, values: bool, snapshot: bool
) -> list[Word]:
    flags = {"REV": reverse, "WITHVALUES": values, "SNAPSHOT": snapshot}
    return ["KELP.RANGE", start, end, "PREFIX", prefix, *(flag for flag in flags if flags[flag])]
