"""Wrong wall clocks for single nodes; the machine's clock stays right."""

from __future__ import annotations

import shutil
import struct
import subprocess
from collections.abc import Mapping
from pathlib import Path
from typing import Final

from raftlog import system

SOURCE: Final = Path(__file__).with_name("clock.c")
_WRONG_NS: Final = struct.Struct("=q")


class Clocks:
    """The wall clocks of nodes whose processes get the time from libc."""

    def __init__(self, directory: Path, reason: str = "") -> None:
        """`reason`: why clock faults are impossible for this system."""
        self._library = directory / "clock.so"
        self._reason = reason
        self._ready = False

    def prepare(self) -> str:
        """Call this before the nodes start. Returns the reason if clock faults are impossible."""
        compiler = shutil.which("cc")
        if self._reason:
            return self._reason
        if not system.can_preload():
            return "this system has no LD_PRELOAD"
        if compiler is None:
            return "no C compiler, cc, is installed (Debian: gcc)"
        command = [
            compiler,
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
        """The environment in which to start a node. It starts with the right time."""
        if not self._ready:
            return {}
        self.set(node, 0)
        return {"LD_PRELOAD": str(self._library), "WRONG_CLOCK_FILE": str(self._file(node))}

    def set(self, node: int, wrong_s: float) -> None:
        """Set a clock ahead, or behind if negative."""
        wrong = _WRONG_NS.pack(int(wrong_s * 1e9))
        with self._file(node).open("r+b" if self._file(node).exists() else "wb") as file:
            file.write(wrong)  # in place, because the node has mapped the file

    def _file(self, node: int) -> Path:
        return self._library.with_name(f"{node}.clock")
