"""Raises exceptions as a program's signal handlers do."""

import dis
import linecache
import signal
import sys
from _thread import RLock
from pathlib import Path
from threading import current_thread, main_thread

import metadata
import raftlog

PACKAGES = tuple([f"{Path(package.__file__).parent}/" for package in (metadata, raftlog)])


class TimeLimit(Exception):
    pass


def run_handler(handler):
    """Send this process a real signal, which `handler` gets before this returns."""
    before = signal.signal(signal.SIGUSR1, handler)
    try:
        signal.raise_signal(signal.SIGUSR1)
    finally:
        signal.signal(signal.SIGUSR1, before)


def raise_in_handler(error):
    def handle(number, frame):
        raise error

    run_handler(handle)


class InterruptedLock(RLock):
    """Does what Python 3.14 can: the main thread takes it with `with`, and never gets to the body
    or to the exit."""

    def __enter__(self):
        self.acquire()
        if current_thread() is main_thread():
            raise_in_handler(TimeLimit())


def can_be_interrupted(frame):
    """Leave out the steps that no `try` covers, and at which Python never runs a handler: the
    entry of a `try` or of an exception handler, and the call of `__exit__`."""
    code = frame.f_code
    operation = dis.opname[code.co_code[frame.f_lasti]]
    line = linecache.getline(code.co_filename, frame.f_lineno).strip()
    begins_exit = operation in ("LOAD_CONST", "LOAD_COMMON_CONSTANT", "SWAP")
    is_exit = line.startswith(("with ", "async with ")) and begins_exit
    return not is_exit and operation not in ("NOP", "PUSH_EXC_INFO")


class LineInterrupter:
    """Raises an exception in quorate's code after each of the numbers of `lines`."""

    def __init__(self, lines, exception_at):
        self.lines = lines
        self.is_armed = False
        self._exception_at = exception_at

    def trace(self, frame, event, argument):
        if not frame.f_code.co_filename.startswith(PACKAGES):
            return None
        if event == "line" and self.is_armed and self.lines and can_be_interrupted(frame):
            self.lines[0] -= 1
            if self.lines[0] < 0:
                del self.lines[0]
                if self.lines:
                    sys.setprofile(self._trace_again)
                raise self._exception_at(frame)
        return self.trace

    def _trace_again(self, frame, event, argument):
        """Python has removed the trace function that raised."""
        if sys.gettrace() is None:
            sys.setprofile(None)
            sys.settrace(self.trace)
            while frame is not None:
                frame.f_trace = self.trace
                frame = frame.f_back
