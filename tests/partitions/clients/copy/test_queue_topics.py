"""A copy of a queue keeps its unfinished messages, as the source does."""

import pytest
from msgspec.structs import replace

from metadata.cluster.settings.consistency import DEAD_LETTERS
from partitions.clients.copy.cluster import describing
from partitions.clients.copy.mirror.following import Mirror
from partitions.clients.copy.mirror.promotion import Promotion
from partitions.clients.kafka import configs, offsets, queues
from partitions.clients.kafka.groups import descriptions
from raftlog.testing import reactor
from tests.kits.clients.copies import Site

DAY_MS = 86_400_000


async def create_queue(site, group="workers"):
    """No worker has read `jobs`, and `clicks` only has the name of a group with dead letters."""
    for name in ("jobs", "clicks"):
        await site.topic(name)
        await site.write(name, b"a")
    settings = {name: {DEAD_LETTERS: "dlq.x"} for name in (group, "clicks")}
    await configs.alter(site.old, configs.ConfigOwnerType.GROUP, settings)
    await queues.record(site.old, group, ["jobs"])
    await queues.record(site.old, "clicks", [], ["clicks"])


def copy(site, kind):
    if kind == "backup":
        site.run(site.backup())
        assert site.run(site.restore()).differences == []
    else:
        site.run(Mirror(site.old, site.new).cycle())
        assert site.run(Promotion(site.old, site.new, lambda name: True).run(0)).is_open


def kept_after(site, days, monkeypatch, names=("jobs", "clicks")):
    monkeypatch.setattr(reactor, "EPOCH_MS", reactor.EPOCH_MS + days * DAY_MS)
    site.run(site.new.network.sleep(3))
    return [x for x in names if not site.run(site.new.list_offsets(x, 0, offsets.EARLIEST))]


@pytest.mark.parametrize("kind", ["backup", "mirror"])
def test_the_sources_default_retention_stays_a_default(kind, monkeypatch):
    site = Site()
    site.run(create_queue(site))
    own = {"1": {"log.retention.ms": str(30 * DAY_MS)}}
    site.run(configs.alter(site.old, configs.ConfigOwnerType.BROKER, own))
    copy(site, kind)
    assert kept_after(site, 20, monkeypatch) == ["jobs", "clicks"]
    assert kept_after(site, 20, monkeypatch) == ["jobs"]


def test_a_mirrored_queue_that_has_ended_gets_no_later_topic_of_its_name():
    site = Site()
    settings = {"clicks": {DEAD_LETTERS: "dlq.x"}}
    site.run(configs.alter(site.old, configs.ConfigOwnerType.GROUP, settings))
    site.run(queues.record(site.old, "clicks", []))
    site.run(Mirror(site.old, site.new).cycle())
    site.run(site.new.create_topic("clicks", 1, 1))
    assert site.run(queues.recorded(site.new, ["clicks"])) == {"clicks": {}}


def test_a_restored_topic_brings_its_queue_under_any_name(monkeypatch):
    site = Site()
    site.run(create_queue(site))
    site.run(site.backup())
    site.run(site.restore(topics={"jobs": "again"}))
    assert kept_after(site, 8, monkeypatch, ["again"]) == ["again"]


@pytest.mark.parametrize("is_queue", [False, True])
def test_a_renamed_queue_leaves_the_targets_topic_of_its_old_name_as_it_was(is_queue):
    site = Site()
    site.run(create_queue(site, "jobs"))
    site.run(site.backup())
    site.run(site.new.create_topic("jobs", 1, 1))
    if is_queue:
        settings = {"jobs": {DEAD_LETTERS: "dlq.x"}}
        site.run(configs.alter(site.new, configs.ConfigOwnerType.GROUP, settings))
    site.run(site.restore(topics={"jobs": "again"}))
    recorded = site.run(queues.recorded(site.new, ["jobs"]))["jobs"]
    assert sorted(recorded) == (["again", "jobs"] if is_queue else ["again"])


def test_names_count_in_a_backup_from_before_the_record(monkeypatch):
    async def unrecorded(client, groups, topics):
        return {name: replace(group, queue_topics=None) for name, group in groups.items()}

    site = Site()
    site.run(create_queue(site, "jobs"))
    monkeypatch.setattr(describing, "_with_queue_topics", unrecorded)
    copy(site, "backup")
    assert kept_after(site, 8, monkeypatch) == ["jobs", "clicks"]


def test_a_mirror_follows_the_end_of_a_queue():
    site = Site()
    site.run(create_queue(site))
    mirror = Mirror(site.old, site.new)
    site.run(mirror.cycle())
    assert list(site.run(queues.recorded(site.new, ["workers"]))["workers"]) == ["jobs"]
    site.run(descriptions.delete(site.old, ["workers"]))
    site.run(mirror.cycle())
    assert site.run(queues.recorded(site.new, ["workers"])) == {"workers": {}}
