"""The commands, the console and the metrics agree on the lag of a group."""

import json

import pytest

from cli.servers.console.views import lags
from partitions.clients.kafka import (
    Client,
    CoordinatorDestination,
    RetryPolicy,
    TopicPartition,
    offsets,
    topics,
)
from partitions.clients.kafka.groups import descriptions
from partitions.protocol import wire
from partitions.protocol.internal_topics import CONSUMER_OFFSETS
from tests.kits.sim.clusters import batch_of
from tests.kits.sim.scraping import scraped

FIRST = TopicPartition("t", 0)


@pytest.mark.parametrize("simulated", [{"offsets.topic.num.partitions": "1"}], indirect=True)
def test_a_partition_without_a_commit_counts_everywhere(quorate, simulated):
    """Each broker has one partition, so the coordinator has to ask the others."""
    client = Client(
        simulated.network(), simulated.bootstrap, retry=RetryPolicy(30, wait_for_cluster=True)
    )
    writer, run = simulated.client(), simulated.run
    run(writer.create_topic("t", 3, 1, {"min.insync.replicas": "1"}))
    for number in range(3):
        run(writer.produce("t", number, batch_of(*[b"x"] * 10)))
    run(topics.trim(client, {TopicPartition("t", number): 2 for number in range(3)}))

    def heartbeat(**fields):
        request = wire.consumer_group_heartbeat.ConsumerGroupHeartbeatRequest(
            group_id="billing", member_id="m", **fields
        )
        run(client.request(CoordinatorDestination("billing"), request, idempotent=True))

    def everywhere(group):
        (described,) = json.loads(quorate("group", "describe", group, "-o", "json").out)
        listed = json.loads(quorate("group", "list", "-o", "json").out)
        pages = run(lags.rows(client, run(descriptions.list_groups(client))[0]))
        metrics = scraped(simulated, simulated.leader(CONSUMER_OFFSETS, 0))
        rows = metrics["quorate_group_lag"].samples.items()
        return {
            described["lag"],
            *[row["lag"] for row in listed + pages if row["group"] == group],
            metrics["quorate_group_lag_records"].value(group=group),
            sum(value for (_, labels), value in rows if ("group", group) in labels),
        }

    heartbeat(rebalance_timeout=60_000, subscribed_topic_names=["t"], topic_partitions=[])
    assert everywhere("billing") == {24}
    heartbeat(member_epoch=-1)
    run(offsets.commit(client, "billing", {FIRST: 9}))
    assert everywhere("billing") == {17}, "a consumer that crashes at a record hides nothing"
    run(offsets.commit(client, "by-hand", {FIRST: 9}))
    assert everywhere("by-hand") == {1}
