"""Both ways of `raftlog.system` do the same, and no other module needs Linux."""

import ast
import errno
import fcntl
import os
import re
import resource
import select
import shutil
import socket
import subprocess
import sys
from contextlib import closing
from pathlib import Path

import pytest

from raftlog import free_ports, system
from raftlog.disk.fs import OsFileSystem
from raftlog.disk.properties import LOCK_NAME, DirectoryLock
from raftlog.system import kernel
from tests.kits.live.waiting import wait_for
from tests.platforms.portable.sitecustomize import F_FULLFSYNC, NOT_PORTABLE, remove

ROOT = Path(__file__).resolve().parents[2]
PATIENCE_S = 60


def offences(source):
    """Lines that use what differs between systems."""
    if not (NOT_PORTABLE.search(source) or re.search(r"/proc|/sys|fsync|platform|maxrss", source)):
        return []
    return sorted({node.lineno for node in ast.walk(ast.parse(source)) if offends(node)})


def offends(node):
    match node:
        case ast.Attribute(attr=name) | ast.alias(name=name):
            return (
                NOT_PORTABLE.fullmatch(name)
                or name in ("F_FULLFSYNC", "ru_maxrss")
                or (name == "fsync" and ast.unparse(node) in ("os.fsync", "fsync"))
            )
        case ast.Constant(value=str(text)):
            return re.match(r"/(proc|sys)(/|$)", text)
        case ast.Call(
            func=ast.Name(id="getattr" | "hasattr"), args=[_, ast.Constant(value=name), *_]
        ):
            return NOT_PORTABLE.fullmatch(name)
        case ast.Compare(left=ast.Attribute(attr="platform"), comparators=[other]):
            return ast.unparse(other) != "'win32'"
    return False


def test_only_one_package_differs_between_systems():
    packages = ("raftlog", "metadata", "partitions", "jepsen", "cli")
    found = [
        f"{path.relative_to(ROOT)}:{line}"
        for package in packages
        for path in (ROOT / package).rglob("*.py")
        if path.parent != ROOT / "raftlog/system" and path != ROOT / "jepsen/hosts/process_tree.py"
        for line in offences(path.read_text(encoding="utf-8"))
    ]
    assert not found, "use raftlog.system"


@pytest.mark.parametrize(
    "line",
    [
        "os.pidfd_open(1)",
        "from select import epoll",
        "os.fsync(1)",
        "open(f'/proc/{pid}/fd')",
        "getattr(socket, 'TCP_INFO')",
        "sys.platform == 'linux'",
    ],
)
def test_that_rule_finds(line):
    assert offences(line) == [1]


@pytest.fixture(params=["linux", "portable"])
def way(request, monkeypatch):
    if request.param == "portable":
        remove(monkeypatch.delattr)
        monkeypatch.setattr(kernel, "read", lambda path: "")
    return request.param


@pytest.fixture
def tools(way):
    if way == "portable" and not (shutil.which("lsof") and shutil.which("ps")):
        pytest.skip("lsof and ps are not installed (Debian: lsof, procps)")


@pytest.fixture
def connection():
    with socket.create_server(("127.0.0.1", 0)) as server:
        with socket.create_connection(server.getsockname()) as theirs, server.accept()[0] as ours:
            ours.setblocking(False)
            yield ours, theirs


@pytest.fixture
def mac(monkeypatch):
    """The calls that sync, and the errors of the next F_FULLFSYNCs."""
    calls, errors = [], []

    def control(descriptor, command):
        calls.append(command)
        if errors:
            raise OSError(errors.pop(), "injected")

    monkeypatch.setattr(fcntl, "F_FULLFSYNC", F_FULLFSYNC, raising=False)
    monkeypatch.setattr(fcntl, "fcntl", control)
    for name in ("fsync", "fdatasync"):
        monkeypatch.setattr(os, name, lambda _, name=name: calls.append(name), raising=False)
    return calls, errors


def test_where_there_is_a_full_sync_it_syncs_files_and_directories(mac, tmp_path):
    fs = OsFileSystem(tmp_path)
    with closing(fs.open("f", create=True)) as file:
        file.sync()
    fs.sync_directory("")
    assert mac[0] == [F_FULLFSYNC, F_FULLFSYNC]


def test_only_an_unsupported_full_sync_is_replaced(mac):
    calls, errors = mac
    errors += [errno.ENOTSUP, errno.EIO]
    with pytest.raises(OSError, match="injected"):
        system.sync(0)
    assert calls == [F_FULLFSYNC]
    system.sync(0)
    assert calls == [F_FULLFSYNC, F_FULLFSYNC, "fsync"]


def test_without_fdatasync_there_is_fsync(mac, monkeypatch):
    monkeypatch.delattr(fcntl, "F_FULLFSYNC")
    system.sync(0, data_only=True)
    monkeypatch.delattr(os, "fdatasync")
    system.sync(0, data_only=True)
    assert mac[0] == ["fdatasync", "fsync"]


def test_buffers_are_written_in_order(way, tmp_path):
    with (tmp_path / "f").open("w+b") as file:
        assert system.write_at(file.fileno(), [b"ab", memoryview(b"cd"), bytearray(b"e")], 2) == 5
        assert file.read() == b"\0\0abcde"


@pytest.mark.parametrize("size", [10, 1 << 20])
def test_a_secret_is_in_no_directory(way, size):
    before = system.open_descriptors()
    with system.secret_file(b"x" * size) as path:
        assert path.startswith(("/proc/", "/dev/fd/"))
        assert Path(path).read_bytes() == b"x" * size
    with system.secret_file(b"x" * size):
        pass  # never read
    assert system.open_descriptors() <= before


def test_a_regular_file_needs_no_thread_to_be_read(way):
    with system.regular_file(b"x" * (1 << 20)) as path:
        assert Path(path).is_file() and Path(path).read_bytes() == b"x" * (1 << 20)


def test_a_secret_can_be_read_twice_on_linux(monkeypatch):
    """OpenSSL reads a certificate, and then its key."""
    monkeypatch.delattr(os, "memfd_create", raising=False)
    with system.secret_file(b"key") as path:
        assert [Path(path).read_bytes(), Path(path).read_bytes()] == [b"key", b"key"]


def test_unsent_bytes_are_limited_by_any_build_of_python(monkeypatch):
    monkeypatch.delattr(socket, "TCP_NOTSENT_LOWAT", raising=False)
    with socket.socket() as sock:
        system.limit_unsent(sock, 4711)
        assert sock.getsockopt(socket.IPPROTO_TCP, 25) == 4711


def test_a_function_that_the_kernel_refuses_is_as_none(monkeypatch):
    def refuse(*_):
        raise OSError(errno.ENOSYS, "injected")

    for name in ("eventfd", "pidfd_open"):
        monkeypatch.setattr(os, name, refuse, raising=False)
    monkeypatch.setattr(system.files, "_memory_file", lambda: -1)
    monkeypatch.setattr(os.path, "exists", lambda path: False)
    system.WakeupDescriptor().close()
    assert system.exit_descriptor(os.getpid()) is None
    with system.secret_file(b"key") as path:
        assert (Path(path).read_bytes(), os.stat(path).st_mode & 0o777) == (b"key", 0o600)
    assert not Path(path).exists()


def test_a_wakeup_never_blocks(way):
    with closing(system.WakeupDescriptor()) as wakeup:
        for _ in range(10_000):
            wakeup.set()
        wakeup.clear()
        with pytest.raises(BlockingIOError):
            for _ in range(10_000):
                wakeup.clear()


def test_the_holder_of_a_lock(way, tmp_path):
    assert system.lock_holder(tmp_path / LOCK_NAME) is None
    with DirectoryLock(tmp_path):
        assert system.lock_holder(tmp_path / LOCK_NAME) == os.getpid()
    assert system.lock_holder(tmp_path / LOCK_NAME) is None


def test_the_limit_of_descriptors_rises_as_far_as_it_may(monkeypatch):
    limits = [(256, resource.RLIM_INFINITY)]

    def set_limit(kind, wanted):
        if wanted[0] > 10_240:
            raise ValueError("current limit exceeds maximum limit")
        limits.append(wanted)

    monkeypatch.setattr(resource, "getrlimit", lambda kind: limits[-1])
    monkeypatch.setattr(resource, "setrlimit", set_limit)
    system.raise_descriptor_limit(1 << 20)
    assert 7_680 <= limits[-1][0] <= 10_240


@pytest.mark.parametrize("has_poll", [True, False])
def test_a_closed_connection_is_found_without_reading(way, has_poll, connection, monkeypatch):
    if not has_poll:
        monkeypatch.delattr(select, "poll")
    ours, theirs = connection
    with closing(system.CloseWatch()) as watch:
        watch.add(ours.fileno())
        assert watch.closed() == []
        theirs.send(b"x")
        select.select([ours], [], [], PATIENCE_S)
        assert watch.closed() == []
        assert ours.recv(9) == b"x"
        theirs.close()
        assert wait_for(watch.closed, PATIENCE_S, "the end") == [ours.fileno()]
        watch.remove(ours.fileno())
        assert watch.closed() == []


@pytest.mark.parametrize(
    ("kind", "expected"),
    [
        (system.ConnectionKind.OWN_PROTOCOL, [5, 1, 5, 10_000]),
        (system.ConnectionKind.ETCD_CLIENT, [30, 30, 9, 300_000]),
        (system.ConnectionKind.KAFKA_CLIENT, None),
    ],
)
def test_a_connection_to_a_dead_machine_has_a_limit(way, connection, kind, expected):
    def timings(sock):
        names = ("TCP_KEEPIDLE", "TCP_KEEPINTVL", "TCP_KEEPCNT", "TCP_USER_TIMEOUT")
        return [sock.getsockopt(socket.IPPROTO_TCP, getattr(socket, name)) for name in names]

    ours, untouched = connection
    system.keep_alive(ours, kind)
    if way == "linux":
        assert timings(ours) == (expected or timings(untouched))
    assert ours.getsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE)
    assert (system.unacknowledged_s(ours) == float("inf")) == (way == "portable")


def test_a_notification_has_its_sender(way):
    with closing(system.NotifySocket()) as receiver:
        system.notify(receiver.name, b"READY=1", PATIENCE_S)
        assert receiver.receive(100) == (os.getpid(), b"READY=1")


def test_a_pipe_without_a_reader():
    reading, writing = os.pipe()
    assert not system.reader_left(writing)
    os.close(reading)
    assert system.reader_left(writing)
    os.close(writing)


def test_a_picked_port_is_free_also_without_sharing():
    with socket.socket() as sock:
        sock.bind(("127.0.0.1", free_ports.pick(1)[0]))


def test_who_listens_and_who_connects(tools):
    code = "import socket, sys; s = socket.create_connection(('127.0.0.1', sys.argv[1])); s.recv(1)"
    with socket.create_server(("127.0.0.1", 0)) as server:
        address = server.getsockname()
        command = [sys.executable, "-S", "-c", code, str(address[1])]
        with subprocess.Popen(command, start_new_session=True) as child:
            sock, end = server.accept()
            with sock:
                assert system.tells_owners()
                assert system.owner_of(end, address, [child.pid]) == child.pid
                assert system.owner_of(address, end, [child.pid]) is None
                assert system.listener_of(address[1]) == os.getpid()
                process = system.describe(child.pid)
                assert (process.parent, process.arguments[-1]) == (os.getpid(), command[-1])
        assert system.is_listening(address)
    assert not system.is_listening(address)
    assert system.describe(child.pid) is None


KEEPS_HEAP = """
import resource, sys
from raftlog import system
print(system.keep_heap(4 << 20, 16 << 20))
def faults():
    before = resource.getrusage(resource.RUSAGE_SELF).ru_minflt
    blocks = [b"x" * (1 << 20) for _ in range(8)]
    return resource.getrusage(resource.RUSAGE_SELF).ru_minflt - before
faults()
print(faults())
"""


def test_a_kept_heap_needs_no_fresh_pages_for_the_next_blocks():
    kept, faults = subprocess.check_output([sys.executable, "-c", KEEPS_HEAP], cwd=ROOT).split()
    if kept != b"True":
        pytest.skip("the allocator is not glibc's")
    assert int(faults) < 200  # of 2,048 pages
