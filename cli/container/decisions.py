"""Pure decisions on when a container's empty volume is formatted, and with which ids and voters.

A container with an empty volume generates a random directory id, keeps it in memory only, and
waits. Bootstrapping a new cluster needs the directory ids of all voters of the metadata quorum, so
all of them must be waiting. Those ids identify the cluster's initial voters.

A volume that is emptied later gets a new id, which matches no initial voter. So a broker that has
lost its data cannot vote for a controller, and must be admitted by an existing one.
"""

import hashlib
from collections.abc import Iterable, Sequence
from typing import Final, NamedTuple

from partitions.broker.ops.membership import BrokerMembership
from partitions.clients.tools.provisioning.formatting import parse_voters
from raftlog.disk.properties import Properties, Voter

PAGE: Final = "docs/operate/containers.md"


class Seat(NamedTuple):
    """An initial voter as the settings describe it, with its admin port's response, if any."""

    node: int | None
    """None accepts whichever broker is at the address."""
    host: str
    port: int
    """Of the peer listener."""
    response: BrokerMembership | None = None


class StartLater(NamedTuple):
    """The decision that the empty volume cannot be formatted yet, so the container should retry."""

    reason: str


class StartRefusal(NamedTuple):
    """The decision that the volume cannot be formatted until the operator changes something."""

    reason: str


def join(
    me: BrokerMembership, responses: Iterable[BrokerMembership], cluster_id: str
) -> Properties | StartLater:
    """Decide whether a container with an empty volume can join an existing cluster. Return the
    meta.properties to format the volume with, or the reason to keep waiting.

    `me` describes this container, and `responses` the ones that it has polled. `cluster_id` is the
    expected id of the cluster, or empty if any will do.
    """
    members = [each for each in responses if each.cluster_id]
    ids = sorted({str(each.cluster_id) for each in members} | {cluster_id} - {""})
    if len(ids) > 1:
        return StartLater(
            f"the brokers that respond, and CLUSTER_ID if it is set, name different clusters: "
            f"{', '.join(ids)}. Correct the addresses or the id"
        )
    directory = bytes.fromhex(me.directory_id)
    for each in members:
        initial_voters = parse_voters(",".join(each.founders)) if each.founders else ()
        is_initial_voter = any(voter[:2] == (me.node_id, directory) for voter in initial_voters)
        # An empty volume normally needs a controller to admit it. The exception is an initial voter
        # of a cluster that was just bootstrapped, whose vote the first election may need. Its
        # directory id exists only in this process, so it cannot have lost a vote or any data.
        if each.controller is not None or (is_initial_voter and not each.recovery):
            return Properties(ids[0], me.node_id, directory, initial_voters, each.recovery)
    if members:
        return StartLater(
            f"cluster {ids[0]} exists on {_brokers(members)}, but has no controller, and an empty "
            "volume cannot vote. Start the voters that still have their volumes. If a majority of "
            f"the volumes is lost for good, recover from a survivor: see 'Lost volumes' in {PAGE}"
        )
    return StartLater(
        "no broker of a cluster responds. For a NEW cluster, run `quorate container bootstrap` "
        "once, in the container of a voter. If there was a cluster, start its brokers with their "
        f"volumes instead: bootstrapping makes an empty one. See {PAGE}"
    )


def bootstrap(
    node: int, seats: Sequence[Seat], others: Iterable[BrokerMembership], cluster_id: str
) -> Properties | StartLater | StartRefusal:
    """Decide whether a new cluster can be created. Return the meta.properties for the voter `node`,
    or the reason to wait or to refuse.

    `seats` are the configured voters with their containers' responses, and `others` the responses
    of containers that are not voters. The result is the same whenever the same containers are
    waiting, so two concurrent attempts agree.
    """
    responses = [*[seat.response for seat in seats if seat.response], *others]
    if members := [each for each in responses if each.cluster_id]:
        return StartRefusal(
            f"cluster {members[0].cluster_id} exists on {_brokers(members)}, and a cluster is "
            f"bootstrapped only once. Empty volumes join it when it has a controller: see {PAGE}"
        )
    voters = []
    for seat in seats:
        if seat.response is None:
            silent = ", ".join([each.host for each in seats if each.response is None])
            return StartLater(f"all voters must be waiting, but there is no response from {silent}")
        if seat.node not in (None, seat.response.node_id):
            return StartRefusal(
                f"{seat.host} should be voter {seat.node}, but its admin port is that of broker "
                f"{seat.response.node_id}. Each container needs an address of its own"
            )
        directory = bytes.fromhex(seat.response.directory_id)
        voters.append(Voter(seat.response.node_id, directory, seat.host, seat.port))
    own = next((voter for voter in voters if voter.node_id == node), None)
    if own is None:
        return StartRefusal(f"broker {node} is not a voter: run this in a voter's container")
    voters.sort()
    drawn = hashlib.sha256(b"".join([voter.directory_id for voter in voters])).hexdigest()[:32]
    return Properties(cluster_id or drawn, node, own.directory_id, tuple(voters))


def _brokers(members: Iterable[BrokerMembership]) -> str:
    nodes = sorted({each.node_id for each in members})
    return f"broker{'s' * (len(nodes) > 1)} {', '.join(map(str, nodes))}"
