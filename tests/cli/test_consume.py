"""`quorate consume` without a group: deletions, timeouts, settings, and a reader that has left."""

import os
import sys
import time

import pytest

from cli.exits import ExitCode
from cli.records import documents
from cli.records.printing import watch
from cli.terminal.interrupts import Interrupts
from cli.terminal.progress import ReachabilityReporter
from partitions.clients.tools.errors import Failed
from partitions.clients.tools.reading import records as reading
from partitions.clients.tools.reading.settings import read_settings
from partitions.clients.tools.target import Target
from partitions.protocol.errors import ErrorCode
from partitions.protocol.records import Record, build_batch
from partitions.protocol.records.header import MAGIC_AT
from tests.kits.clients.scripted import LEADER, ScriptedKafka

RESET = "-Xauto.offset.reset=latest"


@pytest.fixture
def kafka(monkeypatch):
    kafka = ScriptedKafka(10)
    kafka.now_s = time.monotonic
    monkeypatch.setattr("partitions.clients.tools.admin.connecting.network", lambda target: kafka)
    monkeypatch.setattr(reading, "STEP_S", 0.01)
    return kafka


@pytest.fixture
def consume(quorate, kafka):
    return lambda *words: quorate("consume", "t", "-b", str(LEADER), "-f", "%o ", *words)


def before_fetch(kafka, number, **changes):
    fetch = kafka.fetch

    def changing(*arguments):
        if len(kafka.fetched) == number:
            vars(kafka).update(changes)
        return fetch(*arguments)

    kafka.fetch = changing


@pytest.mark.parametrize("words", [["-e"], ["-c2"], ["--last=5"], ["-e", "--offset=-9", RESET]])
def test_a_deletion_before_the_first_fetch_moves_the_start(kafka, consume, words):
    before_fetch(kafka, 0, first=8)
    result = consume(*words)
    assert (result.code, result.out) == (ExitCode.OK, "8 9 ")
    assert result.err.count("deleted before they could be read, at the start of t-0") == 1


def test_a_named_offset_does_not_move(kafka, consume):
    before_fetch(kafka, 0, first=8)
    result = consume("--offset=0", RESET)
    assert (result.code, result.out) == (ExitCode.FAILED, "")


@pytest.mark.parametrize("words", [[], ["-e", RESET], ["-c4", RESET], ["--timeout-ms=9000", RESET]])
def test_a_later_deletion_fails_the_read(kafka, consume, words):
    before_fetch(kafka, 1, first=8)
    result = consume(*words)
    assert (result.code, result.out) == (ExitCode.FAILED, "0 1 ")
    assert "does not have the offset 2: its records before offset 8 are deleted" in result.err


def test_only_a_read_without_any_end_goes_on_by_a_client_setting(kafka, consume):
    before_fetch(kafka, 1, first=8)
    before_fetch(kafka, 3, errors=[ErrorCode.TOPIC_AUTHORIZATION_FAILED])
    result = consume(RESET)
    assert result.out == "0 1 8 9 "
    assert "are deleted; going on" in result.err and "READ on this topic" in result.err


@pytest.mark.parametrize("errors", [[], [ErrorCode.NOT_LEADER_OR_FOLLOWER] * 1000])
def test_empty_responses_and_errors_do_not_start_the_timeout_again(kafka, consume, errors):
    kafka.records, kafka.errors = lambda offset: b"", list(errors)
    result = consume("-e", "--timeout=0.3")
    assert result.code == ExitCode.TIMED_OUT and "not reached in t partition 0" in result.err
    assert ("NOT_LEADER_OR_FOLLOWER" in result.err) is bool(errors)


@pytest.mark.parametrize("limit", ["--timeout=0.1", "--timeout-ms=1"])
def test_no_timeout_ends_while_records_arrive(kafka, consume, limit):
    kafka.end, kafka.is_receiving = 2, True
    kafka.errors = [ErrorCode.NOT_LEADER_OR_FOLLOWER] * 3
    assert consume("-e", limit).out == "0 1 "


@pytest.mark.parametrize("limit", ["--timeout=1", "--timeout-ms=1000"])
def test_the_pause_of_a_quota_is_no_silence(kafka, consume, limit):
    kafka.end, kafka.throttles_ms = 2, [1500]
    result = consume("-e", limit)
    assert (result.code, result.out) == (ExitCode.OK, "0 1 ") and len(kafka.fetched) == 2


def test_a_long_pause_is_announced(kafka, consume, monkeypatch):
    def stop(text):
        raise Failed(text)

    monkeypatch.setattr(reading, "note", stop)
    kafka.throttles_ms = [3_000_000]
    assert "a quota slows this read down" in consume("-e").err


@pytest.mark.parametrize(("words", "code"), [([], ExitCode.OK), (["-e"], ExitCode.DIFFERS)])
def test_going_idle_before_the_end_is_no_success(kafka, consume, words, code):
    before_fetch(kafka, 1, records=lambda offset: b"")
    result = consume("--timeout-ms=500", *words)
    assert (result.code, result.out) == (code, "0 1 ")


@pytest.mark.parametrize(
    ("end", "out", "code"), [("-e", "0 2 ", ExitCode.DIFFERS), ("-c1", "0 ", ExitCode.OK)]
)
def test_a_record_that_is_too_large_for_the_filter_is_named(
    kafka, consume, monkeypatch, end, out, code
):
    monkeypatch.setattr(documents, "MARKS_MAX", 10)
    values = [b'{"a": 1}', b'{"a": [%b1]}' % (b"0," * 20), b'{"a": 1}', b"no JSON"]
    batch = build_batch([Record(n, value=x) for n, x in enumerate(values)], base_timestamp=1)
    kafka.end, kafka.records = len(values), lambda offset: batch
    result = consume(end, "--field", "a=1")
    assert (result.code, result.out) == (code, out)
    assert ("offset 1 of t partition 0 is too large" in result.err) is (code != ExitCode.OK)


def test_an_old_format_names_the_way_out(kafka, consume):
    old = bytearray(kafka.records(9))
    old[MAGIC_AT] = 1
    kafka.records = lambda offset: old
    result = consume("-e")
    assert result.code == ExitCode.FAILED and "--group" in result.err


def test_client_settings_apply_but_cost_no_memory():
    given = {"isolation.level": "READ_UNCOMMITTED", "fetch.max.bytes": "50MB", "client.rack": "a"}
    given |= {"fetch.wait.max.ms": "2s", "max.partition.fetch.bytes": "0x10"}
    target = Target((LEADER,), 1, tuple(given.items()))
    assert read_settings(target, ends=False).fetch == (False, 2000, 1, 4 << 20, 16, "a")
    assert read_settings(target, ends=True).fetch.wait_ms == 0


@pytest.mark.parametrize("setting", ["isolation.level=comitted", "fetch.max.bytes=-1"])
def test_a_wrong_client_setting_is_refused(consume, setting):
    assert consume("-e", "-X", setting).code == ExitCode.USAGE


def test_a_reader_that_has_left_ends_it_though_no_record_comes(monkeypatch) -> None:
    readable, writable = os.pipe()
    with open(writable, "w") as sink, monkeypatch.context() as patched:
        patched.setattr(sys, "stdout", sink)
        watch(Interrupts(), ReachabilityReporter(()))
        os.close(readable)
        with pytest.raises(BrokenPipeError):
            watch(Interrupts(), ReachabilityReporter(()))
