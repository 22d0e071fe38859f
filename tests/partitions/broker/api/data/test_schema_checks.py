"""What the check of schemas costs, and its bounds."""

import sys

import pytest

from metadata.cluster.settings import BrokerLayers, topic_config
from partitions.broker.api.data import schema_checks
from partitions.protocol.errors import ErrorCode
from partitions.protocol.records import Record, build_batch
from tests.kits.broker.client import Client
from tests.kits.broker.fakes import FakeServices
from tests.kits.broker.requests import produce


class Checked:
    """A broker with one topic, whose look-ups the test answers."""

    def __init__(self, validation: str = "true") -> None:
        self.services, self.questions = FakeServices(), []
        self.replica = self.services.add_topic("t")[0]
        settings = {"confluent.value.schema.validation": validation}
        self.replica.config = topic_config(settings, BrokerLayers())
        self.replica.max_message_bytes = 1 << 20
        self.checks = self.services.for_data.schemas
        self.checks._lookup = self
        self.client = Client(self.services)

    def ask(self, topic, uses, on_done) -> None:
        self.questions.append(uses)
        self.services.reactor.call_soon(lambda: on_done([True] * len(uses)))

    def request(self, *ids: int, times: int = 1):
        records = [Record(value=b"\0" + each.to_bytes(4) + bytes(1019)) for each in ids]
        return produce(*[("t", 0, bytes(build_batch(records, base_timestamp=5)))] * times, acks=1)

    def send(self, request) -> list[int]:
        self.client.send(0, 9, request)
        self.services.reactor.advance(1000)
        ((_, body),) = self.client.receive()
        return [part.error_code for each in body.responses for part in each.partition_responses]

    def called(self, *ids: int) -> list[str]:
        """The files of the Python functions that a request calls."""
        request, files = self.request(*ids), []
        sys.setprofile(
            lambda frame, event, _: event == "call" and files.append(frame.f_code.co_filename)
        )
        try:
            self.client.ask(0, 9, request)
        finally:
            sys.setprofile(None)
        return files


def test_a_topic_without_the_setting_calls_nothing_for_it() -> None:
    assert not [each for each in Checked("false").called(1) if "schema_checks" in each]


def test_known_schemas_cost_calls_for_each_batch_and_none_for_each_record() -> None:
    checked = Checked()
    assert checked.send(checked.request(1)) == [0]
    few, many = (
        [each for each in checked.called(*[1] * n) if "/tests/" not in each] for n in (1, 500)
    )
    assert (len(many) - len(few) < 10, len(checked.questions)) == (True, 1)


def test_many_schemas_are_asked_for_in_turns_also_if_few_are_kept(monkeypatch) -> None:
    monkeypatch.setattr(schema_checks, "KNOWN_MAX", schema_checks.ASKED_MAX)
    checked = Checked()
    assert checked.send(checked.request(*range(1, 2 * schema_checks.ASKED_MAX + 2))) == [0]
    assert [len(each) for each in checked.questions] == [schema_checks.ASKED_MAX] * 2 + [1]


def test_the_batches_that_wait_are_limited(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(schema_checks, "WAITING_BYTES_MAX", 7000)
    checked = Checked()
    assert checked.send(checked.request(1, times=3)) == [0, 0, ErrorCode.NOT_ENOUGH_REPLICAS]
    assert (checked.checks.waiting, checked.checks._waiting_bytes) == ({}, 0)
