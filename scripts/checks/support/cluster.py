"""Starts the clusters of the Python checks, as cluster.sh does for the shell."""

import contextlib
import json
import subprocess
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from support.programs import WAIT_SECONDS_MAX, output, require, run, running, wait_for


class DevCluster:
    """A `kelp dev` that is ready."""

    def __init__(self, program: str, folder: Path, process: subprocess.Popen[str]) -> None:
        self.program, self.folder, self.process = program, folder, process
        self.ports = [int(node["resp"].rpartition(":")[2]) for node in self.nodes()]

    def nodes(self) -> list[dict[str, Any]]:
        return list(json.loads((self.folder / "cluster.json").read_text())["nodes"])

    def succeeds(self, *words: str) -> bool:
        return run([self.program, *words], {"KELP_ENDPOINTS": ",".join(node["client"] for node in self.nodes())}).returncode == 0

    def act(self, action: str, node: int | str) -> None:
        output([self.program, "dev", "node", action, str(node), "--dir", self.folder])


@contextlib.contextmanager
def dev_cluster(program: str, folder: Path, *options: str, **variables: str) -> Iterator[DevCluster]:
    """It takes free ports, unless the options have `--base-port`."""
    log, ports = folder.with_suffix(".log"), [] if "--base-port" in options else ["--base-port", "0"]
    with running([program, "dev", "--dir", folder, *ports, *options], log, variables) as process:
        try:
            wait_for("the cluster", lambda: "stop the cluster" in log.read_text() or process.poll() is not None)
            require(process.poll() is None, "the cluster starts")
            yield DevCluster(program, folder, process)
        finally:
            process.terminate()
            process.wait(WAIT_SECONDS_MAX)


def node_files(program: str | Path, authority: Path, node: int, data: Path) -> list[str]:
    """The options of `kelp start` for the data and the certificates of a node. It issues those that are missing."""
    certs = f"{data}-certs"
    if not authority.exists():
        output([program, "certs", "init", "--ca-dir", authority])
    if not Path(certs).exists():
        output([program, "certs", "issue", "--ca-dir", authority, "--node", str(node), "--out", certs])
    return ["--dir", str(data), "--certs", certs]
