"""Runs a temporary cluster of Kastle, a Kafka-compatible broker, for tests."""

import json
import os
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from importlib import metadata
from pathlib import Path
from typing import IO

__all__ = ["Cluster", "StartError", "find_binary", "run"]

# Time for a controlled shutdown, after which the process is killed.
_STOP_TIMEOUT_S = 30
_POLL_INTERVAL_S = 0.005


class StartError(RuntimeError):
    """The cluster did not start. The message includes its error output."""


@dataclass(frozen=True)
class Cluster:
    """A running cluster."""

    bootstrap_servers: str
    """The brokers' addresses, as comma-separated HOST:PORT pairs."""


def find_binary() -> Path:
    """Return the path of the `kastle` binary that was installed with this package."""
    files = metadata.files("kastle") or []
    recorded = [Path(file.locate()) for file in files if file.name == "kastle"]
    # `pip install --target` moves the binary after it has recorded its path.
    for path in [Path(__file__).parent.parent / "bin" / "kastle", *recorded]:
        if path.is_file():
            return path.resolve()
    raise FileNotFoundError("cannot find the kastle binary; install the wheel again")


@contextmanager
def run(
    *,
    nodes: int = 1,
    topics: Sequence[str] | None = None,
    settings: Mapping[str, str | int | float | bool] | None = None,
    timeout: float = 60,
) -> Iterator[Cluster]:
    """Run a cluster on free ports. On exit, delete it and write its log to stderr.

    Each topic is `NAME` or `NAME:PARTITIONS`, and `settings` are broker configs.
    Raises `StartError` if the cluster exits or is not ready after `timeout` seconds.
    """
    if isinstance(topics, (str, Mapping)):
        raise TypeError("topics must be a list, such as ['orders:3']")
    command = [str(find_binary()), "dev", "--port=0", "--json", "--exit-with-parent"]
    command += [f"--nodes={nodes}", *(f"--topic={topic}" for topic in topics or ())]
    for key, value in (settings or {}).items():
        text = str(value).lower() if isinstance(value, bool) else value
        command.append(f"--set={key}={text}")
    # The output goes to files, because a full pipe would block the nodes.
    with tempfile.TemporaryFile() as output, tempfile.TemporaryFile() as log:
        process = subprocess.Popen(
            command, stdin=subprocess.DEVNULL, stdout=output, stderr=log
        )
        try:
            yield _await_ready(process, output, log, timeout)
        finally:
            _stop(process)
            sys.stderr.write(_read(log))


def _await_ready(
    process: subprocess.Popen[bytes], output: IO[bytes], log: IO[bytes], timeout: float
) -> Cluster:
    deadline = time.monotonic() + timeout
    while time.monotonic() < deadline:
        if (status := process.poll()) is not None:
            raise StartError(f"kastle exited with status {status}:\n{_read(log)}")
        line, newline, _ = _read(output).partition("\n")
        if newline:
            return Cluster(json.loads(line)["bootstrap_servers"])
        time.sleep(_POLL_INTERVAL_S)
    raise StartError(f"kastle was not ready after {timeout} s:\n{_read(log)}")


def _stop(process: subprocess.Popen[bytes]) -> None:
    process.terminate()
    try:
        process.wait(_STOP_TIMEOUT_S)
    except subprocess.TimeoutExpired:
        process.kill()
        process.wait()


def _read(file: IO[bytes]) -> str:
    """Read a file without moving its position, which the child process shares."""
    size = os.fstat(file.fileno()).st_size
    return os.pread(file.fileno(), size, 0).decode(errors="replace")
