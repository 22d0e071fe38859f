"""A copy takes records from a broker that may be out of date, and undoes nothing on its word."""

from functools import partial

import pytest

from partitions.broker.assembly.controller_access import ControllerAccess
from partitions.clients.copy.backup import points, pruning, verification
from partitions.clients.copy.backup.target import BackupTarget
from partitions.clients.copy.cluster import current_broker, describing
from partitions.clients.copy.cluster.current_broker import CurrentBroker
from partitions.clients.copy.cluster.source import ClusterSource
from partitions.clients.copy.cluster.target import ClusterTarget
from partitions.clients.copy.copier import Copier
from partitions.clients.copy.findings import FindingKind
from partitions.clients.copy.mirror import following
from partitions.clients.copy.mirror.following import MirrorTarget
from partitions.clients.copy.mirror.promotion import Promotion
from partitions.clients.copy.mirror.status import MirrorState, status
from partitions.clients.copy.model import DOUBT, CopyFaultKind, CopyUnavailable
from partitions.clients.kafka import (
    CONTROLLER,
    ClientError,
    cluster,
    configs,
    offsets,
    topics,
    users,
)
from partitions.protocol import wire
from partitions.protocol.errors import ErrorCode
from partitions.testing.network import address_of
from tests.kits.clients.copies import Site, committed, mutate, pause, snapshot, values
from tests.kits.clients.copy_stories import ACLS_ON
from tests.partitions.clients.copy.pair import PLACE, Pair, everything

PASSPHRASE = "a passphrase"
BROKER = configs.ConfigOwnerType.BROKER


async def hire(client, name):
    """Make `name` the only user, and give it an ACL."""
    for former in await describing.user_names(client):
        scram = wire.alter_user_scram_credentials
        deletion = scram.ScramCredentialDeletion(name=former, mechanism=1)
        await client.request(
            CONTROLLER, scram.AlterUserScramCredentialsRequest(deletions=[deletion])
        )
    credential = users.Credential(name, 1, 4096, b"salt", bytes(32), bytes(32))
    await users.import_credentials(client, [credential])
    acl = wire.create_acls.AclCreation(
        resource_type=2, resource_name="t", resource_pattern_type=3, principal=f"User:{name}",
        host="*", operation=3, permission_type=3,
    )  # fmt: skip
    await client.request(CONTROLLER, wire.create_acls.CreateAclsRequest(creations=[acl]))


class Survivor(Site):
    """Broker 3 is cut off, and has missed a change of everything. Only it has the topic `alone`.

    The mirror and the backup have all those changes, and know broker 3 first.
    """

    def __init__(self):
        super().__init__(nodes=3, settings=ACLS_ON)
        self.run(self.prepare(), limit_us=300_000_000)

    async def change(self, user, number):
        await hire(self.old, user)
        await self.configure("t", {"retention.ms": str(number * 10**9)})
        await configs.alter(self.old, BROKER, {"": {"log.retention.ms": str(number * 10**9)}})
        await self.write("t", b"b")
        await offsets.commit(self.old, "g", {PLACE: number})

    async def copy(self):
        assert (await self.mirror.cycle()).faults == (await self.writer.cycle()).faults == []

    async def prepare(self):
        self.source.bootstrap = [address_of(node) for node in (3, 1, 2)]
        self.copier = self.process()
        self.mirror, self.writer = self.copier.mirror(), self.copier.backup(passphrase=PASSPHRASE)
        for name in "t", "deleted", "anew":
            await self.topic_on(name, 1, 2, 3)
        await self.topic_on("alone", 3)
        await self.change("fired", 1)
        await pause(self.old, 1)
        await self.copy()
        self.source.cut_off(3)
        self.old.routes.bootstrap = [address_of(1), address_of(2)]
        await pause(self.old, 15)
        await self.change("hired", 2)
        for name in "deleted", "anew":
            await topics.delete(self.old, name)
            await topics.delete(self.new, name)
        for name in "anew", "late":
            await self.topic_on(name, 1, 2)
        for copier in self.mirror, self.writer:
            assert {fault.topic for fault in (await copier.cycle()).faults} <= {"alone", "deleted"}

    async def lose_majority(self):
        for node in 1, 2:
            self.source.brokers[node].kill()

    async def standby(self):
        found = await ClusterSource(self.new, users=True).describe()
        settings = {topic.name: topic.settings for topic in found.topics}
        return settings, found.groups, found.settings, found.acls, found.quotas, found.users


@pytest.fixture(params=["asks", "may not ask"])
def controller(request, monkeypatch):
    """Whether the copier can ask for the controller."""

    async def denied(*arguments, **options):
        code = ErrorCode.CLUSTER_AUTHORIZATION_FAILED
        return wire.describe_quorum.DescribeQuorumResponse(error_code=code, topics=[], nodes=[])

    if request.param == "may not ask":
        monkeypatch.setattr(cluster, "describe_quorum", denied)


def only_waits(done):
    return DOUBT in done.faults and {f.kind for f in done.faults} == {CopyFaultKind.UNAVAILABLE}


def mirror_of_a_survivor(dies_before=None):
    site = Survivor()
    before = site.run(site.standby())
    assert [user.user for user in before[-1]] == ["hired"]
    if dies_before:
        site.copier.before[dies_before] = site.lose_majority
    else:
        site.run(site.lose_majority())
    for mirror in site.mirror, site.process().mirror():
        assert only_waits(site.run(mirror.cycle()))
        assert site.run(site.standby()) == before
    return site


def test_a_mirror_undoes_nothing_and_advises_nothing(controller):
    site = mirror_of_a_survivor()
    process = site.process()
    source, target = process.client(site.source), process.client(site.target)
    now = site.run(status(target, source, everything))
    assert {each.state for each in now.partitions} == {MirrorState.UNKNOWN}
    assert now.comparison.differences == [str(DOUBT)]
    with pytest.raises(ClientError, match="may be out of date"):
        site.run(Promotion(source, target, everything).run(0))


@pytest.mark.parametrize("api", ["LIST_GROUPS", "DESCRIBE_ACLS"])
def test_a_description_that_straddles_the_failure_is_doubted(api):
    mirror_of_a_survivor(dies_before=api)


def test_entries_that_are_read_again_after_the_failure_are_not_written(monkeypatch):
    site = Survivor()
    before = site.run(site.standby())
    monkeypatch.setattr(following, "STALE_MS", -1)
    site.copier.before["CREATE_TOPICS"] = site.lose_majority  # the target is asked for its defaults
    assert not site.run(site.mirror.cycle()).description.is_doubted
    assert site.run(site.standby()) == before


def test_a_backup_keeps_all_that_it_has_and_gains_the_readable_records():
    site = Survivor()
    before = site.writer.target.cycles.point
    site.run(site.lose_majority())
    site.old.routes.bootstrap = [address_of(3)]
    site.run(site.write("alone", b"b"))
    with pytest.raises(CopyUnavailable, match="--full has to wait"):
        site.run(site.backup(is_full=True))
    assert only_waits(site.run(site.writer.cycle()))
    after = site.writer.target.cycles.point
    assert (after.files, after.deleted) == (before.files, before.deleted)
    for field in "groups", "acls", "quotas", "settings":
        assert getattr(after.description, field) == getattr(before.description, field)
    topics_of = [[(t.id, t.settings) for t in p.description.topics] for p in (before, after)]
    assert topics_of[0] == topics_of[1]
    repository = site.process().repository
    site.run(pruning.prune(repository, before_ms=None))
    assert site.run(verification.verify(repository)).damage == []
    renamed = {name: f"{name}2" for name in ("t", "late", "alone")}
    restore = site.run(site.restore(topics=renamed))
    assert FindingKind.NOT_SAVED in {each.kind for each in restore.reported}
    restored = [site.run(values(site.new, name)) for name in renamed.values()]
    assert restored == [[b"a", b"b", b"b"], [b"a"], [b"a", b"b"]]


def test_a_backup_names_each_topic_that_it_skips_with_the_reason():
    site = Survivor()
    site.run(site.lose_majority())
    texts = {fault.topic: fault.text for fault in site.run(site.writer.cycle()).faults}
    assert "another topic of this name" in texts["anew"] and "new URL" in texts["anew"]
    assert "lists it as deleted" in texts["deleted"] and "new URL" in texts["deleted"]
    assert "does not list it" in texts["late"]


@pytest.mark.parametrize("has_less", [False, True])
def test_a_topic_that_is_selected_again_is_saved_and_loses_nothing(has_less):
    pair = Pair()
    pair.run(pair.topic("other"))
    rewind = pair.run(snapshot(pair))
    pair.run(pair.write("t", b"e"))
    pair.commit(3)
    pair.run(pair.backup())
    pair.run(pair.backup(topics=["other"]))
    if not has_less:
        pair.run(pair.write("t", b"f"))
    expected = pair.run(values(pair.old, "t"))
    if has_less:
        pair.run(rewind())
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(CurrentBroker, "is_doubted", True)
        writer = pair.process().backup()
        assert only_waits(pair.run(writer.cycle()))
    saved = {t.name: t.partitions for t in writer.target.cycles.point.description.topics}
    assert saved["t"][0].end == (5 if has_less else 6)
    pair.run(pruning.prune(pair.process().repository, before_ms=None))
    pair.run(pair.restore(topics={"t": "t2"}))
    assert pair.run(values(pair.new, "t2")) == expected
    assert pair.run(committed(pair.new, "g"))[PLACE._replace(topic="t2")] == 3


@pytest.mark.parametrize("doubt_ends", [False, True])
def test_a_promotion_waits_for_a_doubt_that_begins_meanwhile(doubt_ends, monkeypatch):
    pair = Pair()
    process, began_ms = pair.process(), pair.now_ms()
    pair.run(pair.write("t", b"e"))

    async def doubt():
        until_ms = began_ms + (15_000 if doubt_ends else 100_000)
        monkeypatch.setattr(
            CurrentBroker, "is_doubted", property(lambda _: pair.now_ms() < until_ms)
        )

    process.before["FETCH"] = doubt
    promotion = Promotion(process.client(pair.source), process.client(pair.target), everything)
    if doubt_ends:
        outcome = pair.run(promotion.run(30))
        assert outcome.is_open and outcome.obstacles == []
    else:
        with pytest.raises(CopyUnavailable, match="may be out of date"):
            pair.run(promotion.run(30))
        assert pair.now_ms() - began_ms >= 30_000, "simulated time"


def test_a_first_backup_and_a_forced_promotion_take_the_readable_records():
    site = Survivor()
    site.run(site.lose_majority())
    site.old.routes.bootstrap = [address_of(3)]
    site.run(site.write("alone", b"b"))
    site.bucket.objects.clear()
    writer = site.process().backup()
    done = site.run(writer.cycle())
    assert only_waits(done) and done.bytes and str(DOUBT) in writer.compare(done).differences
    process, began_ms = site.process(), site.now_ms()
    source, target = process.client(site.source), process.client(site.target)
    outcome = site.run(Promotion(source, target, everything).run(0, force=True))
    assert outcome.is_open and DOUBT.text in outcome.obstacles[0]
    # One timeout without progress lies between the first cycle and the start of the last one.
    assert site.now_ms() - began_ms < 2500 * source.retry.timeout_s, "simulated time"
    assert site.run(values(site.new, "alone")) == [b"a", b"b"]
    assert [user.user for user in site.run(site.standby())[-1]] == ["hired"]


def test_the_other_brokers_are_read_while_one_is_cut_off(controller):
    site = Survivor()
    found = site.run(ClusterSource(site.process().client(site.source), users=True).describe())
    assert not found.is_doubted and [user.user for user in found.users] == ["hired"]


def test_a_survivor_is_doubted_also_if_there_never_was_a_coordinator():
    site = Site(nodes=3)
    for node in 1, 2:
        site.source.brokers[node].kill()
    assert site.run(site.backup()).faults == [DOUBT]


@pytest.mark.parametrize("grows_again", [False, True])
def test_a_doubted_log_that_differs_neither_stops_a_mirror_nor_replaces_a_backup(grows_again):
    pair = Pair()
    rewind = pair.run(snapshot(pair))
    pair.run(pair.write("t", b"e"))
    pair.run(pair.mirror.cycle())
    writer = pair.process().backup()
    pair.run(writer.cycle())
    copies = writer.target.cycles.point.copies
    pair.run(rewind())
    if grows_again:
        pair.run(pair.write("t", b"x", b"y"))
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(CurrentBroker, "is_doubted", True)
        for copier in pair.mirror, writer:
            assert only_waits(pair.run(copier.cycle()))
    assert writer.target.cycles.point.copies == copies
    assert [f.kind for f in pair.run(pair.mirror.cycle()).faults] == [CopyFaultKind.TRUNCATED]


def test_a_controller_that_never_answers_holds_back_nothing(monkeypatch):
    """Kafka's brokers forward DescribeQuorum, and answer no later request of that connection."""
    pair = Pair()
    pair.run(pair.backup())
    pair.run(pair.write("t", b"e"))
    pair.commit(3)
    access = pair.source.brokers[1].broker.control.access
    assert isinstance(access, ControllerAccess)
    monkeypatch.setattr(access, "describe_quorum", lambda on_done: None)
    for cycle in pair.backup, pair.mirror.cycle:
        began_ms = pair.now_ms()
        done = pair.run(cycle())
        assert done.faults == [] and done.bytes
        assert pair.now_ms() - began_ms < 4000, "simulated time: it waits for one timeout of 3 s"
    assert pair.run(committed(pair.new, "g")) == {PLACE: 3}
    pair.run(pair.write("t", b"f"))
    assert pair.promote(force=True).obstacles == []
    assert pair.run(values(pair.new, "t"))[-1] == b"f"


def test_a_broker_that_lists_no_brokers_is_not_read(monkeypatch):
    pair = Pair()
    source, target = pair.clients()
    send = type(source).send

    async def restarted(client, to, request, **options):
        response = await send(client, to, request, **options)
        if client.routes is source.routes and request.API_KEY is wire.ApiKey.METADATA:
            response.brokers, response.topics = [], []
        return response

    monkeypatch.setattr(type(source), "send", restarted)
    with pytest.raises(ClientError, match="lists no brokers"):
        pair.run(following.Mirror(source, target).cycle())


MIRROR = mirror_of_a_survivor
BACKUP = test_a_backup_keeps_all_that_it_has_and_gains_the_readable_records
OTHER_LOG = partial(
    test_a_doubted_log_that_differs_neither_stops_a_mirror_nor_replaces_a_backup, True
)
WITHOUT_GROUPS = test_a_survivor_is_doubted_also_if_there_never_was_a_coordinator
SELECTED_AGAIN = partial(test_a_topic_that_is_selected_again_is_saved_and_loses_nothing, True)
MUTANTS = [
    (describing.describe_cluster, "if broker.is_doubted:", "if False:", MIRROR),
    (CurrentBroker._chosen, " or self._choice[1].is_closed", "", partial(MIRROR, "DESCRIBE_ACLS")),
    (Copier._report_unlisted, "set() if description.is_doubted", "set() if False", MIRROR),
    (Copier._report, "if self._is_doubted and", "if False and", MIRROR),
    (Copier._taken, "if self._is_doubted and", "if False and", OTHER_LOG),
    (ClusterTarget.begin, "not source.is_doubted", "True", MIRROR),
    (MirrorTarget._deleted_copies, "if topic.name not in present", "if False", MIRROR),
    (current_broker._is_confirmed, "2 * len(confirming)", "9 * len(confirming)", WITHOUT_GROUPS),
    (points.with_earlier_state, "earlier = before.description", "earlier = doubted", BACKUP),
    (BackupTarget._write_files, "before | files", "files", BACKUP),
    (points.with_earlier_state, " and t.name not in skipped", "", BACKUP),
    (points.make_point, "if saved.id in described:", "if False:", SELECTED_AGAIN),
]


@pytest.mark.guard
@pytest.mark.parametrize(
    "function, right, wrong, test", MUTANTS, ids=[each[0].__qualname__ for each in MUTANTS]
)
def test_mutant_is_caught(function, right, wrong, test, monkeypatch):
    mutate(monkeypatch, function, right, wrong)
    with pytest.raises((AssertionError, ClientError)):
        test()
