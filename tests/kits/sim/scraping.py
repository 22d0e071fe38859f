"""The metrics and the status of simulated brokers."""

from partitions.broker.assembly.operations import sources_of
from partitions.broker.ops.collector import prepare, scrape
from partitions.broker.ops.requests import RequestCounters
from partitions.broker.ops.sources import ConnectionStatistics, Sources
from partitions.broker.replicas import watermark_calls
from partitions.testing import SimCluster
from partitions.testing.broker import SimBroker
from tests.kits.strict_metrics import Family, parse

NOBODY = ConnectionStatistics(*len(ConnectionStatistics._fields) * [0])


def sources(broker: SimBroker) -> Sources:
    return sources_of(broker.broker, RequestCounters(), lambda: NOBODY)


def told(broker: SimBroker) -> dict[str, Family]:
    return parse(b"".join(scrape(sources(broker), openmetrics=False)).decode())


def scraped(cluster: SimCluster, broker: SimBroker) -> dict[str, Family]:
    """As the admin port does it: other brokers are asked first."""
    answered: list[bool] = []
    list(prepare(sources(broker), lambda: answered.append(True)))
    cluster.reactor.run_until(cluster.reactor.now_us() + watermark_calls.ASK_US + 1)
    assert answered == [True]
    return told(broker)
