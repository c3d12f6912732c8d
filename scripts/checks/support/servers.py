"""Starts the real servers that Kelp is compared with."""

import argparse
import contextlib
import subprocess
from collections.abc import Iterator
from pathlib import Path

from support.cluster import temporary_folder
from support.programs import from_conda, listens, require, running, wait_for

# The program of each, which is also its package, and the version whose commands Kelp has.
SERVERS = {"Valkey": ("valkey-server", "9.1"), "Redis": ("redis-server", "8.8")}


def add_server_options(parser: argparse.ArgumentParser, port: int) -> None:
    for name, (program, version) in SERVERS.items():
        parser.add_argument(f"--{name.lower()}", type=Path, help=f"a {program} {version}; by default, micromamba installs one")
    parser.add_argument("--port", type=int, default=port, help=f"the first of {len(SERVERS)} free ports for these")


def installed(name: str) -> Path:
    program, version = SERVERS[name]
    return from_conda(f"{program}-{version}", f"{program}={version}") / program


@contextlib.contextmanager
def real_server(program: Path, port: int, *options: str) -> Iterator[subprocess.Popen[str]]:
    require(not listens(port), f"port {port} is free")
    with temporary_folder() as folder:
        command = [str(program), "--dir", str(folder), "--save", "", "--bind", "127.0.0.1", "--port", str(port), *options]
        with running(command, folder / "server.log") as process:
            wait_for(program.name, lambda: listens(port) or process.poll() is not None)
            require(process.poll() is None, f"{program.name} starts")
            yield process


@contextlib.contextmanager
def real_servers(arguments: argparse.Namespace) -> Iterator[dict[str, str]]:
    """Yields their addresses by name."""
    with contextlib.ExitStack() as stack:
        ports = {name: arguments.port + at for at, name in enumerate(SERVERS)}
        for name, port in ports.items():
            stack.enter_context(real_server(getattr(arguments, name.lower()) or installed(name), port))
        yield {name: f"127.0.0.1:{port}" for name, port in ports.items()}
