"""The controller moves to a voter with more connections, if that is still a voter then."""

from collections.abc import Callable
from types import SimpleNamespace
from typing import Any
from unittest.mock import Mock

import pytest

from metadata.cluster.quorum.controller_placement import LOOK_US, ControllerPlacement
from metadata.rpc import RpcAnswer
from raftlog.testing.reactor import VirtualReactor
from raftlog.types import Configuration, ReplicaId, Role

ME, SECOND, THIRD = (ReplicaId(node, bytes([node]) * 16) for node in (1, 2, 3))


@pytest.mark.parametrize("voters, to", [((ME, SECOND, THIRD), [SECOND]), ((ME, THIRD), [])])
def test_only_a_present_voter_gets_the_leadership(
    voters: tuple[ReplicaId, ...], to: list[ReplicaId]
) -> None:
    """Node 1 leads without a connection to node 3. While it asks node 2, the voters change."""
    transfers: list[ReplicaId] = []
    asked: list[Callable[[RpcAnswer], None]] = []
    node = SimpleNamespace(role=Role.LEADER, confirmed=True, me=ME, term=1, transferring=False)
    node.configuration = Configuration((ME, SECOND, THIRD))
    app: Any = SimpleNamespace(group=Mock(node=node, id=0, try_transfer=transfers.append))
    rpc: Any = SimpleNamespace(
        serve=lambda *operation: None, call=lambda *request: asked.append(request[3])
    )
    reachability = SimpleNamespace(
        is_up=lambda replica: replica != THIRD, may_lead=lambda replica, group: True
    )
    engine: Any = SimpleNamespace(reachability=reachability)
    reactor: Any = VirtualReactor(1)
    ControllerPlacement(reactor, rpc, engine, app).start()
    reactor.run_until(lambda: bool(asked), limit_us=5 * LOOK_US)
    node.configuration = Configuration(voters)
    asked[0](RpcAnswer([1, 2, 3]))
    assert transfers == to
    asked[0](RpcAnswer([1, 2, 3]))
    assert transfers == to, "a transfer that has failed is not repeated at once"
