"""Counts file descriptors, raises their limit, wakes event loops, and detects closed pipes."""

import os
import resource
import select
import sys
from typing import Final

from raftlog.system import kernel


def raise_descriptor_limit(most: int) -> None:
    """Raise the soft limit on open files as far as the system allows, up to `most`.

    macOS begins with 256, and refuses more than kern.maxfilesperproc even if there is no hard
    limit.
    """
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    wanted = most if hard == resource.RLIM_INFINITY else min(hard, most)
    while soft != resource.RLIM_INFINITY and soft < wanted:
        try:
            resource.setrlimit(resource.RLIMIT_NOFILE, (wanted, hard))
        except OSError, ValueError:
            wanted = wanted * 3 // 4
        else:
            return


def spare_descriptor() -> int:
    """Open a descriptor that is only kept to be closed when another one is needed."""
    return os.open("/", getattr(os, "O_PATH", os.O_RDONLY))


class WakeupDescriptor:
    """An eventfd, or else a pipe, that other threads make readable to wake the event loop."""

    def __init__(self) -> None:
        try:
            self.descriptor = self._writing = os.eventfd(0, os.EFD_NONBLOCK | os.EFD_CLOEXEC)
        except AttributeError, OSError:
            self.descriptor, self._writing = os.pipe()
            os.set_blocking(self.descriptor, False)
            os.set_blocking(self._writing, False)

    _ONE: Final = (1).to_bytes(8, sys.byteorder)

    def set(self) -> None:
        """Make the descriptor readable, which wakes the event loop. This never blocks."""
        try:
            os.write(self._writing, self._ONE)
        except BlockingIOError:
            pass  # the pipe is full, and so readable

    def clear(self) -> None:
        """Consume the wakeups of a readable descriptor. A spurious wakeup may still follow."""
        os.read(self.descriptor, 256)

    def close(self) -> None:
        for descriptor in {self.descriptor, self._writing}:
            os.close(descriptor)


def poll_now(descriptor: int, events: int) -> int:
    """Poll a descriptor without waiting, and return which of `events` and which errors it has."""
    poll = select.poll()
    poll.register(descriptor, events)
    return sum(found for _, found in poll.poll(0))


def reader_left(descriptor: int) -> bool:
    """Return whether the reader of a pipe has closed it. Without poll, this is always False."""
    if not hasattr(select, "poll"):
        return False
    return bool(poll_now(descriptor, select.POLLOUT) & (select.POLLERR | select.POLLHUP))


def open_descriptors() -> int | None:
    """Return how many file descriptors this process has open, or None if that cannot be found
    out."""
    names = kernel.names("/proc/self/fd") or kernel.names("/dev/fd")
    return len(names) - 1 if names else None  # less the one that lists them
