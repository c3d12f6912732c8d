"""The types of arguments and results, and the checks of arguments."""

from dataclasses import dataclass
from datetime import timedelta
from typing import TYPE_CHECKING, Any, Generic, TypeVar

# `str` with `decode_responses`, or else `bytes`. Type checkers bring typing_extensions along.
if TYPE_CHECKING:
    import typing_extensions

    Data = typing_extensions.TypeVar("Data", default=Any)
else:
    Data = TypeVar("Data")

Key = str | bytes
Word = str | bytes | memoryview | int | float
Seconds = float | timedelta


@dataclass(frozen=True)
class Entry(Generic[Data]):
    """The state of a key."""

    key: Data
    value: Data | None
    """None unless the key holds a string. A range or a watch omits the value of a very long one."""
    revision: int
    """The revision of the last write. `get` returns 0 for an absent key."""
    type: str
    """As from TYPE: "string", "hash" and so on, or "none" if the key is absent or deleted."""


def seconds(name: str, value: Seconds, least: float, most: float = float("inf")) -> float:
    number = value.total_seconds() if isinstance(value, timedelta) else value
    if isinstance(number, bool) or not isinstance(number, int | float):
        raise TypeError(f"{name} must be seconds or a timedelta, not {value!r}")
    if not least <= number <= most:
        raise ValueError(f"{name} must be from {least} to {most} seconds, not {value!r}")
    return number


def integer(name: str, value: int, least: int = 0, most: int = 2**64 - 1) -> int:
    if isinstance(value, bool) or not isinstance(value, int):
        raise TypeError(f"{name} must be an int, not {value!r}")
    if not least <= value <= most:
        raise ValueError(f"{name} must be from {least} to {most}, not {value}")
    return value
