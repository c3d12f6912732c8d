"""Runs the tests of the packages in client/python and client/js, of this release or of an earlier one."""

import json
import sys
from pathlib import Path

from support.cluster import dev_cluster
from support.programs import WAIT_SECONDS_MAX, Command, output


def finish(command: Command, variables: dict[str, str] | None = None) -> str:
    """Runs a program that must succeed, and exit by itself."""
    return output(["timeout", "--verbose", str(3 * WAIT_SECONDS_MAX), *command], variables)


def run_tests(program: str, ports: dict[str, list[int]], python_tests: Path, js_tests: Path) -> None:
    """`ports` has the `plain` and the `cluster` ports of three nodes. Two shards are started here."""
    with dev_cluster(program, "--shards", "2", "--nodes", "1") as shards:
        cluster_port = json.loads((shards.folder / "shards.json").read_text())["cluster_port"]
        variables = {"TEST_PORTS": json.dumps(ports | {"shards_plain": shards.ports, "shards_cluster": [cluster_port]})}
        # In turn, because each trims the history that the other's watches need.
        finish([sys.executable, "-m", "unittest", "discover", "--start-directory", python_tests], variables)
        finish(["node", "--no-warnings", js_tests / "client.test.mjs"], variables)
