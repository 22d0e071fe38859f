"""A copy keeps only the start offsets of share groups, and names what that loses."""

import pytest

from metadata.cluster.settings.consistency import DEAD_LETTERS
from partitions.clients.copy.cluster import commit_bounds, describing
from partitions.clients.copy.cluster.describing import _done
from partitions.clients.copy.findings import DELIVERY_COUNTS
from partitions.clients.copy.mirror.following import Mirror
from partitions.clients.copy.mirror.promotion import Promotion
from partitions.clients.copy.mirror.status import is_purged
from partitions.clients.copy.model import OffsetSpan
from partitions.clients.kafka import TopicPartition, configs, offsets, topics
from partitions.clients.kafka.groups import progress, resets
from partitions.clients.kafka.groups.descriptions import GroupProtocol
from partitions.clients.kafka.groups.share_consumer import ShareConsumer
from partitions.clients.tools.admin.queues.lookup import ShareQueue
from partitions.clients.tools.admin.queues.replay import Replay
from partitions.protocol.records import Record
from tests.kits.clients.copies import Site, mutate, pause, tell

PLACE = TopicPartition("t", 0)
ACCEPT = 1
REPEATS = (
    "group q in t-0: up to 2 messages after offset 1 may be done already, and are delivered again"
)


async def work(site, accepted):
    """Group `q` gets four messages, and acknowledges those at these offsets."""
    await site.topic("t")
    await site.write("t", b"a", b"b", b"c", b"d")
    await resets.set_offsets(site.old, "q", GroupProtocol.SHARE, {PLACE: 0})
    consumer = ShareConsumer(site.old, "q", "member", "t", lambda error: None)
    while not (messages := await consumer.fetch(4, 1)):
        pass
    for offset in accepted:
        assert await consumer.acknowledge(messages[offset], ACCEPT) is None
    await consumer.close()


@pytest.mark.parametrize(
    ("accepted", "start", "differences", "has_counts"),
    [((0, 2, 3), 1, [REPEATS], True), ((0,), 1, [], True), ((0, 1, 2, 3), 4, [], False)],
)
def test_a_restore_names_what_a_queue_loses(accepted, start, differences, has_counts):
    site = Site()
    site.run(work(site, accepted))
    site.run(site.backup())
    restore = site.run(site.restore())
    assert restore.differences == differences
    assert (DELIVERY_COUNTS in restore.notices) == has_counts
    assert site.run(progress.positions(site.new, "q", GroupProtocol.SHARE))[PLACE].offset == start


@pytest.mark.parametrize(
    ("accepted", "writes", "done"),
    [((0,), 1, 0), ((0, 1, 2, 3), 1, 0), ((0, 2, 3), 1, 2), ((0, 2, 3), 2, 2)],
)
def test_a_message_that_arrives_during_a_backup_is_not_done(accepted, writes, done, monkeypatch):
    """The first write comes just before the watermarks are read, and the second just after."""
    site = Site()
    site.run(work(site, accepted))
    read = commit_bounds.latest_offsets

    async def among_writes(client, partitions):
        monkeypatch.undo()
        await site.write("t", b"before")
        found = await read(client, partitions)
        if writes == 2:
            await site.write("t", b"after")
        return found

    monkeypatch.setattr(commit_bounds, "latest_offsets", among_writes)
    (group,) = site.run(site.backup()).description.groups
    assert [each.done for each in group.offsets] == [done]


def test_a_restore_between_points_skips_nothing_in_a_partition_added_between_them():
    site, added = Site(), TopicPartition("t", 1)
    site.run(work(site, (0, 1, 2, 3)))
    site.run(offsets.commit(site.old, "consumers", {PLACE: 4}))
    site.run(site.backup())
    site.run(topics.grow(site.old, "t", 2))
    site.run(site.write("t", b"e", b"f", partition=1))
    time_ms = site.now_ms()
    site.run(pause(site.old, 1))
    site.run(site.backup())
    assert site.run(site.restore(time_ms=time_ms)).differences == []
    found = site.run(progress.positions(site.new, "q", GroupProtocol.SHARE))
    assert {at: each.lag for at, each in found.items()} == {PLACE: 0, added: 2}
    assert site.run(progress.positions(site.new, "consumers")).keys() == {PLACE}


@pytest.mark.parametrize("done", [0, 1])
def test_a_mirror_takes_the_start_of_an_added_partition_for_no_commit(done):
    async def story(site):
        await work(site, (0,))
        mirror = site.process().mirror()
        await mirror.cycle()
        await topics.grow(site.old, "t", 2)
        await site.write("t", b"e", b"f", partition=1)
        await resets.set_offsets(site.old, "q", GroupProtocol.SHARE, {TopicPartition("t", 1): done})
        await mirror.cycle()
        assert (await progress.positions(site.new, "q", GroupProtocol.SHARE))["t", 1].offset == done
        await site.old.delete_records("t", 1, 1)
        await mirror.cycle()
        await resets.forget_topics(site.old, "q", ["t"])
        await mirror.cycle()
        assert await progress.positions(site.new, "q", GroupProtocol.SHARE) == {}

    tell(story)


def test_a_promotion_names_it_too():
    site = Site()
    site.run(work(site, (0, 2, 3)))
    process = site.process()
    clients = process.client(site.source), process.client(site.target)
    site.run(Mirror(*clients).cycle())
    outcome = site.run(Promotion(*clients, lambda name: True).run(0))
    assert outcome.is_open and {REPEATS, DELIVERY_COUNTS} <= {*outcome.notices}


@pytest.mark.parametrize(
    ("group", "promoted", "is_named"),
    [("q", ["t"], True), ("t", ["t"], True), ("q", ["t", "dlq.t"], False), ("idle", ["t"], False)],
)
def test_a_promotion_names_a_dead_letter_topic_that_stays_closed(group, promoted, is_named):
    site = Site()
    site.run(work(site, (0,)))
    site.run(site.topic("dlq.t", 1, {"errors.deadletterqueue.group.enable": "true"}))
    site.run(
        configs.alter(site.old, configs.ConfigOwnerType.GROUP, {group: {DEAD_LETTERS: "dlq.t"}})
    )
    process = site.process()
    clients = process.client(site.source), process.client(site.target)
    site.run(Mirror(*clients).cycle())
    outcome = site.run(Promotion(*clients, promoted.__contains__).run(0))
    assert outcome.is_open
    assert any("until dlq.t is promoted" in text for text in outcome.notices) == is_named


@pytest.mark.parametrize(
    ("rename", "is_named"), [({}, True), ({"dlq.t": "old"}, True), ({"dlq.t": None}, False)]
)
def test_a_restore_names_a_dead_letter_topic_that_it_does_not_bring(rename, is_named):
    site = Site()
    site.run(work(site, (0, 1, 2, 3)))
    site.run(site.topic("dlq.t"))
    site.run(configs.alter(site.old, configs.ConfigOwnerType.GROUP, {"q": {DEAD_LETTERS: "dlq.t"}}))
    site.run(site.backup())
    restore = site.run(site.restore(topics={"t": None} | rename))
    assert restore.differences == []
    assert ["--topic dlq.t" in text for text in restore.notices] == [True] * is_named
    site.run(topics.create(site.new, "dlq.t", 1, 1, exist_ok=True))
    assert site.run(site.restore(topics={"t": "again"})).notices == []


def like_kafka(site, monkeypatch, meanwhile=None):
    """The source reports a start offset that is one acknowledgement late, and the right lag."""
    positions = progress.positions

    async def late(client, group, kind=GroupProtocol.CLASSIC):
        found = await positions(client, group, kind)
        if (await client.brokers()).keys() != site.source.brokers.keys():
            return found
        if meanwhile:
            await meanwhile()
        return {place: at._replace(offset=at.offset - 1) for place, at in found.items()}

    monkeypatch.setattr(progress, "positions", late)


@pytest.mark.parametrize("kind", ["backup", "mirror"])
@pytest.mark.parametrize(("accepted", "start"), [((0, 1, 2, 3), 4), ((0, 1, 3), 1)])
def test_a_drained_queue_of_kafka_repeats_nothing(kind, accepted, start, monkeypatch):
    site = Site()
    site.run(work(site, accepted))
    like_kafka(site, monkeypatch)
    if kind == "backup":
        site.run(site.backup())
        said = site.run(site.restore()).differences
    else:
        site.run(Mirror(site.old, site.new).cycle())
        said = site.run(Promotion(site.old, site.new, lambda name: True).run(0)).notices
    assert any("delivered again" in text for text in said) == (start < 4)
    assert site.run(progress.positions(site.new, "q", GroupProtocol.SHARE))[PLACE].offset == start


def test_a_message_that_arrives_after_the_lag_was_read_is_not_skipped(monkeypatch):
    def start():
        site = Site()
        site.run(work(site, (0, 1, 2, 3)))
        with monkeypatch.context() as patch:
            like_kafka(site, patch, lambda: site.write("t", b"new"))
            return site.run(describing.positions_by_name(site.old, "q", True))[PLACE].offset

    assert start() <= 4
    mutate(monkeypatch, describing._start_offsets, "await read() if ends else found", "found")
    assert start() == 5


@pytest.mark.parametrize("kind", ["backup", "mirror"])
@pytest.mark.parametrize(("lags", "stays"), [(False, False), (True, False), (True, True)])
def test_a_replay_is_no_loss_but_a_trim_of_later_dead_letters_is(kind, lags, stays):
    """With `lags`, another group has read no dead letter. With `stays`, one cannot be sent back."""
    site, origin = Site(), (("__dlq.errors.topic", b"t"), ("__dlq.errors.partition", b"0"))
    letter = Record(value=b"job", headers=origin)
    site.run(work(site, (0, 1, 2, 3)))
    site.run(site.topic("dlq.t"))
    site.run(configs.alter(site.old, configs.ConfigOwnerType.GROUP, {"q": {DEAD_LETTERS: "dlq.t"}}))
    if lags:
        site.run(offsets.commit(site.old, "monitor", {TopicPartition("dlq.t", 0): 0}))
    copy = getattr(site.process(), kind)()
    site.run(copy.cycle())
    site.run(site.write("dlq.t", letter, *[Record(value=b"no origin"), letter] * stays))
    outcome = site.run(Replay(site.old, ShareQueue("t", "t", "q", "dlq.t")).run())
    assert (outcome.destinations, outcome.stayed) == ({"t": 1 + stays}, stays)
    source = site.run(describing.describe_cluster(site.old, "dlq.t".__eq__, with_users=False))
    assert is_purged(source, source.topics[0], 0, 0)
    if not stays:
        done = site.run(copy.cycle())
        assert done.faults == [] and "dlq.t-0: the source has purged offset 0" in done.notices[0]
        site.run(site.write("dlq.t", letter))
    site.run(site.old.delete_records("dlq.t", 0, 2))
    faults = site.run(copy.cycle()).faults
    assert [(each.kind, each.end) for each in faults] == [("overtaken", 2)]


@pytest.mark.parametrize(
    ("lag", "watermark", "done"),
    [
        pytest.param(7, 20, 3, id="the lag is known"),
        pytest.param(None, 20, 10, id="the coordinator has no replica"),
        pytest.param(12, 25, 3, id="a transaction is open from the end on"),
        pytest.param(7, None, 10, id="the leader did not answer at first"),
    ],
)
def test_done_messages_are_never_counted_too_low(lag, watermark, done):
    assert _done(progress.GroupPosition(10, lag=lag), OffsetSpan(0, 20), watermark) == done


@pytest.mark.parametrize("kind", ["backup", "mirror"])
@pytest.mark.parametrize("is_copied", [False, True])
def test_a_replay_covers_no_dead_letter_that_was_deleted_before_it(kind, is_copied):
    site, origin = Site(), (("__dlq.errors.topic", b"t"), ("__dlq.errors.partition", b"0"))
    letter = Record(value=b"job", headers=origin)
    site.run(work(site, (0, 1, 2, 3)))
    site.run(site.topic("dlq.t"))
    site.run(configs.alter(site.old, configs.ConfigOwnerType.GROUP, {"q": {DEAD_LETTERS: "dlq.t"}}))
    copy = getattr(site.process(), kind)()
    site.run(site.write("dlq.t", letter, *[letter] * is_copied))
    site.run(copy.cycle())
    site.run(site.write("dlq.t", letter, *[letter] * (not is_copied)))
    site.run(site.old.delete_records("dlq.t", 0, 2))
    for _ in range(2):
        outcome = site.run(Replay(site.old, ShareQueue("t", "t", "q", "dlq.t")).run())
        assert outcome.destinations == {"t": 1}
        site.run(site.write("dlq.t", letter))
    faults = site.run(copy.cycle()).faults
    assert [each.kind for each in faults] == ([] if is_copied else ["overtaken"])
