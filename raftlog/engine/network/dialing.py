"""Decides which of two nodes dials the other, so that they do not both open a connection, and
describes a failed attempt."""

from typing import NamedTuple


class DialFailure(NamedTuple):
    """Why a node could not connect to a peer."""

    error: str
    responds: bool = False
    """True if a process has responded there, and one side has rejected the handshake."""


def dials(me: int, node: int, voters: frozenset[int]) -> bool:
    """True if `me` dials `node`, False if `node` dials `me`.

    `voters` are the node ids whose addresses all nodes know from their configuration. The address
    of any other node is known only once it has registered with a voter, so other nodes dial the
    voters. Between two voters, or two other nodes, the lower node id dials.
    """
    if (me in voters) != (node in voters):
        return node in voters
    return me < node
