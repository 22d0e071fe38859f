"""Programs of docs/examples, run as a reader runs them."""

import os
import queue
import re
import signal
import subprocess
import sys
import threading
import time
from collections.abc import Iterator, Mapping
from contextlib import contextmanager, suppress
from pathlib import Path

from tests.kits.isolation import python_path

ROOT = Path(__file__).resolve().parents[3]
EXAMPLES = ROOT / "docs" / "examples"
PATIENCE_S = 30.0
LOG_LINE = re.compile(r"\d{4}-\d\d-\d\d .*\[(info|warning) *\]")


class Example:
    """A running program and what it has printed."""

    def __init__(
        self,
        name: str,
        directory: Path,
        *arguments: str,
        python: Path | None = None,
        lines: queue.SimpleQueue[str] | None = None,
    ) -> None:
        """Run with this tree, or with what another `python` has installed.

        `lines`: where to put what it prints, if several share that.
        """
        self.process = subprocess.Popen(
            [python or sys.executable, EXAMPLES / name, *arguments],
            cwd=directory,
            env={
                **os.environ,
                "PYTHONPATH": python_path() if python else python_path(ROOT),
                "PYTHONUNBUFFERED": "",  # it writes a line in two parts, and others come between
            },
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            start_new_session=True,  # its own process group, for `kill`
        )
        self._lines = lines or queue.SimpleQueue()
        self._reader = threading.Thread(target=self._read, daemon=True)
        self._reader.start()

    def _read(self) -> None:
        assert self.process.stdout is not None
        for line in self.process.stdout:
            if not LOG_LINE.match(line):  # the mesh says who comes and goes
                self._lines.put(line.strip())

    def _read_to_end(self) -> None:
        self._reader.join(PATIENCE_S)
        assert not self._reader.is_alive(), "a child process keeps the example's output open"

    def line(self) -> str:
        """The next line of its own; queue.Empty after PATIENCE_S."""
        return self._lines.get(timeout=PATIENCE_S)

    def wait_for_line(self, wanted: str) -> None:
        """Skip what comes before it; AssertionError after PATIENCE_S."""
        deadline, skipped = time.monotonic() + PATIENCE_S, []
        while wanted not in skipped:
            try:
                skipped.append(self._lines.get(timeout=max(0, deadline - time.monotonic())))
            except queue.Empty:
                raise AssertionError(f"{wanted!r} did not come, but {skipped}") from None

    def ask(self, request: str) -> str:
        """The answer to one request."""
        assert self.process.stdin is not None
        self.process.stdin.write(f"{request}\n")
        self.process.stdin.flush()
        return self.line()

    def end(self) -> None:
        """Close its input: it stops by itself."""
        assert self.process.stdin is not None
        self.process.stdin.close()
        assert self.process.wait(PATIENCE_S) == 0
        self._read_to_end()

    def kill(self) -> None:
        """kill -9, including its child processes, which would keep its output open."""
        with suppress(ProcessLookupError):
            os.killpg(self.process.pid, signal.SIGKILL)
        self.process.wait(PATIENCE_S)
        self._read_to_end()
        for pipe in (self.process.stdin, self.process.stdout):
            assert pipe is not None
            pipe.close()


@contextmanager
def ended(examples: Mapping[int, Example]) -> Iterator[None]:
    """Nothing that a test started outlives it."""
    try:
        yield
    finally:
        for example in examples.values():
            example.kill()
