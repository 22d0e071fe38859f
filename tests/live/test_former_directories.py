"""Directories of earlier releases open whole: those of brokers, and of embedded stores.

`tests.releases.write_directories` made an archive for each feature level. The one beside this file
is of 2026-12-23: its broker got 20 records, which the group `billing` read and committed, and was
stopped. After another start it got 10 more, and was killed.
"""

import ast
import json
import tarfile
from functools import partial
from pathlib import Path
from typing import Any

import pytest
from confluent_kafka import TopicPartition

import metadata
from metadata.cluster.feature_levels import LEVEL_MAX
from metadata.syncobj import SyncObj, SyncObjConf
from metadata.syncobj.batteries import ReplDict
from raftlog import free_ports
from tests.kits.live.clients import Record
from tests.kits.live.clients.confluent_client import ConfluentClient, read_to_end
from tests.kits.live.cluster import running
from tests.kits.live.waiting import wait_for
from tests.releases import LAST_OF_LEVEL, RELEASES, clients, reading, unpack
from tests.releases.broker import PATIENCE_S, Broker
from tests.releases.write_directories import BACKFILLS, batch, format_directory

pytestmark = pytest.mark.live

LEVELS = {each.commit: each.level for each in RELEASES}
LEVELS |= {"a54a50cd": 12, "4a8d1fa": 2, "b50a729": 3, "d69a4ee": 5, "0aeb623": 6}

IN_CI = {each.commit for each in LAST_OF_LEVEL} | {"a54a50cd"}


def since(level: int) -> list[object]:
    """The commits of this feature level and of later ones, as cases."""
    return [
        pytest.param(commit, marks=() if commit in IN_CI else pytest.mark.soak)
        for commit, own in LEVELS.items()
        if own >= level
    ]


def known_to(former: Any, now: Any) -> Any:
    """`now` without the fields that responses have got since, and with values spelled as then."""
    if isinstance(former, dict) and isinstance(now, dict):
        return {name: known_to(former[name], now[name]) for name in former if name in now}
    if isinstance(former, list) and isinstance(now, list) and len(former) == len(now):
        return [known_to(*pair) for pair in zip(former, now, strict=True)]
    is_same = now == f"{former}.0" or (former, now) == (None, "")
    return former if is_same else now


def check_contents(broker: Broker, written: dict[str, Any]) -> None:
    found, former = reading.read(broker), written["contents"]
    assert (found.keys(), found["topics"].keys()) == (former.keys(), former["topics"].keys())
    for kind in former:
        assert known_to(former[kind], found[kind]) == former[kind], kind
    for topic in former["topics"].keys() - {"table"}:
        # Files of earlier releases are checked for hidden times in the background.
        wait_for(partial(is_found_by_time, broker, topic), PATIENCE_S, f"the times of {topic}")


def is_found_by_time(broker: Broker, topic: str) -> bool:
    records = reading.partition(broker, topic, 0)["records"]
    return all(
        reading.offset_at(broker, topic, 0, timestamp)
        == next(each[0] for each in records if each[1] >= timestamp)
        for _, timestamp, *_ in records[::5] + records[-1:]
    )


def is_empty(broker: Broker, topic: str) -> bool:
    return reading.offset_at(broker, topic, 0, -2) == reading.offset_at(broker, topic, 0, -1)


def compact_again(broker: Broker) -> None:
    """Compact the table, which also writes the true times into compacted files."""
    before = reading.partition(broker, "table", 0)["records"]
    latest = sorted({ast.literal_eval(each[2])[0]: each for each in before}.values())
    broker.quorate("topic", "compact", "table", "--now")
    assert reading.partition(broker, "table", 0)["records"] == latest != before
    assert is_found_by_time(broker, "table")


def continue_work(broker: Broker, written: dict[str, Any]) -> None:
    """The clients of the former release go on."""
    producer = clients.Producer(**written["idempotent"])
    assert clients.produce(broker, "orders", producer.batch(b"once")) == written["offset"]
    assert clients.produce(broker, "orders", producer.batch(b"next", 1)) == written["offset"] + 1
    assert clients.Producer.start(broker).producer_id > producer.producer_id
    if broker.level >= 2:

        def paid() -> int:
            return reading.offsets(broker, "payers")[0][1]["committed_offset"]

        assert paid() == 1
        clients.Producer(**written["open"]).end(broker, committed=True)
        wait_for(lambda: paid() == 3, PATIENCE_S, "the offset of the open transaction")
        wait_for(
            lambda: reading.partition(broker, "payments", 0)["offsets"] == [0, 6, 6],
            PATIENCE_S,
            "the marker of the open transaction",
        )
    if broker.level >= 3:
        acquired = wait_for(lambda: clients.acquire(broker, "second"), PATIENCE_S, "a record")
        assert acquired == [(1, 1, 2)], "the released record, for the second time"
        credentials = {"security.protocol": "SASL_PLAINTEXT", "sasl.mechanism": "SCRAM-SHA-512"}
        credentials |= {"sasl.username": "alice", "sasl.password": written["password"]}
        with ConfluentClient(broker.sasl).consumer(**credentials) as consumer:
            assert set(consumer.list_topics(timeout=PATIENCE_S).topics) == {"orders"}
    if broker.level >= 7:
        local_start = partial(reading.offset_at, broker, "tiered", 0, reading.LOCAL_START)
        end = reading.offset_at(broker, "tiered", 0, -1)
        for number in range(20):
            clients.produce(broker, "tiered", batch(number))
        wait_for(lambda: local_start() > end, PATIENCE_S, "further uploads")


def test_every_former_level_has_directories() -> None:
    assert set(LEVELS.values()) >= set(range(1, LEVEL_MAX))


@pytest.mark.parametrize("commit", since(1))
def test_a_broker_has_everything_before_and_after_the_upgrade(commit: str, tmp_path: Path) -> None:
    written = unpack(commit, tmp_path)
    broker = Broker(tmp_path / "broker", LEVELS[commit])
    broker.settings["log.retention.check.interval.ms"] = 200
    with broker.running(written["time"]) as process:
        broker.follow_bucket(written)
        check_contents(broker, written)
        said = broker.quorate("cluster", "upgrade")
        if broker.level < LEVEL_MAX:
            assert f"level {LEVEL_MAX} now, before {broker.level}" in said
        process.kill()
    assert "format.version=10" in (broker.data / "meta.properties").read_text()
    with broker.running(written["time"] + PATIENCE_S):
        check_contents(broker, written)
        continue_work(broker, written)
        if broker.level >= 2:
            compact_again(broker)
    if broker.level >= 8:
        with broker.running(written["time"] + 7200):
            arrived = partial(reading.partition, broker, "reminders", 0)
            wait_for(lambda: len(arrived()["records"]) > 1, PATIENCE_S, "the record that waited")
            keys = [ast.literal_eval(each[2])[0] for each in arrived()["records"]]
            assert keys == [b"delivered", b"waits"]
            if broker.level >= 12:
                for topic in BACKFILLS:
                    wait_for(partial(is_empty, broker, topic), PATIENCE_S, f"the expiry of {topic}")


@pytest.mark.parametrize("commit", since(8))
def test_a_backup_is_restored(commit: str, tmp_path: Path) -> None:
    written, backup = unpack(commit, tmp_path), tmp_path / "backup"
    broker = Broker(tmp_path / "new", LEVELS[commit])
    format_directory(broker, broker)
    topics = ("orders", "imported", "stamped")
    with broker.running(written["time"]):
        broker.quorate("backup", "verify", backup, "--passphrase-file", tmp_path / "passphrase")
        broker.quorate("backup", "restore", backup, *(f"--topic={each}" for each in topics))
        for topic in topics:
            former = written["contents"]["topics"][topic]["0"]
            assert reading.partition(broker, topic, 0)["records"] == former["records"]


@pytest.mark.parametrize("commit", [commit for commit, level in LEVELS.items() if level >= 2])
async def test_an_embedded_store_has_everything(commit: str, tmp_path: Path) -> None:
    written = unpack(commit, tmp_path)
    listen, address = (f"127.0.0.1:{port}" for port in free_ports.pick(2))
    metadata.restore(tmp_path / "store.saved", tmp_path / "restored", address)
    expected = [(b"a", b"last"), (b"leased", b"yes"), (b"\xff\x00", bytes(range(256)))]
    async with metadata.open(tmp_path / "store", written["store"], listen=listen) as store:
        found = await store.range()
        assert [(each.key, each.value) for each in found] == expected
        assert [(each.id, each.keys) for each in await store.leases()] == [(found[1].lease, 1)]
        past = await store.range(revision=found[0].modified - 1)
        assert [each.value for each in past[:2]] == [b"4", b"soon"]
        with pytest.raises(metadata.Compacted):
            await store.range(revision=found[0].created)
        assert await store.users() == (["alice"] if LEVELS[commit] >= 7 else [])
    async with metadata.open(tmp_path / "restored", address) as store:
        assert [(each.key, each.value) for each in await store.range()] == expected


@pytest.mark.parametrize("commit", [commit for commit, level in LEVELS.items() if level >= 2])
def test_replicated_objects_have_their_state(commit: str, tmp_path: Path) -> None:
    written, table = unpack(commit, tmp_path), ReplDict()
    listen = f"127.0.0.1:{free_ports.pick(1)[0]}"
    settings = SyncObjConf(directory=str(tmp_path / "objects"), bindAddress=listen)
    member = SyncObj(written["objects"], [], settings, consumers=[table])
    try:
        table.set("new", 1, sync=True, timeout=PATIENCE_S)
        assert table.rawData() == {"k": {"list": [1, 2.5], "set": {b"x"}}, "new": 1}
    finally:
        member.destroy_synchronous()


@pytest.fixture
def former(tmp_path: Path) -> Path:
    with tarfile.open(Path(__file__).with_name("former_directories.tar.xz")) as archive:
        archive.extractall(tmp_path)
    return tmp_path


def move_to_free_ports(data: Path) -> None:
    described = json.loads((data / "dev.json").read_text())
    (broker,) = described["brokers"]
    properties = data / "broker-1/data/meta.properties"
    former = f"127.0.0.1:{broker['peer']}"
    broker.update(zip(("kafka", "peer", "admin"), free_ports.pick(3), strict=True))
    properties.write_text(properties.read_text().replace(former, f"127.0.0.1:{broker['peer']}"))
    (data / "dev.json").write_text(json.dumps(described))


def test_a_broker_has_its_records_and_offsets(former: Path) -> None:
    move_to_free_ports(former / "data")
    with running(former, nodes=1) as cluster:
        client = ConfluentClient(cluster.bootstrap)
        client.produce("orders", [Record(b"new")])
        found = [
            each.value for part in read_to_end(cluster.bootstrap, "orders", 2) for each in part
        ]
        assert set(found) == {b"new", *(b"order %d" % n for n in range(30))}
        assert len(found) == 31
        with client.consumer(**{"group.id": "billing"}) as consumer:
            committed = consumer.committed([TopicPartition("orders", n) for n in (0, 1)], 30)
        assert [each.offset for each in committed] == [10, 10]


async def test_a_store_has_its_keys_and_leases(former: Path) -> None:
    listen = f"127.0.0.1:{free_ports.pick(1)[0]}"
    async with metadata.open(former / "store", "127.0.0.1:17999", listen=listen) as store:
        found = [(each.key, each.version) for each in await store.range()]
        assert found == [(b"a", 2), (b"b", 1), (b"leased", 1)]
        assert [lease.keys for lease in await store.leases()] == [1]
