"""`quorate queue work`: what an exit code means, and which messages a worker locks."""

import json
import os
import signal
from concurrent.futures import ThreadPoolExecutor
from threading import Event, Thread
from types import SimpleNamespace
from typing import Any

import pytest

from cli.commands.queue.commands import CommandRunner, environment
from cli.commands.queue.starting import CannotStart
from cli.commands.queue.worker import QueueWorker
from cli.exits import ExitCode
from partitions.clients.kafka import ClientError, FailureStage, TopicPartition
from partitions.clients.kafka.groups import resets
from partitions.clients.kafka.groups.descriptions import GroupProtocol
from partitions.clients.kafka.groups.share_consumer import ACCEPT, REJECT, RELEASE, AcquiredRecord
from partitions.clients.tools.admin import share_counts
from partitions.protocol.wire import ApiKey
from tests.cli.fake_queue import FakeMember, message
from tests.kits.cli.runner import Runner
from tests.kits.cli.simulated_groups import Broker

DELIVERIES = 3
PATIENCE_S = 30.0


@pytest.mark.parametrize(
    ("script", "deliveries", "kind", "said"),
    [
        ("exit 0", DELIVERIES, ACCEPT, ""),
        ('[ "$(cat)" = text ]', 1, ACCEPT, ""),
        ("exit 65", 1, REJECT, "exit code 65, delivery 1 of 3: it is not"),
        ("exit 1", DELIVERIES - 1, RELEASE, "exit code 1, delivery 2 of 3: it is"),
        ("exit 1", DELIVERIES, RELEASE, "exit code 1, delivery 3 of 3: it is not"),
        ("kill -9 $$", 1, RELEASE, "ended by signal 9, delivery 1 of 3: it is"),
    ],
)
def test_the_exit_code_decides(
    script: str, deliveries: int, kind: int, said: str, capsys: pytest.CaptureFixture[str]
) -> None:
    runner = CommandRunner(["sh", "-c", script], lambda: DELIVERIES)
    assert runner.run(message(deliveries=deliveries)) == kind
    line = f"quorate: message 0 of partition 0: {said} delivered again\n" if said else ""
    assert capsys.readouterr().err == line


def test_keys_and_headers_are_variables() -> None:
    headers = (("trace-id", b"7"), ("binary", b"\0"), ("none", None))
    found = environment(message(3, 2, key=b"k", headers=headers))
    of_message = {key: value for key, value in found.items() if key.startswith(b"MESSAGE_")}
    assert of_message == {
        b"MESSAGE_KEY": b"k",
        b"MESSAGE_PARTITION": b"0",
        b"MESSAGE_OFFSET": b"3",
        b"MESSAGE_TIMESTAMP_MS": b"5",
        b"MESSAGE_DELIVERY": b"2",
        b"MESSAGE_HEADER_TRACE_ID": b"7",
    }


def test_a_worker_locks_only_what_it_works_on(monkeypatch) -> None:
    monkeypatch.setattr("cli.commands.queue.worker.RENEWALS", 1000)

    def run(each: AcquiredRecord) -> int:
        return ACCEPT if member.renewed.wait(PATIENCE_S) else RELEASE

    member: Any = FakeMember(6)
    with ThreadPoolExecutor(2) as pool:
        worker = QueueWorker(member, run, pool, 2)
        worker.work(lambda: len(member.acknowledged) < 6)
    assert member.locked_max == 2
    assert worker.finished == {ACCEPT: 6}


def test_an_isolated_message_runs_alone() -> None:
    def run(each: AcquiredRecord) -> int:
        if each.is_isolated:
            assert not Event().wait(0.05) and member.locked == {2}
        return ACCEPT

    member: Any = FakeMember(6)
    member.waiting[2] = member.waiting[2]._replace(is_isolated=True)
    with ThreadPoolExecutor(2) as pool:
        QueueWorker(member, run, pool, 2).work(lambda: len(member.acknowledged) < 6)
    assert sorted(member.acknowledged) == list(range(6)) and member.unused


@pytest.mark.parametrize(("unknown", "said"), [(False, "is"), (True, "may be")])
def test_an_acknowledgement_without_a_response_may_have_counted(unknown, said, capsys) -> None:
    class Member(FakeMember):
        async def acknowledge(self, each, kind):
            error = ClientError("the connection was closed", FailureStage.NO_RESPONSE)
            error.unknown = unknown
            return error

    member: Any = Member(1)
    with ThreadPoolExecutor(1) as pool:
        QueueWorker(member, lambda each: ACCEPT, pool, 1).work(lambda: bool(member.waiting))
    assert f"{said} delivered again" in capsys.readouterr().err


def failing_once(error: CannotStart):
    errors = [error]

    def run(each: AcquiredRecord) -> int:
        if each.record.offset == 1 and errors:
            raise errors.pop()
        return ACCEPT

    return run


def test_a_message_whose_command_cannot_start_is_given_back() -> None:
    member: Any = FakeMember(5)
    with ThreadPoolExecutor(1) as pool, pytest.raises(CannotStart, match="gone"):
        QueueWorker(member, failing_once(CannotStart("gone")), pool, 1).work(lambda: True)
    assert (member.acknowledged, member.unused, member.locked) == ([0], [1], set())


@pytest.mark.parametrize("short_of", ["processes", "threads"])
def test_a_worker_outlasts_a_shortage(short_of, monkeypatch) -> None:
    def start(thread) -> None:
        monkeypatch.setattr(Thread, "start", original)
        raise RuntimeError("can't start new thread")

    def run(each: AcquiredRecord) -> int:
        kind = failing(each) if short_of == "processes" else ACCEPT
        ran.append(each.record.offset)
        return kind

    original, failing, ran = Thread.start, failing_once(CannotStart("short", temporary=True)), []
    monkeypatch.setattr("cli.commands.queue.worker.SHORTAGE_S", 0.01)
    if short_of == "threads":
        monkeypatch.setattr(Thread, "start", start)
    member: Any = FakeMember(3)
    with ThreadPoolExecutor(1) as pool:
        QueueWorker(member, run, pool, 1).work(lambda: len(member.acknowledged) < 3)
    assert ran == member.acknowledged == [0, 1, 2]
    assert len(member.unused) == 1


@pytest.mark.parametrize(
    ("content", "mode", "cause"),
    [
        (b"#!/bin/sh\r\ncat\r\n", 0o755, "CRLF"),
        (b"#!/usr/bin/env sh\r\ncat\r\n", 0o755, "CRLF"),
        (b"#!/no/such/shell\n", 0o755, "/no/such/shell does not exist"),
        (b"#!/usr/bin/env no-such-shell\n", 0o755, "no-such-shell is not on the PATH"),
        (b"cat\n", 0o755, "begins with a line such as #!/bin/sh"),
        (b"\xef\xbb\xbf#!/bin/sh\n", 0o755, "byte order mark"),
        (b"#!/bin/sh\n", 0o644, "not executable"),
    ],
)
def test_the_cause_of_a_failed_start_is_named(content, mode, cause, tmp_path) -> None:
    script = tmp_path / "script"
    script.write_bytes(content)
    script.chmod(mode)
    with pytest.raises(CannotStart, match=cause) as raised:
        CommandRunner([str(script)], lambda: DELIVERIES).run(message())
    assert not raised.value.temporary


@pytest.mark.parametrize(
    "fields",
    [
        {"key": b"a\0b", "value": b"\0\xff"},
        {"key": b"k" * 500_000, "value": None},
        {"headers": (("n" * 500_000, b"v"), ("", b""), ("a=b\0", b"\xff"))},
        {"headers": tuple((f"h{n}", b"v" * 99_000) for n in range(100))},
        {"headers": tuple((f"h{n}", b"") for n in range(200_000))},
        {"value": bytes(5_000_000)},
    ],
)
def test_any_message_reaches_a_command_that_does_not_read(fields) -> None:
    assert CommandRunner(["true"], lambda: DELIVERIES).run(message(**fields)) == ACCEPT


def test_a_large_message_arrives_whole() -> None:
    runner = CommandRunner(["sh", "-c", "[ $(wc -c) = 5000000 ]"], lambda: DELIVERIES)
    assert runner.run(message(value=bytes(5_000_000))) == ACCEPT


def test_a_child_that_keeps_the_input_open_is_not_waited_for(tmp_path) -> None:
    script = 'exec 3<&0; sleep 1000 & echo $! > "$0"'
    runner = CommandRunner(["sh", "-c", script, str(tmp_path / "pid")], lambda: DELIVERIES)
    assert runner.run(message(value=bytes(5_000_000))) == ACCEPT
    os.kill(int((tmp_path / "pid").read_text()), signal.SIGKILL)


def test_an_unknown_command_is_a_usage_error(quorate: Runner) -> None:
    result = quorate("queue", "work", "jobs", "--", "no-such-command")
    assert (result.code, result.err) == (
        ExitCode.USAGE,
        "quorate: there is no command no-such-command\n",
    )


def test_a_queue_is_created_and_counted(
    quorate: Runner, quiet: None, monkeypatch: pytest.MonkeyPatch
) -> None:
    broker = Broker(monkeypatch)
    assert "no such queue: jobs" in quorate("queue", "list", "jobs").err
    assert "topic t already exists" in quorate("queue", "create", "t").err
    assert "not a queue" in quorate("queue", "work", "t", "--", "true").err
    assert "created" in quorate("queue", "create", "jobs").out
    assert "queue jobs already exists" in quorate("queue", "create", "jobs").err
    assert "settings changed" in quorate("queue", "create", "t", "--if-not-exists").out
    broker.write(TopicPartition("dlq.t", 0), [1, 1])
    none = {"backoff": 0, "delayed": 0, "overdue": 0, "expired": 0, "full": False, "limits": []}
    none |= {"dead_letter_problem": None}
    rows = json.loads(quorate("queue", "list", "-o", "json").out)
    assert [(row.pop("topic"), row.pop("group")) for row in rows] == [("jobs", "jobs"), ("t", "t")]
    assert None not in [row.pop("age_s") for row in rows]
    assert rows == [
        {"queue": "jobs", "open": 0, "locked": 0, "done": 0, "dead": 0, "workers": 0} | none,
        {"queue": "t", "open": 140, "locked": 0, "done": 0, "dead": 2, "workers": 0}
        | none
        | {"expired": 10},
    ]


def test_a_list_asks_once_for_what_grows_with_the_queues(
    quorate: Runner, quiet: None, monkeypatch: pytest.MonkeyPatch
) -> None:
    broker, pages, topics = Broker(monkeypatch), [], []
    names = [f"jobs-{n}" for n in range(4)]
    for name in names:
        assert quorate("queue", "create", name, "--backoff", "10s").code == 0
        broker.write(TopicPartition(name, 0), [1, 1])
        started = {TopicPartition(name, 0): 0}  # Nothing pauses in a queue that was never read.
        broker.run(resets.set_offsets(broker.client, name, GroupProtocol.SHARE, started))

    async def admin_ports(client, brokers):
        return dict.fromkeys(brokers, SimpleNamespace(address="the admin port"))

    def samples(*arguments):
        pages.append(arguments)
        labels = {"group": "jobs-2", "topic": "jobs-2", "partition": "0"}
        return [("quorate_share_group_backoff_records", labels, 1.0)]

    monkeypatch.setattr(share_counts, "admin_ports", admin_ports)
    monkeypatch.setattr(share_counts, "samples", samples)
    broker.tamper(ApiKey.METADATA, lambda response: topics.extend(x.name for x in response.topics))
    for given in [], names:
        del pages[:], topics[:]
        rows = json.loads(quorate("queue", "list", *given, "-o", "json").out)
        assert [row["backoff"] for row in rows] == [None, None, 1, None]
        assert len(pages) == 1
        assert 0 < topics.count("t") <= 3, "all topics are listed for each queue"
