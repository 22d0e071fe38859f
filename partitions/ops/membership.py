"""`/cluster` of the admin port: which cluster a broker belongs to, for those that want to join."""

from __future__ import annotations

import msgspec

from raftlog.disk.properties import Properties


class BrokerMembership(msgspec.Struct, frozen=True):
    """A broker's response, or that of a container that waits with an empty volume."""

    node_id: int
    directory_id: str
    cluster_id: str | None = None
    """None: the directory is not formatted yet."""
    founders: tuple[str, ...] = ()
    """The first voters, as in `controller.quorum.voters`."""
    recovery: str = ""
    controller: int | None = None
    """If one is known and connected."""


def of_broker(properties: Properties, controller: int | None) -> BrokerMembership:
    """That of the broker with this directory."""
    return BrokerMembership(
        properties.node_id,
        properties.directory_id.hex(),
        properties.cluster_id,
        tuple(map(str, properties.voters)),
        properties.recovery,
        controller,
    )


def encode(membership: BrokerMembership) -> bytes:
    """As a line of JSON."""
    return msgspec.json.encode(membership) + b"\n"


def decode(body: bytes) -> BrokerMembership | None:
    """None if this is something else."""
    try:
        return msgspec.json.decode(body, type=BrokerMembership)
    except (msgspec.DecodeError, RecursionError):
        return None
