"""Counts the instructions that one node executes for a command on its Redis port, under callgrind.

KELP must be within the budget of each row, or with a second program, within one percent of that. Build both with the same profile.
A row is the lowest of five rounds. `task` counts the connection's task, and repeats closely. `node` counts all threads without upkeep.
Needs valgrind, and root for a network namespace and a high priority.
"""

import argparse
import contextlib
import itertools
import os
import random
import re
import signal
import time
from collections.abc import Iterator
from pathlib import Path
from typing import NamedTuple

from support.cluster import Nodes, address, single_nodes
from support.programs import enter_own_network, output, require, wait_for
from support.resp import Connection, Words

ADDRESS = address(1, "resp")
KEY_COUNT = 64
MEMBER_COUNT = 100_000
# The first round warms the caches. One or two others have rare work, such as the growth of a hash table or a scan for a timer.
ROUND_COUNT = 5
MEMBER_SEED = 7
GROWTH_MAX = 0.01
# The budgets of the whole node are for a build with PGO. Any other may take so many times as much.
RATIO_WITHOUT_PGO = 1.15
# Hundredths of a second of processor time in a second.
IDLE_TICKS_MAX = 12
# A round that waits for the processor takes longer, and would count more of the node's timers.
NICENESS = -20

# All that the port does for a connection runs within the first function, a boxed future, which calls the second.
# PGO can inline even a boxed future, depending on the profile. The outermost one that is left counts.
TASK_FUNCTIONS = [
    re.compile(r"kelp_server::ports::redis_port::accept(::\{closure#0\}){2}"),
    re.compile(r"<kelp_server::ports::connections::connection::task::Task<.*>>::poll"),
]

# Flushes, compactions, scrubs and the counting of keys run within these, at times that no row decides.
UPKEEP = re.compile(r"<kelp_storage::upkeep::\S+ as kelp_seams::executor::Job>::step|<kelp_state::counts::CountUpkeep>::step")

VALGRIND = "valgrind --quiet --tool=callgrind --instr-atstart=no --compress-strings=no --compress-pos=no"
# Valgrind counts `rep movsb` once for each byte, so the C library is set to copy with vector instructions.
TUNABLES = "glibc.cpu.x86_rep_movsb_threshold=1073741824:glibc.cpu.x86_rep_stosb_threshold=1073741824"


class Load(NamedTuple):
    connection_count: int
    pipeline_length: int
    # The figure of `Count` that the budget limits.
    figure: str


ALONE = Load(1, 1, "task")
PIPELINED = Load(1, 64, "task")
MANY = Load(25, 16, "node")


class Case(NamedTuple):
    name: str
    command: str
    load: Load
    # Of each connection, in one round.
    pipeline_count: int
    # On x86-64.
    budget: int
    # Puts into memory what the first round does not.
    warm_up: Words = ()

    def commands(self, round_number: int) -> Iterator[Words]:
        """Each round names the same members, so the first one warms the caches. Scores and values are new."""
        members, scores = random.Random(MEMBER_SEED), random.Random(round_number)
        for number in itertools.count():
            member, score = members.randrange(MEMBER_COUNT), scores.randrange(MEMBER_COUNT)
            yield self.command.format(key=f"{number % KEY_COUNT:04}", member=f"{member:012}", score=score, value=f"{score:016}").split()


STRINGS = ["MSET", *(word for key in range(KEY_COUNT) for word in (f"string:{key:04}", f"{key:016}"))]
READ_PAGES = f"for rank = 0, {MEMBER_COUNT}, 20 do redis.call('zrange', KEYS[1], rank, rank) end"

CASES = [
    Case("get", "GET key:{member}", MANY, 8, 3_200),
    Case("hget", "HGET hash {member}", MANY, 6, 5_500),
    Case("zrank", "ZRANK board {member}", MANY, 4, 9_000),
    Case("lrange", "LRANGE list 0 99", MANY, 1, 75_000),
    Case("hset", "HSET hash {member} {value}", MANY, 3, 14_000),
    Case("lpop", "LPOP list", MANY, 3, 14_000, ["LPUSH", "list", *[f"{0:016}"] * 1_200 * ROUND_COUNT]),
    Case("zadd", "ZADD board {score} {member}", MANY, 3, 27_000, ["EVAL", READ_PAGES, 1, "board"]),
    Case("set-alone", "SET string:{key} {value}", ALONE, 128, 12_200),
    Case("set-pipelined", "SET string:{key} {value}", PIPELINED, 16, 4_300),
    Case("get-alone", "GET string:{key}", ALONE, 512, 7_100, STRINGS),
    Case("get-pipelined", "GET string:{key}", PIPELINED, 32, 3_400, STRINGS),
    Case("hset-alone", "HSET hash:{key} field {value}", ALONE, 128, 12_200),
    Case("hset-pipelined", "HSET hash:{key} field {value}", PIPELINED, 16, 4_300),
]

# The start of each command that writes the data, and its words for one member.
FILLS = [("MSET", "key:{0:012} {0:016}"), ("HSET hash", "{0:012} {0:016}"), ("ZADD board", "{0} {0:012}"), ("RPUSH list", "{0:016}")]


class Count(NamedTuple):
    """The instructions for one command."""

    task: float
    # All threads, without upkeep. Their timers make it vary with the speed of the machine.
    node: float
    profile: str


class Counter:
    """Reads the count of a running callgrind."""

    def __init__(self, process_id: int, folder: Path) -> None:
        self.process_id, self.folder = process_id, folder

    def order(self, *words: str) -> None:
        output(["vgdb", f"--pid={self.process_id}", *words])

    def take(self, command_count: int) -> Count:
        """The average since the count was set to zero."""
        self.order("dump")
        (dump,) = self.folder.glob("counts.*")
        text = dump.read_text()
        dump.unlink()
        task = max(cost_within(function, text) for function in TASK_FUNCTIONS)
        require(task > 0, f"the profile has one of {[function.pattern for function in TASK_FUNCTIONS]}")
        node = int(text.rpartition("totals: ")[2]) - cost_within(UPKEEP, text)
        return Count(task / command_count, node / command_count, text)


def cost_within(functions: re.Pattern[str], profile: str) -> int:
    cost = 0
    for block in profile.split("\nfn="):
        name, _, lines = block.partition("\n")
        if functions.fullmatch(name):
            # Each such line has a position, and the cost of the function itself or of a call from it.
            cost += sum(map(int, re.findall(r"^\d+ (\d+)$", lines, re.MULTILINE)))
    return cost


def measure_case(case: Case, counter: Counter) -> Count:
    """The lowest figures of all rounds, which leaves out cold caches."""
    connection_count, length, figure = case.load
    rounds = []
    with contextlib.ExitStack() as stack:
        connections = [stack.enter_context(Connection(ADDRESS)) for _ in range(connection_count)]
        if case.warm_up:
            connections[0].call(*case.warm_up)
        for round_number in range(ROUND_COUNT):
            commands = case.commands(round_number)
            turns = [[list(itertools.islice(commands, length)) for _ in connections] for _ in range(case.pipeline_count)]
            counter.order("zero")
            for pipelines in turns:
                # The node finds all pipelines at once. Otherwise chance decides how many writes share an entry and its pages.
                os.kill(counter.process_id, signal.SIGSTOP)
                for connection, pipeline in zip(connections, pipelines, strict=True):
                    connection.send(pipeline)
                os.kill(counter.process_id, signal.SIGCONT)
                replies = [connection.read() for connection in connections for _ in range(length)]
                require(None not in replies and [] not in replies, "each key and member exists")
            rounds.append(counter.take(connection_count * length * case.pipeline_count))
    best = min(rounds, key=lambda each: getattr(each, figure))
    return Count(min(each.task for each in rounds), min(each.node for each in rounds), best.profile)


def start(cluster: Nodes, *tool: str) -> None:
    options = "--workers 1 --memory 2GiB --resp-outage reconnect"
    cluster.start(1, *options.split(), program=[*tool, cluster.program], variables={"GLIBC_TUNABLES": TUNABLES})
    wait_for("a write", lambda: cluster.succeeds("redis", "kelp.once", str(cluster.processes[1].pid), "del", "k"))


def fill(connection: Connection) -> None:
    numbers = random.Random(0).sample(range(MEMBER_COUNT), MEMBER_COUNT)
    for start, member in FILLS:
        lines = (" ".join([start, *map(member.format, numbers[first : first + 500])]) for first in range(0, MEMBER_COUNT, 500))
        connection.pipeline([line.split() for line in lines])


def is_idle(process_id: int) -> bool:
    def ticks() -> int:
        return sum(map(int, Path(f"/proc/{process_id}/stat").read_text().rpartition(")")[2].split()[11:13]))

    before = ticks()
    time.sleep(1)
    return ticks() - before <= IDLE_TICKS_MAX


def measure(program: str, cases: list[Case]) -> list[Count]:
    with single_nodes(program, [1]) as cluster:
        # Under valgrind, writing the data would take longer than all rows.
        start(cluster)
        with Connection(ADDRESS) as connection:
            fill(connection)
        # A backup flushes, so that the next start applies nothing again.
        cluster.kelp("backup", cluster.folder / "backup")
        cluster.stop(1)
        start(cluster, *VALGRIND.split(), f"--callgrind-out-file={cluster.folder}/counts")
        with Connection(ADDRESS) as connection:
            # Under valgrind, every write would be slow.
            connection.call("CONFIG", "SET", "slowlog-log-slower-than", 60_000_000)
            # This starts the first count of all rows, during which each write is noted twice.
            connection.call("INFO", "memory")
        counter = Counter(cluster.processes[1].pid, cluster.folder)
        wait_for("the end of the count", lambda: is_idle(counter.process_id))
        counter.order("instrumentation", "on")
        return [measure_case(case, counter) for case in cases]


def report(case: Case, count: Count, other: Count | None, has_pgo: bool) -> bool:
    print(f"{case.name:14} task {count.task:6.0f}, node {count.node:7.0f}; ", end="")
    if other is None:
        limit = case.budget * (1 if has_pgo or case.load != MANY else RATIO_WITHOUT_PGO)
        print(f"the {case.load.figure} may take {limit:.0f}")
        return bool(getattr(count, case.load.figure) <= limit)
    added = count.task - other.task
    print(f"other {other.task:6.0f}, {other.node:7.0f}; {added / other.task:+.2%} of its task, {added / other.node:+.2%} of its node")
    return added <= GROWTH_MAX * other.node


def add_options(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("other", type=os.path.abspath, nargs="?", metavar="KELP_TO_COMPARE")
    parser.add_argument("--pgo", action="store_true", help="KELP is from the check pgo, and must reach each budget itself")
    parser.add_argument("--rows", nargs="+", choices=[case.name for case in CASES], help="count only these")
    parser.add_argument("--profiles", type=Path, metavar="DIR", help="keep KELP's profile of each row here, for callgrind_annotate")


def main(arguments: argparse.Namespace) -> None:
    enter_own_network()
    os.setpriority(os.PRIO_PROCESS, 0, NICENESS)
    cases = [case for case in CASES if arguments.rows is None or case.name in arguments.rows]
    counts = measure(arguments.program, cases)
    if arguments.profiles:
        arguments.profiles.mkdir(parents=True, exist_ok=True)
        for case, count in zip(cases, counts, strict=True):
            (arguments.profiles / case.name).write_text(count.profile)
    others = measure(arguments.other, cases) if arguments.other else []
    verdicts = [report(case, count, other, arguments.pgo) for case, count, other in itertools.zip_longest(cases, counts, others)]
    require(all(verdicts), "each command is within its limit")
