"""Lets a new cluster elect its first controller without waiting for an election timeout.

To Raft, that is only a timer that expires early: every rule of the vote applies as usual.
"""

from typing import Final

from raftlog.engine.engine import Engine
from raftlog.types import METADATA_GROUP

CHECK_US: Final = 5_000
CHECKS_MAX: Final = 100
"""If the voters take longer to connect, the ordinary timers have expired anyway."""


def campaign_if_new(engine: Engine, checks_left: int = CHECKS_MAX) -> None:
    """If this broker is the first voter of a metadata quorum that has never had an election,
    campaign as soon as all other voters are connected."""
    group, reactor = engine.groups[METADATA_GROUP], engine.reactor
    voters = group.node.configuration.voters
    if group.node.term or not voters or voters[0] != engine.me or not checks_left:
        return
    if {voter.node for voter in voters[1:]} <= set(engine.reachability.connected_nodes()):
        group.campaign(reactor.now_us())
    else:
        reactor.call_at(
            reactor.now_us() + CHECK_US, lambda: campaign_if_new(engine, checks_left - 1)
        )
