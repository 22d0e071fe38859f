"""What commands record about queues, and show about the retention that those hold back."""

import json

import pytest

from metadata.cluster.quorum import controller
from partitions.broker.security import Operation
from partitions.broker.security.authorizer import ResourceKind
from partitions.clients.kafka import ClientError, configs, queues
from partitions.protocol.errors import ErrorCode
from partitions.protocol.records import Record
from raftlog.testing import reactor
from tests.partitions.clients.tools.admin.dead_letters import Shop

DAY_MS = 86_400_000
SKIP = "group reset-offsets jobs --topic jobs --to-latest --execute"


@pytest.fixture
def shop(quorate, quiet, monkeypatch):
    return Shop(quorate, monkeypatch)


def succeeds(shop, line):
    result = shop.quorate(*line.split())
    assert result.code == 0, result.err
    shop.run(shop.client.network.sleep(0.2))
    return result


def recorded(shop):
    return list(shop.run(queues.recorded(shop.client, ["jobs"]))["jobs"])


@pytest.mark.parametrize("end", ["group delete jobs", "group delete-offsets jobs --topic jobs"])
def test_apply_records_a_queue_again_after_it_has_ended(shop, end, tmp_path):
    (tmp_path / "queues.toml").write_text("[queues.jobs]\n")
    apply = f"apply {tmp_path / 'queues.toml'} -o json"
    succeeds(shop, apply)
    succeeds(shop, f"{end} --dry-run")
    assert recorded(shop) == ["jobs"]
    succeeds(shop, end)
    assert recorded(shop) == [] and shop.listed("queue") == []
    assert [row["kind"] for row in json.loads(succeeds(shop, apply).out)] == ["queue"]
    assert recorded(shop) == ["jobs"]


def test_holding_back_a_topic_of_another_name_takes_a_permission_on_it(shop):
    shop.deny(ResourceKind.TOPIC, "payroll")
    with pytest.raises(ClientError) as refused:
        shop.run(queues.record(shop.client, "workers", ["payroll"]))
    assert refused.value.code is ErrorCode.TOPIC_AUTHORIZATION_FAILED


def test_skipping_the_messages_of_a_queue_without_workers_keeps_later_ones(shop, monkeypatch):
    shop.set("", {"log.retention.check.interval.ms": "500"}, configs.ConfigOwnerType.BROKER)
    succeeds(shop, "queue create jobs")
    shop.write("jobs", Record(value=b"a"), Record(value=b"b"))
    succeeds(shop, SKIP)
    shop.write("jobs", Record(value=b"c"))
    monkeypatch.setattr(reactor, "EPOCH_MS", reactor.EPOCH_MS + 15 * DAY_MS)
    shop.run(shop.client.network.sleep(2))
    assert json.loads(succeeds(shop, "group describe jobs -o json").out)[0]["type"] == "Share"
    assert succeeds(shop, "topic describe jobs").out.split()[-2:] == ["2-2", "queue"]


@pytest.mark.parametrize("obstacle", ["hidden settings", "feature level 12"])
def test_skipping_messages_creates_no_consumer_group(quorate, quiet, monkeypatch, obstacle):
    if obstacle == "feature level 12":
        monkeypatch.setattr(controller, "LEVEL_MAX", 12)
    shop = Shop(quorate, monkeypatch)
    succeeds(shop, "queue create jobs")
    if obstacle == "hidden settings":
        shop.deny(ResourceKind.GROUP, "jobs", Operation.DESCRIBE_CONFIGS)
    succeeds(shop, SKIP)
    assert json.loads(succeeds(shop, "group describe jobs -o json").out)[0]["type"] == "Share"


def test_describe_and_health_name_the_queue_that_holds_a_topic(shop, monkeypatch):
    shop.set("", {"log.retention.check.interval.ms": "500"}, configs.ConfigOwnerType.BROKER)
    succeeds(shop, "queue create jobs")
    shop.write("jobs", Record(value=b"a"), Record(value=b"b"))
    monkeypatch.setattr(reactor, "EPOCH_MS", reactor.EPOCH_MS + 15 * DAY_MS)
    shop.run(shop.client.network.sleep(2))
    cure = f"`quorate {SKIP}`"
    result = succeeds(shop, "topic describe jobs")
    row = "jobs 0 604800000 (default) -1 (default) 0-1 queue"
    assert result.out.splitlines()[-1].split() == row.split() and cure in result.err
    assert cure in succeeds(shop, "cluster health -o json").out
    shop.deny(ResourceKind.GROUP, "jobs")
    (partition,) = json.loads(succeeds(shop, "topic describe jobs -o json").out)
    hold = partition["retention"]["hold"]
    assert hold["group"] is None and "(hidden)" in hold["explanation"]
