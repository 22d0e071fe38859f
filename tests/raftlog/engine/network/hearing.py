"""Whether a node trusts its clock."""

from tests.raftlog.engine.rig import Node


def trusts_the_clock(node: Node, group: int = 1) -> bool:
    reach, now = node.engine.reachability, node.engine.reactor.now_us()
    return reach.hears_all(now) or not reach.unheard([node.group(group)], now)
