"""The keys on which each section of cases.txt runs."""

from collections.abc import Callable
from typing import NamedTuple

from support.resp import Connection, Words

PART_COUNT = 100
BATCH_LENGTH = 1_000
LIBRARY = b"""#!lua name=costs
redis.register_function{function_name='get', callback=function(keys) return redis.call('get', keys[1]) end, flags={'no-writes'}}"""
SCRIPT = b"return redis.call('get', KEYS[1])"


class State(NamedTuple):
    name: str
    size: int
    # The elements that were added and removed again.
    turnover: int


def name_of(number: int) -> str:
    return f"m{number:06}"


def batches(numbers: range) -> list[range]:
    return [numbers[at : at + BATCH_LENGTH] for at in range(0, len(numbers), BATCH_LENGTH)]


def elements(add: str, remove: str, words: Callable[[int], Words], state: State) -> list[Words]:
    commands: list[Words] = []
    for batch in batches(range(state.size)) + batches(range(state.size, state.size + state.turnover)):
        commands.append([*add.split(), *(word for number in batch for word in words(number))])
        if batch.start >= state.size:
            commands.append([*remove.split(), *map(name_of, batch)])
    return commands


def sets(letter: str, words: Callable[[int], Words], state: State) -> list[Words]:
    """Besides `k`: `half` has every second member, and each member is in two of the parts."""
    others = {f"part{part}": range(part // 2, state.size, PART_COUNT // 2) for part in range(PART_COUNT)}
    others["half"] = range(0, state.size, 2)
    commands = elements(f"{letter}ADD k", f"{letter}REM k", words, state)
    for key, numbers in others.items():
        commands += [[f"{letter}ADD", key, *(word for number in batch for word in words(number))] for batch in batches(numbers)]
    return commands


def queue(state: State) -> list[Words]:
    commands: list[Words] = [["RPUSH", "k", *map(name_of, batch)] for batch in batches(range(state.size))]
    for _ in range(state.turnover // state.size):
        commands.append(["RPUSH", "k", *map(name_of, range(state.size))])
        commands += [["LPOP", "k", 10]] * (state.size // 10)
    return commands


def stream(state: State) -> list[Words]:
    """The ids are 1-0, 1-1 and so on. All are pending in the group `g`."""
    gone = range(1, state.turnover + 1)
    commands: list[Words] = [["XGROUP", "CREATE", "k", "g", 0, "MKSTREAM"]]
    commands += [["XADD", "k", f"0-{number}", "f", "v"] for number in gone]
    commands += [["XADD", "k", f"1-{number}", "f", "v"] for number in range(state.size)]
    commands.append(["XREADGROUP", "GROUP", "g", "c", "STREAMS", "k", ">"])
    for batch in batches(gone):
        ids = [f"0-{number}" for number in batch]
        commands += [["XACK", "k", "g", *ids], ["XDEL", "k", *ids]]
    return commands


def commands_for(section: str, state: State) -> list[Words]:
    def place(number: int) -> Words:
        return [str(number % 300 / 100), str(number // 300 / 100), name_of(number)]

    makers: dict[str, Callable[[], list[Words]]] = {
        "keys": lambda: elements("MSET", "DEL", lambda number: [name_of(number), 1], state),
        "string": lambda: [["SET", key, "v" * state.size] for key in ["other", "k"] + ["k"] * state.turnover],
        "hyperloglog": lambda: [["PFADD", key, *batch] for key in ("k", "other") for batch in batches(range(state.size))],
        "hash": lambda: elements("HSET k", "HDEL k", lambda number: [name_of(number), 1], state),
        "set": lambda: sets("S", lambda number: [name_of(number)], state),
        "sorted set": lambda: sets("Z", lambda number: [number, name_of(number)], state),
        "equal scores": lambda: elements("ZADD k", "ZREM k", lambda number: [0, name_of(number)], state),
        "geo": lambda: elements("GEOADD k", "ZREM k", place, state),
        "list": lambda: queue(state),
        "stream": lambda: stream(state),
    }
    return makers[section]()


def fill(connection: Connection, section: str, state: State) -> dict[str, bytes]:
    """Replaces all data of the server, and returns the values of the placeholders with `@`."""
    connection.pipeline([["FLUSHALL", "SYNC"], ["FUNCTION", "LOAD", "REPLACE", LIBRARY]])
    commands = commands_for(section, state)
    for at in range(0, len(commands), BATCH_LENGTH):
        connection.pipeline(commands[at : at + BATCH_LENGTH])
    return {
        "size": str(state.size).encode(),
        "middle": name_of(state.size // 2).encode(),
        "value": b"v" * state.size,
        "dump": connection.call("DUMP", "k") if section == "hash" else b"",
        "script": SCRIPT,
        "sha": connection.call("SCRIPT", "LOAD", SCRIPT),
        "library": LIBRARY,
        "libraries": connection.call("FUNCTION", "DUMP"),
    }
