"""Defines the HTTP route `/cluster` of a broker's admin port, from which a new broker learns which
cluster this broker belongs to."""

import msgspec

from raftlog.disk.properties import Properties


class BrokerMembership(msgspec.Struct, frozen=True):
    """The JSON body of the admin port's `/cluster`, which identifies a broker and its cluster.

    A broker's container sends it even before it has joined a cluster, while its data directory is
    still empty.
    """

    node_id: int
    directory_id: str
    cluster_id: str | None = None
    """The cluster id is None while the data directory is not formatted."""
    founders: tuple[str, ...] = ()
    """The cluster's initial voters, written as in `controller.quorum.voters`."""
    recovery: str = ""
    controller: int | None = None
    """The controller's node id; None unless one is known and connected."""


def of_broker(properties: Properties, controller: int | None) -> BrokerMembership:
    """Build the `/cluster` response of a broker from the properties of its data directory."""
    return BrokerMembership(
        properties.node_id,
        properties.directory_id.hex(),
        properties.cluster_id,
        tuple(map(str, properties.voters)),
        properties.recovery,
        controller,
    )


def encode(membership: BrokerMembership) -> bytes:
    """Serialize a `/cluster` response as one line of JSON."""
    return msgspec.json.encode(membership) + b"\n"


def decode(body: bytes) -> BrokerMembership | None:
    """Parse the body of a `/cluster` response, or return None if it is not one."""
    try:
        return msgspec.json.decode(body, type=BrokerMembership)
    except msgspec.DecodeError, RecursionError:
        return None
