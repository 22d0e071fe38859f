"""A mirror and a restore create many topics in each request."""

import pytest

from metadata.cluster.settings import ConfigSource
from partitions.clients.copy.cluster import creating, describing
from partitions.clients.copy.cluster.target import ClusterTarget
from partitions.clients.copy.mirror.following import MirrorTarget
from partitions.clients.kafka import Client, ClientError, imports, topics
from partitions.protocol.errors import ErrorCode
from partitions.testing.tasks import spawn
from tests.kits.clients.copies import Site, mutate, pause, values

NAMES = ["a", "b", "c", "d", "e"]


@pytest.fixture
def site(monkeypatch):
    monkeypatch.setattr(creating, "TOPICS_MAX", 3)
    site = Site()
    for name in NAMES:
        site.run(site.topic(name, settings={"segment.ms": "1000000"}))
        site.run(site.write(name, name.encode()))
    return site


def own_settings(site):
    present = site.run(ClusterTarget(site.new).existing())
    source = ConfigSource.DYNAMIC_TOPIC
    return {name: describing.values_of(own, source) for name, (_, own) in present.items()}


def kill_amid_the_creations(site, start):
    """The process dies after its first batch has taken effect, before it sees the response."""
    process, send = site.process(), Client.send

    async def send_and_die(client, to, request, **options):
        response = await send(client, to, request, **options)
        is_creation = request.API_KEY.name == "CREATE_TOPICS" and not request.validate_only
        if is_creation and request.topics[0].name in NAMES:
            await process.kill()
            await process.if_alive()
        return response

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(Client, "send", send_and_die)
        spawn(site.source.reactor, start(process))
        while not process.is_killed:
            site.run(pause(site.old, 1))
    assert sorted(own_settings(site)) == NAMES[:3]


def test_a_killed_mirror_knows_its_topics_and_their_settings(site):
    kill_amid_the_creations(site, lambda process: process.mirror().cycle())
    for name in NAMES:
        site.run(site.configure(name, {"segment.ms": "2000000"}))
    assert site.run(site.process().mirror().cycle()).faults == []
    assert [own["segment.ms"] for own in own_settings(site).values()] == ["2000000"] * len(NAMES)


def test_a_killed_restore_knows_its_topics(site):
    site.run(site.backup())
    kill_amid_the_creations(site, lambda process: process.restore())
    assert sorted(site.run(imports.sources(site.new, NAMES))) == NAMES[:3]
    assert site.run(site.restore()).faults == []
    assert [site.run(values(site.new, name)) for name in NAMES] == [[n.encode()] for n in NAMES]


@pytest.mark.guard
@pytest.mark.parametrize(
    "function, right, wrong, test",
    [
        (MirrorTarget._creating, "in batch]", "in batch[:1]]", "test_a_killed_mirror"),
        (
            ClusterTarget.create,
            "await self._creating(batch, defaults)",
            "pass",
            "test_a_killed_mirror",
        ),
        (ClusterTarget.create, " | {imports.SOURCE: copy_state}", "", "test_a_killed_restore"),
    ],
)
def test_mutant_is_caught(site, function, right, wrong, test, monkeypatch):
    (run,) = [each for name, each in globals().items() if name.startswith(test)]
    mutate(monkeypatch, function, right, wrong)
    with pytest.raises(AssertionError):
        run(site)


def test_a_refused_topic_stops_no_other_of_its_batch(site):
    site.run(topics.create(site.new, "a.b", 1, 1))
    site.run(site.topic("a_b"))
    (fault,) = site.run(site.process().mirror().cycle()).faults
    assert fault.topic == "a_b" and "it cannot be created" in fault.text
    assert sorted(site.run(imports.sources(site.new, NAMES))) == NAMES


@pytest.mark.parametrize("per_timeout", [0, 1])
def test_a_batch_goes_on_while_a_quota_lets_topics_through(site, per_timeout, monkeypatch):
    async def throttled(client, names, ask, idempotent):
        over_quota = ClientError.of(ErrorCode.THROTTLING_QUOTA_EXCEEDED)
        return dict.fromkeys(names, over_quota) | await ask(names[:per_timeout])

    source = site.run(describing.describe_cluster(site.old, NAMES.__contains__, with_users=False))
    monkeypatch.setattr(creating.batches, "send", throttled)
    target = ClusterTarget(site.new)
    work = target.create(source, source.topics, {}, 1)
    if per_timeout:
        assert site.run(work) == {}
    else:
        with pytest.raises(ClientError):
            site.run(work)
    assert target.phase.sentence() == f"creating topics: {5 * per_timeout} of 5"


def test_a_restore_waits_for_a_topic_that_is_listed_late(site, monkeypatch):
    existing, late = ClusterTarget.existing, ["e", "e"]

    async def lagging(target):
        present = await existing(target)
        if "e" in present and late:
            del present[late.pop()]
        return present

    site.run(site.backup())
    monkeypatch.setattr(ClusterTarget, "existing", lagging)
    assert site.run(site.restore()).faults == [] and not late
