"""The features of Linux with which a forked process can take the place of a newly started one."""

import os
import struct
from collections.abc import Iterator, Sequence
from contextlib import contextmanager, suppress
from typing import Final

from raftlog.system import kernel

_PR_SET_MM: Final = 35
_PR_SET_MM_MAP: Final = 14
_PR_SET_CHILD_SUBREAPER: Final = 36
_MEMORY_MAP: Final = struct.Struct("11QPIi")
"""`prctl_mm_map`: the bounds of code, data and heap, the stack, the bounds of arguments and
environment, the auxiliary vector with its size, and the executable's descriptor."""
_command_lines: Final[list[object]] = []
"""The memory from which the kernel reads this process's command line, which must not be freed."""


def _prctl(option: int, *arguments: int) -> bool:
    try:
        import ctypes  # few processes need it

        values = map(ctypes.c_ulong, [*arguments, 0, 0, 0, 0][:4])
        return bool(ctypes.CDLL(None).prctl(option, *values) == 0)
    except ImportError, AttributeError, OSError:
        return False


def can_fork() -> bool:
    """Return whether this process has just one thread, and can use `adopting_orphans`.

    The threads of native libraries count too. On macOS, system libraries do not survive a fork.
    """
    return len(kernel.names("/proc/self/task")) == 1 and _prctl(_PR_SET_CHILD_SUBREAPER, 0)


@contextmanager
def adopting_orphans() -> Iterator[None]:
    """Become the parent of each descendant whose own parent exits during the `with` block."""
    _prctl(_PR_SET_CHILD_SUBREAPER, 1)
    try:
        yield
    finally:
        _prctl(_PR_SET_CHILD_SUBREAPER, 0)


def close_inherited() -> None:
    """Close the descriptors that this process got from its parent, except the standard streams."""
    for descriptor in map(int, kernel.names("/proc/self/fd")):
        with suppress(OSError):  # the descriptor of the listing itself
            if descriptor > 2 and os.get_inheritable(descriptor):
                os.close(descriptor)


def set_command_line(arguments: Sequence[str]) -> None:
    """Change what `ps` and `pgrep -f` show for this process, if the kernel allows that.

    Call this only where `can_fork` holds.
    """
    import ctypes

    text = ctypes.create_string_buffer(b"\0".join(map(os.fsencode, arguments)))
    _command_lines.append(text)
    start = ctypes.addressof(text)
    # By their numbers in proc_pid_stat(5). The name before the third may contain anything.
    field = dict(enumerate(kernel.read("/proc/self/stat").rpartition(")")[2].split(), 3))
    if 51 not in field:
        return
    before = [int(field[number]) for number in (26, 27, 45, 46, 47)]
    after = int(field[28]), start, start + len(text), int(field[50]), int(field[51])
    sbrk = ctypes.CDLL(None).sbrk
    sbrk.restype, sbrk.argtypes = ctypes.c_size_t, [ctypes.c_ssize_t]
    # The call also sets the end of the heap, so it is repeated if malloc has moved that meanwhile.
    heap_end = None
    while heap_end != sbrk(0):
        heap_end = sbrk(0)
        bounds = ctypes.create_string_buffer(_MEMORY_MAP.pack(*before, heap_end, *after, 0, 0, -1))
        _prctl(_PR_SET_MM, _PR_SET_MM_MAP, ctypes.addressof(bounds), _MEMORY_MAP.size)
