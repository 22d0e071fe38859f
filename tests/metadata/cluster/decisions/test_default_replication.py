"""Which brokers count towards the default replication factor."""

from dataclasses import replace

import pytest

from metadata.cluster.decisions.default_replication import default_factor
from metadata.cluster.settings import BrokerLayers
from tests.kits.metadata.samples import after, cluster, registered


@pytest.mark.parametrize(
    "hosts, factor",
    [
        ({1: "a", 1001: "a", 2001: "a"}, 1),
        ({1: "a", 1001: "a", 2: "b", 1002: "b"}, 1),
        ({1: "a", 1001: "a", 2: "b", 3: "c"}, 3),
        ({1: "a", 2: "a", 3: "a"}, 3),
        ({1: "a", 1001: "b", 2001: "c"}, 3),
    ],
)
def test_the_workers_of_a_broker_count_once(hosts, factor):
    records = [
        replace(registered(node, epoch), peer_host=host)
        for epoch, (node, host) in enumerate(hosts.items(), 1)
    ]
    assert default_factor(after(cluster([]), records), BrokerLayers()) == factor
