"""Lets the connections of a store's clients reach its member, which a client need not import."""

from metadata.rpc import Rpc
from metadata.store.host.auth import hash_in_threads
from metadata.store.host.client_connections import StoreConnections, StoreGuests
from metadata.store.host.protection import Protection
from metadata.store.member import StoreMember
from metadata.store.service import StoreService
from raftlog.host.limited_log import Complaints
from raftlog.host.stream import RunPass
from raftlog.types import ReplicaId


def guests_of(
    member: StoreMember,
    cluster_id: str,
    run_pass: RunPass,
    complaints: Complaints,
    protection: Protection,
) -> StoreGuests:
    """Create the server that accepts connections from the store's clients, and answers their
    requests (reads, writes, watches and so on) through `member`."""
    connections = StoreConnections(run_pass, protection)
    rpc = connections.rpc = Rpc(member.reactor, ReplicaId(0, b""), connections.send)
    hash_in_threads(member)
    service = StoreService(member.reactor, rpc, member, cluster_id, connections.close)
    return StoreGuests(
        connections,
        cluster_id,
        service.disconnected,
        complaints,
        service.connected,
        member.boundary,
    )
