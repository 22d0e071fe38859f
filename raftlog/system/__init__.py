"""All that only Linux or only some builds of Python have, each with a portable way beside it.

The way is chosen at each call, by what is there: Python may lack a function that the kernel has
(conda-forge), and a kernel or a sandbox may refuse one that Python has. Other modules use only
POSIX; `tests/raftlog/test_system.py` holds them to it.
"""

from __future__ import annotations

import errno
import os
import select
import socket
import struct
import subprocess
import sys
import tempfile
import threading
import time
from collections.abc import Collection, Iterator, Sequence
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import TYPE_CHECKING, Final, NamedTuple

from raftlog.types import Buffer

if TYPE_CHECKING:
    import ssl

try:
    import fcntl
    import resource
except ImportError as error:
    raise ImportError("On Windows, quorate needs WSL: install and run it there.") from error

Address = tuple[str, int]
VECTORS_MAX: Final = 1000
"""Buffers per write or send. IOV_MAX is 1024 on Linux, macOS and the BSDs."""
TOOL_S: Final = 10.0
"""Time-out of `ps` and `lsof`, which stand in for /proc."""
_IMPORTED: Final = time.time()


def _read(path: str | Path) -> str:
    """A file of the kernel; empty if there is none."""
    try:
        return Path(path).read_text("utf-8", "replace")
    except OSError:
        return ""


def _names(directory: str) -> list[str]:
    try:
        return os.listdir(directory)
    except OSError:  # also for another user's process, or one that has just ended
        return []


def _has_proc() -> bool:
    return bool(_read("/proc/self/stat"))


def _output(*command: str) -> str:
    """What a tool prints; empty if it is not installed."""
    try:
        done = subprocess.run(
            command, stdin=subprocess.DEVNULL, capture_output=True, timeout=TOOL_S, check=False
        )
    except (OSError, subprocess.TimeoutExpired):
        return ""
    return done.stdout.decode(errors="replace")


# --- files

_UNSUPPORTED: Final = (errno.ENOTSUP, errno.EOPNOTSUPP, errno.ENOTTY, errno.EINVAL)


def sync(descriptor: int, *, data_only: bool = False) -> None:
    """Make a file or directory durable. `data_only`: its times need not be.

    On macOS, fsync leaves the data in the drive's cache, and F_FULLFSYNC does not. Only a file
    system that does not know it gets an fsync; a failed sync is never repeated in another way.
    """
    if hasattr(fcntl, "F_FULLFSYNC"):
        try:
            fcntl.fcntl(descriptor, fcntl.F_FULLFSYNC)
        except OSError as error:
            if error.errno not in _UNSUPPORTED:
                raise
            os.fsync(descriptor)
    elif data_only and hasattr(os, "fdatasync"):
        os.fdatasync(descriptor)
    else:
        os.fsync(descriptor)


def write_at(descriptor: int, buffers: Sequence[Buffer], offset: int) -> int:
    """Write at most VECTORS_MAX buffers with one call; returns the number of bytes written."""
    if hasattr(os, "pwritev"):
        return os.pwritev(descriptor, buffers, offset)
    return os.pwrite(descriptor, b"".join(buffers), offset)


@contextmanager
def secret_file(data: bytes) -> Iterator[str]:
    """A path from which a library can read `data` once, without a copy on a disk.

    A system that has no paths for descriptors gets a temporary file that only this user can read.
    """
    if hasattr(os, "memfd_create") and _has_proc():
        try:
            descriptor = os.memfd_create("secret")
        except OSError:
            pass
        else:
            with open(descriptor, "wb") as file:
                file.write(data)
                file.flush()
                yield f"/proc/self/fd/{descriptor}"
            return
    with _filled_pipe(data) as descriptor:
        if os.path.exists(f"/dev/fd/{descriptor}"):
            yield f"/dev/fd/{descriptor}"
            return
    with tempfile.NamedTemporaryFile() as temporary:
        temporary.write(data)
        temporary.flush()
        yield temporary.name


@contextmanager
def _filled_pipe(data: bytes) -> Iterator[int]:
    """The end for reading. A thread writes, because a pipe may hold less than `data`."""
    reading, writing = os.pipe()

    def fill() -> None:
        with suppress(BrokenPipeError), open(writing, "wb") as file:
            file.write(data)

    thread = threading.Thread(target=fill, name="secret", daemon=True)
    with open(reading, "rb") as rest:
        thread.start()
        try:
            yield reading
        finally:
            rest.read()
            thread.join()


def lock_holder(path: Path) -> int | None:
    """The process that holds an flock on a file, into which holders write their id; else None.

    Trying the lock could keep another process from taking it at that moment. So it is tried only
    without /proc, and only if the last holder still runs.
    """
    try:
        if not _has_proc():
            return _recorded_holder(path)
        about = path.stat()
    except (OSError, ValueError, OverflowError):
        return None
    place = f"{os.major(about.st_dev):02x}:{os.minor(about.st_dev):02x}:{about.st_ino}"
    for line in _read("/proc/locks").splitlines():
        fields = line.split()  # number, FLOCK, ADVISORY, WRITE, pid, device:inode, start, end
        if len(fields) >= 6 and fields[1] == "FLOCK" and fields[5] == place:
            return int(fields[4])
    return None


def _recorded_holder(path: Path) -> int | None:
    with path.open("rb") as file:
        pid = int(file.read(32))
        with suppress(PermissionError):  # it runs as another user
            os.kill(pid, 0)
        try:
            fcntl.flock(file, fcntl.LOCK_SH | fcntl.LOCK_NB)
        except BlockingIOError:
            return pid
    return None


# --- descriptors


def raise_descriptor_limit(most: int) -> None:
    """Raise the soft limit as far as the system allows, up to `most`.

    macOS begins with 256, and refuses more than kern.maxfilesperproc without a hard limit.
    """
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    wanted = most if hard == resource.RLIM_INFINITY else min(hard, most)
    while soft != resource.RLIM_INFINITY and soft < wanted:
        try:
            resource.setrlimit(resource.RLIMIT_NOFILE, (wanted, hard))
        except (OSError, ValueError):
            wanted = wanted * 3 // 4
        else:
            return


def spare_descriptor() -> int:
    """Open a descriptor that is only kept to be closed when another one is needed."""
    return os.open("/", getattr(os, "O_PATH", os.O_RDONLY))


class Wakeup:
    """A descriptor that other threads make readable: an eventfd, or a pipe."""

    def __init__(self) -> None:
        try:
            self.descriptor = self._writing = os.eventfd(0, os.EFD_NONBLOCK | os.EFD_CLOEXEC)
        except (AttributeError, OSError):
            self.descriptor, self._writing = os.pipe()
            os.set_blocking(self.descriptor, False)
            os.set_blocking(self._writing, False)

    _ONE: Final = (1).to_bytes(8, sys.byteorder)

    def set(self) -> None:
        """Make it readable. Never blocks."""
        try:
            os.write(self._writing, self._ONE)
        except BlockingIOError:
            pass  # the pipe is full, and so readable

    def clear(self) -> None:
        """Call this when it is readable. It may be so once more afterwards."""
        os.read(self.descriptor, 256)

    def close(self) -> None:
        for descriptor in {self.descriptor, self._writing}:
            os.close(descriptor)


def _poll(descriptor: int, events: int) -> int:
    poll = select.poll()
    poll.register(descriptor, events)
    return sum(found for _, found in poll.poll(0))


def reader_left(descriptor: int) -> bool:
    """True for a pipe whose reader has gone. Without poll, only the next write shows that."""
    if not hasattr(select, "poll"):
        return False
    return bool(_poll(descriptor, select.POLLOUT) & (select.POLLERR | select.POLLHUP))


# --- connections


def _set_tcp(sock: socket.socket, name: str, value: int) -> bool:
    """False if the system lacks the option. macOS also refuses any on a broken connection."""
    try:
        sock.setsockopt(socket.IPPROTO_TCP, getattr(socket, name), value)
    except (AttributeError, OSError):
        return False
    return True


def send_at_once(sock: socket.socket) -> None:
    """Switch off Nagle's algorithm."""
    _set_tcp(sock, "TCP_NODELAY", 1)


def keep_alive(sock: socket.socket, idle_s: int) -> None:
    """Probe the other side after this time without traffic, or else after the system's time."""
    with suppress(OSError):
        sock.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
    if not _set_tcp(sock, "TCP_KEEPIDLE", idle_s):
        _set_tcp(sock, "TCP_KEEPALIVE", idle_s)


def limit_unacknowledged(sock: socket.socket, seconds: float) -> None:
    """End the connection if the other machine acknowledges nothing for this time.

    The portable way is keep-alive probes, which leave unacknowledged data to the system's limit.
    """
    if not _set_tcp(sock, "TCP_USER_TIMEOUT", int(seconds * 1000)):
        third_s = max(1, int(seconds / 3))
        keep_alive(sock, third_s)
        _set_tcp(sock, "TCP_KEEPINTVL", third_s)
        _set_tcp(sock, "TCP_KEEPCNT", 2)


_LAST_ACK: Final = slice(56, 60)
"""The field tcpi_last_ack_recv of Linux's `struct tcp_info`, in milliseconds."""


def unacknowledged_s(sock: socket.socket) -> float:
    """Seconds since the other machine last acknowledged data; inf if the system does not tell."""
    if sys.platform == "linux" and hasattr(socket, "TCP_INFO"):
        with suppress(OSError):
            info = sock.getsockopt(socket.IPPROTO_TCP, socket.TCP_INFO, _LAST_ACK.stop)
            return int.from_bytes(info[_LAST_ACK], sys.byteorder) / 1000
    return float("inf")


def has_closed(descriptor: int) -> bool:
    """True if the other side has closed a non-blocking connection. Nothing is read.

    On some systems, unread data hides the end.
    """
    if hasattr(select, "poll"):
        events = _poll(descriptor, select.POLLIN | getattr(select, "POLLRDHUP", 0))
        if events != select.POLLIN:
            return bool(events)
    try:
        sock = socket.socket(fileno=descriptor)
        try:
            return not sock.recv(1, socket.MSG_PEEK | socket.MSG_DONTWAIT)
        finally:
            sock.detach()
    except OSError as error:
        return not isinstance(error, BlockingIOError)


class CloseWatch:
    """Finds the connections that were closed by the other side, among many that are not read."""

    def __init__(self) -> None:
        self._watched: set[int] = set()
        has_epoll = hasattr(select, "epoll") and hasattr(select, "EPOLLRDHUP")
        self._epoll = select.epoll() if has_epoll else None
        self.descriptor = None if self._epoll is None else self._epoll.fileno()
        """Readable when `closed` has a result. If it is None, call that regularly."""

    def add(self, descriptor: int) -> None:
        if self._epoll is None:
            self._watched.add(descriptor)
        else:
            self._epoll.register(descriptor, select.EPOLLRDHUP)

    def remove(self, descriptor: int) -> None:
        if self._epoll is None:
            self._watched.discard(descriptor)
        else:
            with suppress(OSError):  # a closed descriptor is removed by the kernel
                self._epoll.unregister(descriptor)

    def closed(self) -> list[int]:
        if self._epoll is None:
            return list(filter(has_closed, self._watched))
        return [descriptor for descriptor, _ in self._epoll.poll(0)]

    def close(self) -> None:
        if self._epoll is not None:
            self._epoll.close()


def client_context(ca_file: str | None = None) -> ssl.SSLContext:
    """Verifies a server's chain and name in the same way on every Python.

    From 3.13 on, the default also refuses a CA without keyUsage, as `openssl req -x509` makes it
    and Java accepts it: a newer Python would lock users out.
    """
    import ssl

    context = ssl.create_default_context(cafile=ca_file)
    context.verify_flags &= ~ssl.VERIFY_X509_STRICT
    return context


def lowest_ephemeral_port() -> int:
    """Outgoing connections get no port below this one."""
    fields = _read("/proc/sys/net/ipv4/ip_local_port_range").split()
    return int(fields[0]) if fields else 32768


def is_own_address(host: str) -> bool:
    """Whether one can listen there. Of 127.0.0.0/8, macOS has only 127.0.0.1."""
    try:
        with socket.socket(socket.AF_INET6 if ":" in host else socket.AF_INET) as sock:
            sock.bind(socket.getaddrinfo(host, 0)[0][4] if "%" in host else (host, 0))
    except OSError:
        return False
    return True


# --- messages to a service manager: sd_notify(3)

_CREDENTIALS: Final = struct.Struct("3i")
_SENDER: Final = b"\nMAINPID="


def _has_credentials() -> bool:
    return hasattr(socket, "SO_PASSCRED") and hasattr(socket, "SCM_CREDENTIALS")


def notify(name: str, message: bytes, timeout_s: float) -> None:
    """Send a datagram to a Unix socket; a leading @ means an abstract one. Raises OSError."""
    if not _has_credentials():
        message += b"%s%d" % (_SENDER, os.getpid())
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as sock:
        sock.settimeout(timeout_s)
        sock.connect("\0" + name[1:] if name.startswith("@") else name)
        sock.send(message)


class NotifySocket:
    """Receives what `notify` sends, with the process that has sent it.

    Any user can send to an abstract socket, so the kernel says who did. The portable one is in a
    directory that only this user can enter, so the sender is believed.
    """

    def __init__(self) -> None:
        self.sock = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM)
        self.sock.setblocking(False)
        self._directory = None
        if _has_credentials():
            self.sock.setsockopt(socket.SOL_SOCKET, socket.SO_PASSCRED, 1)
            self.sock.bind("")  # the kernel picks an abstract name
            self.name: str = "@" + self.sock.getsockname()[1:].decode("ascii")
        else:
            self._directory = tempfile.TemporaryDirectory()
            self.name = f"{self._directory.name}/s"
            self.sock.bind(self.name)

    def receive(self, bytes_max: int) -> tuple[int, bytes]:
        """The process id, 0 if unknown, and the message. Raises BlockingIOError."""
        data, ancillary, _, _ = self.sock.recvmsg(bytes_max, socket.CMSG_SPACE(_CREDENTIALS.size))
        if self._directory is not None:
            message, found, pid = data.rpartition(_SENDER)
            return (int(pid), message) if found and pid.isdigit() else (0, data)
        for level, kind, value in ancillary:
            if (level, kind) == (socket.SOL_SOCKET, socket.SCM_CREDENTIALS):
                return _CREDENTIALS.unpack(value)[0], data
        return 0, data

    def close(self) -> None:
        self.sock.close()
        if self._directory is not None:
            self._directory.cleanup()


# --- this process


class Memory(NamedTuple):
    """Bytes that this process uses."""

    virtual: int
    resident: int
    data: int


def memory_used(root: Path = Path("/")) -> Memory | None:
    """None if the system does not tell."""
    pages = _read(root / "proc/self/statm").split()
    return Memory(*(int(pages[n]) * resource.getpagesize() for n in (0, 1, 5))) if pages else None


def trim_heap() -> None:
    """Give the free pages of the heap back. Allocators other than glibc's do so by themselves."""
    with suppress(ImportError, OSError, AttributeError):
        import ctypes  # few processes need it

        ctypes.CDLL(None).malloc_trim(0)


def keep_heap(block_bytes: int, spare_bytes: int) -> bool:
    """Let glibc's allocator take blocks up to `block_bytes` from the heap, and keep `spare_bytes`
    of it when they are freed. Returns False for other allocators, which are left as they are."""
    with suppress(ImportError, OSError, AttributeError):
        import ctypes  # few processes need it

        mallopt, trim_threshold, mmap_threshold = ctypes.CDLL(None).mallopt, -1, -3
        return bool(mallopt(mmap_threshold, block_bytes) and mallopt(trim_threshold, spare_bytes))
    return False


def cgroup_memory_limits(root: Path = Path("/")) -> Iterator[tuple[int, str]]:
    """Bytes and name of the limits of this process's cgroup and its ancestors: version 1 or 2."""
    for line in _read(root / "proc/self/cgroup").splitlines():
        _, controllers, path = line.split(":", 2)
        if controllers not in ("", "memory"):
            continue
        name = "memory.limit_in_bytes" if controllers else "memory.max"
        own = Path(path.lstrip("/"))
        for group in (own, *own.parents):
            size = _read(root / "sys/fs/cgroup" / controllers / group / name).strip()
            if size.isdecimal():  # else it is not mounted here, or "max"
                yield int(size), name


def open_descriptors() -> int | None:
    """Their number; None if the system does not tell."""
    names = _names("/proc/self/fd") or _names("/dev/fd")
    return len(names) - 1 if names else None  # less the one that lists them


def start_time() -> float:
    """When this process began, or else when it imported this module: seconds since 1970."""
    fields = _read("/proc/self/stat").rpartition(")")[2].split()
    for line in _read("/proc/stat").splitlines():
        if fields and line.startswith("btime "):
            return int(line.split()[1]) + int(fields[19]) / os.sysconf("SC_CLK_TCK")
    return _IMPORTED


def die_first() -> None:
    """Without memory, the kernel shall end this process rather than others, if it can be told."""
    with suppress(OSError), open("/proc/self/oom_score_adj", "w", encoding="ascii") as file:
        file.write("1000")


def can_preload() -> bool:
    """Whether LD_PRELOAD replaces functions of the C library."""
    return sys.platform != "darwin"


# --- other processes


def exit_descriptor(pid: int) -> int | None:
    """Open a descriptor that is readable when the child has ended. If None, poll the child."""
    try:
        return os.pidfd_open(pid)
    except (AttributeError, OSError):
        return None


class Process(NamedTuple):
    """A running process."""

    name: str
    parent: int
    arguments: list[str]


def describe(pid: int) -> Process | None:
    """None if there is no such process, or the system does not tell."""
    if _has_proc():
        # The name is in parentheses, and may contain anything. The state and the parent follow.
        name, _, rest = _read(f"/proc/{pid}/stat").partition("(")[2].rpartition(")")
        arguments = _read(f"/proc/{pid}/cmdline").split("\0")[:-1]
        return Process(name, int(rest.split()[1]), arguments) if rest else None
    words = _output("ps", "-ww", "-o", "ppid=", "-o", "args=", "-p", str(pid)).split()
    return Process(Path(words[1]).name, int(words[0]), words[1:]) if words[1:] else None


def listener_of(port: int) -> int | None:
    """The process that listens on a TCP port; None if the system does not tell."""
    if not _has_proc():
        pids = _output("lsof", "-nP", "-t", f"-iTCP:{port}", "-sTCP:LISTEN").split()
        return int(pids[0]) if pids else None
    rows = [
        line.split()
        for table in ("tcp", "tcp6")
        for line in _read(f"/proc/net/{table}").splitlines()[1:]
    ]
    inodes = [int(row[9]) for row in rows if row[3] == "0A" and row[1].endswith(f":{port:04X}")]
    running = sorted(int(name) for name in _names("/proc") if inodes and name.isdecimal())
    return next((pid for pid in running if _has_socket(pid, inodes)), None)


def _has_socket(pid: int, inodes: Collection[int]) -> bool:
    wanted = {f"socket:[{inode}]" for inode in inodes}
    for name in _names(f"/proc/{pid}/fd"):
        with suppress(OSError):  # closed meanwhile
            if os.readlink(f"/proc/{pid}/fd/{name}") in wanted:
                return True
    return False


def is_listening(address: Address) -> bool:
    """Whether a process listens there, on loopback. The portable way connects to it."""
    try:
        return _socket_inode(address, ("0.0.0.0", 0)) is not None
    except (AttributeError, OSError):
        try:
            socket.create_connection(address, 1).close()
        except OSError:
            return False
        return True


def owner_of(end: Address, other: Address, leaders: Collection[int]) -> int | None:
    """Which of these processes, each with its descendants in a process group of its own, has this
    end of a connection on IPv4 loopback; None if none has."""
    try:
        inode = _socket_inode(end, other)
    except (AttributeError, OSError):
        return _owner_by_lsof(end, other, leaders)
    if not _has_proc():
        return _owner_by_lsof(end, other, leaders)
    if inode is None or _is_ours(inode):  # the most frequent case, and the fastest check
        return None
    owners = (pid for pid in leaders if any(_has_socket(each, [inode]) for each in _family(pid)))
    return next(owners, None)


def tells_owners() -> bool:
    """Whether `owner_of` works here."""
    with socket.create_server(("127.0.0.1", 0)) as server:
        address = server.getsockname()
        with suppress(AttributeError, OSError):
            if _socket_inode(address, ("0.0.0.0", 0)) is not None and _has_proc():
                return True
        return bool(_output("lsof", "-nP", "-t", "-a", f"-p{os.getpid()}", f"-iTCP:{address[1]}"))


def _owner_by_lsof(end: Address, other: Address, leaders: Collection[int]) -> int | None:
    groups, group = ",".join(map(str, leaders)), None
    if groups:
        for line in _output("lsof", "-nP", "-Fgn", "-a", f"-g{groups}", "-iTCP").splitlines():
            if line.startswith("g"):
                group = int(line[1:])
            elif line == f"n{end[0]}:{end[1]}->{other[0]}:{other[1]}":
                return group
    return None


def _is_ours(inode: int) -> bool:
    for name in _names("/proc/self/fd"):
        with suppress(OSError):  # closed meanwhile
            if os.fstat(int(name)).st_ino == inode:
                return True
    return False


def _family(pid: int) -> Iterator[int]:
    """The process, its children, and all their descendants."""
    yield pid
    for task in _names(f"/proc/{pid}/task"):
        for child in _read(f"/proc/{pid}/task/{task}/children").split():
            yield from _family(int(child))


_NETLINK_SOCK_DIAG: Final = 4
_SOCK_DIAG_BY_FAMILY: Final = 20
_NLM_F_REQUEST: Final = 1
_HEADER: Final = struct.Struct("=IHHII")
"""Length, type, flags, number and port of a netlink message."""
_WANTED: Final = struct.Struct("=BBBBI")
"""Family, protocol, extensions, padding, states."""
_ENDS: Final = struct.Struct("!HH16s16sIQ")
"""Ports, addresses, interface, cookie."""
_INODE: Final = struct.Struct("=68xI")
"""The position of the inode in a response, after the header."""
_ANY: Final = 0xFFFFFFFF


def _socket_inode(end: Address, other: Address) -> int | None:
    """The inode of the IPv4 socket at this end of a connection. AttributeError or OSError without
    Linux's sock_diag, which is fast, while /proc/net/tcp lists all sockets of the last minute."""
    addresses = socket.inet_aton(end[0]), socket.inet_aton(other[0])
    request = _WANTED.pack(socket.AF_INET, socket.IPPROTO_TCP, 0, 0, _ANY)
    request += _ENDS.pack(end[1], other[1], *addresses, 0, _ANY << 32 | _ANY)
    header = _HEADER.pack(_HEADER.size + len(request), _SOCK_DIAG_BY_FAMILY, _NLM_F_REQUEST, 0, 0)
    with socket.socket(socket.AF_NETLINK, socket.SOCK_DGRAM, _NETLINK_SOCK_DIAG) as kernel:
        kernel.send(header + request)
        answer = kernel.recv(4096)
    if _HEADER.unpack_from(answer)[1] != _SOCK_DIAG_BY_FAMILY:
        return None
    found: int = _INODE.unpack_from(answer, _HEADER.size)[0]
    return found
