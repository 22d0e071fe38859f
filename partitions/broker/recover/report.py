"""Encodes and decodes the JSON report on a data directory, which operators carry between brokers
during a forced recovery."""

from typing import Any, NamedTuple

from metadata.input.files import InvalidFile, parse_json
from partitions.broker.recover.copies import LocalReplica
from partitions.broker.recover.forcing import Forced
from raftlog.core.membership import voters_of
from raftlog.disk.properties import Properties, decode_properties, encode_properties
from raftlog.errors import Misconfigured
from raftlog.types import Configuration, HardState, LogPosition, ReplicaId

VERSION = 1


class RecoveryReport(NamedTuple):
    """One broker's data directory and its forced recovery, if any, for the other survivors."""

    properties: Properties
    """After the forced recovery, if there was one."""
    copies: tuple[LocalReplica, ...]
    """All replicas in the directory, as they were before the forced recovery."""
    forced: tuple[int, ...] = ()
    """The Raft groups in which the recovery has made this broker the only voter."""


def encode_report(report: RecoveryReport, plan: Forced | None = None) -> dict[str, Any]:
    """Convert a report on a broker's replicas to a dictionary for JSON output. If `plan`, a planned
    or completed forced recovery, is given, its new Raft terms and its repairs of damaged partitions
    are included."""
    properties = report.properties
    terms = (
        {} if plan is None else {c.group: t for c, t in zip(plan.copies, plan.terms, strict=True)}
    )
    return {
        "report": VERSION,
        "cluster_id": properties.cluster_id,
        "node_id": properties.node_id,
        "directory_id": properties.directory_id.hex(),
        "recovery": properties.recovery,
        "abandoned": [_text(replica) for replica in properties.abandoned],
        "voters": [str(voter) for voter in properties.voters],
        "forced": bool(report.forced),
        "groups": [
            {
                **_row(copy, properties.replica),
                "forced": copy.group in report.forced,
                "forced_term": terms.get(copy.group),
            }
            for copy in report.copies
        ],
        "salvaged": [] if plan is None else [each.facts() for each in plan.salvages],
        "properties": encode_properties(properties).decode(),
    }


def _row(copy: LocalReplica, me: ReplicaId) -> dict[str, Any]:
    return {
        "group": copy.group,
        "name": copy.name,
        "topic": copy.topic,
        "partition": None if copy.topic is None else copy.partition,
        "term": copy.hard_state.term,
        "last_term": copy.last.term,
        "last_index": copy.last.index,
        "end_offset": copy.last.offset,
        "settled_term": copy.settled.term,
        "settled_index": copy.settled.index,
        "settled_offset": copy.settled.offset,
        "voters": [_text(voter) for voter in voters_of(copy.configuration)],
        "learners": [_text(learner) for learner in copy.configuration.learners],
        "voter": copy.votes(me),
        "offline": copy.offline or None,
    }


def decode_report(text: str, name: str) -> RecoveryReport:
    """Parse a report that `encode_report` has written. For other text, raise Misconfigured with the
    file's `name`."""
    try:
        document = parse_json(text, name)
        if document["report"] != VERSION:
            raise ValueError(f"the report's version is {document['report']}, not {VERSION}")
        rows = document["groups"]
        return RecoveryReport(
            decode_properties(document["properties"].encode(), name),
            tuple([_copy(row) for row in rows]),
            tuple([int(row["group"]) for row in rows if row["forced"]]),
        )
    except (ValueError, TypeError, KeyError, AttributeError, OverflowError) as error:
        cause = error if isinstance(error, InvalidFile) else repr(error)
        raise Misconfigured(
            f"{name} is not a report of `quorate cluster recover --output json`: {cause}"
        ) from error


def _copy(row: dict[str, Any]) -> LocalReplica:
    voters = tuple([_replica(text) for text in row["voters"]])
    learners = tuple([_replica(text) for text in row["learners"]])
    settled = LogPosition(*_numbers(row, "settled_index", "settled_term", "settled_offset"))
    last = LogPosition(*_numbers(row, "last_index", "last_term", "end_offset"))
    group, term = _numbers(row, "group", "term")
    partition = -1 if row["topic"] is None else int(row["partition"])
    state = HardState(term, None)
    configuration = Configuration(voters, (), learners)
    offline = str(row["offline"] or "")
    return LocalReplica(
        group, row["topic"], partition, state, settled, last, configuration, offline
    )


def _numbers(row: dict[str, Any], *keys: str) -> list[int]:
    numbers = [row[key] for key in keys]
    if any(type(number) is not int or number < 0 for number in numbers):
        raise ValueError(f"the report's fields {keys} are not all numbers of 0 or more")
    return numbers


def _text(replica: ReplicaId) -> str:
    return f"{replica.node}:{replica.directory.hex()}"


def _replica(text: str) -> ReplicaId:
    node, _, directory = text.partition(":")
    return ReplicaId(int(node), bytes.fromhex(directory))
