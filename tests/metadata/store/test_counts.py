"""What one put costs in messages between the members does not grow unnoticed."""

import pytest

from metadata.store.operations import Put
from tests.kits.store.virtual import VirtualStore

INTERVALS = 40


def frames(store: VirtualStore) -> int:
    return sum(node.engine.statistics().frames_out for node in store.service.nodes.values())


@pytest.mark.parametrize("puts", [1, 50])
def test_a_put_through_a_follower_takes_at_most_eight_messages(puts: int) -> None:
    """All that follows the puts is counted too, less the heartbeats of an equally long rest."""
    store = VirtualStore(1)
    service, leader = store.service, store.leader()
    follower = next(number for number in store.members if number != leader)
    service.run(1)
    # This opens the session, and moves the commit index into the nodes' shared heartbeat.
    store.do(follower, Put(b"key", b""))
    service.run(1.01)

    def count(puts: int) -> int:
        before = frames(store)
        end_us = service.reactor.now_us() + INTERVALS * service.timing.heartbeat_us
        for _ in range(puts):
            store.do(follower, Put(b"key", b""))
        assert service.reactor.now_us() < end_us
        service.reactor.run_until(end_us)
        return frames(store) - before

    idle = count(0)
    assert 7 * puts <= count(puts) - idle <= 8 * puts
    assert {member.machine.keys.revision for member in store.members.values()} == {2 + puts}
