"""A restore has each transaction wholly or not at all, or says that this is unknown."""

from functools import partial
from itertools import count
from random import Random

import pytest

from jepsen.simulated.findings import Findings
from jepsen.simulated.swarm.bank_backups import BankBackups
from metadata.cluster.acls import AclOperation
from partitions.broker.coordinators.transactions import markers
from partitions.clients.copy import copier
from partitions.clients.copy.backup import commit_cuts, layout, pruning, stored_parts, verification
from partitions.clients.copy.backup.stored_parts import StoredParts
from partitions.clients.copy.backup.whole_transactions import Doubt
from partitions.clients.copy.cluster import commit_bounds, uncommitted
from partitions.clients.copy.pace import CopyPace
from partitions.clients.kafka import CONTROLLER, TopicPartition, offsets
from partitions.protocol import wire
from partitions.protocol.internal_topics import CONSUMER_OFFSETS
from partitions.testing.logs import quiet_logs
from partitions.testing.transactions import SimCommitter
from tests.kits.clients.copies import ACLS, SECOND_US, Site, committed, tell, values

SETTINGS = {"offsets.topic.num.partitions": "1", "transaction.state.log.num.partitions": "1"}
NONE, FIRST, BOTH = ([], [], 0), ([b"1"], [b"1"], 1), ([b"1", b"2"], [b"1", b"2"], 2)
VERSIONS = pytest.mark.parametrize("version", [1, 2])


class Teller:
    """Transfer N writes N to `debits` and `credits`, and commits the offset N in `orders`."""

    def __init__(self, site, version):
        self.site, self._names = site, count()
        self.producer = site.source.transactional_producer("teller", version)
        self._version, self.number = version, 0

    async def start(self):
        for name in ("debits", "credits", "orders"):
            await self.site.topic(name)
        await self.site.write("orders", b"a", b"b", b"c")
        await offsets.commit(self.site.old, "g", {TopicPartition("orders", 0): 0})
        await self.producer.start()
        return self

    async def _write(self, topic):
        producer = self.producer
        await producer.add([(topic, 0)])
        own = {"producer_id": producer.identity[0], "producer_epoch": producer.identity[1]}
        own["base_sequence"] = self.number - 1 if self._version == 1 else 0
        await self.site.write(
            topic, b"%d" % self.number, client=producer, transactional=True, **own
        )

    async def begin(self):
        self.number += 1
        await self._write("debits")

    async def prepare(self):
        await self._write("credits")
        await self.producer.commit_offsets(SimCommitter("g"), {("orders", 0): self.number})

    async def finish(self):
        await self.prepare()
        await self.producer.end(commits=True)

    async def transfer(self):
        await self.begin()
        await self.finish()

    async def moment(self):
        await self.site.sleep(SECOND_US)
        now_ms = self.site.now_ms()
        await self.site.sleep(SECOND_US)
        return now_ms

    async def restored(self, time_ms=None):
        """Return the debits, the credits and the offset, or the restore's doubt."""
        number, client = next(self._names), self.site.new
        names = {name: f"{name}-{number}" for name in ("debits", "credits", "orders")}
        done = await self.site.restore(topics=names, time_ms=time_ms)
        assert len(done.differences) == bool(done.plan.doubt), done.differences
        offset = (await committed(client, "g"))[names["orders"], 0]
        self.found = await values(client, names["debits"]), await values(client, names["credits"])
        return done.plan.doubt or (*self.found, offset)


async def two_transfers(site, version, back_up=Site.backup):
    """Return the teller, and the times within and after each transfer."""
    teller, times = await Teller(site, version).start(), []
    await back_up(site)
    for _ in range(2):
        await teller.begin()
        times.append(await teller.moment())
        await teller.finish()
        times.append(await teller.moment())
    await back_up(site)
    return teller, times


@VERSIONS
def test_a_time_has_the_transactions_that_had_committed_and_their_offsets(version):
    async def story(site):
        teller, times = await two_transfers(site, version)
        assert [await teller.restored(each) for each in times] == [NONE, FIRST, FIRST, BOTH]

    tell(story, settings=SETTINGS)


def test_a_time_before_the_first_point_has_them_too():
    async def story(site):
        teller = await Teller(site, 2).start()
        await teller.transfer()
        await teller.begin()
        within = await teller.moment()
        await teller.finish()
        await site.backup()
        assert await teller.restored(within) == FIRST
        await site.backup()
        await pruning.prune(site.process().repository, before_ms=None)
        assert await teller.restored(within) is Doubt.COMPACTED

    tell(story, settings=SETTINGS)


async def backup_beside(site, work, request_number):
    """Make a recovery point, and run `work` before this ListOffsets request, if there is one."""
    process, numbers = site.process(), count()

    async def hook():
        if next(numbers) == request_number:
            await work()
        else:
            process.before["LIST_OFFSETS"] = hook

    process.before["LIST_OFFSETS"] = hook
    await process.backup().cycle()


@VERSIONS
def test_a_point_has_a_transaction_that_commits_meanwhile_wholly_or_not_at_all(version):
    async def story(site):
        teller, found = await Teller(site, version).start(), []
        for request_number in range(6):
            await backup_beside(site, teller.transfer, request_number)
            debits, credits, offset = await teller.restored()
            assert debits == credits == [b"%d" % n for n in range(1, offset + 1)]
            found.append(offset == teller.number)
            await site.write("orders", b"more")
        assert found[0] and not found[-1]

    tell(story, settings=SETTINGS)


@pytest.mark.parametrize("looks_back", [True, False], ids=["right", "mutant"])
def test_a_transaction_with_a_late_marker_is_whole(monkeypatch, looks_back):
    write, held = markers.MarkerWriter.write, []

    def hold(self, partition, *rest):
        if partition[0] == "debits" or held == ["released"]:
            write(self, partition, *rest)
        else:
            held.append((self, partition, *rest))

    async def nothing(*given):
        return []

    async def story(site):
        teller = await Teller(site, 2).start()
        await teller.transfer()
        monkeypatch.setattr(markers.MarkerWriter, "write", hold)
        await teller.transfer()

        async def release():
            for each in held:
                write(*each)
            held[:] = ["released"]
            await site.sleep(SECOND_US)

        await backup_beside(site, release, 5)
        assert (await teller.restored() == BOTH) == looks_back

    if not looks_back:
        monkeypatch.setattr(StoredParts, "last_markers", nothing)
    tell(story, settings=SETTINGS)


def test_without_numbers_only_a_cut_between_transactions_is_certain(monkeypatch):
    async def story(site):
        teller, times = await two_transfers(site, 1)
        found = [await teller.restored(each) for each in (*times, None)]
        assert found == [Doubt.UNNAMED, FIRST, Doubt.UNNAMED, BOTH, BOTH]
        await teller.restored(times[0])
        assert teller.found == ([b"1"], [])

    monkeypatch.setattr(markers, "NUMBERED_MARKERS", 1000)
    tell(story, settings=SETTINGS)


def test_transactions_without_numbers_cause_no_doubt_once_a_later_one_has_committed(monkeypatch):
    async def story(site):
        teller = await Teller(site, 1).start()
        with monkeypatch.context() as low_level:
            low_level.setattr(markers, "NUMBERED_MARKERS", 1000)
            await teller.transfer()
            await teller.moment()
        await teller.transfer()
        await site.backup()
        await teller.begin()
        within = await teller.moment()
        await teller.finish()
        await site.backup()
        assert await teller.restored(within) == BOTH

    tell(story, settings=SETTINGS)


async def back_up_as_earlier_releases(site, process=None):
    writer = (process or site.process()).backup()
    writer.target.cuts = None
    await writer.cycle()
    for key in site.keys("records"):
        if key.endswith(".json.gz"):
            del site.bucket.objects[key]
    await site.sleep(SECOND_US)


def test_the_points_of_earlier_releases_are_in_doubt_only_near_transactions():
    async def story(site):
        teller, times = await two_transfers(site, 2, back_up_as_earlier_releases)
        assert await teller.restored(times[0]) is Doubt.UNRECORDED
        assert teller.found == ([b"1"], [])
        assert await teller.restored() == BOTH, "the producer had stopped"
        await teller.transfer()
        await back_up_as_earlier_releases(site)
        assert await teller.restored() is Doubt.UNRECORDED
        await back_up_as_earlier_releases(site)
        assert (await teller.restored())[2] == 3

    tell(story, settings=SETTINGS)


def test_an_earlier_releases_point_is_in_doubt_if_a_transaction_was_open():
    async def story(site):
        teller = await Teller(site, 2).start()
        await teller.transfer()
        await teller.begin()
        await teller.moment()
        await back_up_as_earlier_releases(site)
        assert await teller.restored() is Doubt.UNRECORDED

    tell(story, settings=SETTINGS)


def test_plain_records_do_not_hide_half_a_transaction_of_an_earlier_release(monkeypatch):
    async def story(site):
        teller = await Teller(site, 2).start()
        await back_up_as_earlier_releases(site)
        await teller.begin()
        for _ in range(2):
            await site.write("debits", bytes(3000))
        within = await teller.moment()
        await site.write("debits", bytes(3000))
        await teller.finish()
        await back_up_as_earlier_releases(site)
        assert await teller.restored(within) is Doubt.UNRECORDED

    monkeypatch.setattr(copier, "READ_BYTES", 2000)
    tell(story, settings=SETTINGS)


@pytest.mark.parametrize("back_up", [Site.backup, back_up_as_earlier_releases])
def test_planning_does_not_read_a_topic_without_transactions_through(monkeypatch, back_up):
    read_segment, starts = stored_parts.read_segment, []

    def counted(repository, segment, *span):
        starts.append(segment.start)
        return read_segment(repository, segment, *span)

    async def story(site):
        teller = await Teller(site, 2).start()
        await teller.transfer()
        await site.topic("plain")
        await back_up(site)
        times = []
        for _ in range(8):
            await site.write("plain", bytes(3000))
            times.append(await teller.moment())
        await back_up(site)
        assert len([key for key in site.keys("records") if key.endswith(".log")]) > 8
        assert not (await site.restore(topics={"plain": "all"})).differences
        assert starts == []
        assert not (await site.restore(topics={"plain": "half"}, time_ms=times[3])).differences
        assert starts == [3, 4]

    monkeypatch.setattr(copier, "READ_BYTES", 2000)
    monkeypatch.setattr(stored_parts, "read_segment", counted)
    tell(story, settings=SETTINGS)


def test_a_time_is_in_doubt_if_an_earlier_release_may_have_read_the_offsets_too_soon():
    async def story(site):
        teller = await Teller(site, 2).start()
        await back_up_as_earlier_releases(site)
        await teller.begin()
        await teller.prepare()
        within = await teller.moment()

        async def commit():
            await teller.producer.end(commits=True)
            await site.sleep(SECOND_US)

        process = site.process()
        process.before["LIST_OFFSETS"] = commit
        await back_up_as_earlier_releases(site, process)
        assert await teller.restored(within) is Doubt.UNRECORDED
        assert teller.found == ([b"1"], [b"1"])

    tell(story, settings=SETTINGS)


def test_without_the_log_of_offsets_only_a_quiet_point_is_certain(monkeypatch):
    async def story(site):
        teller, times = await two_transfers(site, 2)
        assert await teller.restored() == BOTH
        assert await teller.restored(times[1]) is Doubt.NO_COMMITS
        await backup_beside(site, teller.transfer, 0)
        assert await teller.restored() is Doubt.NO_COMMITS

    monkeypatch.setattr(commit_bounds, "offsets_partitions", lambda metadata: [])
    tell(story, settings=SETTINGS)


@pytest.mark.parametrize("commits_offsets", [True, False])
def test_without_the_log_of_offsets_a_first_commit_is_not_missed(monkeypatch, commits_offsets):
    async def story(site):
        teller = Teller(site, 2)
        for name in ("debits", "credits", "orders"):
            await site.topic(name)
        await teller.producer.start()
        await teller.begin()
        end = teller.finish if commits_offsets else partial(teller.producer.end, commits=True)
        await backup_beside(site, end, 0)
        doubt = (await site.restore()).plan.doubt
        assert doubt is (Doubt.NO_COMMITS if commits_offsets else None)

    monkeypatch.setattr(commit_bounds, "offsets_partitions", lambda metadata: [])
    tell(story, settings=SETTINGS)


@pytest.fixture
def log_reads(monkeypatch):
    """The offsets of the batches that backups have read in `__consumer_offsets`."""
    take, found = uncommitted._OffsetsLog.take, []

    def noted(self, at, header, data):
        found.append(header.base_offset)
        take(self, at, header, data)

    monkeypatch.setattr(uncommitted._OffsetsLog, "take", noted)
    return found


def test_a_large_log_of_offsets_is_not_read_from_its_start(monkeypatch, log_reads):
    async def story(site):
        teller = await Teller(site, 2).start()
        for number in range(30):
            await offsets.commit(site.old, "plain", {TopicPartition("orders", 0): number % 3})
        await site.sleep(10 * SECOND_US)
        await teller.transfer()
        early = await teller.moment()
        await site.backup()
        assert 20 not in log_reads and log_reads[-1] > 30
        assert await teller.restored(early) is Doubt.COMPACTED
        assert await teller.restored() == FIRST
        await teller.transfer()
        between = await teller.moment()
        await teller.transfer()
        await site.backup()
        assert await teller.restored(between) == BOTH

    monkeypatch.setattr(commit_cuts, "WHOLE_LOG_BYTES_MAX", 500)
    monkeypatch.setattr(commit_cuts, "TRANSACTION_MS", 5000)
    monkeypatch.setattr(uncommitted, "SCAN_BYTES", 300)
    tell(story, settings=SETTINGS)


def test_the_log_of_offsets_counts_for_the_rate(monkeypatch):
    sizes = []

    async def pay(self, size):
        sizes.append(size)

    async def story(site):
        await (await Teller(site, 2).start()).transfer()
        assert (await site.backup()).bytes < sum(sizes)

    monkeypatch.setattr(CopyPace, "pay", pay)
    tell(story, settings=SETTINGS)


def test_only_the_commits_of_groups_with_transactions_are_decoded(monkeypatch):
    iter_records, decoded = uncommitted.iter_records, []

    def noted(data, **options):
        decoded.append(bytes(data))
        return iter_records(data, **options)

    async def story(site):
        teller = await Teller(site, 2).start()
        await teller.transfer()
        for group in ("plain", "g"):
            await offsets.commit(site.old, group, {TopicPartition("orders", 0): 3})
        await site.backup()
        assert await teller.restored() == ([b"1"], [b"1"], 3)
        assert decoded and not any(b"plain" in each for each in decoded)

    monkeypatch.setattr(uncommitted, "iter_records", noted)
    tell(story, settings=SETTINGS)


def test_a_user_who_may_not_read_the_log_of_offsets_does_not_try(monkeypatch):
    async def story(site):
        await (await Teller(site, 2).start()).transfer()
        acl = wire.create_acls.AclCreation(
            resource_type=2, resource_name=CONSUMER_OFFSETS, resource_pattern_type=3,
            principal="User:*", host="*", operation=AclOperation.DESCRIBE, permission_type=3,
        )  # fmt: skip
        await site.old.request(CONTROLLER, wire.create_acls.CreateAclsRequest(creations=[acl]))
        await site.sleep(SECOND_US)
        assert (await site.backup()).is_finished

    monkeypatch.setattr(uncommitted, "fetch_all", None)
    tell(story, settings=SETTINGS | ACLS | {"allow.everyone.if.no.acl.found": "true"})


def test_a_time_whose_offsets_were_compacted_is_in_doubt(monkeypatch):
    take, removed = uncommitted._OffsetsLog.take, []

    def without_the_first_commit(self, at, header, data):
        assert at.topic == CONSUMER_OFFSETS
        if header.transactional and not removed:
            removed.append(header)
            header = header._replace(records_count=0)
        take(self, at, header, data)

    async def story(site):
        teller, times = await two_transfers(site, 2)
        assert await teller.restored(times[1]) is Doubt.COMPACTED
        assert await teller.restored(times[3]) == await teller.restored() == BOTH

    monkeypatch.setattr(uncommitted._OffsetsLog, "take", without_the_first_commit)
    tell(story, settings=SETTINGS)


@pytest.mark.parametrize("is_lost", [True, False])
def test_a_damaged_list_of_transactions_is_a_doubt(is_lost):
    async def story(site):
        teller, times = await two_transfers(site, 2)
        parts = next(key for key in site.keys("records") if key.endswith(".json.gz"))
        if is_lost:
            del site.bucket.objects[parts]
        else:
            site.bucket.objects[parts] = site.bucket.objects[parts.replace(".json.gz", ".log")]
        assert await teller.restored(times[0]) is Doubt.UNMARKED
        assert len((await verification.verify(site.process().repository)).faults) == 1

    tell(story, settings=SETTINGS)


def test_segments_that_an_interrupted_earlier_release_has_left_need_no_lists():
    async def story(site):
        teller = await Teller(site, 2).start()
        await site.backup()
        await teller.transfer()
        await back_up_as_earlier_releases(site)
        del site.bucket.objects[site.keys("points")[-1]]
        await site.process().repository.put(layout.announcement_key(2), b"")
        await teller.transfer()
        await site.backup()
        verified = await verification.verify(site.process().repository)
        assert (verified.points, verified.faults) == (2, [])

    tell(story, settings=SETTINGS)


def test_a_prune_removes_the_lists_with_their_segments():
    async def story(site):
        await two_transfers(site, 2)
        assert site.keys("files")
        for name in ("debits", "credits", "orders"):
            await site.old.delete_topic(name)
        await site.backup()
        await pruning.prune(site.process().repository, before_ms=None)
        assert site.keys("records") == site.keys("files") == []

    tell(story, settings=SETTINGS)


def test_a_backup_without_transactions_sends_and_stores_nothing_for_them():
    async def story(site):
        await site.topic("t")
        await site.write("t", b"a")
        process = site.process()
        await process.backup().cycle()
        assert process.requests.count("LIST_OFFSETS") == 3
        assert len(site.keys("records")) == 1 and not site.keys("files")

    tell(story, settings=SETTINGS)


@pytest.mark.sim
@pytest.mark.parametrize(
    "seed",
    [
        pytest.param(0, marks=pytest.mark.guard),
        *[pytest.param(seed, marks=pytest.mark.soak) for seed in range(1, 10)],
    ],
)
def test_a_busy_bank_is_restored_whole(seed):
    with quiet_logs():
        site, findings = Site(seed, nodes=3, settings=SETTINGS), Findings()
        backups = BankBackups(site.source, Random(seed), findings, pause_s=0.01)
        site.run(backups.bank.create(3))
        site.run(site.old.network.gather(backups.bank.work(4, lambda: True)))
        until_ms = site.now_ms() + 500
        works = backups.work(4, lambda: site.now_ms() > until_ms, killed_share=0.3)
        site.run(site.old.network.gather(works))
        site.run(backups.check(site.target, 4))
    assert findings.verdict().valid, findings.verdict().anomalies
    assert [*findings.checked] == ["restored banks"]
