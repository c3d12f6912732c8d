"""Installs, starts and waits for the programs of a check."""

import contextlib
import os
import socket
import subprocess
import sys
import time
from collections.abc import Callable, Iterator, Sequence
from pathlib import Path

ROOT = Path(__file__).resolve().parents[3]
# Far more than any step takes, also on a busy machine.
WAIT_SECONDS_MAX = 120

Command = Sequence[str | Path]


def wait_for(what: str, holds: Callable[[], object]) -> None:
    deadline = time.monotonic() + WAIT_SECONDS_MAX
    while not holds():
        if time.monotonic() > deadline:
            sys.exit(f"timed out waiting for {what}")
        time.sleep(0.05)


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
def running(command: Command, log: Path, variables: dict[str, str], is_read: bool = False) -> Iterator[subprocess.Popen[str]]:
    """Kills the program at the end, and shows its log after a failure. With `is_read`, its output is a pipe."""
    with (
        log.open("w") as errors,
        subprocess.Popen(
            command, stdout=subprocess.PIPE if is_read else errors, stderr=errors, text=True, env=os.environ | variables
        ) as process,
    ):
        try:
            yield process
        except BaseException:
            print(f"{log.name}:", *log.read_text().splitlines()[-10:], sep="\n", file=sys.stderr)
            raise
        finally:
            # The nodes of `kelp dev` end with it.
            process.kill()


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


def listens(port: int) -> bool:
    with socket.socket() as probe:
        return probe.connect_ex(("127.0.0.1", port)) == 0
