"""What is made while broker 3 of three is down, and the cluster chooses the replicas."""

from random import Random
from typing import Any

from partitions.protocol.wire import ApiKey
from tests.interop.comparison.client import Client
from tests.interop.comparison.families.choices import TIMEOUT_MS, coin
from tests.interop.comparison.run import Family


def _describe(client: Client, name: str, partitions: int) -> None:
    def is_complete(response: Any) -> bool:
        (topic,) = response.topics
        return sum(part.leader_id > 0 for part in topic.partitions) == partitions

    client.call(ApiKey.METADATA, until=is_complete, topics=[{"name": name}])


def new_topics(random: Random, client: Client) -> None:
    name, count = client.name("t"), random.randint(1, 4)
    client.clean_up(name)
    wanted = {"name": name, "num_partitions": count}
    for factor, is_trial in (
        (4, coin(random)),
        (3, True),
        (random.choice([-1, 1, 2, 3, 3]), False),
    ):
        topics = [{**wanted, "replication_factor": factor}]
        client.call(
            ApiKey.CREATE_TOPICS,
            client.version(ApiKey.CREATE_TOPICS, 4),
            only=lambda response: setattr(response.topics[0], "configs", []),
            topics=topics,
            timeout=TIMEOUT_MS,
            validate_only=is_trial,
        )
    _describe(client, name, count)
    more = {"name": name, "count": count + 2, "assignments": None}
    client.call(ApiKey.CREATE_PARTITIONS, topics=[more], timeout=TIMEOUT_MS)
    _describe(client, name, count + 2)


FAMILY = Family("new_topics", [new_topics], [], seeds=12)
