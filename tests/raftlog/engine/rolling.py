"""Moves a write-ahead log on to new segments."""

from tests.raftlog.engine.kit import Writer
from tests.raftlog.engine.rig import Node, Rig


def roll(rig: Rig, writer: Writer, node: Node, rolls: int) -> None:
    """Write until the node's write-ahead log has moved on by so many segments."""
    goal = node.engine.wal.statistics().rolls + rolls
    while node.engine.wal.statistics().rolls < goal:
        writer.write(20)
        rig.run(0.05)
