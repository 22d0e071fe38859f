"""`topic describe` and `topic restore` against simulated brokers and their bucket."""

import json

import pytest

from cli.exits import ExitCode
from metadata.cluster.records import Acl
from metadata.cluster.settings.security import AUTHORIZER
from partitions.clients.kafka import ANY, ClientError, TopicPartition, configs, tiering
from partitions.clients.kafka.configs import ConfigOwnerType
from partitions.clients.registry import review
from partitions.clients.registry import topic as registry_topic
from partitions.clients.tools.admin.tiering import restoring
from partitions.clients.tools.security.acls import STANDARD
from partitions.object_stores.seam import ObjectStoreUnavailable
from partitions.protocol.records import Record, build_batch, iter_records, split_batches
from partitions.protocol.schemas import names
from partitions.protocol.schemas.records import SchemaValue, schema
from partitions.testing import SimCluster, broker
from partitions.testing.object_store import Fate
from partitions.testing.tiering import folder_of
from raftlog.testing.reactor import EPOCH_MS
from tests.kits.waiting import run_until
from tests.partitions.clients.tools.admin.tiered_topics import SETTINGS, TIERED, allow_only, batch

RECORDS, FIRST = 20, 3
pytestmark = pytest.mark.parametrize("simulated", [SETTINGS], indirect=True, ids=[""])


def lost_cluster(name, batch=batch, own=TIERED, settings=SETTINGS):
    """The objects that a cluster leaves: in partition 0 a segment for each record, of which the
    first are trimmed and the last is not uploaded; partition 1 is empty."""
    with pytest.MonkeyPatch.context() as patched:
        patched.setattr(broker, "CLUSTER_ID", name)
        cluster = SimCluster(2, nodes=1, settings=settings)
    cluster.start()
    client = cluster.client()
    cluster.run(client.create_topic("t", 2, 1, own))
    for number in range(RECORDS + 1):
        cluster.run(client.produce("t", 0, batch(number)))
    cluster.run(client.delete_records("t", 0, FIRST))
    run_until(cluster, lambda: cluster.replicas("t", 0)[1].tiered_end_offset == RECORDS)
    cluster.reactor.run_until(lambda: False, limit_us=cluster.reactor.now_us() + 1_000_000)
    return cluster.world.bucket.objects


@pytest.fixture(scope="module")
def lost():
    return lost_cluster("lost")


@pytest.fixture
def ask(quorate, simulated, lost):
    simulated.world.bucket.objects.update(lost)

    def succeeds(line):
        result = quorate(*line.split(), "-o", "json")
        assert result.code == ExitCode.OK, result
        return json.loads(result.out)

    return succeeds


def read(cluster, topic, offset, end):
    client, found = cluster.client(), []
    while offset < end:
        for header, data in split_batches(cluster.run(client.fetch(topic, 0, offset)).records):
            found += [(header.base_offset, int(each.value)) for each in iter_records(data)]
            offset = header.next_offset
    return found


def test_a_topic_comes_back_with_its_offsets_though_its_leader_dies(ask, quorate, simulated, lost):
    bucket, killed = simulated.world.bucket, []

    def fate(operation, key, random):
        if operation == "copy" and bucket.requests["copy"] == 10:
            killed.append(simulated.leader("t", 0))
            simulated.reactor.call_soon(killed[0].kill)
        return Fate(50_000)  # so the leader has answered the creation before it dies

    bucket.fate = fate
    assert [row["state"] for row in ask("topic restore t --dry-run")] == ["planned"] * 2
    assert ask("topic list") == []
    rows = ask("topic restore t -r 3")
    ends = [(row["first_offset"], row["next_offset"], row["state"]) for row in rows]
    assert killed and ends == [(FIRST, RECORDS, "restored"), (0, 0, "restored")]
    assert ask("topic restore t") == rows, "the same command only waits"
    assert simulated.run(simulated.client().produce("t", 0, batch(RECORDS))) == RECORDS
    assert ask("config describe --topic t segment.bytes")[0]["value"] == "1024"
    tiers = ask("topic describe t")[0]["tiers"]
    assert (tiers["local_start"], tiers["remote_segments"]) == (RECORDS, RECORDS - FIRST)
    assert "UPLOAD LAG" in quorate("topic", "describe", "t").out
    assert {key: bucket.objects.pop(key) for key in lost} == lost, "the source is as it was"
    assert read(simulated, "t", FIRST, RECORDS + 1) == [(n, n) for n in range(FIRST, RECORDS + 1)]


def test_two_topics_of_one_name_are_told_apart(ask, quorate, simulated, lost):
    twin = {key.replace("lost/", "twin/"): data for key, data in lost.items()}
    simulated.world.bucket.objects.update(twin)
    one, other = ask("topic restore --list")
    assert (one["topic"], one["partitions"], one["newest"]) == ("t", 2, "2023-11-14T22:13:20+00:00")
    result = quorate("topic", "restore", "t")
    assert result.code == ExitCode.USAGE and f"{one['folder']} or {other['folder']}" in result.err
    assert ask(f"topic restore {other['folder']} --as copy")[0]["topic"] == "copy"
    assert (
        "another name with --as" in quorate("topic", "restore", one["folder"], "--as", "copy").err
    )
    assert [row["own"] for row in ask("topic restore --list")] == [True, False, False]
    assert "has no topic" in quorate("topic", "restore", "other").err
    simulated.world.bucket.fail(ObjectStoreUnavailable("the store is away"))
    assert "the store is away" in quorate("topic", "restore", "--list").err
    simulated.world.bucket.fate = lambda operation, key, random: Fate(60_000_000)
    assert "the object store did not respond" in quorate("topic", "restore", "--list").err


@pytest.mark.parametrize(("retention", "count"), [("-1", 0), ("36500d", 0), ("1d", 1)])
def test_a_restore_warns_of_records_that_retention_deletes_at_once(ask, quorate, retention, count):
    restore = "topic", "restore", "t", "--dry-run", "-c", f"retention.ms={retention}"
    assert "retention.ms" not in quorate(*restore).err
    said = quorate(*restore, "-c", "retention.basis=timestamp").err
    assert said.count("all records of 1 of the partitions are older than retention.ms") == count


def test_a_missing_object_stops_a_restore_until_it_is_given_up(ask, quorate, simulated, lost):
    del simulated.world.bucket.objects[min(key for key in lost if f"/{8:020d}-" in key)]
    result = quorate("topic", "restore", "t", "-r", "1", "--wait", "2")
    assert result.code == ExitCode.FAILED and "for the offsets before 9" in result.err
    assert "offsets before 9" in quorate("topic", "describe", "t").err
    assert read(simulated, "t", FIRST, 8) == [(n, n) for n in range(FIRST, 8)]
    ask("topic trim t -p 0 --before 9")
    assert ask("topic restore t")[0]["state"] == "restored"
    assert read(simulated, "t", 9, RECORDS) == [(n, n) for n in range(9, RECORDS)]


@pytest.mark.parametrize("suffix", [".log", ".index"])
def test_a_damaged_object_stops_a_restore_until_it_is_back(ask, quorate, simulated, lost, suffix):
    bucket = simulated.world.bucket
    (key,) = [key for key in lost if f"/{8:020d}-" in key and key.endswith(suffix)]
    bucket.objects[key] = lost[key][:-1] + bytes([lost[key][-1] ^ 1])
    result = quorate("topic", "restore", "t", "-r", "1", "--wait", "2")
    assert result.code == ExitCode.FAILED and f"{key} is damaged" in result.err
    assert "for the offsets before 9" in result.err
    assert bucket.requests["copy"] <= 2 * (11 - FIRST), "no attempt copies a segment again"
    bucket.objects[key] = lost[key]
    assert ask("topic restore t")[0]["state"] == "restored"
    assert read(simulated, "t", FIRST, RECORDS) == [(n, n) for n in range(FIRST, RECORDS)]


@pytest.mark.parametrize("says", ["they are missing", "is not a manifest"])
def test_a_partition_without_a_manifest_fails_the_command_and_not_the_others(
    ask, quorate, simulated, lost, says
):
    objects = simulated.world.bucket.objects
    (key,) = [key for key in lost if "/1/manifest" in key]
    objects[key] = b"damaged"
    if "missing" in says:
        del objects[key]
    result = quorate("topic", "restore", "t")
    assert result.code == ExitCode.FAILED and "1 of 2 partitions begin empty" in result.err
    assert says in result.err and read(simulated, "t", FIRST, FIRST + 1) == [(FIRST, FIRST)]


def test_clients_name_only_topics_folders_and_need_the_permission(ask, simulated, lost):
    folder = ask("topic restore --list")[0]["folder"]
    client = simulated.client()
    for work in (
        tiering.folders(client, ".."),
        tiering.folders(client, f"{folder}/0"),
        tiering.stored_partitions(client, "..", [0]),
        tiering.stored_partitions(client, folder, [-1]),
        tiering.stored_partitions(client, folder, [0] * 33),
    ):
        with pytest.raises(ClientError, match="INVALID_REQUEST"):
            simulated.run(work)
    rules = {AUTHORIZER: STANDARD, "allow.everyone.if.no.acl.found": "true"}
    cluster = SimCluster(3, nodes=1, settings=SETTINGS | rules)
    cluster.start()
    client = cluster.client()
    cluster.run(client.create_topic("plain", 1, 1))
    allow_only(cluster, Acl(4, "kafka-cluster", 3, "User:*", "*", 5, 3))  # CREATE
    cluster.run(client.create_topic("tiered", 1, 1, TIERED))
    restored = {"remote.log.restore.from": folder, "remote.log.restore.offsets": "3-20"}
    for work in (
        tiering.folders(client),
        client.create_topic("t", 1, 1, TIERED | restored),
    ):
        with pytest.raises(ClientError, match="CLUSTER_AUTHORIZATION_FAILED"):
            cluster.run(work)


def test_to_resume_takes_the_permission_to_delete_records(simulated):
    rules = {AUTHORIZER: STANDARD, "allow.everyone.if.no.acl.found": "true"}
    cluster = SimCluster(3, nodes=1, settings=SETTINGS | rules)
    cluster.start()
    client = cluster.client()
    cluster.run(client.create_topic("t", 1, 1, TIERED))

    def resume(partition):
        cluster.run(tiering.resume(client, ANY, TopicPartition("t", partition), "id"))

    for partition in (0, 7, -1):
        with pytest.raises(ClientError, match="look again"):
            resume(partition)
    allow_only(cluster, Acl(2, "t", 3, "User:*", "*", 11, 3))  # ALTER_CONFIGS
    with pytest.raises(ClientError, match="TOPIC_AUTHORIZATION_FAILED"):
        resume(0)


def test_too_many_partitions_are_refused_with_the_limit(quorate, simulated, monkeypatch, ask):
    monkeypatch.setattr(restoring, "offsets_of", lambda source: ((10**8, 10**8),) * 1639)
    result = quorate("topic", "restore", "t", "--dry-run")
    assert result.code == ExitCode.FAILED
    assert "its 1,639 partitions take 32,779 characters, and the limit is 32,767" in result.err


def test_describe_says_that_uploads_wait_for_a_transaction(quorate, simulated):
    client, producer = simulated.client(), simulated.transactional_producer("id")
    simulated.run(client.create_topic("t", 1, 1, TIERED))
    simulated.run(producer.start())
    simulated.run(producer.add([("t", 0)]))
    who = {"producer_id": producer.identity.producer_id, "producer_epoch": producer.identity.epoch}
    who |= {"base_sequence": 0, "transactional": True}
    simulated.run(producer.produce("t", 0, batch(0, **who)))
    assert not quorate("topic", "describe", "t").err
    simulated.run(client.produce("t", 0, batch(1)))
    assert "the transaction that is open since offset 0" in quorate("topic", "describe", "t").err
    simulated.run(producer.end(commits=True))
    run_until(
        simulated, lambda: any(r.tiered_end_offset for r in simulated.replicas("t", 0).values())
    )
    assert not quorate("topic", "describe", "t").err


def test_a_stop_is_described_and_ends_after_a_preview_and_a_restore(ask, quorate, simulated, lost):
    objects = simulated.world.bucket.objects
    simulated.run(simulated.client().create_topic("u", 2, 1, TIERED))
    folder = folder_of(simulated, "u")
    objects |= {f"{folder}/{key.split('/', 2)[2]}": lost[key] for key in lost if "/0/" in key}
    for each in simulated.running():
        each.kill()
    simulated.start()
    run_until(simulated, lambda: f"{folder}/keep-0" in objects)
    said = quorate("topic", "describe", "u").err
    assert f"offsets {FIRST} to {RECORDS - 1}" in said and "topic resume u --dry-run" in said
    assert quorate("topic", "resume", "u").code == ExitCode.USAGE
    (row,) = ask("topic resume u --dry-run")
    assert (row["discard_from"], row["discard_until"], row["state"]) == (FIRST, RECORDS, "stopped")
    assert f"topic restore {folder} --as" in quorate("topic", "resume", "u", "--dry-run").err
    ask(f"topic restore {folder} --as saved")
    assert [row["state"] for row in ask("topic resume u --discard")] == ["resumed"]
    run_until(simulated, lambda: sum(key.startswith(folder) for key in objects) == 2)
    assert ask("topic resume u --discard") == []
    assert read(simulated, "saved", FIRST, RECORDS) == [(n, n) for n in range(FIRST, RECORDS)]


def test_config_describe_tells_a_secret_from_a_missing_value(quorate, simulated):
    names = "remote.log.storage.secret.key", "remote.log.storage.region"
    said = quorate("config", "describe", "--broker", "1", *names).out
    assert f"hidden (file: {names[0]})" in said and said.count("hidden") == 1


def test_a_restore_keeps_retention_and_replicas_and_its_settings_stay_with_it(quorate, simulated):
    own = {name: value for name, value in TIERED.items() if name != "retention.ms"}
    lost = lost_cluster("lost", own=own, settings=SETTINGS | {"log.retention.ms": "-1"})
    simulated.world.bucket.objects.update(lost)
    assert quorate("topic", "restore", "t").code == ExitCode.OK
    client = simulated.client()
    entries = simulated.run(configs.describe(client, ConfigOwnerType.TOPIC, ["t"]))["t"]
    assert (entries["retention.ms"].value, len(simulated.replicas("t", 0))) == ("-1", 3)
    state = {name: entry for name, entry in entries.items() if "restore" in name and entry.value}
    assert state and all(entry.read_only and entry.config_source != 1 for entry in state.values())
    own = {name: entry for name, entry in entries.items() if entry.config_source == 1} | state
    with pytest.raises(ClientError, match="belong to the restore of t"):
        simulated.run(client.create_topic("copy", 2, 1, {n: e.value for n, e in own.items()}))
    assert not simulated.replicas("_schemas", 0), "these records have no schema"


@pytest.mark.parametrize("subject", [None, "t-value", "refunds-value"])
def test_the_schema_ids_of_restored_records_go_to_no_other_schema(quorate, simulated, subject):
    def framed(number):
        value = b"\0\0\0\0\7" + bytes(600)
        return bytes(build_batch([Record(value=value)], base_timestamp=EPOCH_MS))

    simulated.world.bucket.objects.update(lost_cluster("lost", framed))
    client = simulated.client()
    if subject:
        simulated.run(registry_topic.prepare(client, "_schemas"))
        known = [schema(subject, 1, SchemaValue(id=7, schema='"long"'))]
        simulated.run(
            client.produce("_schemas", 0, bytes(build_batch(known, base_timestamp=EPOCH_MS)))
        )
    result = quorate("topic", "restore", "t")
    assert result.code == (ExitCode.FAILED if subject == "refunds-value" else ExitCode.OK), result
    assert ("such as refunds-value" in result.err) == (subject == "refunds-value")
    state = simulated.run(review.read(client, "_schemas", 5))
    assert state.contexts[names.DEFAULT].max_id == (7 if subject else 1_000_007)


def test_a_cluster_that_is_not_the_owner_discards_nothing_until_it_takes_over(
    ask, quorate, simulated
):
    bucket = simulated.world.bucket
    for name in ("u", "gone"):
        simulated.run(simulated.client().create_topic(name, 1, 1, TIERED))
    assert "nothing to take over" in quorate("cluster", "take-over").out
    other = f"{broker.CLUSTER_ID}/owner/{2:010d}-{0:018d}-{'0' * 32}"
    bucket.objects[other], bucket.modified_ms[other] = b"", simulated.reactor.wall_ms()
    for each in simulated.running():
        each.kill()
    simulated.start()
    run_until(
        simulated, lambda: all(b.broker.upkeep.tiering.problem() for b in simulated.running())
    )
    ask("topic delete gone")
    assert "does not own its objects" in quorate("topic", "describe", "u").err
    for option in ("--dry-run", "--discard"):
        result = quorate("topic", "resume", "u", option)
        assert result.code == ExitCode.FAILED and "In a clone, leave it so" in result.err
    for options in ([], ["--dry-run"]):
        result = quorate("cluster", "take-over", *options)
        assert result.code == ExitCode.FAILED and "the owner seems to be running" in result.err
    bucket.modified_ms[other] -= 60_000
    planned = ask("cluster take-over --dry-run")
    assert (planned["owner"], planned["deleted_topics"]) == (False, ["gone"])
    assert max(key for key in bucket.objects if "/owner/" in key) == other
    assert ask("cluster take-over")["taken_over"]
    run_until(
        simulated, lambda: not any(b.broker.upkeep.tiering.problem() for b in simulated.running())
    )
    again = ask("cluster take-over")
    assert (again["owner"], again["taken_over"]) == (True, False)
