"""The administrative commands of `quorate` and its console, against one broker of Apache Kafka."""

import io
import re
import tempfile
import time
from collections.abc import Iterator, Mapping
from contextlib import closing, redirect_stderr, redirect_stdout
from pathlib import Path
from typing import NamedTuple

from cli.main import main
from jepsen.systems.kafka import KafkaSystem
from tests.interop import console, groups
from tests.interop.results import FAILED, PASSED, Result

NAME = "quorate's commands against Kafka"
PATIENCE_S = 20.0


class Step(NamedTuple):
    """A command, a pattern for what it prints, and its exit code."""

    line: str
    prints: str = ""
    code: int = 0


STEPS = (
    Step("topic create a b -p 2 -c retention.ms=7d", r"a +created\nb +created"),
    Step("topic create a", "TOPIC_ALREADY_EXISTS", 1),
    Step("topic create c -r 2", "INVALID_REPLICATION_FACTOR", 1),
    Step("topic add-partitions a --total 3"),
    Step("topic list", r"a +3 +1"),
    Step("topic describe a --offsets", r"a +2 +1 +1 +1 +0 +0"),
    Step("topic trim a --everything", r"a +2 +0"),
    Step("topic alter a -c cleanup.policy=compact -d retention.ms"),
    Step("topic reassign a --brokers 1"),
    Step("topic reassign a --export", r'"replicas": \[\s*1'),
    Step("topic reassign --list"),
    Step("topic delete b c --if-exists", r"b +deleted\nc +did not exist"),
    Step("config set --topic a --append cleanup.policy=delete"),
    Step("config describe --topic a cleanup.policy", "compact,delete"),
    Step("config set --broker 1 message.max.bytes=2MB"),
    Step("config list --broker 1 --changed", r"message.max.bytes +2000000 +broker"),
    Step("config set --cluster log.retention.ms=1d"),
    Step("config list --cluster", r"log.retention.ms +86400000 +cluster"),
    Step("config unset --cluster log.retention.ms"),
    Step("config set --broker 9 message.max.bytes=2MB", "there is no broker 9", 1),
    Step("acl create alice --consume a --group g --prefix"),
    Step("acl list --topic ab", r"User:alice +allow +read +topic +a +prefixed"),
    Step("acl delete alice", r"(?s)group.*topic"),
    Step("user create alice --generate"),
    Step("user list", r"alice +SCRAM-SHA-256,SCRAM-SHA-512"),
    Step("user passwd alice --generate"),
    Step("user delete alice", "deleted"),
    Step("quota set --user alice producer_byte_rate=1MB/s"),
    Step("quota list --user alice", "1MB/s"),
    Step("quota delete --user alice producer_byte_rate"),
    Step("cluster status", r"healthy\W+yes"),
    Step("cluster health", "ok"),
    Step("cluster quorum", r"1 +leader"),
    Step("cluster balance", r"partitions.to.change\W+0"),
    Step("log dirs --topic a --partitions", r"1 +a +2"),
    Step("security check", "no problems found"),
    Step("debug bundle --output-file {directory}/bundle.tar.gz", "settings.json"),
)
GROUP_STEPS = (
    Step("group list", r"(?s)classic +Stable +Classic.*Consumer.*Share.*Streams"),
    Step("group describe classic --members", r"rdkafka +- +1 +t:0"),
    Step("group describe consumer", r"type\W+Consumer"),
    Step("group describe share", r"type\W+Share"),
    Step("group describe streams", r"(?s)type\W+Streams.*\n0 +t +0"),
    Step("group describe nobody", "no such group", 1),
    Step("group reset-offsets classic --topic t --to-latest --execute", "with 1 member", 1),
    Step("group delete-offsets classic --topic t", "GROUP_SUBSCRIBED_TO_TOPIC", 1),
    Step("group delete share", "NON_EMPTY_GROUP", 1),
    Step("group reset-offsets new --topic t --to-offset 2 --execute", "it was created"),
    Step("group reset-offsets new --all-topics --by-duration 1h --execute", r"t +0 +2 +0"),
    Step("group describe new", r"t +0 +0 +5 +5"),
    Step("group delete-offsets new --topic t", r"t +0 +deleted"),
    Step("group delete new nobody --if-exists", r"nobody +did not exist"),
    Step("txn list --state Ongoing", r"till +Ongoing"),
    Step("txn describe till", r"t +0 +4"),
    Step("txn describe nobody", "there is no transactional id", 1),
    Step("txn list --hanging --longer-than 0"),
    Step("txn abort t 0 --start-offset 4 --yes", "coordinators know those of till", 1),
    Step("txn abort --id till --yes", "aborted"),
    Step("queue create jobs", "created"),
    Step("queue send jobs one two"),
    Step("queue work jobs --until-end true", "2 accepted"),
    Step("queue list jobs", r"jobs +0 +0 +2"),
    Step("group reset-offsets jobs --all-topics --to-earliest --execute", r"jobs +0 +\d +0"),
    Step("group delete-offsets jobs --topic jobs", "deleted"),
    Step("group delete jobs", "deleted"),
)
"""With what `groups.prepare` has made."""
READING = {"list", "describe", "get", "stats", "status", "health"}
"""Kafka's brokers learn of a change after its response, so these commands are repeated."""


def run(settings: Mapping[str, str]) -> Iterator[tuple[str, list[Result]]]:
    """One row, which has what the failed steps have printed. `settings` turn ACLs on."""
    with tempfile.TemporaryDirectory(prefix="quorate-interop-") as name:
        kafka = KafkaSystem(Path(name), nodes=(1,), settings=settings)
        try:
            kafka.start()
            failures = "".join(failure(step, kafka.bootstrap(), name) for step in STEPS)
            with closing(groups.prepare(kafka.bootstrap())):
                failures += console.failures(kafka.bootstrap())
                failures += "".join(failure(step, kafka.bootstrap(), name) for step in GROUP_STEPS)
        finally:
            kafka.stop()
    yield NAME, [Result(FAILED if failures else PASSED, failures)]


def failure(step: Step, bootstrap: str, directory: str) -> str:
    """What the step has printed, if that is not as it should be."""
    words = step.line.format(directory=directory).split()
    deadline = time.monotonic() + (PATIENCE_S if words[1] in READING else 0)
    while True:
        with redirect_stdout(printed := io.StringIO()), redirect_stderr(printed):
            code = main([*words, "--bootstrap", bootstrap])
        if code == step.code and re.search(step.prints, printed.getvalue()):
            return ""
        if time.monotonic() > deadline:
            return f"$ quorate {step.line}\n{printed.getvalue()}exit code {code}\n"
        time.sleep(0.2)  # between two looks
