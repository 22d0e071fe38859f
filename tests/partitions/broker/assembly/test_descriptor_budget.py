"""The parts of the budget of descriptors fit in the limit, whatever it is."""

import pytest

from metadata.cluster.settings import load_settings
from partitions.broker.assembly import descriptor_budget
from partitions.broker.assembly.descriptor_budget import divide, require_enough
from raftlog.errors import Misconfigured

PLAIN = {"node.id": "1", "log.dirs": "/virtual", "peer.listener": "127.0.0.1:9093"}
STORE = {"store.listener": "127.0.0.1:9094", "store.etcd.listener": "127.0.0.1:9095"}


@pytest.mark.parametrize("more", [{}, STORE])
def test_each_descriptor_above_the_least_limit_is_given_away_once(more: dict[str, str]) -> None:
    settings = load_settings(flags=PLAIN | more)
    needed = divide(0, settings, 3, 1).needed
    rest = set()
    for limit in [*range(needed, 1100), 65_536, 1 << 20]:
        budget = divide(limit, settings, 3, 1)
        connections = budget.clients + len(more) * budget.store_clients
        assert min(budget.clients, budget.store_clients, budget.idle_files, budget.handshakes) > 0
        assert budget.pinned_files >= 0
        assert connections <= limit // 2
        rest.add(limit - connections - budget.handshakes - budget.idle_files - budget.pinned_files)
    (own,) = rest
    assert own > descriptor_budget.RESERVE + descriptor_budget.STORAGE


def test_peers_and_compactions_come_before_clients_and_files() -> None:
    settings = load_settings(flags=PLAIN)
    few, many = divide(1024, settings, 3, 1), divide(1024, settings, 60, 20)
    assert many.clients < few.clients
    assert many.pinned_files < few.pinned_files


def test_a_limit_that_is_too_low_is_refused_by_name() -> None:
    settings = load_settings(flags=PLAIN)
    require_enough(divide(256, settings, 5, 1))
    with pytest.raises(Misconfigured, match=r"may have 100 open files \(ulimit -n\).* at least 1"):
        require_enough(divide(100, settings, 5, 1))
