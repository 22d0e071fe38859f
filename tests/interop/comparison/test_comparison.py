"""The comparison finds differences, and an entry of the list hides no others."""

import pytest

from partitions.protocol import wire
from partitions.protocol.errors import ErrorCode
from partitions.protocol.wire import ApiKey
from tests.interop.comparison.client import Step, schema_of
from tests.interop.comparison.differences import HEADING, PAGE, listed
from tests.interop.comparison.normalization import Normalizer
from tests.interop.comparison.run import Played, Report

M = wire.describe_producers
ROW = "| DescribeProducers 0 | `error_code` | `NONE` | `INVALID_REQUEST` | twice | a reason |"


def played(*parts: dict, when: str = "", first_epoch: int = 0) -> Played:
    """One response, with these partitions."""
    topic = M.TopicResponse(name="t", partitions=[M.PartitionResponse(**each) for each in parts])
    api, response = ApiKey.DESCRIBE_PRODUCERS, M.DescribeProducersResponse(topics=[topic])
    normalized = Normalizer(first_epoch).response(schema_of(api), 0, response)
    return Played([Step(api, 0, (when,), {}, normalized)])


def producers(index: int, producer_id: int, **fields: int) -> dict:
    state = M.ProducerState(producer_id=producer_id, **fields)
    return {"partition_index": index, "active_producers": [state]}


def compared(kafka: Played, quorate: Played) -> Report:
    report = Report(listed(f"\n{HEADING}\n{ROW}\n"))
    report.add("family", 0, kafka, quorate)
    return report


def test_ids_epochs_text_and_order_may_differ() -> None:
    kafka = played(producers(0, 7), {"partition_index": 1, "error_message": "a"})
    ours = played({"partition_index": 1}, producers(0, 9, coordinator_epoch=1), first_epoch=1)
    assert not compared(kafka, ours).unlisted


@pytest.mark.parametrize(
    "second",
    [producers(1, 8), producers(1, 7, last_sequence=3), producers(2, 7), {"partition_index": 1}],
    ids=["another id", "another value", "another key", "an element less"],
)
def test_anything_else_is_a_difference(second: dict) -> None:
    kafka = played(producers(0, 7), producers(1, 7))
    assert compared(kafka, played(producers(0, 7), second)).unlisted


@pytest.mark.parametrize(
    ("code", "when", "is_listed"),
    [
        (ErrorCode.INVALID_REQUEST, "twice", True),
        (ErrorCode.INVALID_REQUEST, "once", False),
        (ErrorCode.UNKNOWN_SERVER_ERROR, "twice", False),
    ],
)
def test_an_entry_covers_its_values_in_its_situation(code: int, when: str, is_listed: bool) -> None:
    report = compared(played({}, when=when), played({"error_code": code}, when=when))
    assert (bool(report.occurred), bool(report.unlisted)) == (is_listed, not is_listed)


def test_a_sequence_that_fails_or_compares_less_is_reported() -> None:
    one = played({})
    for kafka, ours in [(one, one._replace(failure="E")), (one, Played([])), (Played([]),) * 2]:
        assert compared(kafka, ours).unlisted


def test_versions_that_were_never_sent_are_reported() -> None:
    versions = {ApiKey.DESCRIBE_PRODUCERS: range(2)}
    assert compared(played({}), played({})).never_sent(versions, versions) == [
        "DescribeProducers 1"
    ]


@pytest.mark.parametrize(
    "row",
    [
        "| Fetch | `error_code` | any | any | always | a reason |",
        "| Fetch | any | `NONE` | any | twice | a reason |",
        "| Fetch | `error_code` | `NONE` | any | twice | |",
        "| Fetsh | `error_code` | `NONE` | any | twice | a reason |",
    ],
)
def test_wide_and_unclear_entries_are_refused(row: str) -> None:
    with pytest.raises(ValueError, match="an entry needs"):
        listed(f"\n{HEADING}\n{row}\n")


def test_the_list_in_the_manual_can_be_read() -> None:
    assert listed(PAGE.read_text(encoding="utf-8"))
