"""Starts the clusters of all checks. Shell and JavaScript use it through the program `start-cluster` in this folder.

`dev_cluster` runs `kelp dev`. `single_nodes` runs `kelp start` for each node, so each can have its own program and options.
Both end their processes. After a failure they print the end of each log, and keep their temporary folder.
"""

import contextlib
import json
import os
import re
import shutil
import signal
import subprocess
import sys
import tempfile
import threading
import urllib.request
from collections.abc import Iterable, Iterator, Sequence
from pathlib import Path
from typing import Any

from support.programs import (
    WAIT_SECONDS_MAX,
    Command,
    listens,
    output,
    require,
    run,
    running,
    show_log,
    wait_for,
)

# Below the ephemeral range. Each single node has ten ports, of which the first three are in the order of `kelp dev`.
BASE_PORT = 22400
PORT_KINDS = ["client", "peer", "http", "resp-cluster", "resp"]
FOUNDERS, CHILDREN = range(1, 4), range(4, 7)
# Up to twelve nodes share the machine.
SMALL_NODE = {"KELP_MEMORY": "512MiB", "KELP_WORKERS": "1"}

# The processes also end when the check is terminated.
signal.signal(signal.SIGTERM, signal.default_int_handler)


class Cluster:
    """Runs the client commands of `program`."""

    def __init__(self, program: str, folder: Path) -> None:
        self.program, self.folder = program, folder

    def endpoints(self, nodes: Iterable[int] = ()) -> str:
        raise NotImplementedError

    def run(self, *words: str | Path, nodes: Iterable[int] = ()) -> subprocess.CompletedProcess[str]:
        """Runs a command that may fail. With `nodes`, it uses only these."""
        return run([self.program, *words], {"KELP_ENDPOINTS": self.endpoints(nodes)})

    def succeeds(self, *words: str) -> bool:
        return self.run(*words).returncode == 0

    def kelp(self, *words: str | Path, nodes: Iterable[int] = (), text: str | None = None) -> str:
        """Runs a command that must succeed. `text` is its input."""
        return output([self.program, *words], {"KELP_ENDPOINTS": self.endpoints(nodes)}, text)

    def report(self, *words: str) -> Any:
        """The JSON of a command, whatever its exit code. It is empty if the command prints none."""
        return json.loads(self.run(*words, "-o", "json").stdout or "{}")

    def wait_until_healthy(self, seconds_max: float = WAIT_SECONDS_MAX) -> None:
        wait_for("a healthy cluster", lambda: self.succeeds("status"), seconds_max)

    def move_leader(self, node: int | str) -> None:
        wait_for(f"node {node} to lead", lambda: self.succeeds("leader", "move", str(node)))

    def shards(self) -> dict[int, Any]:
        return {shard["shard"]: shard for shard in json.loads(self.kelp("shard", "list", "-o", "json"))["shards"]}

    def members(self) -> list[int]:
        return [node["id"] for shard in self.shards().values() for node in shard["nodes"]]

    def settle(self) -> None:
        """Waits until all nodes are healthy and have deleted the keys of other shards."""
        self.wait_until_healthy()
        wait_for("the cleanup", lambda: all(shard["load"] and not shard["load"]["is_cleaning"] for shard in self.shards().values()))


class DevCluster(Cluster):
    """A `kelp dev` that is ready. `log` has its output, and `ports` the Redis ports of its first nodes."""

    def __init__(self, program: str, folder: Path, process: subprocess.Popen[str], log: Path) -> None:
        super().__init__(program, folder)
        self.process, self.log = process, log
        self.ports = [int(node["resp"].rpartition(":")[2]) for node in self.nodes() if node.get("resp")]

    def nodes(self) -> list[dict[str, Any]]:
        return list(json.loads((self.folder / "cluster.json").read_text())["nodes"])

    def endpoints(self, nodes: Iterable[int] = ()) -> str:
        clients = {node["id"]: node["client"] for node in self.nodes()}
        return ",".join(clients[node] for node in nodes or clients)

    def act(self, action: str, node: int | str) -> None:
        output([self.program, "dev", "node", action, str(node), "--dir", self.folder])


@contextlib.contextmanager
def dev_cluster(program: str, *options: str, folder: Path | None = None, variables: dict[str, str] | None = None) -> Iterator[DevCluster]:
    """It takes free ports, unless the options have `--base-port`."""
    ports = [] if "--base-port" in options else ["--base-port", "0"]
    with contextlib.ExitStack() as stack:
        folder = folder or stack.enter_context(temporary_folder()) / "cluster"
        log = Path(f"{folder}.log")
        stack.enter_context(showing_logs(folder, "n*/kelp.log"))
        process = stack.enter_context(running([program, "dev", "--dir", folder, *ports, *options], log, variables))
        stack.callback(process.wait, WAIT_SECONDS_MAX)
        stack.callback(process.terminate)
        wait_for("the cluster", lambda: "stop the cluster" in log.read_text() or process.poll() is not None)
        require(process.poll() is None, "the cluster starts")
        yield DevCluster(program, folder, process, log)


class Nodes(Cluster):
    """Single nodes. `folder` has their CA, and the data, certificates and log of each.

    A node listens on 127.0.0.1, or on its address in `hosts`. Client commands use the founders.
    """

    def __init__(self, program: str, folder: Path, founders: Sequence[int] = FOUNDERS) -> None:
        super().__init__(program, folder)
        folder.mkdir(parents=True, exist_ok=True)
        self.founders = founders
        self.hosts: dict[int, str] = {}
        # For each node that starts from now on.
        self.variables: dict[str, str] = {}
        self.has_cluster_ports = False
        # The first node that logs one of these patterns crashes. The pattern is then removed.
        self.crash_at: list[str] = []
        self.crash_count = 0
        self.processes: dict[int, subprocess.Popen[str]] = {}
        self._commands: dict[int, tuple[Command, dict[str, str]]] = {}
        self._log_writers: dict[int, threading.Thread] = {}
        self._lock = threading.RLock()

    def address(self, node: int, kind: str) -> str:
        return f"{self.hosts.get(node, '127.0.0.1')}:{port(node, kind)}"

    def addresses(self, nodes: Iterable[int], kind: str) -> str:
        return ",".join(self.address(node, kind) for node in nodes)

    def endpoints(self, nodes: Iterable[int] = ()) -> str:
        return self.addresses(nodes or self.founders, "client")

    def data(self, node: int) -> Path:
        return self.folder / f"data{node}"

    def log(self, node: int) -> Path:
        return self.folder / f"node{node}.log"

    def files(self, node: int) -> list[str]:
        """The options for the data and the certificates of a node. It issues those that are missing."""
        authority, certs = self.folder / "authority", self.folder / f"certs{node}"
        if not authority.exists():
            output([self.program, "certs", "init", "--ca-dir", authority])
        if not certs.exists():
            host = self.hosts.get(node, "127.0.0.1")
            output([self.program, "certs", "issue", "--ca-dir", authority, "--node", str(node), "--host", host, "--out", certs])
        return ["--dir", str(self.data(node)), "--certs", str(certs)]

    def arguments(self, node: int, join: str | None = None) -> list[str]:
        """Those of `kelp` that start a node. By default it joins the founders."""
        kinds = [kind for kind in PORT_KINDS if self.has_cluster_ports or kind != "resp-cluster"]
        ports = [f"--{kind}={self.address(node, kind)}" for kind in kinds]
        return ["start", *self.files(node), *ports, "--join", join or self.addresses(self.founders, "peer")]

    def start(
        self, node: int, *options: str, program: Command = (), join: str | None = None, variables: dict[str, str] | None = None
    ) -> None:
        """Does not wait, because a founder is ready only with the others. `program` may begin with a tool that runs it."""
        # Otherwise the check would write to the cluster that has the port.
        for kind in PORT_KINDS:
            require(not listens(port(node, kind), self.hosts.get(node, "127.0.0.1")), f"{self.address(node, kind)} is free")
        self.launch(node, [*(program or [self.program]), *self.arguments(node, join), *options], variables)

    def start_founders(self, *options: str) -> None:
        for node in self.founders:
            self.start(node, *options)
        self.wait_until_healthy()

    def split(self, *options: str) -> None:
        """Starts `CHILDREN` as a second shard."""
        self.kelp("shard", "enable")
        self.kelp("shard", "split", "0", self.addresses(CHILDREN, "peer"))
        for node in CHILDREN:
            self.start(node, *options)
        wait_for("the split", lambda: len(self.shards()) > 1)
        self.settle()

    def launch(self, node: int, command: Command, variables: dict[str, str] | None = None) -> None:
        """Starts a node with a command that the check tests, such as one that Kelp has printed."""
        self._commands[node] = command, self.variables | (variables or {})
        environment = os.environ | self._commands[node][1]
        process = subprocess.Popen(command, env=environment, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, errors="replace")
        self.processes[node] = process
        self.log(node).touch()
        self._log_writers[node] = threading.Thread(target=self._write_log, args=[node, process], daemon=True)
        self._log_writers[node].start()

    def wait(self, node: int, seconds_max: float = WAIT_SECONDS_MAX) -> int:
        """Waits until a node has exited and its log is complete. Returns its exit code."""
        code = self.processes[node].wait(seconds_max)
        self._log_writers[node].join()
        del self.processes[node]
        return code

    def stop(self, *nodes: int) -> None:
        for node in nodes:
            require(self.processes[node].poll() is None, f"node {node} still runs")
            self.processes[node].terminate()
        for node in nodes:
            require(self.wait(node) == 0, f"node {node} stops in order")

    def kill(self, node: int) -> None:
        self.processes[node].kill()
        self.wait(node)

    def crash(self, node: int) -> None:
        """Kills a node, and starts it again at once. One that has exited by itself stays down."""
        with self._lock:
            self.processes[node].kill()
            self.crash_count += 1
            if self.processes[node].wait() == -signal.SIGKILL:
                self.launch(node, *self._commands[node])

    def close(self) -> None:
        with self._lock:
            self.crash_at.clear()
        for node in list(self.processes):
            self.kill(node)

    def _write_log(self, node: int, process: subprocess.Popen[str]) -> None:
        """The lines come through a pipe, so that a crash follows its line within the same step of the node."""
        assert process.stdout
        with process.stdout as lines, self.log(node).open("a", buffering=1) as log:
            for line in lines:
                log.write(line)
                with self._lock:
                    due = next((pattern for pattern in self.crash_at if re.search(pattern, line)), None)
                    if due and self.processes.get(node) is process:
                        self.crash(node)
                        self.crash_at.remove(due)


@contextlib.contextmanager
def single_nodes(program: str, founders: Sequence[int] = FOUNDERS, folder: Path | None = None) -> Iterator[Nodes]:
    """No node runs yet."""
    with contextlib.ExitStack() as stack:
        folder = folder or stack.enter_context(temporary_folder())
        stack.enter_context(showing_logs(folder, "node*.log"))
        yield stack.enter_context(contextlib.closing(Nodes(program, folder, founders)))


@contextlib.contextmanager
def temporary_folder() -> Iterator[Path]:
    folder = Path(tempfile.mkdtemp(prefix="kelp-check-"))
    try:
        yield folder
    except BaseException:
        print(f"the logs and the data are in {folder}", file=sys.stderr)
        raise
    shutil.rmtree(folder)


@contextlib.contextmanager
def showing_logs(folder: Path, pattern: str) -> Iterator[None]:
    try:
        yield
    except BaseException:
        for log in sorted(folder.glob(pattern)):
            show_log(log)
        raise


def port(node: int, kind: str) -> int:
    return BASE_PORT + 10 * node + PORT_KINDS.index(kind)


def address(node: int, kind: str) -> str:
    return f"127.0.0.1:{port(node, kind)}"


def page(http: str, path: str) -> str:
    """A page of the HTTP port with this address. No proxy is used."""
    with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(f"http://{http}/{path}", timeout=WAIT_SECONDS_MAX) as reply:
        return str(reply.read().decode())


def metric(http: str, name: str) -> float:
    """The sum of all series of a family."""
    values = re.findall(rf"^{name}(?:{{.*}})? (\S+)$", page(http, "metrics"), re.MULTILINE)
    require(values, f"{http} has the metric {name}")
    return sum(map(float, values))
