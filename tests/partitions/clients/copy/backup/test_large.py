"""What many recovery points and many schemas cost, on simulated clusters."""

import gc

import pytest

from partitions.clients.copy.backup import history, layout, pruning, verification
from partitions.clients.copy.backup.layout import RecoveryPoint
from partitions.clients.copy.cluster import schemas
from partitions.clients.copy.model import SCHEMAS, CopyRefused
from partitions.clients.copy.phases import Phase
from partitions.clients.kafka import topics
from partitions.clients.registry import topic
from partitions.protocol.schemas import records
from partitions.protocol.schemas.records import SchemaValue
from partitions.testing.logs import quiet_logs
from tests.kits.clients.copies import Site
from tests.kits.growth import lines_run


@pytest.fixture
def site():
    with quiet_logs():
        yield Site()


async def purged_history(site, cycles):
    """Back up a topic whose records are deleted after each cycle, with one that is never seen."""
    await site.topic("t")
    for _ in range(cycles):
        offset = await site.write("t", b"missed", b"saved")
        await site.old.delete_records("t", 0, offset + 1)
        await site.backup()


def decoded_points():
    return sum(type(each) is RecoveryPoint for each in gc.get_objects())


def test_recovery_points_are_decoded_one_at_a_time(site):
    site.run(purged_history(site, 4))
    repository, counts = site.process().repository, []
    gc.collect()
    before = decoded_points()
    keys = site.keys(layout.POINTS)
    site.run(history.each_point(repository, keys, lambda *_: counts.append(decoded_points())))
    assert counts == [before + 1] * 4


def test_verify_checks_the_ranges_that_it_has_packed(site, monkeypatch):
    monkeypatch.setattr(verification, "BLOCK_ITEMS", 2)
    site.run(purged_history(site, 7))
    segments = site.keys(layout.RECORDS)
    assert site.run(verification.verify(site.process().repository)).objects == len(segments) == 7
    del site.bucket.objects[segments[1]]
    found = site.run(verification.verify(site.process().repository))
    assert [(f.start, f.end) for f in found.faults if f.kind == "damaged"] == [(3, 4)]


def test_verify_and_prune_count_each_phase(site):
    class Recorded(Phase):
        def begin(self, name, total=None):
            said.append(self.sentence())
            super().begin(name, total)

    site.run(purged_history(site, 3))
    said = []
    site.run(verification.verify(site.process().repository, phase=Recorded()))
    assert said[1] == "reading recovery points: 3 of 3"
    assert said[2].startswith("verifying partitions: ")
    said.clear()
    site.run(pruning.prune(site.process().repository, before_ms=None, phase=(last := Recorded())))
    assert {"reading recovery points: 3 of 3", "deleting recovery points: 2 of 2"} <= {*said}
    assert last.sentence() == "deleting objects: 2 so far"


def schema_records(count, prefix="s", first_id=1):
    return [
        records.schema(f"{prefix}{n}-value", 1, SchemaValue(id=first_id + n, schema=f'"{n:04}"'))
        for n in range(count)
    ]


def registry_with(count, **options):
    saved = schemas.RegistryHistory()
    for record in schema_records(count, **options):
        saved.apply(record)
    return saved


def assert_linear(cost):
    short, medium, long = cost(20), cost(40), cost(200)
    assert 0 < (long - medium) / 160 <= 1.1 * (medium - short) / 20


def test_writing_schemas_takes_linear_work(site, monkeypatch):
    monkeypatch.setattr(schemas, "CHANGE_BYTES", 1500)

    def cost(count):
        name, additions = f"registry{count}", registry_with(count).for_all()
        add = schemas.add(site.new, additions, pytest.fail, name)
        lines = lines_run(lambda: site.run(add), "/partitions/clients/copy/")
        assert len(site.run(schemas.read_registry(site.new, name)).subjects) == count
        return lines

    assert_linear(cost)


def test_choosing_the_schemas_of_each_topic_takes_linear_work():
    def cost(count):
        saved = registry_with(count)

        def choose():
            for n in range(count):
                used = {1 + (n + 1) % count} & saved.known()
                assert len(saved.for_topic(f"s{n}", f"s{n}", used).versions) == 2

        return lines_run(choose, "/partitions/clients/copy/")

    assert_linear(cost)


def test_subjects_that_have_other_versions_take_linear_work():
    def cost(count):
        additions, there = registry_with(count).for_all(), registry_with(count, first_id=1000)
        found = []
        lacking = additions.lacking(there.state, lambda text: None)
        lines = lines_run(lambda: found.extend(lacking), "/partitions/clients/copy/")
        assert [records.decode_key(each.key).version for each in found] == [2] * count
        return lines

    assert_linear(cost)


def test_a_schema_that_is_registered_between_two_changes_is_not_overwritten(site, monkeypatch):
    monkeypatch.setattr(schemas, "CHANGE_BYTES", 1)
    write = schemas.writer.RegistryWriter.write

    async def write_then_register(self, decide):
        written = await write(self, decide)
        await site.register("theirs", 1, 3, '"long"', client=site.new)
        return written

    monkeypatch.setattr(schemas.writer.RegistryWriter, "write", write_then_register)
    site.run(topics.create(site.new, SCHEMAS, 1, site.nodes, topic.CONFIGS))
    with pytest.raises(CopyRefused, match="schema id 3"):
        site.run(schemas.add(site.new, registry_with(3).for_all(), pytest.fail))


def test_a_record_that_the_registry_ignores_ends_the_restore(site, monkeypatch):
    monkeypatch.setattr(schemas, "CHANGE_BYTES", 1)
    additions = registry_with(2).for_all()
    additions.configs[":.:x"] = additions.configs[":.:y"] = {"compatibilityLevel": "NONE"}
    with pytest.raises(CopyRefused, match="ignores the restored record"):
        site.run(schemas.add(site.new, additions, pytest.fail))
