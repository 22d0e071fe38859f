"""Commands ask for tiers and compaction with our own requests."""

import json

import pytest

from cli.exits import ExitCode
from partitions.broker.api import VERSIONS
from partitions.clients.kafka import ANY, ClientError, TopicPartition, tiering
from partitions.protocol import wire
from partitions.protocol.records import Record, build_batch
from raftlog.testing.reactor import EPOCH_MS
from tests.kits.waiting import run_until
from tests.partitions.clients.tools.admin.tiered_topics import SETTINGS, TIERED, batch

pytestmark = pytest.mark.parametrize("simulated", [SETTINGS], indirect=True, ids=[""])


def test_a_broker_without_the_request_is_not_sent_it(simulated, monkeypatch):
    monkeypatch.setattr(VERSIONS, "_with_own", VERSIONS._keys)
    client = simulated.client()
    with pytest.raises(ClientError, match="lacks DescribeTiers: it is not quorate, or an earlier"):
        simulated.run(client.request(ANY, wire.describe_tiers.DescribeTiersRequest()))


def test_the_object_store_and_the_leader_tell_the_same_about_tiers(simulated):
    client = simulated.client()
    simulated.run(client.create_topic("t", 1, 1, TIERED))
    for number in range(4):
        simulated.run(client.produce("t", 0, batch(number)))
    ((node, replica),) = simulated.replicas("t", 0).items()
    run_until(simulated, lambda: replica.tiered_end_offset == 3)
    later_us = simulated.reactor.now_us() + 1_000_000  # the manifest follows the segments
    run_until(simulated, lambda: simulated.reactor.now_us() > later_us)

    async def told(client):
        (cluster,) = await tiering.folders(client)
        (topic,) = await tiering.folders(client, cluster)
        stored = await tiering.stored_partitions(client, f"{cluster}/{topic}", [0, 1])
        state = (await tiering.states(client, (await client.brokers())[node], ["t"]))[place]
        with pytest.raises(ClientError, match="look again"):
            await tiering.resume(client, ANY, place, "id")
        return stored, state

    place = TopicPartition("t", 0)
    stored, state = simulated.run(told(client))
    assert [(each.topic, each.start, each.end) for each in stored] == [("t", 0, 3)]
    assert (state["remote_end"], state["open_transaction"], state["stop"]) == (3, None, None)


def test_compaction_is_requested_and_watched_without_an_admin_port(quorate, simulated):
    client = simulated.client()
    simulated.run(client.create_topic("t", 1, 1, {"cleanup.policy": "compact"}))
    for _ in range(3):
        same = build_batch([Record(key=b"k", value=b"v")], base_timestamp=EPOCH_MS)
        simulated.run(client.produce("t", 0, bytes(same)))
    result = quorate("topic", "compact", "t", "--now", "-o", "json")
    assert result.code == ExitCode.OK, result
    (row,) = json.loads(result.out)
    assert row["compacted"] and (row["dirty_ratio"], row["error"]) == (0, None)
