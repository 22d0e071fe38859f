"""A group that has gone to sleep."""

from .harness import MS, TIMING, World, voters
from .values import rid

HOUR = 3600 * 1000 * MS


def asleep() -> World:
    """A leads; B and C have everything, know it, and are covered."""
    world = voters()
    world.elect("A")
    world.propose("A", b"x")
    world.settle()
    world.advance(TIMING.heartbeat_us)
    for name in "BC":
        assert world["A"].coverable(rid(name))
        world["A"].cover(rid(name), True)
        world[name].set_covered(True, world.now)
    return world
