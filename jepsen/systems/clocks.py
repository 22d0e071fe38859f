"""Gives single nodes a wrong wall clock through LD_PRELOAD; the machine's clock stays right."""

import shutil
import struct
import subprocess
from collections.abc import Mapping
from pathlib import Path
from typing import Final

from raftlog import system

SOURCE: Final = Path(__file__).with_name("clock.c")
_WRONG_NS: Final = struct.Struct("=q")
"""A number of nanoseconds. A test shifts a node's clock through a file with two of them: the offset
to add to the real time, and the last offset that the node has read."""


class Clocks:
    """Controls the wall clocks of nodes whose processes get the time from libc."""

    def __init__(self, directory: Path, reason: str = "") -> None:
        """`reason` says why clock faults are impossible for this system; it is empty if they are
        possible."""
        self._library = directory / "clock.so"
        self._reason = reason
        self._ready = False

    def prepare(self) -> str:
        """Compile the C library that nodes load through LD_PRELOAD to get a wrong time. Call this
        before they start. Return why clock faults are impossible, or "" if they are possible."""
        compiler = shutil.which("cc")
        if self._reason:
            return self._reason
        if not system.can_preload():
            return "this system has no LD_PRELOAD"
        if compiler is None:
            return "no C compiler, cc, is installed (Debian: gcc)"
        command = [
            compiler,
            "-std=gnu23",
            "-shared",
            "-fPIC",
            "-O2",
            "-o",
            str(self._library),
            str(SOURCE),
            "-ldl",
        ]
        done = subprocess.run(command, capture_output=True, text=True, check=False)
        self._ready = done.returncode == 0
        return "" if self._ready else f"cc failed (Debian: libc6-dev): {done.stderr.strip()}"

    def environment(self, node: int) -> Mapping[str, str]:
        """Reset a node's clock to the right time, and return the environment variables to start it
        with."""
        if not self._ready:
            return {}
        self._write(node, 0)
        return {"LD_PRELOAD": str(self._library), "WRONG_CLOCK_FILE": str(self._file(node))}

    def set(self, node: int, wrong_s: float) -> None:
        """Set a node's wall clock `wrong_s` seconds ahead of the real time, or behind it if
        negative. 0 corrects the clock, and also clears the record that the node has read a wrong
        time."""
        self._write(node, *([int(wrong_s * 1e9)] if wrong_s else [0, 0]))

    def was_wrong(self, node: int) -> bool:
        """Return whether the node has read a wrong time during the current fault."""
        return any(self._file(node).read_bytes()[_WRONG_NS.size :])

    def _write(self, node: int, *values: int) -> None:
        path = self._file(node)
        if not path.exists():
            path.write_bytes(bytes(2 * _WRONG_NS.size))
            path.chmod(0o666)  # the node may change its user
        with path.open("r+b") as file:  # in place, because the node has mapped the file
            file.write(b"".join(map(_WRONG_NS.pack, values)))

    def _file(self, node: int) -> Path:
        return self._library.with_name(f"{node}.clock")
