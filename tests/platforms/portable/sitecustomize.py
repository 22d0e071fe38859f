"""Makes this process look like one on a Mac. It is a stand-in: the kernel is still this one.

Syncs are noted in the file that $SYNCS names.
"""

import errno
import fcntl
import os
import re
import resource
import select
import signal
import socket
import sys
import time

NOT_PORTABLE = re.compile(
    r"""eventfd\w*|EFD_\w+|pidfd_\w+|memfd_create|MFD_\w+|timerfd_\w+|fdatasync|p(read|write)v
    |posix_f(allocate|advise)|POSIX_FADV_\w+|O_(PATH|DIRECT|TMPFILE|NOATIME|RSYNC)|RWF_\w+|pipe2
    |copy_file_range|splice|getrandom|(get|set|list|remove)xattr|sched_\w+affinity|unshare|setns
    |getresuid|prlimit|RUSAGE_THREAD|sigwaitinfo|sigtimedwait|SIGRT(MIN|MAX)|CLOCK_BOOTTIME
    |epoll|EPOLL\w+|POLLRDHUP|F_[GS]ETPIPE_SZ|F_OFD_\w+
    |TCP_(USER_TIMEOUT|INFO|KEEPIDLE|CORK|QUICKACK|DEFER_ACCEPT|CONGESTION)|MSG_(NOSIGNAL|MORE)
    |SOCK_(CLOEXEC|NONBLOCK)|SO_(PASSCRED|PEERCRED|BINDTODEVICE)|SCM_CREDENTIALS|AF_NETLINK""",
    re.VERBOSE,
)
MODULES = (os, socket, select, signal, fcntl, resource, time)
F_FULLFSYNC = 51
DESCRIPTORS, DESCRIPTORS_MAX = 256, 10_240


def remove(delete=delattr):
    for module in MODULES:
        for name in filter(NOT_PORTABLE.fullmatch, dir(module)):
            delete(module, name)


def _keep_epoll_for_libraries(kept):
    """trio needs epoll on this kernel, and would use kqueue on a Mac."""

    def get(name):
        if name in kept and sys._getframe(1).f_globals["__name__"].startswith("trio."):
            return kept[name]
        raise AttributeError(f"module 'select' has no attribute {name!r}")

    select.__getattr__ = get


def _refuse(event, arguments):
    if event in ("open", "os.listdir", "os.scandir"):
        if str(arguments[0]).startswith(("/proc", "/sys/")):
            raise FileNotFoundError(errno.ENOENT, "No such file or directory", arguments[0])
    elif event == "socket.bind":
        host = arguments[1][0] if isinstance(arguments[1], tuple) else None
        is_abstract = host is None and arguments[1][:1] in ("", "\0")
        if is_abstract or (host and host.startswith("127.") and host != "127.0.0.1"):
            raise OSError(errno.EADDRNOTAVAIL, "Can't assign requested address")
    elif event == "resource.setrlimit" and arguments[0] == resource.RLIMIT_NOFILE:
        if arguments[1][0] > DESCRIPTORS_MAX:
            raise ValueError("current limit exceeds maximum limit")


def _note_syncs(path):
    control, fsync = fcntl.fcntl, os.fsync
    notes = os.open(path, os.O_WRONLY | os.O_APPEND | os.O_CREAT)

    def sync(how, descriptor):
        os.write(notes, f"{how}\n".encode())
        fsync(descriptor)

    fcntl.F_FULLFSYNC = F_FULLFSYNC
    fcntl.fcntl = lambda descriptor, command, *more: (
        sync("F_FULLFSYNC", descriptor)
        if command == F_FULLFSYNC
        else control(descriptor, command, *more)
    )
    os.fsync = lambda descriptor: sync("fsync", descriptor)


if __name__ == "sitecustomize":
    _keep_epoll_for_libraries(dict(vars(select)))
    remove()
    socket.__all__ = [name for name in socket.__all__ if hasattr(socket, name)]
    _note_syncs(os.environ["SYNCS"])
    _, _hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (DESCRIPTORS, _hard))
    sys.addaudithook(_refuse)
