"""Counts what the brokers of this process do, with a profile function."""

import json
import os
import signal
import sys
import threading
import tracemalloc
from collections import Counter
from functools import cache
from pathlib import Path
from types import CodeType, FrameType
from typing import Any, Final

ROOT: Final = f"{Path(__file__).resolve().parents[2]}/"
CALLS, SYSTEM_CALLS, COPIED_BYTES = "calls", "system_calls", "copied_bytes"
CALL: Final = "call "
"""The counts have a key for each function too, which begins with this."""
EVENTS: Final = {
    "Engine.flush": "passes",
    "PeerLinks.send_message": "messages",
    **dict.fromkeys(("Mesh.send", "SimMesh.send"), "sends"),
    **dict.fromkeys(("OsFile.pwrite", "write_direct", "VirtualFile.pwrite"), "writes"),
    **dict.fromkeys(("OsFile.sync", "VirtualFile.sync"), "syncs"),
}
"""The functions whose calls are figures of their own. Several messages may share a send."""
COPY_BYTES_MIN: Final = 8192
"""A smaller allocation is no copy of a batch."""

_NOT_BROKERS: Final = (
    "raftlog/testing/",
    "partitions/testing/",
    "partitions/clients/kafka/",
    "bench/",
)
_BROKERS: Final = ("raftlog/", "metadata/", "partitions/")
_SHARED: Final = ("partitions/protocol/wire/", "partitions/protocol/records/", "raftlog/framing")
_SYSTEM_MODULES: Final = ("posix", "_socket", "socket", "select", "fcntl")
_NO_SYSTEM_CALLS: Final = ("fileno", "fspath")


@cache
def _is_broker(file: str) -> bool | None:
    """None for code that works for its caller, such as a library or a codec."""
    path = file.removeprefix(ROOT)
    if path.startswith(_NOT_BROKERS):
        return False
    return True if path.startswith(_BROKERS) and not path.startswith(_SHARED) else None


def _is_system_call(function: Any) -> bool:
    module = function.__module__ or type(function.__self__).__module__
    return module in _SYSTEM_MODULES and function.__name__ not in _NO_SYSTEM_CALLS


class Tally:
    """The counts from `start` to `stop`.

    A copy is memory that a broker allocates, which is only seen while `tracemalloc` runs. Copies
    into a buffer that exists are not counted, nor are the kernel's.
    """

    def __init__(self, *, is_broker: bool) -> None:
        """`is_broker`: the whole process is one, and not a simulation with its clients."""
        self._is_counting = False
        self._in_broker = [is_broker]
        """For each frame that has begun since the start."""
        self._calls = Counter[CodeType]()
        self._counts = Counter[str]()
        self._allocated = 0

    def start(self) -> None:
        """Count in this thread."""
        self._calls.clear()
        self._counts.clear()
        del self._in_broker[1:]
        self._is_counting = True
        sys.setprofile(self._note)

    def stop(self) -> Counter[str]:
        """The figures, and the calls of each function."""
        sys.setprofile(None)
        self._is_counting = False
        counts = Counter(dict(self._counts))
        for code, number in self._calls.items():
            file = code.co_filename.rpartition("site-packages/")[2].removeprefix(ROOT)
            counts[f"{CALL}{file}:{code.co_qualname}"] += number
            counts[CALLS] += number
        return counts

    def _note(self, frame: FrameType, event: str, argument: Any) -> None:
        in_broker = self._in_broker
        allocated, peak = tracemalloc.get_traced_memory()
        if in_broker[-1] and peak - self._allocated >= COPY_BYTES_MIN:
            self._counts[COPIED_BYTES] += peak - self._allocated
        if event == "call":
            own = _is_broker(frame.f_code.co_filename)
            in_broker.append(in_broker[-1] if own is None else own)
            if in_broker[-1]:
                self._calls[frame.f_code] += 1
        elif event == "return" and len(in_broker) > 1:
            in_broker.pop()
        self.note_event(frame, event, argument)
        self._allocated = allocated
        tracemalloc.reset_peak()

    def note_event(self, frame: FrameType, event: str, argument: Any) -> None:
        """The profile function of other threads, whose calls do not hold up the event loop."""
        if not self._is_counting:
            return
        if event == "call" and (figure := EVENTS.get(frame.f_code.co_qualname)):
            self._counts[figure] += 1
        elif event == "c_call" and _is_system_call(argument):
            self._counts[SYSTEM_CALLS] += 1


def count_between_signals(folder: str) -> None:
    """At the start of a broker: count from one SIGUSR2 to the next. Each writes `folder`/PID."""
    tally = Tally(is_broker=True)

    def toggle(number: int, frame: FrameType | None) -> None:
        begins = sys.getprofile() is None
        written = Path(folder, f"{os.getpid()}.new")
        written.write_text(json.dumps({} if begins else tally.stop()))
        written.rename(written.with_suffix(""))
        if begins:
            tally.start()

    threading.setprofile(tally.note_event)
    signal.signal(signal.SIGUSR2, toggle)


def for_each(busy: Counter[str], idle: Counter[str], operations: int) -> dict[str, float]:
    """The counts of one operation, without what brokers do in the same time when they are idle."""
    return {name: (number - idle[name]) / operations for name, number in busy.items()}
