"""The other brokers' addresses: from the metadata, and from the last run until there are some."""

from __future__ import annotations

from collections.abc import Callable, Mapping

from metadata.cluster.image import ImageDelta
from raftlog.addresses import join
from raftlog.disk.peer_addresses import read_addresses, update_addresses
from raftlog.disk.properties import Properties
from raftlog.seams import FileSystem

OnPeers = Callable[[Mapping[int, str]], None]
"""Gets the address of each node."""


class PeerAddresses:
    """`known` has the address of each node."""

    def __init__(self, fs: FileSystem, properties: Properties, own: str, changed: OnPeers) -> None:
        """A new directory only has the addresses that it was formatted with."""
        self._node, self._own, self._changed = properties.node_id, own, changed
        self._fs = fs
        founders = {voter.node_id: voter.address for voter in properties.voters}
        self.known = read_addresses(fs) or founders

    def address_of(self, node: int) -> str:
        """Empty if it is not known."""
        return self._own if node == self._node else self.known.get(node, "")

    def update(self, delta: ImageDelta) -> None:
        """Registrations may have changed the addresses."""
        known = dict(self.known)
        for before, after in delta.brokers:
            if after is not None:
                known[after.node] = join(after.registration.peer_host, after.registration.peer_port)
            elif before is not None:
                known.pop(before.node, None)
        if known != self.known:
            self.known = known
            update_addresses(self._fs, known)
            self._changed(known)
