"""What brokers answer to a check of health."""

from typing import Any

from cli.shared_options import Address
from partitions.clients.kafka import ClientError
from partitions.clients.tools.admin.broker_views import BrokerView
from partitions.protocol import wire

AT = {node: Address("host", 9000 + node) for node in (1, 2, 3)}
_M = wire.metadata


def topic(*leaders: int, live: tuple[int, ...] = (1, 2, 3)) -> Any:
    parts = [
        _M.MetadataResponsePartition(
            partition_index=n, leader_id=leader, replica_nodes=[1, 2, 3], isr_nodes=list(live)
        )
        for n, leader in enumerate(leaders)
    ]
    return _M.MetadataResponseTopic(name="t", partitions=parts)


WELL = BrokerView("c", 2, AT, (topic(1, 2, 3),), (1, 2, 3))


def asked(*answers: BrokerView | ClientError) -> dict[Address, BrokerView | ClientError]:
    return dict(zip(AT.values(), answers, strict=True))
