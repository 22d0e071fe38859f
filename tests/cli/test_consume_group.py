"""`quorate consume --group`: what was printed is committed, nothing else."""

import logging
from collections.abc import Iterator
from typing import Any

import pytest
from confluent_kafka import OFFSET_INVALID, Consumer, KafkaError, KafkaException, TopicPartition

from cli.records import group_consuming
from cli.records.group_reader import GroupReader
from cli.shared_options import Address, Target
from partitions.clients.kafka.read_ends import ReadEnds
from partitions.clients.tools.errors import Differs, Failed
from tests.kits.cli.mock_cluster import PARTITIONS, MockCluster
from tests.kits.cli.runner import Runner


def committed(mock: MockCluster, group: str, topic: str) -> list[int]:
    consumer = Consumer({"bootstrap.servers": mock.bootstrap, "group.id": group, "log_level": 0})
    places = consumer.committed([TopicPartition(topic, n) for n in range(PARTITIONS)], 10)
    consumer.close()
    return [place.offset for place in places]


def test_what_was_printed_is_committed(quorate: Runner, mock: MockCluster) -> None:
    """Each group once: the mock broker gives nothing to a second member after the first left."""
    mock.create("shared")
    mock.fill("shared", 1, [b"%d" % number for number in range(6)])
    consume = ("consume", "shared", "-b", mock.bootstrap, "--group")
    first = quorate(*consume, "some", "--count", "2")
    assert (first.code, first.out.split()) == (0, ["0", "1"]), first.err
    assert committed(mock, "some", "shared")[1] == 2
    whole = quorate(*consume, "whole", "--until-end")
    assert (whole.code, whole.out.split()) == (0, list("012345")), whole.err
    assert committed(mock, "whole", "shared")[1] == 6
    assert quorate(*consume, "look", "--no-commit", "--count", "3").out.split() == list("012")
    assert committed(mock, "look", "shared")[1] < 0
    assert quorate(*consume, "picky", "--field", "value>=3", "-c", "2").out.split() == ["3", "4"]
    assert committed(mock, "picky", "shared")[1] == 5


class Member:
    """In place of a consumer: hands out what it was given, and takes commits."""

    def __init__(self, values: list[Any], failure: int | None = None) -> None:
        self.values = values
        self.commits: list[dict[int, int]] = []
        self.inherited = TopicPartition("t", 0, OFFSET_INVALID)
        self.watermarks = (0, 0)
        self._failure = failure

    def subscribe(self, topics: list[str], on_assign: Any, on_revoke: Any) -> None:
        self.assign = on_assign
        self.revoke = on_revoke
        on_assign(self, [TopicPartition("t", 0)])

    def consume(self, count: int, timeout: float) -> list[Any]:
        given, self.values = self.values[:count], self.values[count:]
        return given

    def committed(self, partitions: list[TopicPartition], timeout: float) -> list[TopicPartition]:
        return [self.inherited]

    def get_watermark_offsets(self, partition: TopicPartition, cached: bool) -> tuple[int, int]:
        return self.watermarks

    def commit(self, offsets: list[TopicPartition], asynchronous: bool) -> None:
        if self._failure is not None:
            raise KafkaException(KafkaError(self._failure))
        self.commits.append({place.partition: place.offset for place in offsets})


class Event:
    """A record, or the end of its partition."""

    def __init__(self, offset: int, *, end: bool = False) -> None:
        self._offset = offset
        self._end = end

    def topic(self) -> str:
        return "t"

    def partition(self) -> int:
        return 0

    def offset(self) -> int:
        return self._offset

    def error(self) -> KafkaError | None:
        return KafkaError(KafkaError._PARTITION_EOF) if self._end else None


def is_record(event: Any) -> bool:
    return event.error() is None


TARGET = Target((Address("127.0.0.1", 1),), 1.0)


def printing(reader, member):
    for messages in reader.batches(member, is_record):
        yield messages
        reader.printed_all()


def reading(member: Any, **how: Any) -> tuple[GroupReader, Iterator[list[Any]]]:
    asked = {"count": None, "until_end": False, "commit": True, **how}
    reader = GroupReader("g", ("t",), "earliest", **asked)
    return reader, printing(reader, member)


def test_a_batch_that_may_not_have_been_printed_is_not_committed() -> None:
    member = Member([Event(0), Event(1)])
    reader, source = reading(member)
    next(source)
    reader.commit_printed(member, TARGET)  # type: ignore[arg-type]
    assert member.commits == []
    next(source)
    reader.commit_printed(member, TARGET)  # type: ignore[arg-type]
    assert member.commits == [{0: 2}]


def test_an_incremental_rebalance_keeps_the_other_partitions(capsys) -> None:
    member = Member([Event(0)])
    member.watermarks = (0, 100)
    reader, source = reading(member, until_end=True)
    next(source)
    member.assign(member, [])
    assert reader.unread() == {("t", 0)}
    assert "this member has none" not in capsys.readouterr().err
    member.assign(member, [TopicPartition("t", 1), TopicPartition("t", 2)])
    member.revoke(member, [TopicPartition("t", 1)])
    assert reader.unread() == {("t", 0), ("t", 2)}
    member.values = [Event(100, end=True)]
    next(source)
    member.assign(member, [TopicPartition("t", 3)])
    assert reader.unread() == {("t", 2), ("t", 3)}


def test_no_more_than_is_wanted_is_taken_and_the_end_is_waited_for() -> None:
    member = Member([Event(number) for number in range(5)])
    _, source = reading(member, count=3)
    assert [event.offset() for batch in source for event in batch] == [0, 1, 2]
    member = Member([Event(0), Event(1), Event(2, end=True), Event(2), Event(3, end=True)])
    _, source = reading(member, until_end=True)
    assert sum(len(batch) for batch in source) == 3


@pytest.mark.parametrize(
    ("start", "events", "commits"),
    [
        ("latest", [Event(0), Event(5, end=True)], [{0: 5}]),
        ("earliest", [Event(5, end=True)], [{0: 5}]),
        ("earliest", [Event(0, end=True)], []),
        ("latest", [Event(5, end=True)], []),
    ],
)
def test_markers_and_aborted_records_at_the_end_leave_no_lag(start, events, commits):
    member = Member(events)
    reader = GroupReader("g", ("t",), start, count=None, until_end=True, commit=True)
    list(printing(reader, member))
    reader.commit_printed(member, TARGET)
    assert member.commits == commits


@pytest.mark.parametrize(
    ("offset", "metadata", "commits"),
    [(4, (), [{0: 5}]), (5, (), []), (4, ("state",), []), (4, ("",), [])],
)
def test_a_reader_that_prints_nothing_erases_no_metadata(offset, metadata, commits):
    member = Member([Event(5, end=True)])
    member.inherited = TopicPartition("t", 0, offset, *metadata)
    reader, source = reading(member, until_end=True)
    list(source)
    reader.commit_printed(member, TARGET)
    assert member.commits == commits


@pytest.mark.parametrize(
    ("inherited", "events", "commits"),
    [
        pytest.param(3, [], [{0: 5}], id="only aborted records follow the commit"),
        pytest.param(2, [], [], id="the commit is before the log's start"),
        pytest.param(0, [Event(0)], [{0: 1}], id="retention has overtaken the reader"),
    ],
)
def test_latest_passes_offsets_only_if_it_has_not_jumped(inherited, events, commits):
    member = Member([*events, Event(5, end=True)])
    member.inherited, member.watermarks = TopicPartition("t", 0, inherited), (3, 5)
    reader = GroupReader("g", ("t",), "latest", count=None, until_end=True, commit=True)
    list(printing(reader, member))
    reader.commit_printed(member, TARGET)
    assert member.commits == commits


@pytest.mark.parametrize(
    "setting",
    ["auto.offset.reset=latest", "auto.offset.reset=END", "topic.auto.offset.reset=largest"],
)
def test_a_jump_by_a_client_setting_is_not_committed(quorate, mock, setting):
    topic = group = setting.replace("=", "-")
    mock.create(topic)
    mock.fill(topic, 1, [b"skipped"])
    result = quorate("consume", topic, "-b", mock.bootstrap, "-g", group, "-e", "-X", setting)
    assert (result.code, result.out) == (0, ""), result.err
    assert committed(mock, group, topic)[1] < 0


@pytest.mark.parametrize(
    ("final", "later", "printed", "lacking"),
    [
        pytest.param({}, [], [0], {}, id="nothing final is held back"),
        pytest.param({("t", 0): 2}, [Event(2), Event(4, end=True)], [0, 2], {}, id="it ends"),
        pytest.param({("t", 0): 2}, [], [0], {("t", 0): 1}, id="it stays open"),
    ],
)
def test_until_end_waits_for_final_records(final, later, printed, lacking):
    member = Member([Event(0), Event(1, end=True)])
    member.watermarks = (0, 3)
    reader, source = reading(member, until_end=True, patience_s=0 if lacking else 600)

    def search(ends, wanted):
        assert wanted == {("t", 0): range(1, 3)}
        member.values = later
        return ReadEnds(ends, final)

    reader.search = search
    assert [event.offset() for batch in source for event in batch] == printed
    assert reader.held_back() == lacking


def test_printed_records_are_committed_before_others_get_the_partition() -> None:
    member = Member([Event(4)])
    reader, source = reading(member)
    next(source)
    next(source)
    member.revoke(member, [TopicPartition("t", 0)])
    assert member.commits == [{0: 5}]
    reader.commit_printed(member, TARGET)  # type: ignore[arg-type]
    assert member.commits == [{0: 5}]


def test_a_commit_that_fails_at_the_end_is_a_failure(capsys: pytest.CaptureFixture[str]) -> None:
    member = Member([Event(4)], KafkaError.ILLEGAL_GENERATION)
    reader, source = reading(member)
    next(source)
    next(source)
    with pytest.raises(Failed, match="were printed; committing them"):
        reader.commit_printed(member, TARGET)  # type: ignore[arg-type]
    member.revoke(member, [TopicPartition("t", 0)])
    assert "read some records again" in capsys.readouterr().err


@pytest.mark.parametrize(
    ("error", "offset", "left"),
    [(None, 5, []), (None, 4, [{0: 5}]), (KafkaError(KafkaError._TIMED_OUT), 5, [{0: 5}])],
)
def test_the_end_needs_no_broker_if_all_commits_were_confirmed(error, offset, left):
    member = Member([Event(4)])
    reader, source = reading(member)
    next(source)
    next(source)
    reader.settings()["on_commit"](error, [TopicPartition("t", 0, offset)])
    reader.commit_printed(member, TARGET)
    assert member.commits == left


def test_until_end_does_not_chase_the_end_of_a_busy_partition():
    member = Member([Event(0)])
    member.watermarks = (0, 2)
    reader, source = reading(member, until_end=True)
    next(source)
    member.values, member.watermarks = [Event(1), Event(2, end=True), Event(2)], (0, 9)
    assert [event.offset() for event in next(source)] == [1, 2]
    assert next(source, None) is None
    reader.commit_printed(member, TARGET)
    assert (member.commits[-1], reader.held_back()) == ({0: 3}, {})


@pytest.mark.parametrize(
    ("inherited", "events", "skipped", "is_overtaken"),
    [
        pytest.param(OFFSET_INVALID, [Event(3)], None, False, id="a new group"),
        pytest.param(3, [Event(4), Event(6), Event(8, end=True)], None, False, id="markers"),
        pytest.param(1, [Event(3)], "1 to 2", False, id="before the first record"),
        pytest.param(1, [Event(9, end=True)], "1 to 8", False, id="a jump to the end"),
        pytest.param(0, [Event(0), Event(3)], "1 to 2", True, id="during the read"),
    ],
)
def test_deleted_records_are_named(capsys, inherited, events, skipped, is_overtaken):
    member = Member(events)
    member.inherited, member.watermarks = TopicPartition("t", 0, inherited, "state"), (3, 9)
    reader, source = reading(member)
    reader.settings()["logger"].log(logging.WARNING, "%s [%s] %s", "OFFSET", "client", "reset")
    next(source)
    said = capsys.readouterr().err
    assert f"the offsets {skipped} are skipped" in said if skipped else not said
    assert bool(reader.overtaken) is is_overtaken


def test_a_marker_between_records_that_were_fetched_in_time_is_no_deletion(capsys):
    member = Member([Event(0), Event(2), Event(4, end=True)])
    member.watermarks = (4, 4)
    reader, source = reading(member)
    next(source)
    assert (capsys.readouterr().err, reader.overtaken) == ("", set())


def test_a_reset_by_librdkafka_is_noticed(quorate, mock):
    mock.create("expired")
    consumer = Consumer({"bootstrap.servers": mock.bootstrap, "group.id": "late", "log_level": 0})
    consumer.commit(offsets=[TopicPartition("expired", 1, 0)], asynchronous=False)
    consumer.close()
    mock.fill("expired", 1, [bytes(900_000)] * 8)  # The mock broker keeps 5 MiB.
    words = ("-g", "late", "-e", "-f", "%o ", "-X", "log_level=0")
    result = quorate("consume", "expired", "-b", mock.bootstrap, *words)
    first = int(result.out.split()[0])
    assert f"the offsets 0 to {first - 1} are skipped" in result.err


@pytest.mark.parametrize("setting", ["enable.partition.eof=false", "fetch.wait.max.ms=50000"])
def test_no_client_setting_hides_the_end(quorate, mock, setting):
    mock.create("quiet")
    words = ("-g", setting, "-e", "--timeout-ms", "20000", "-X", setting)
    result = quorate("consume", "quiet", "-b", mock.bootstrap, *words)
    assert result.code == 0, result.err


def test_going_idle_before_the_end_is_no_success(monkeypatch):
    def until_idle(events, **how):
        member = Member(events)
        member.watermarks = (0, 2)
        reader, source = reading(member, **how)
        return sum(map(len, group_consuming._until_idle(source, 1, reader)))

    monkeypatch.setattr(group_consuming, "END_WAIT_S", 0)
    assert until_idle([Event(0)]) == 1
    assert until_idle([Event(0), Event(1)], until_end=True) == 2
    with pytest.raises(Differs, match="the end is not reached in t partition 0"):
        until_idle([Event(0)], until_end=True)
