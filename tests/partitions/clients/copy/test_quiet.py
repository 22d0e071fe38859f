"""A mirror that has nothing to do asks little, and still copies each change at once."""

import pytest

from partitions.clients.copy.cluster import describing, offset_watch
from partitions.clients.copy.mirror import following, quiet
from partitions.clients.copy.mirror.quiet import QuietCheck
from partitions.clients.copy.model import AclBinding
from partitions.clients.kafka import cluster, imports, offsets, topics, users
from partitions.testing.network import address_of
from partitions.testing.reading import bounds
from tests.kits.clients.copies import Site, committed, pause, values
from tests.kits.clients.copy_stories import ACLS_ON, transaction
from tests.kits.mutants import caught
from tests.partitions.clients.copy.acls import create, delete
from tests.partitions.clients.copy.pair import PLACE

EVE = AclBinding(2, "t", 3, "User:eve", "*", 3, 3)


class Idle(Site):
    """A mirror that runs, and has had nothing to do for some cycles."""

    def __init__(self, nodes=1, topic_settings=None, **settings):
        super().__init__(nodes=nodes, settings=ACLS_ON | settings)
        self.copier, self.cycles = self.process(), []
        self.mirror = self.copier.mirror()
        self.run(self.topic("t", settings=topic_settings))
        if not topic_settings:
            self.run(self.write("t", b"a", b"b"))
        self.run(offsets.commit(self.old, "g", {PLACE: 1}))
        self.run(create(self.old, EVE))
        self.source.spawn(self.mirror.follow(1, self.cycles.append))
        self.wait(8)

    def wait(self, seconds):
        self.run(pause(self.old, seconds))

    def rests(self):
        self.copier.requests.clear()
        self.wait(3)
        return "LIST_OFFSETS" not in self.copier.requests


@pytest.fixture
def like_kafka(monkeypatch):
    """No metadata log shows a change, so that each has to be found by itself."""

    async def unknown(client):
        return None

    monkeypatch.setattr(quiet, "_revision", unknown)


async def record(site):
    await site.write("t", b"c")
    await pause(site.old, 0.7)
    assert await values(site.new, "t") == [b"a", b"b", b"c"]


async def topic(site):
    await site.topic("u")
    await pause(site.old, 0.7)
    assert await imports.sources(site.new, ["u"])


async def partition(site):
    await topics.grow(site.old, "t", 2)
    await pause(site.old, 0.7)
    assert len((await site.new.metadata(["t"])).topics[0].partitions) == 2


async def revocation(site):
    await delete(site.old, EVE)
    await pause(site.old, 0.7)
    assert await describing.list_acls(site.new) == []


async def trim(site):
    await site.old.delete_records("t", 0, 1)
    await pause(site.old, 0.7)
    assert (await bounds(site.new, "t"))[0] == 1


async def commit(site):
    await offsets.commit(site.old, "h", {PLACE: 2})
    await pause(site.old, 1.5)
    assert await committed(site.new, "h") == {PLACE: 2}


async def user(site):
    credential = users.Credential("ann", 1, 4096, b"salt", bytes(32), bytes(32))
    await users.import_credentials(site.old, [credential])
    await pause(site.old, 1.2)
    assert await describing.user_names(site.new) == {"ann"}


async def setting(site):
    await site.configure("t", {"retention.ms": "123456789"})
    await pause(site.old, 1.2)
    (copy,) = await describing.describe_topics(site.new, "t".__eq__)
    assert copy.settings.get("retention.ms") == "123456789"


async def deleted_copy(site):
    await topics.delete(site.new, "t")
    await pause(site.old, 2)
    assert await imports.sources(site.new, ["t"])


def notices(change):
    site = Idle()
    assert site.rests()
    count = len(site.cycles)
    while len(site.cycles) == count:
        site.wait(0.05)
    site.run(change(site))


@pytest.mark.usefixtures("like_kafka")
@pytest.mark.parametrize(
    ("change", "function", "right", "wrong"),
    [
        (record, offset_watch.OffsetWatch._confirms, "not all(", "False and all("),
        (trim, offset_watch._is_same, "found.log_start_offset == span.start", "True"),
        (topic, QuietCheck._has_same_topics, "listed.keys() != names", "False"),
        (partition, QuietCheck._has_same_topics, "len(topic.partitions):", "len(own.partitions):"),
        (revocation, QuietCheck._has_same, "!= known.acls", "is None"),
        (commit, QuietCheck._has_same_groups, "== expected", "is not None"),
        (user, QuietCheck._has_same, "with_users=True) == known", "with_users=True)"),
    ],
)
def test_a_change_in_the_source_ends_the_rest(change, function, right, wrong):
    notices(change)
    with caught(function, right, wrong):
        notices(change)


@pytest.mark.parametrize("change", [record, revocation, setting, deleted_copy])
def test_the_ends_of_quorates_logs_show_any_change(change):
    notices(change)


@pytest.mark.usefixtures("like_kafka")
def test_a_setting_that_no_check_sees_arrives_after_the_rest():
    site = Idle()
    site.run(site.configure("t", {"retention.ms": "123456789"}))
    site.wait(following.REST_S)
    site.run(setting(site))


def test_a_resting_mirror_reports_its_cycles_and_no_lag():
    site = Idle()
    count = len(site.cycles)
    assert site.rests()
    assert len(site.cycles) == site.mirror.progress.cycles >= count + 2
    assert site.mirror.progress.lag_s(site.now_ms()) < 1.5


@pytest.mark.parametrize("side", ["source", "target"])
def test_the_lag_grows_at_once_when_a_cluster_is_lost(side):
    site = Idle()
    (broker,) = getattr(site, side).brokers.values()
    site.run(broker.stop())
    site.wait(5)
    assert site.mirror.progress.lag_s(site.now_ms()) >= 5


def test_a_source_without_fetch_sessions_is_watched_too():
    site = Idle(**{"max.incremental.fetch.session.cache.slots": "0"})
    assert site.rests()
    site.run(record(site))


def test_records_that_cannot_be_copied_cause_no_further_cycles():
    site = Idle()

    async def write_behind_a_transaction():
        producer = site.source.transactional_producer("p")
        await producer.start()
        await transaction(site, producer, b"open", commits=None)
        count = len(site.cycles)
        for _ in range(30):
            await site.write("t", b"held back")
            await pause(site.old, 0.2)
        assert len(site.cycles) - count <= 8

    site.run(write_behind_a_transaction())


def test_a_rest_is_short_beside_the_life_of_tombstones():
    settings = {"cleanup.policy": "compact", "delete.retention.ms": "20000"}
    assert not Idle(topic_settings=settings).rests()


@pytest.mark.usefixtures("like_kafka")
def test_a_controller_that_is_cut_off_does_not_hide_a_revocation(monkeypatch):
    monkeypatch.setattr(following, "REST_S", 1000)
    site = Idle(nodes=3)
    assert site.rests()
    former = site.run(cluster.describe_quorum(site.old)).topics[0].partitions[0].leader_id
    site.source.cut_off(former)
    site.old.routes.bootstrap = [address_of(node) for node in {1, 2, 3} - {former}]
    site.wait(15)
    site.run(delete(site.old, EVE))
    site.wait(15)
    assert site.run(describing.list_acls(site.new)) == []
