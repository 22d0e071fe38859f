"""The identity of a data directory (`meta.properties`), and the lock against a second process.

The file is text, one `key=value` per line, '#' begins a comment, in any order:

    format.version=1
    cluster.id=<text without spaces>
    node.id=<integer>
    directory.id=<32 hexadecimal digits>
    voters=<node>@<host>:<port>:<directory id>,...     of the first metadata quorum, may be empty

and, in format.version=2 only, which former releases refuse because they do not support it:

    recovery=<number>.<16 hexadecimal digits>          may be empty; see below
    abandoned=<node>:<directory id>,...                may be empty

and, since format.version=3, drawn anew by each formatting (see `raftlog.disk.known_peers`):

    formatting=<32 hexadecimal digits>

format.version=4 to 10 have the same keys. They are markers (`mark_directory`): an application sets
one before it writes formats that earlier releases would take for damage, so that these refuse the
directory and leave it intact.

It is written by formatting, and again for a marker or by a forced recovery (`quorate cluster
recover`); a directory's id is never given to another directory. A start with a file that is
missing, of another version or of another node is Misconfigured.

A recovery id distinguishes a cluster after a forced recovery of its metadata quorum from the same
cluster before: the two share a cluster id and history, and must not connect. Its digits are random,
so that two copies that were both recovered by force are not taken for one cluster. The abandoned
replicas are those that a recovery here gave up: their data may contradict the data written without
them.
"""

import fcntl
import os
import re
from pathlib import Path
from types import TracebackType
from typing import Final, NamedTuple

from raftlog.addresses import join
from raftlog.disk import known_peers
from raftlog.disk.access import explain
from raftlog.disk.fs import OsFileSystem, replace_file
from raftlog.disk.known_peers import FORMATTING_BYTES
from raftlog.errors import KEEP_OLD_DATA, Misconfigured
from raftlog.seams import FileSystem
from raftlog.types import ReplicaId

FILE_NAME: Final = "meta.properties"
LOCK_NAME: Final = ".lock"
FORMAT_VERSION: Final = 1
RECOVERED_VERSION: Final = 2
"""The lowest `format.version` of a directory that has been through a forced recovery: one that
records the recovery's id, or replicas that the recovery gave up."""
FORMATTING_VERSION: Final = 3
"""The lowest `format.version` of a directory with the key `formatting`, a random number drawn when
it was formatted. All new directories have it."""
UPGRADED_VERSION: Final = 4
"""From this `format.version` on, `meta.properties` gets no new keys. Such a version only makes
earlier releases refuse a data directory whose files they cannot read."""
VERSION_MAX: Final = 10
DIRECTORY_ID_BYTES: Final = 16
FILE_BYTES_MAX: Final = 256 * 1024
NODE_ID_MAX: Final = 2**31 - 1
ABANDONED_MAX: Final = 128
"""Forced recoveries can give up at most this many replicas for good, because the handshake between
peers lists them all."""
_KEYS: Final = ("format.version", "cluster.id", "node.id", "directory.id", "voters")
_RECOVERY_KEYS: Final = ("recovery", "abandoned")
_FORMATTING_KEYS: Final = ("formatting",)
_ALL_KEYS: Final = (*_KEYS, *_RECOVERY_KEYS, *_FORMATTING_KEYS)
_RECOVERY: Final = re.compile(r"([1-9][0-9]{0,8})\.[0-9a-f]{16}")
_LOST_FILE: Final = (
    f"there is no {FILE_NAME}, but the directory has been in use. To keep the data, restore that "
    "file from a copy. A cluster's only broker can also recreate it: run `quorate storage format` "
    "on an empty directory with the same cluster, node and directory ids, and copy its "
    f"{FILE_NAME} here. To do without the data, format an empty directory, with `--directory-id "
    f"new` if the cluster lives on. {KEEP_OLD_DATA}"
)


class Voter(NamedTuple):
    """An initial voter of the metadata quorum, with the address at which it listens for peers."""

    node_id: int
    directory_id: bytes
    """16 bytes."""
    host: str
    port: int

    @property
    def address(self) -> str:
        """The address of the voter's peer listener, as `host:port`."""
        return join(self.host, self.port)

    def __str__(self) -> str:
        """Format the voter as in `meta.properties` and in `controller.quorum.voters`."""
        return f"{self.node_id}@{self.address}:{self.directory_id.hex()}"


class Properties(NamedTuple):
    """The identity of a data directory, as stored in its file `meta.properties`."""

    cluster_id: str
    node_id: int
    directory_id: bytes
    """16 bytes that are never given to another directory."""
    voters: tuple[Voter, ...] = ()
    recovery: str = ""
    """The id of the metadata quorum's last forced recovery, or "" if there was none."""
    abandoned: tuple[ReplicaId, ...] = ()
    """A forced recovery gave up these replicas, so their messages are refused for ever. They are
    sorted."""
    formatting: bytes = b""
    """16 random bytes, by which peers notice that the directory was formatted again under the same
    id. Empty if an earlier release formatted it."""
    upgraded: int = 0
    """The directory's `format.version` minus 3 if `mark_directory` has raised it to lock out
    earlier releases; otherwise 0."""

    @property
    def format_version(self) -> int:
        """The `format.version` to write: the lowest one that supports all fields in use."""
        if self.upgraded:
            return FORMATTING_VERSION + self.upgraded
        if self.formatting:
            return FORMATTING_VERSION
        return RECOVERED_VERSION if self.recovery or self.abandoned else FORMAT_VERSION

    @property
    def replica(self) -> ReplicaId:
        """The node id and directory id, which identify this directory's replica in every Raft
        group."""
        return ReplicaId(self.node_id, self.directory_id)

    @property
    def founders(self) -> tuple[ReplicaId, ...]:
        """The replica ids of the initial voters of the metadata quorum."""
        return tuple([ReplicaId(voter.node_id, voter.directory_id) for voter in self.voters])


def next_recovery(present: str, digits: bytes) -> str:
    """Return the id for a new forced recovery of the metadata quorum, as `<count>.<hex digits>`.
    `present` is the previous recovery's id or "", and `digits` are 8 random bytes."""
    found = _RECOVERY.fullmatch(present)
    return f"{1 + (int(found[1]) if found else 0)}.{digits.hex()}"


def encode_properties(properties: Properties) -> bytes:
    """Return the content of `meta.properties`, or raise ValueError for an invalid value."""
    _check(properties)
    values = {
        "format.version": str(properties.format_version),
        "cluster.id": properties.cluster_id,
        "node.id": str(properties.node_id),
        "directory.id": properties.directory_id.hex(),
        "voters": ",".join(map(str, properties.voters)),
    }
    if properties.format_version >= RECOVERED_VERSION:
        values["recovery"] = properties.recovery
        abandoned = [f"{node}:{directory.hex()}" for node, directory in properties.abandoned]
        values["abandoned"] = ",".join(abandoned)
    if properties.format_version >= FORMATTING_VERSION:
        values["formatting"] = properties.formatting.hex()
    lines = [f"{key}={value}\n" for key, value in values.items()]
    return "".join(["# Written by `quorate storage format`. Do not edit.\n", *lines]).encode()


def _check(properties: Properties) -> None:
    members = [properties.replica, *properties.abandoned]
    members += [ReplicaId(voter.node_id, voter.directory_id) for voter in properties.voters]
    for node_id, directory_id in members:
        if not 0 <= node_id <= NODE_ID_MAX:
            raise ValueError(f"node id {node_id} is not within 0..{NODE_ID_MAX}")
        if len(directory_id) != DIRECTORY_ID_BYTES:
            raise ValueError(
                f"a directory id has {DIRECTORY_ID_BYTES} bytes, not {len(directory_id)}"
            )
    if len(properties.formatting) not in (0, FORMATTING_BYTES):
        raise ValueError(f"the value of `formatting` must have {FORMATTING_BYTES} bytes")
    if not properties.cluster_id or not properties.cluster_id.isprintable():
        raise ValueError("the cluster id is empty or not printable")
    for voter in properties.voters:
        if not voter.host or set(voter.host) & set(",@[] \n") or not 0 < voter.port < 65536:
            raise ValueError(f"{voter.host!r}:{voter.port} is not a valid address for a voter")
    if len({voter.node_id for voter in properties.voters}) != len(properties.voters):
        raise ValueError("a node is listed twice among the voters")
    if any(character in properties.cluster_id for character in "#= "):
        raise ValueError("the cluster id must not contain '#', '=' or spaces")
    _check_recovery(properties)


def _check_recovery(properties: Properties) -> None:
    if properties.recovery and not _RECOVERY.fullmatch(properties.recovery):
        raise ValueError(
            f"the recovery id {properties.recovery!r} does not have the form number.digits"
        )
    if len(properties.abandoned) > ABANDONED_MAX:
        raise ValueError(f"at most {ABANDONED_MAX} replicas can be abandoned")
    if properties.replica in properties.abandoned:
        raise ValueError(
            "a data directory cannot list itself among the replicas that a forced recovery has "
            "abandoned"
        )


def decode_properties(data: bytes, where: str = FILE_NAME) -> Properties:
    """Parse `meta.properties`, or raise Misconfigured with the invalid line or key."""
    values = _parse_lines(data, where)
    try:
        properties = Properties(
            values["cluster.id"],
            int(values["node.id"]),
            bytes.fromhex(values["directory.id"]),
            tuple(_parse_voter(text) for text in values["voters"].split(",") if text),
            values.get("recovery", ""),
            tuple(_parse_replica(t) for t in values.get("abandoned", "").split(",") if t),
            bytes.fromhex(values.get("formatting", "")),
            max(0, int(values["format.version"]) - FORMATTING_VERSION),
        )
        _check(properties)
    except ValueError as error:
        raise Misconfigured(f"{where}: {error}; restore the file from a copy") from None
    return properties


def _parse_lines(data: bytes, where: str) -> dict[str, str]:
    values: dict[str, str] = {}
    try:
        lines = data.decode().splitlines()
    except UnicodeDecodeError:
        raise Misconfigured(f"{where}: this is not a text file; restore it from a copy") from None
    for number, line in enumerate(lines, 1):
        text = line.strip()
        if not text or text.startswith("#"):
            continue
        key, equals, value = text.partition("=")
        if not equals or key in values or key not in _ALL_KEYS:
            raise Misconfigured(f"{where}, line {number}: {text!r} is unknown or given twice")
        values[key] = value
    for key in _keys_of(values.get("format.version"), where):
        if key not in values:
            raise Misconfigured(f"{where}: {key} is missing; restore the file from a copy")
    return values


def _keys_of(version: str | None, where: str) -> tuple[str, ...]:
    """Return the keys that this `format.version` requires. Raises Misconfigured if it is
    unknown."""
    if version in [str(each) for each in range(FORMATTING_VERSION, VERSION_MAX + 1)]:
        return _ALL_KEYS
    if version == str(RECOVERED_VERSION):
        return (*_KEYS, *_RECOVERY_KEYS)
    if version in (str(FORMAT_VERSION), None):
        return _KEYS
    raise Misconfigured(
        f"{where}: format.version is {version!r}, this release reads {FORMAT_VERSION} to "
        f"{VERSION_MAX}: start the release that wrote the directory, or format a new one"
    )


def _parse_replica(text: str) -> ReplicaId:
    node, _, directory = text.partition(":")
    try:
        return ReplicaId(int(node), bytes.fromhex(directory))
    except ValueError:
        raise ValueError(f"abandoned replica {text!r} is not node:directory") from None


def _parse_voter(text: str) -> Voter:
    node, _, rest = text.partition("@")
    address, _, directory = rest.rpartition(":")
    host, _, port = address.rpartition(":")
    if host.startswith("[") and host.endswith("]"):
        host = host[1:-1]
    try:
        return Voter(int(node), bytes.fromhex(directory), host, int(port))
    except ValueError:
        raise ValueError(f"voter {text!r} is not node@host:port:directory") from None


def write_properties(fs: FileSystem, properties: Properties) -> None:
    """Write `meta.properties` atomically and durably. Raises Misconfigured if the file exists."""
    if fs.exists(FILE_NAME):
        raise Misconfigured(
            f"the directory is formatted already ({FILE_NAME} exists): its id cannot be changed. "
            f"Format an empty directory instead. {KEEP_OLD_DATA}"
        )
    replace_file(fs, FILE_NAME, encode_properties(properties))


def replace_properties(fs: FileSystem, properties: Properties) -> None:
    """Replace `meta.properties` of a formatted directory, atomically and durably.

    Raises ValueError if that would change the directory, node or cluster id. A `format.version`
    that was raised to lock out earlier releases is never lowered.
    """
    present = read_properties(fs)
    if present[:3] != properties[:3]:
        raise ValueError("the cluster, node and id of a directory cannot change")
    upgraded = max(present.upgraded, properties.upgraded)
    replace_file(fs, FILE_NAME, encode_properties(properties._replace(upgraded=upgraded)))


def mark_directory(fs: FileSystem, version: int) -> None:
    """Durably raise the data directory's `format.version` to `version`, so that releases which do
    not know that version refuse the directory.

    Raises OSError, DiskFailed and Misconfigured.
    """
    assert UPGRADED_VERSION <= version <= VERSION_MAX, f"format.version={version} is no marker"
    present = read_properties(fs)
    if present.format_version < version:
        replace_properties(fs, present._replace(upgraded=version - FORMATTING_VERSION))


def was_used(fs: FileSystem) -> bool:
    """Return whether a node has run on this directory.

    An empty `wal` does not count, because it may be the mount point of a new disk. Nor do the
    entries that a file system or an installer puts there, such as `.snapshot` or `.keep`.
    """
    if fs.exists(known_peers.FILE_NAME):
        return True
    names = fs.listdir("wal") if fs.exists("wal") else []
    return any(name != "lost+found" and not name.startswith(".") for name in names)


def read_properties(fs: FileSystem) -> Properties:
    """Read `meta.properties` in the root of `fs`. Raises Misconfigured if it is missing or
    invalid."""
    try:
        file = fs.open(FILE_NAME)
    except FileNotFoundError:
        if was_used(fs):
            raise Misconfigured(_LOST_FILE) from None
        raise Misconfigured(
            f"there is no {FILE_NAME}: the directory is not formatted, or not the one you mean. "
            "Is its disk mounted? If so, format it with `quorate storage format`; if it was in use "
            "before and its files are gone, under a new id (`--directory-id new`): the votes of "
            "the old id are lost"
        ) from None
    try:
        return decode_properties(file.pread(FILE_BYTES_MAX, 0))
    finally:
        file.close()


def verify_properties(
    properties: Properties, *, cluster_id: str | None = None, node_id: int | None = None
) -> None:
    """Raise Misconfigured if the directory belongs to another cluster or node."""
    if cluster_id is not None and properties.cluster_id != cluster_id:
        raise Misconfigured(
            f"the directory belongs to cluster {properties.cluster_id!r}, the settings say "
            f"{cluster_id!r}: point log.dirs to the right directory"
        )
    if node_id is not None and properties.node_id != node_id:
        raise Misconfigured(
            f"the directory belongs to node {properties.node_id}, the settings say {node_id}: "
            "point log.dirs to the right directory, or correct node.id"
        )


class DirectoryLock:
    """Locks a directory against a second process, by flock.

    A context manager. The kernel releases the lock whenever the process ends. The lock file stays
    and has the process id of the last holder.
    """

    def __init__(self, root: str | os.PathLike[str], *, writes_pid: bool = True) -> None:
        """Without `writes_pid`, the lock file keeps its content."""
        self._path = Path(root) / LOCK_NAME
        self._writes_pid = writes_pid
        self._fd = -1

    def acquire(self) -> None:
        """Take the lock, or raise Misconfigured with the id of the process that holds it."""
        try:
            fd = os.open(self._path, os.O_RDWR | os.O_CREAT | os.O_CLOEXEC, 0o600)
        except OSError as error:
            explain(error, str(self._path))
            raise
        try:
            fcntl.flock(fd, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            holder = os.pread(fd, 32, 0).decode("ascii", "replace").strip() or "unknown"
            os.close(fd)
            if holder == str(os.getppid()):
                raise Misconfigured(
                    f"{self._path.parent} is in use by process {holder}, the parent of this "
                    "process: a worker has to connect to it instead, and a successor (as after "
                    "gunicorn's USR2) can only open the directory when the parent has exited"
                ) from None
            raise Misconfigured(
                f"{self._path.parent} is in use by process {holder}: stop it first, or give "
                "each node a directory of its own"
            ) from None
        try:
            # After a power cut, XFS may have no free block until its space has been measured.
            OsFileSystem(self._path.parent).free_bytes()
            if self._writes_pid:
                os.ftruncate(fd, 0)
                os.pwrite(fd, f"{os.getpid()}\n".encode(), 0)
        except OSError as error:
            os.close(fd)
            explain(error, str(self._path))
            raise
        self._fd = fd

    def fileno(self) -> int:
        """Return the descriptor that holds the lock, or -1 if the lock is not held."""
        return self._fd

    def release(self) -> None:
        """Release the lock; does nothing if it is not held."""
        fd, self._fd = self._fd, -1
        if fd >= 0:
            os.close(fd)

    def __enter__(self) -> DirectoryLock:
        self.acquire()
        return self

    def __exit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        trace: TracebackType | None,
    ) -> None:
        self.release()
