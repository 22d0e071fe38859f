"""Remembers the data directories of peers, to detect one that was wiped and reuses its id.

A replica is identified by its directory id. If a wiped directory were formatted under its old id,
the replica would have forgotten its votes and acknowledged entries, and could vote twice. To detect
that, formatting a directory draws a random number (`formatting` in `meta.properties`), and peers
remember it. A directory that returns with another number is refused
(`raftlog.engine.network.handshake`).

The file is text, with a line `<node>:<directory id> <formatting>` per directory. It is replaced as
a whole, and is durable before the first frame of a new peer is accepted.
"""

from typing import Final

from raftlog.disk.fs import replace_file
from raftlog.errors import CorruptLog
from raftlog.seams import FileSystem
from raftlog.types import ReplicaId

FILE_NAME: Final = "peers"
ENTRIES_MAX: Final = 4096
"""At most this many peer directories are remembered. Later ones are not added."""
FORMATTING_BYTES: Final = 16
_HEAD: Final = "# Directories that this one has met; see raftlog/disk/known_peers.py."


class KnownPeers:
    """The data directories of the peers that this node has met, as stored in the file `peers`.

    `remember` blocks on the disk, but only once for each new directory.
    """

    def __init__(self, fs: FileSystem) -> None:
        """Load the ids of the peers' data directories from the file `peers`, if it exists. Raises
        OSError, and CorruptLog if the file is damaged."""
        self._fs = fs
        self._known: dict[ReplicaId, bytes] = {}
        self._by_node: dict[int, ReplicaId] = {}
        if fs.exists(FILE_NAME):
            self._load()

    def _load(self) -> None:
        file = self._fs.open(FILE_NAME)
        try:
            text = file.pread(file.size(), 0)
        finally:
            file.close()
        try:
            for line in text.decode().splitlines():
                if line and not line.startswith("#"):
                    who, formatting = line.split(" ")
                    node, directory = who.split(":")
                    self._note(ReplicaId(int(node), bytes.fromhex(directory)), formatting)
        except ValueError as error:
            raise CorruptLog(
                f"{FILE_NAME}: {error}; restore the file, or remove it if you are sure that no "
                "other broker's directory was replaced"
            ) from error

    def _note(self, replica: ReplicaId, formatting: str) -> None:
        self._known[replica] = bytes.fromhex(formatting)
        self._by_node[replica.node] = replica

    def met(self, replica: ReplicaId | None) -> tuple[bytes, bytes]:
        """Return the directory id of the peer `replica`, and the random number that was drawn when
        its directory was formatted.

        Both are empty if this node has never met the replica.
        """
        formatting = None if replica is None else self._known.get(replica)
        return (
            (b"", b"") if replica is None or formatting is None else (replica.directory, formatting)
        )

    def latest(self, node: int) -> ReplicaId | None:
        """Return the most recently added directory of `node`, or None if the node was never met."""
        return self._by_node.get(node)

    def remember(self, replica: ReplicaId, formatting: bytes) -> None:
        """Durably record a peer's data directory with `formatting`, the random number drawn when it
        was formatted, unless the directory is known. The caller has checked that it was not
        recorded with another number.

        Raises OSError if the record cannot be written, for example on a full disk. The peer is then
        not remembered, and its messages must be refused. Raises DiskFailed after a failed sync,
        which ends the process.
        """
        if not formatting or replica in self._known or len(self._known) >= ENTRIES_MAX:
            return
        known = {**self._known, replica: formatting}
        lines = [f"{r.node}:{r.directory.hex()} {f.hex()}" for r, f in known.items()]
        data = "\n".join([_HEAD, *lines, ""]).encode()
        replace_file(self._fs, FILE_NAME, data)
        self._note(replica, formatting.hex())
