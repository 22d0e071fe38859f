"""Names of headers that the client library cannot read."""

import json
from unittest.mock import AsyncMock

from cli.exits import ExitCode
from cli.shared_options import Target
from partitions.clients.kafka import TopicPartition
from partitions.clients.kafka.records import produce
from partitions.clients.tools.addresses import parse_addresses
from partitions.clients.tools.admin.connecting import run
from partitions.clients.tools.librdkafka import headers as fetching
from partitions.protocol.records import Record, build_batch

ODD = "caf\udce9"


def store(mock, topic, names=(ODD, "plain", ODD)):
    records = [Record(value=b"v", headers=((name, b"1"), ("b", None))) for name in names]
    batch = bytes(build_batch(records, base_timestamp=1))
    mock.create(topic)
    run(Target(parse_addresses(mock.bootstrap, 0), 10), produce, TopicPartition(topic, 0), batch)


def test_they_are_printed_exactly(quorate, mock, monkeypatch):
    store(mock, "odd")
    fetches, fetch = [], fetching.fetch
    monkeypatch.setattr(fetching, "fetch", lambda *a, **k: fetches.append(1) or fetch(*a, **k))
    result = quorate("consume", "odd", "-g", "odd", "-c3", "-o", "json", "-b", mock.bootstrap)
    names = ({"base64": "Y2Fm6Q=="}, "plain", {"base64": "Y2Fm6Q=="})
    found = [json.loads(line)["headers"] for line in result.out.splitlines()]
    assert found == [[[name, "1"], ["b", None]] for name in names]
    assert len(fetches) == 1
    alone = quorate("consume", "odd", "-e", "-o", "json", "-b", mock.bootstrap)
    assert (alone.out, len(fetches)) == (result.out, 1)
    twice = quorate("consume", "odd", "-g", "twice", "-c", "1", "-f", "%h %h", "-b", mock.bootstrap)
    assert (twice.code, twice.out.count("=1,b=")) == (ExitCode.OK, 2)


def test_also_after_python_has_optimized_the_call(quorate, mock):
    store(mock, "late", ["plain"] * 300 + [ODD])
    result = quorate("consume", "late", "-g", "late", "-c301", "-o", "json", "-b", mock.bootstrap)
    assert json.loads(result.out.splitlines()[-1])["headers"][0] == [{"base64": "Y2Fm6Q=="}, "1"]


def test_a_record_that_is_gone_is_named(quorate, mock, monkeypatch):
    store(mock, "gone")
    monkeypatch.setattr(fetching, "_headers_from", AsyncMock(return_value={}))
    result = quorate("consume", "gone", "-g", "gone", "-c1", "-o", "json", "-b", mock.bootstrap)
    assert result.code == ExitCode.FAILED and "offset 0 of gone partition 0" in result.err
