"""Measures the processor time of each data command in Kelp and in Valkey, at two sizes and after turnover.

It prints a table, and marks the costs that grow. It fails if a data command has no case, or if a case gets an error.
docs/benchmarks/commands.md has the method. Needs Linux, and micromamba or a valkey-server.
"""

import argparse
import contextlib
import os
import random
import re
import sys
import time
from pathlib import Path
from typing import NamedTuple

from support.cluster import address, single_nodes
from support.costs.cases import LEFT_OUT, Case, read_cases
from support.costs.data import State, fill
from support.programs import require
from support.resp import Connection, ErrorReply, Words
from support.servers import installed, real_server

# The second state of a pair is compared with the first. The large size is above the limit of a hash in pages.
PAIRS = {
    "size": (State("8,000", 8_000, 0), State("80,000", 80_000, 0)),
    "turnover": (State("200", 200, 0), State("200 after turnover", 200, 20_000)),
}
VALKEY_PORT = 4864
VALKEY_OPTIONS = "--appendonly yes --appendfsync always --auto-aof-rewrite-percentage 0"
VALKEY_FACTOR_MAX = 3
GROWTH_MAX = 2

ROUND_COUNT = 4
PIPELINE_LENGTH_MAX = 100
# Kelp's processor time for a round, and the time after which a case gets no further round.
ROUND_SECONDS = 0.01
CASE_SECONDS = 0.1
TICK_SECONDS_MAX = 0.01
# A round waits this long for the flushes and compactions that earlier ones have caused.
BACKGROUND_SECONDS_MAX = 5
POLL_SECONDS_MIN = 0.0005

END = b"end of the pipeline"
ERROR = re.compile(rb"\r\n-([A-Z]{3,} [^\r]*)")


class Server:
    def __init__(self, resp: str, process_id: int) -> None:
        self.connection = Connection(resp)
        # The result of clock_getcpuclockid(3), which Python lacks.
        self.clock = ~process_id << 3 | 2
        self.threads = f"/proc/{process_id}/task"
        # The values of the placeholders that do not change within a state.
        self.values: dict[str, bytes] = {}

    def is_running(self) -> bool:
        # A thread that has just ended has no file.
        with contextlib.suppress(FileNotFoundError, ProcessLookupError):
            for thread in os.listdir(self.threads):
                with open(f"{self.threads}/{thread}/stat", "rb", buffering=0) as status:
                    if b") R " in status.read(64):
                        return True
            return False
        return True

    def wait_until_idle(self, seconds_max: float) -> None:
        began = time.monotonic()
        while self.is_running() and (waited := time.monotonic() - began) < seconds_max:
            time.sleep(max(POLL_SECONDS_MIN, waited / 4))

    def seconds_for(self, commands: list[Words]) -> float:
        """The processor time of all threads. Parsing the replies would take longer than making them."""
        if not commands:
            return 0
        started, replies = time.clock_gettime(self.clock), bytearray(b"\r\n")
        self.connection.send([*commands, ["ECHO", END]])
        while not replies.endswith(END + b"\r\n"):
            piece = self.connection.socket.recv(1 << 20)
            require(piece, "the server keeps the connection")
            replies += piece
        # The kernel adds the time of a thread only when it stops running, or at a tick.
        self.wait_until_idle(TICK_SECONDS_MAX)
        seconds = time.clock_gettime(self.clock) - started
        if error := ERROR.search(replies):
            raise ErrorReply(f"{commands[0][:3]}: {error[1].decode(errors='replace')}")
        return seconds

    def run(self, case: Case, numbers: list[int]) -> tuple[float, float]:
        """The seconds for one measured command, and for the whole round."""
        before, measured, after = case.pipelines(numbers, self.values)
        seconds = [self.seconds_for(commands) for commands in (before, measured, after)]
        return seconds[1] / len(measured), sum(seconds)

    def data_commands(self) -> set[str]:
        rows = [row for parent in self.connection.call("COMMAND") for row in [parent, *parent[9]]]
        return {row[0].decode().upper() for row in rows if {b"write", b"readonly", b"movablekeys"} & set(row[2]) or row[3]}


class Cost(NamedTuple):
    """In seconds. Valkey lacks some commands."""

    kelp: float
    valkey: float | None

    def __str__(self) -> str:
        return ", ".join("-" if seconds is None else f"{seconds * 1e6:.1f}" for seconds in self)

    def has_grown_from(self, other: "Cost") -> bool:
        return self.kelp > GROWTH_MAX * other.kelp and self.kelp > VALKEY_FACTOR_MAX * (self.valkey or 0)


def measure(case: Case, state: State, kelp: Server, valkey: Server) -> Cost:
    choices, length, spent = random.Random(case.text), 1, 0.0
    own: list[float] = []
    other: list[float] = []
    while len(own) < ROUND_COUNT and spent < CASE_SECONDS:
        numbers = choices.sample(range(state.size), length)
        kelp.wait_until_idle(BACKGROUND_SECONDS_MAX)
        seconds, round_seconds = kelp.run(case, numbers)
        own.append(seconds)
        if case.is_in_valkey:
            other.append(valkey.run(case, numbers)[0])
        # The first round may change the layout of its key.
        spent += round_seconds if len(own) > 1 else round_seconds / 2
        length = max(1, min(PIPELINE_LENGTH_MAX, int(length * ROUND_SECONDS / round_seconds)))
    return Cost(min(own), min(other, default=None))


def measure_all(cases: list[Case], state: State, kelp: Server, valkey: Server) -> list[Cost]:
    print(f"measuring with {state.name}", file=sys.stderr)
    costs, section = [], None
    for case in cases:
        if case.section != section:
            section = case.section
            for server in (kelp, valkey):
                server.values = fill(server.connection, section, state)
        costs.append(measure(case, state, kelp, valkey))
    return costs


def report(cases: list[Case], costs: dict[State, list[Cost]]) -> None:
    print("Microseconds for a command, in Kelp and in Valkey.\n")
    print("| Command |", " | ".join(state.name for state in costs), "| Grows with |")
    print("|---" * (len(costs) + 2) + "|")
    for at, case in enumerate(cases):
        causes = [name for name, (first, second) in PAIRS.items() if costs[second][at].has_grown_from(costs[first][at])]
        print(f"| `{case.text}` |", " | ".join(str(column[at]) for column in costs.values()), f"| {', '.join(causes)} |")


def add_options(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("names", nargs="*", type=str.upper, metavar="COMMAND", help="measure only these, such as spop or xinfo")
    parser.add_argument("--valkey", type=Path, help="a valkey-server; by default, micromamba installs one")


def main(arguments: argparse.Namespace) -> None:
    every = read_cases()
    cases = [case for case in every if not arguments.names or case.command in arguments.names]
    for name in arguments.names:
        require(any(case.command == name for case in cases), f"{name} has a case")
    with (
        single_nodes(arguments.program, [1]) as cluster,
        real_server(arguments.valkey or installed("Valkey"), VALKEY_PORT, *VALKEY_OPTIONS.split()) as other,
    ):
        cluster.start_founders("--scrub-interval=off")
        kelp, valkey = Server(address(1, "resp"), cluster.processes[1].pid), Server(f"127.0.0.1:{VALKEY_PORT}", other.pid)
        missing = kelp.data_commands().difference(LEFT_OUT, *(case.names() for case in every))
        require(not missing, f"each data command has a case: {', '.join(sorted(missing))}")
        report(cases, {state: measure_all(cases, state, kelp, valkey) for pair in PAIRS.values() for state in pair})
