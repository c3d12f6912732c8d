"""Starts the real servers that Kelp is compared with."""

import argparse
import contextlib
from collections.abc import Iterator
from pathlib import Path

from support.programs import from_conda, listens, require, running, wait_for

# The program of each, which is also its package, and the version whose commands Kelp has.
SERVERS = {"Valkey": ("valkey-server", "9.1"), "Redis": ("redis-server", "8.8")}


def add_server_options(parser: argparse.ArgumentParser, port: int) -> None:
    for name, (program, version) in SERVERS.items():
        parser.add_argument(f"--{name.lower()}", type=Path, help=f"a {program} {version}; by default, micromamba installs one")
    parser.add_argument("--port", type=int, default=port, help=f"the first of {len(SERVERS)} free ports for these")


@contextlib.contextmanager
def real_servers(arguments: argparse.Namespace, folder: Path) -> Iterator[dict[str, str]]:
    """Yields their addresses by name."""
    with contextlib.ExitStack() as stack:
        ports = dict(zip(SERVERS, range(arguments.port, arguments.port + len(SERVERS)), strict=True))
        for name, (program, version) in SERVERS.items():
            path = getattr(arguments, name.lower()) or from_conda(f"{program}-{version}", f"{program}={version}") / program
            require(not listens(ports[name]), f"port {ports[name]} is free")
            command = [path, "--dir", folder, "--save", "", "--bind", "127.0.0.1", "--port", str(ports[name])]
            stack.enter_context(running(command, folder / f"{program}.log", {}))
        wait_for("the real servers", lambda: all(map(listens, ports.values())))
        yield {name: f"127.0.0.1:{port}" for name, port in ports.items()}
