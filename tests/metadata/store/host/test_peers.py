"""Where the others are, from one start to the next."""

from pathlib import Path
from socket import create_server

from metadata.store.host.peers import StorePeers
from metadata.store.state.members import ListedMember
from raftlog.disk import OsFileSystem
from raftlog.host import RaftHost, TrioReactor, format_quorum

INITIAL_VOTERS = {node: ("127.0.0.1", 9000 + node) for node in (1, 2, 3)}


def listed(*nodes: int) -> tuple[ListedMember, ...]:
    return tuple([ListedMember(node, b"", f"127.0.0.1:{9000 + node}") for node in nodes])


class Host(RaftHost):
    def peers(self) -> set[int]:
        return set(self._peers)

    def dialled(self) -> set[int]:
        with create_server(("127.0.0.1", 0)) as listener:
            return set(self._make_mesh(TrioReactor(), listener)._dialling)


def test_who_was_removed_is_forgotten_and_who_comes_later_is_not(tmp_path: Path) -> None:
    format_quorum(tmp_path / "store", "test", INITIAL_VOTERS)
    directory = tmp_path / "store" / "1"
    host = Host(directory)
    peers = StorePeers(OsFileSystem(directory), host, "127.0.0.1:9001")
    assert host.peers() == {1, 2, 3}
    peers.changed(listed(1, 2, 4, 5), last=5)
    assert host.peers() == {1, 2, 4, 5}

    host = Host(directory)
    peers = StorePeers(OsFileSystem(directory), host, "127.0.0.1:9001")
    assert host.peers() == host.dialled() == {1, 2, 4, 5}
    peers.changed(listed(1, 2, 3, 4), last=4)  # as it was: this member applies the log again
    assert host.peers() == {1, 2, 3, 4, 5}
