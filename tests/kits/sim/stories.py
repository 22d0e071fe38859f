"""Short stories about simulated brokers, each with the mutant that it catches."""

import pytest

from jepsen.mutants import MUTANTS
from partitions.testing import SimCluster
from tests.kits.sim.reassignments import TOPIC, settled

US = 1_000_000


def wait(cluster, seconds):
    cluster.reactor.run_until(cluster.reactor.now_us() + int(seconds * US))


def within(cluster, seconds, condition):
    """Does the condition come true in this virtual time?"""
    for _ in range(int(seconds * 10)):
        if condition():
            return True
        wait(cluster, 0.1)
    return False


def with_partition(brokers, nodes, settings=None, configs=None):
    """A cluster whose only partition is on `nodes`, and its client."""
    cluster = SimCluster(1, brokers, settings=settings, whole_trace=False)
    cluster.start()
    client = cluster.client()
    cluster.run(cluster.all_alive())
    cluster.run(client.create_topic(TOPIC, 1, len(nodes), configs))
    cluster.run(client.reassign(TOPIC, 0, nodes))
    cluster.run(settled(cluster, nodes))
    return cluster, client


def assert_catches(mutant, harm, story, *arguments):
    """With the mutant, the story fails at the assertion whose message is `harm`."""
    with pytest.MonkeyPatch.context() as patch:
        MUTANTS[mutant].patch(patch)
        with pytest.raises(AssertionError, match=f"^{harm}"):
            story(*arguments)
