"""Installs, starts and waits for the programs of a check."""

import contextlib
import os
import resource
import socket
import subprocess
import sys
import time
from collections.abc import Callable, Iterator, Sequence
from pathlib import Path
from typing import TypeVar

ROOT = Path(__file__).resolve().parents[3]
# Far more than any step takes, also on a busy machine.
WAIT_SECONDS_MAX = 120

Command = Sequence[str | Path]
Found = TypeVar("Found")


def wait_for(what: str, probe: Callable[[], Found | None], seconds_max: float = WAIT_SECONDS_MAX) -> Found:
    """Returns the first result that is true."""
    deadline = time.monotonic() + seconds_max
    while not (found := probe()):
        if time.monotonic() > deadline:
            sys.exit(f"timed out waiting for {what}")
        time.sleep(0.05)
    return found


def require(holds: object, what: str) -> None:
    if not holds:
        sys.exit(f"it is not so that {what}")


def run(command: Command, variables: dict[str, str] | None = None, text: str | None = None) -> subprocess.CompletedProcess[str]:
    """Runs a command that may fail. `text` is its input."""
    return subprocess.run(command, env=os.environ | (variables or {}), input=text, capture_output=True, text=True, check=False)


def output(command: Command, variables: dict[str, str] | None = None, text: str | None = None) -> str:
    """Runs a command that must succeed."""
    ended = run(command, variables, text)
    require(ended.returncode == 0, f"{command} succeeds: {ended.stdout}{ended.stderr}")
    return ended.stdout


@contextlib.contextmanager
def running(command: Command, log: Path, variables: dict[str, str] | None = None, is_read: bool = False) -> Iterator[subprocess.Popen[str]]:
    """Kills the program at the end, and shows its log after a failure. With `is_read`, its output is a pipe."""
    with (
        log.open("w") as errors,
        subprocess.Popen(
            command, stdout=subprocess.PIPE if is_read else errors, stderr=errors, text=True, env=os.environ | (variables or {})
        ) as process,
    ):
        try:
            yield process
        except BaseException:
            show_log(log)
            raise
        finally:
            # The nodes of `kelp dev` end with it.
            process.kill()


def show_log(log: Path) -> None:
    print(f"{log}:", *log.read_text(errors="replace").splitlines()[-10:], sep="\n", file=sys.stderr)


def from_conda(name: str, *packages: str) -> Path:
    """Installs packages of conda-forge once, and returns the folder of their programs."""
    prefix = ROOT / "target/conda" / name
    if not (prefix / "installed").exists():
        output(["micromamba", "create", "--yes", "--prefix", prefix, "--channel", "conda-forge", "--override-channels", *packages])
        (prefix / "installed").touch()
    return prefix / "bin"


def install_clients(*packages: str) -> dict[str, str]:
    """Returns the variables with which Python and Node.js find them."""
    folder = output([ROOT / "scripts/checks/support/install-clients", *packages]).strip()
    return {"PYTHONPATH": f"{folder}/python", "NODE_PATH": f"{folder}/node_modules"}


def has_own_network() -> bool:
    return "CHECK_HAS_OWN_NETWORK" in os.environ


def enter_own_network() -> None:
    """Continues in new network and mount namespaces, where no program reaches another host. Needs root."""
    if not has_own_network():
        os.execvpe("unshare", ["unshare", "--net", "--mount", sys.executable, *sys.argv], os.environ | {"CHECK_HAS_OWN_NETWORK": "1"})
    output(["ip", "link", "set", "lo", "up"])


def allow_many_files() -> None:
    _, files_max = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (files_max, files_max))


def listens(port: int, host: str = "127.0.0.1") -> bool:
    with socket.socket() as probe:
        return probe.connect_ex((host, port)) == 0
