"""A damaged partition without a healthy copy keeps all its intact records, at their offsets."""

from functools import partial
from random import Random
from types import SimpleNamespace

import pytest

from partitions.broker.recover import examine, forcing, markers, salvage
from partitions.broker.recover.batches import CompactedScan, FileScan
from partitions.clients.kafka import configs
from partitions.protocol.records import split_batches
from partitions.testing.logs import quiet_logs
from raftlog.engine.returning import retired_by
from raftlog.errors import Misconfigured
from raftlog.testing.disk import PowerCut
from raftlog.wal import Wal
from tests.kits.broker.damaged import BATCHES, SPAN, STEPS, Damaged, write
from tests.kits.broker.recovery import WAL_SEGMENT_BYTES, content, look, named
from tests.kits.soak import first
from tests.partitions.broker.recover.salvaged import offsets_of
from tests.partitions.broker.replicas.returning import denied, earlier_release

END = BATCHES * SPAN


def all_but(*lost, start=0):
    return [x for x in range(start, END) if not any(base <= x < end for base, end in lost)]


def lost(result):
    return [gap[:2] for gap in result.lost]


@pytest.mark.parametrize("offset", [0, 30, 33, END - SPAN])
@pytest.mark.parametrize("at", [-2, 18, 26, 60], ids=["record", "crc", "span", "count"])
def test_only_the_damaged_batch_is_given_up(offset, at):
    damaged = Damaged("plain")
    path, position, header = damaged.place(offset)
    damaged.flip(offset, at)
    everything, before = content(damaged.disk), content(damaged.disk, damaged.path)
    damaged.plan()
    assert content(damaged.disk) == everything
    result = damaged.salvage()
    assert lost(result) == [(offset, offset + SPAN)]
    assert [each[:3] for each in result.lost[0].damages] == [(path, position, header.size)]
    assert damaged.offsets() == all_but(*lost(result))
    assert damaged.log().end == END, "no offset is used again"
    assert list(content(damaged.disk, result.originals).values()) == list(before.values())


@pytest.mark.parametrize("offset", first(3, [0, 33, END - SPAN, 12, 15]))
@pytest.mark.parametrize("at", [7, 0, 11, 8, 15, 16])
def test_what_no_crc_covers_is_repaired(offset, at):
    damaged = Damaged("plain")
    batches = content(damaged.disk, damaged.path)
    damaged.flip(offset, at, bit=1)
    assert lost(damaged.salvage()) == []
    assert damaged.offsets() == all_but()
    after = content(damaged.disk, damaged.path)
    assert all(after[path] == batches[path] for path in damaged.files())


@pytest.mark.parametrize("number", [0, 1, -1])
@pytest.mark.parametrize("how", ["flipped", "missing", "empty"])
def test_a_sidecar_costs_no_record(number, how):
    damaged = Damaged("trimmed")
    path = damaged.files(".raft")[number]
    if how == "flipped":
        damaged.disk.flip_bit(path, 20)
    elif how == "missing":
        damaged.disk.unlink(path)
    else:
        damaged.disk.open(path).truncate(0)
    assert lost(damaged.salvage()) == []
    assert damaged.offsets()[-40:] == all_but(start=20)


@pytest.mark.parametrize("number", [0, 1, -1])
@pytest.mark.parametrize("suffixes", [[".log"], [".log", ".raft", ".producers"]])
def test_a_missing_segment_is_named(number, suffixes):
    damaged = Damaged("plain")
    path = damaged.files()[number]
    headers = [header for header, _ in split_batches(content(damaged.disk)[path])]
    for each in [path.replace(".log", suffix) for suffix in suffixes]:
        if damaged.disk.exists(each):
            damaged.disk.unlink(each)
    result = damaged.salvage()
    assert lost(result) == [(headers[0].base_offset, headers[-1].next_offset)]
    assert damaged.offsets() == all_but(*lost(result))


def test_zeros_a_cut_and_an_unreadable_file():
    damaged = Damaged("plain")
    last, position, _ = damaged.place(END - 2 * SPAN)
    unreadable = damaged.place(30)[0]
    damaged.zero(3, 6)
    damaged.disk.open(last).truncate(position + 100)
    damaged.disk.make_unreadable(unreadable)
    result = damaged.salvage()
    assert lost(result) == [(3, 9), (24, 36), (END - 2 * SPAN, END)]
    assert damaged.offsets() == all_but(*lost(result))


def test_deleted_records_stay_deleted():
    damaged = Damaged("trimmed")
    damaged.flip(30)
    damaged.salvage()
    assert damaged.offsets() == all_but((30, 33), start=20)


@pytest.mark.parametrize("topic", ["trimmed", "keys"])
def test_a_damaged_manifest_costs_no_record(topic):
    damaged = Damaged(topic)
    before = damaged.offsets()
    damaged.disk.flip_bit(f"{damaged.path}/log.snapshot", 30)
    assert lost(damaged.salvage()) == []
    assert damaged.offsets() == before


@pytest.mark.parametrize("offset", [0, 6, 12])
@pytest.mark.parametrize(("at", "is_lost"), [(-2, True), (7, False), (11, False), (15, False)])
def test_a_compacted_file(offset, at, is_lost):
    damaged = Damaged("keys")
    assert damaged.place(offset)[0].count(".") == 2
    damaged.flip(offset, at)
    result = damaged.salvage()
    assert lost(result) == [(offset, offset + SPAN)] * is_lost
    assert damaged.offsets() == all_but(*lost(result))


def test_an_offset_in_a_compacted_file_is_not_taken_on_trust():
    damaged = Damaged("keys")
    damaged.zero(9, 9)
    damaged.salvage()
    damaged.flip(6, 7)  # to 7, where there is space now
    assert lost(damaged.salvage()) == []
    assert damaged.offsets() == all_but((9, 12))


@pytest.mark.parametrize("suffix", [".log", ".index"])
def test_a_missing_compacted_file(suffix):
    damaged = Damaged("keys")
    damaged.disk.unlink(damaged.place(0)[0].replace(".log", suffix))
    result = damaged.salvage()
    assert lost(result) == [(0, 12)] * (suffix == ".log")
    assert damaged.offsets() == all_but(*lost(result))


def transaction_of(offset):
    """The offsets of the records of the transaction that ends at `offset`."""
    name, found = STEPS[offset][0].lower(), []
    for before in reversed(range(offset)):
        if STEPS[before][0] == name.upper():
            break
        found[:0] = [before] * (STEPS[before] == name)
    return found


def committed():
    ends = [offset for offset, step in enumerate(STEPS) if step in "AB"]
    return sorted(offset for end in ends for offset in transaction_of(end))


@pytest.mark.parametrize("offset", [x for x, step in enumerate(STEPS) if step.isupper()])
@pytest.mark.parametrize("how", ["record", "producer", "zeros"])
def test_a_transaction_that_has_lost_its_marker_is_aborted(offset, how):
    damaged = Damaged("pay")
    producer = damaged.place(offset)[2].producer_id
    if how == "zeros":
        damaged.zero(offset, offset)
    else:
        damaged.flip(offset, -2 if how == "record" else 50)
    result, records = damaged.salvage(), transaction_of(offset)
    assert (producer, records[0]) in [each[:2] for each in result.aborts]
    assert not set(damaged.offsets()) - set(committed()), "nothing aborted appears"
    if how != "zeros":
        assert result.aborts == ((producer, records[0], offset),)
        assert damaged.offsets() == [each for each in committed() if each not in records]


@pytest.mark.parametrize("has_tables", [True, False])
@pytest.mark.parametrize("offset", [x for x, step in enumerate(STEPS) if step.islower()])
def test_a_damaged_record_aborts_no_transaction(offset, has_tables):
    """Without the producers' table of a later segment, only the damaged bytes themselves tell."""
    damaged = Damaged("pay")
    damaged.flip(offset)
    with pytest.MonkeyPatch.context() as patch:
        if not has_tables:
            patch.setattr(markers.Remains, "table_at", lambda self, base: None)
        assert damaged.salvage().aborts == ()
    assert damaged.offsets() == [each for each in committed() if each != offset]


def test_any_later_table_tells_that_a_transaction_went_on():
    """Not every segment has one."""
    still_open = SimpleNamespace(transactions={7: 0})
    remains = SimpleNamespace(
        manifest=SimpleNamespace(states=still_open),
        aborted=[],
        bases=[0, 10, 20],
        table_at={20: still_open}.get,
    )
    found = markers.LostMarkers(remains)
    found.gap(markers.OffsetGap(3, 5, ()))
    assert found.aborts(30) == []


@pytest.mark.parametrize("lost", [(5,), (9,), (5, 9), (7, 9), (9, 12), (4, 5, 8), (8, 9, 12, 15)])
def test_no_aborted_record_appears_if_no_file_tells_whose_marker_is_lost(lost):
    damaged = Damaged("pay")
    for path, position, header in list(map(damaged.place, lost)):
        damaged.disk.open(path).pwrite([bytes(header.size)], position)
    for path in damaged.files(".raft") + damaged.files(".producers"):
        damaged.disk.unlink(path)
    result = damaged.salvage()
    assert not set(damaged.offsets()) - set(committed())
    named = {at for gap in result.lost for at in range(gap.base, gap.end)}
    assert {each.marker_offset for each in result.aborts} <= named


@pytest.mark.parametrize("number", [0, 1])
def test_a_missing_segment_lets_no_aborted_record_appear(number):
    damaged = Damaged("pay")
    path = damaged.files()[number]
    damaged.disk.unlink(path)
    damaged.disk.unlink(path.replace(".log", ".raft"))
    damaged.salvage()
    assert not set(damaged.offsets()) - set(committed())


@pytest.mark.parametrize("how", ["flipped", "missing"])
def test_the_object_store_has_what_is_damaged(how):
    damaged = Damaged("tiered")
    damaged.flip(18) if how == "flipped" else damaged.disk.unlink(damaged.place(18)[0])
    result = damaged.salvage()
    assert [each[:2] for each in result.fetched] == [(18, 21) if how == "flipped" else (12, 24)]
    assert lost(result) == []
    assert damaged.offsets() == all_but()
    assert damaged.log().tier.end == END


@pytest.mark.parametrize("how", ["missing", "damaged"])
def test_records_that_the_object_store_should_have_are_given_up_only_on_request(how):
    damaged = Damaged("tiered")
    damaged.flip(18)
    for key in [key for key in damaged.objects if key.endswith(".log")]:
        damaged.objects[key] = bytes(len(damaged.objects[key]))
        if how == "missing":
            del damaged.objects[key]
    with pytest.raises(Misconfigured, match=r"tiered:0: offsets 18 to 20 .*accept-missing-objects"):
        damaged.plan()
    damaged.bucket = damaged.bucket._replace(may_fail=True)
    assert lost(damaged.salvage()) == [(18, 21)]


@pytest.mark.parametrize("how", ["flipped", "missing"])
def test_without_the_list_of_its_objects_it_is_refused(how):
    damaged = Damaged("tiered")
    with quiet_logs():
        cluster = damaged.started()
        changes = {"tiered": {"local.retention.bytes": "1"}}
        cluster.run(configs.alter(cluster.client(), configs.ConfigOwnerType.TOPIC, changes))
        cluster.run(write(cluster.client(), "tiered", range(BATCHES, 2 * BATCHES)))
        cluster.reactor.run_until(cluster.reactor.now_us() + 5_000_000)
    cluster.brokers[1].kill()
    path = f"{damaged.path}/log.snapshot"
    damaged.disk.flip_bit(path, 30) if how == "flipped" else damaged.disk.unlink(path)
    with pytest.raises(Misconfigured, match="topic restore"):
        damaged.plan()


@pytest.mark.parametrize("number", [BATCHES, BATCHES + 1])
def test_one_that_an_earlier_release_marked_is_saved_beyond_its_checkpoint(number):
    damaged = Damaged("plain")
    with quiet_logs(), earlier_release():
        cluster = damaged.started()
        cluster.reactor.run_until(cluster.reactor.now_us() + 2_000_000)
        cluster.run(write(cluster.client(), "plain", [BATCHES, BATCHES + 1]))
        damaged.flip(number * SPAN)
        cluster.replicas("plain", 0)[1].group_handle.take_offline("rot")
        for _ in range(2):
            cluster.run(cluster.brokers[1].stop())
            cluster.brokers[1].start()
            cluster.reactor.run_until(cluster.reactor.now_us() + 2_000_000)
        cluster.brokers[1].kill()
    assert lost(damaged.salvage()) == [(number * SPAN, (number + 1) * SPAN)]
    assert damaged.offsets() == [x for x in range(END + 2 * SPAN) if x // SPAN != number]


def test_what_is_not_damage_is_refused():
    damaged = Damaged("plain")
    with denied(damaged.files()[1]), pytest.raises(Misconfigured, match=r"not damaged.*chown"):
        damaged.plan()
    damaged.disk.rename(damaged.path, "elsewhere")
    with pytest.raises(Misconfigured, match="mounted"):
        damaged.plan()
    damaged.disk.mkdir(damaged.path)
    assert lost(damaged.salvage()) == [(0, END)]
    assert damaged.offsets() == []


def test_a_retired_replica_and_a_full_disk_are_refused():
    damaged = Damaged("plain")
    damaged.flip(0)
    damaged.disk.capacity_bytes = damaged.disk.root.used_bytes() + 1000
    with pytest.raises(Misconfigured, match="make space"):
        damaged.plan()
    damaged.disk.capacity_bytes = None
    wal, _ = Wal.open(damaged.disk, "wal", part_bytes=WAL_SEGMENT_BYTES, random=Random(0))
    wal.stage_offline(damaged.group, retired_by("node 2"))
    wal.close()
    with pytest.raises(Misconfigured, match="must not lead"):
        damaged.plan()


@pytest.mark.parametrize("topic", ["plain", "keys", "tiered"])
def test_the_broker_serves_it_and_goes_on(topic):
    damaged = Damaged(topic)
    damaged.flip(END - 1)
    result = damaged.salvage()
    with quiet_logs():
        cluster = damaged.started()
    client, broker = cluster.client(), cluster.brokers[1]

    async def story():
        assert await offsets_of(client, topic) == all_but(*lost(result))
        assert await client.list_offsets(topic, 0, 1000 + 10) == 30
        await write(client, topic, range(BATCHES, 2 * BATCHES))
        await cluster.sleep(20_000_000)
        broker.crash()
        broker.start()
        assert await offsets_of(client, topic) == [*all_but(*lost(result)), *range(END, 2 * END)]
        log = cluster.replicas(topic, 0)[1].log
        assert topic == "plain" or max(log.tier.end, log.compacted.end) > END
        assert broker.disk.exists(result.originals)

    with quiet_logs():
        cluster.run(story())


def test_records_that_only_the_write_ahead_log_has_are_saved():
    damaged = Damaged("plain")
    with quiet_logs():
        cluster = damaged.started()
        cluster.reactor.run_until(cluster.reactor.now_us() + 2_000_000)
        cluster.brokers[1].broker.engine.references.min_bytes = 0
        cluster.run(write(cluster.client(), "plain", range(BATCHES, BATCHES + 8)))
    cluster.brokers[1].kill()
    for path in damaged.files()[5:]:
        damaged.disk.unlink(path)
    damaged.flip(30)
    assert lost(damaged.salvage()) == [(30, 33)]
    assert damaged.offsets() == [*all_but((30, 33)), *range(END, END + 8 * SPAN)]


@pytest.mark.parametrize("phase", first(1, range(5)))
def test_it_is_interrupted_at_any_step_and_repeated(phase):
    for step in range(1 + phase, 1000, 5):
        damaged = Damaged("keys")
        damaged.flip(6)
        before = content(damaged.disk, damaged.path)
        damaged.disk.random = Random(step)
        damaged.disk.cut_at_call = damaged.disk.calls + step
        try:
            damaged.salvage()
        except PowerCut:
            damaged.disk.kill() if step % 2 else damaged.disk.crash()
        else:
            break
        (copy,) = named(look(damaged.disk), "keys:0")
        if copy.offline or copy.hard_state.term < 1000:
            assert copy.offline or content(damaged.disk, damaged.path) == before
            assert lost(damaged.salvage()) == [(6, 9)]
        assert damaged.offsets() == all_but((6, 9))
        (kept,) = [name for name in damaged.disk.listdir("partitions") if "damaged" in name]
        assert list(content(damaged.disk, f"partitions/{kept}").values()) == list(before.values())
    assert 20 < step < 900


@pytest.mark.parametrize("seed", first(10, range(600)))
def test_any_flipped_bit_costs_one_batch_at_most(seed):
    random = Random(seed)
    damaged = Damaged(random.choice(["plain", "trimmed", "keys", "tiered"]))
    before = damaged.offsets()
    files = {path: data for path, data in content(damaged.disk, damaged.path).items() if data}
    path = random.choice(
        [path for path in files if damaged.topic != "tiered" or "snap" not in path]
    )
    near_a_header = random.randrange(min(64, len(files[path])))
    position = random.choice([near_a_header, random.randrange(len(files[path]))])
    damaged.disk.flip_bit(path, position, random.randrange(8))
    (copy,) = named(examine(damaged.disk, WAL_SEGMENT_BYTES, [damaged.group]), f"{damaged.topic}:0")
    gaps = lost(damaged.salvage()) if copy.offline else []
    assert sum(end - base for base, end in gaps) <= SPAN * (damaged.topic != "tiered")
    assert damaged.offsets() == [each for each in before if each in all_but(*gaps)]


def test_a_half_made_log_never_returns():
    damaged = Damaged("plain")
    damaged.flip(30)
    with pytest.MonkeyPatch.context() as patch, pytest.raises(PowerCut):
        patch.setattr(Wal, "stage_return", lambda *args: damaged.disk.cut("return"))
        damaged.salvage()
    assert "repeat" in named(look(damaged.disk), "plain:0")[0].offline


@pytest.mark.parametrize(
    ("owner", "name", "wrong", "test"),
    [
        (
            markers.LostMarkers,
            "gap",
            lambda self, gap: None,
            partial(test_a_transaction_that_has_lost_its_marker_is_aborted, 5, "record"),
        ),
        (
            markers.LostMarkers,
            "_owners",
            lambda self, gap: None,
            partial(test_a_damaged_record_aborts_no_transaction, 13, has_tables=False),
        ),
        (
            markers,
            "_Doubt",
            lambda *fields, doubt=markers._Doubt: doubt(*fields[:-1], None),
            partial(test_no_aborted_record_appears_if_no_file_tells_whose_marker_is_lost, (9,)),
        ),
        (
            FileScan,
            "_offset",
            lambda self, at, header: header.base_offset,
            partial(test_what_no_crc_covers_is_repaired, 33, 7),
        ),
        (
            CompactedScan,
            "_check",
            lambda *args: None,
            test_an_offset_in_a_compacted_file_is_not_taken_on_trust,
        ),
        (forcing, "_mark", lambda *args: None, test_a_half_made_log_never_returns),
        (
            salvage,
            "is_final",
            lambda reason: False,
            test_a_retired_replica_and_a_full_disk_are_refused,
        ),
    ],
)
def test_mutants(owner, name, wrong, test, monkeypatch):
    monkeypatch.setattr(owner, name, wrong)
    with pytest.raises((AssertionError, pytest.fail.Exception)):
        test()
