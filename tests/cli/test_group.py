"""`quorate group`, against a simulated broker."""

import json
from typing import Any

import pytest

from cli.exits import ExitCode
from cli.input.values import Duration, MomentType
from partitions.clients.kafka.groups import resets
from partitions.clients.kafka.groups.descriptions import GroupProtocol
from partitions.clients.kafka.groups.resets import Goal, Move, move
from partitions.clients.kafka.groups.share_consumer import JOINS, LEAVES, heartbeat
from partitions.clients.tools.errors import error_fields
from partitions.protocol import wire
from partitions.protocol.errors import ErrorCode
from partitions.protocol.wire import ApiKey
from partitions.testing import SimCluster
from tests.cli.groups import described
from tests.kits.cli.runner import Runner
from tests.kits.cli.simulated_groups import T0, T1, Broker

IDLE = {T0: 40, T1: 5}
SOON = ("--timeout", "0.5")
LATER = 9_999
"""An error code of a release that is newer than the command."""


@pytest.fixture
def broker(quorate: Runner, quiet: None, monkeypatch: pytest.MonkeyPatch) -> Broker:
    broker = Broker(monkeypatch)
    broker.commit("idle", IDLE)
    broker.commit("busy", {T0: 90})
    broker.join("busy")
    return broker


def test_groups_are_listed_by_name_state_and_type(quorate: Runner, broker: Broker) -> None:
    broker.run(resets.set_offsets(broker.client, "jobs", GroupProtocol.SHARE, {T0: 10}))
    idle = described(quorate, "idle")["lag"]
    rows = json.loads(quorate("group", "list", "-o", "json").out)
    assert None not in [row.pop("age_s") for row in rows]
    assert rows == [
        {"group": "busy", "state": "Stable", "type": "Classic", "simple": False, "lag": 60},
        {"group": "idle", "state": "Empty", "type": "Classic", "simple": True, "lag": idle},
        {"group": "jobs", "state": "Empty", "type": "Share", "simple": False, "lag": 90},
    ]
    assert quorate("group", "list", "--state", "empty", "--type", "share").out.split()[:-2] == [
        "GROUP", "STATE", "TYPE", "LAG", "AGE", "jobs", "Empty", "Share", "90",
    ]  # fmt: skip


def test_a_broker_whose_groups_are_missing_is_named(quorate: Runner, simulated: SimCluster) -> None:
    simulated.brokers[3].crash()
    result = quorate("group", "list", *SOON)
    assert result.code == ExitCode.FAILED
    assert result.err.startswith("quorate: groups of a broker are missing: broker 3 at broker3:")
    assert result.err.count("\n") == 1


def test_a_group_with_its_lag_and_owners(quorate: Runner, broker: Broker) -> None:
    found = described(quorate, "busy")
    assert (found["state"], found["coordinator"], found["lag"]) == ("Stable", 1, 60)
    assert (found["type"], found["assignor"]) == ("Classic", "range")
    assert [(r["partition"], r["offset"], r["end"], r["lag"]) for r in found["offsets"]] == [
        (0, 90, 100, 10),
        (1, None, 50, 50),
    ]
    assert {row["member"] for row in found["offsets"]} == {found["members"][0]["member"]}
    assert found["members"][0]["assignment"] == {"t": [0, 1]}
    assert "t:0,1" in quorate("group", "describe", "busy", "--members").out


def test_a_group_whose_partitions_the_broker_assigns(quorate: Runner, broker: Broker) -> None:
    for member in "ab":
        request = wire.consumer_group_heartbeat.ConsumerGroupHeartbeatRequest(
            group_id="new",
            member_id=member,
            rebalance_timeout=60_000,
            subscribed_topic_names=["t"],
            topic_partitions=[],
        )
        broker.ask(request)
    found = described(quorate, "new")
    assert (found["type"], found["state"]) == ("Consumer", "Reconciling")
    assert [each["assignment"] for each in found["members"]] == [{"t": [0, 1]}, {}]


def test_an_assignment_that_cannot_be_read_is_none(quorate: Runner, broker: Broker) -> None:
    broker.join("odd", b"\0\0\x7f")
    assert [each["assignment"] for each in described(quorate, "odd")["members"]] == [{}]


def test_partitions_that_are_gone_have_no_lag(quorate: Runner, broker: Broker) -> None:
    broker.refuse(ApiKey.LIST_OFFSETS, T1, ErrorCode.UNKNOWN_TOPIC_OR_PARTITION)
    result = quorate("group", "describe", "idle", "-o", "json")
    (found,) = json.loads(result.out)
    assert (result.code, found["lag"], found["failures"]) == (0, 60, [])
    reset = quorate("group", "reset-offsets", "idle", "--all-topics", "--to-latest")
    assert "t no longer has partition 1" in reset.err


def test_assigned_partitions_that_are_hidden_are_counted(quorate: Runner, broker: Broker) -> None:
    broker.refuse(ApiKey.LIST_OFFSETS, T1, ErrorCode.TOPIC_AUTHORIZATION_FAILED)
    result = quorate("group", "describe", "busy")
    assert result.code == 0 and "1 partition that you may not describe" in result.err
    found = described(quorate, "busy")
    assert (found["lag"], found["hidden_partitions"], len(found["offsets"])) == (10, 1, 1)
    assignments = [member["assignment"] for member in found["members"]]
    shown = [(name, n) for each in assignments for name, numbers in each.items() for n in numbers]
    assert sorted(shown) == [("(hidden)", 1), ("t", 0)]


def test_a_group_that_does_not_exist(quorate: Runner, broker: Broker) -> None:
    result = quorate("group", "describe", "nobody")
    assert result.code == ExitCode.FAILED
    assert "no such group: nobody" in result.err
    result = quorate("group", "describe", "nobody", "idle", "-o", "json")
    assert result.code == ExitCode.FAILED
    assert [each["group"] for each in json.loads(result.out)] == ["idle"]


@pytest.mark.parametrize(
    ("goal", "expected"),
    [
        (["--to-earliest"], {0: 10, 1: 0}),
        (["--to-latest"], {0: 100, 1: 50}),
        (["--to-current"], {0: 40, 1: 5}),
        (["--to-offset", "70"], {0: 70, 1: 50}),
        (["--shift-by", "-20"], {0: 20, 1: 0}),
        (["--to-datetime", "2020-11-28T00:00:00+01:00"], {0: 33, 1: 50}),
        (["--by-duration", "PT1H"], {0: 100, 1: 50}),
    ],
)
def test_offsets_are_moved(
    quorate: Runner, broker: Broker, goal: list[str], expected: dict[int, int]
) -> None:
    command = ("group", "reset-offsets", "idle", "--all-topics", *goal)
    shown = quorate(*command, "-o", "json")
    assert {row["partition"]: row["new"] for row in json.loads(shown.out)} == expected
    assert broker.committed("idle") == IDLE
    assert "nothing was changed" in shown.err
    assert quorate(*command, "--execute").code == 0
    assert {number: offset for (_, number), offset in broker.committed("idle").items()} == expected


def test_only_named_partitions_are_moved(quorate: Runner, broker: Broker) -> None:
    reset = ("group", "reset-offsets", "idle", "--to-latest", "--execute")
    assert quorate(*reset, "--topic", "t:1").code == 0
    assert broker.committed("idle") == {T0: 40, T1: 50}
    assert quorate(*reset, "--topic", "t:7").code == ExitCode.USAGE
    assert quorate(*reset, "--topic", "t:x").code == ExitCode.USAGE
    assert "no such topic: u" in quorate(*reset, "--topic", "u").err
    assert broker.committed("idle") == {T0: 40, T1: 50}


def test_a_group_that_a_reset_makes_is_said_to_be_new(quorate: Runner, broker: Broker) -> None:
    reset = ("group", "reset-offsets", "nobody", "--topic", "t", "--to-latest", "-o", "json")
    shown = quorate(*reset)
    assert "group 'nobody' does not exist: it would be created" in shown.err
    assert all(row["new_group"] for row in json.loads(shown.out))
    assert "group 'nobody' did not exist: it was created" in quorate(*reset, "--execute").err
    known = quorate("group", "reset-offsets", "idle", "--topic", "t", "--to-latest", "-o", "json")
    assert "new" not in known.err
    assert not any(row["new_group"] for row in json.loads(known.out))


def test_a_group_with_members_is_left_alone(quorate: Runner, broker: Broker) -> None:
    result = quorate("group", "reset-offsets", "busy", "--topic", "t", "--to-latest", "--execute")
    assert result.code == ExitCode.FAILED
    assert "Stable, with 1 member" in result.err
    assert broker.committed("busy") == {T0: 90}


@pytest.mark.parametrize(
    "arguments",
    [
        ["--topic", "t"],
        ["--to-latest"],
        ["--topic", "t", "--to-latest", "--to-earliest"],
        ["--topic", "t", "--all-topics", "--to-latest"],
        ["--topic", "t", "--by-duration", "60"],
        ["--topic", "t", "--to-datetime", "some day"],
    ],
)
def test_what_makes_no_sense_is_refused(quorate: Runner, arguments: list[str]) -> None:
    assert quorate("group", "reset-offsets", "idle", *arguments).code == ExitCode.USAGE


def test_refused_commits(quorate: Runner, broker: Broker) -> None:
    broker.refuse(ApiKey.OFFSET_COMMIT, T0, ErrorCode.UNKNOWN_TOPIC_OR_PARTITION)
    result = quorate("group", "reset-offsets", "idle", "--all-topics", "--to-latest", "--execute")
    assert result.code == ExitCode.FAILED
    assert "1 of 2 failed" in result.err
    assert "[UNKNOWN_TOPIC_OR_PARTITION]" in result.out


@pytest.mark.parametrize(
    ("error", "code"),
    [
        (ErrorCode.NOT_LEADER_OR_FOLLOWER, ExitCode.FAILED),
        (ErrorCode.LEADER_NOT_AVAILABLE, ExitCode.FAILED),
        (ErrorCode.REQUEST_TIMED_OUT, ExitCode.TIMED_OUT),
    ],
)
def test_leaders_that_are_away(quorate: Runner, broker: Broker, error: int, code: int) -> None:
    broker.refuse(ApiKey.LIST_OFFSETS, T0, error)
    result = quorate("group", "describe", "idle", "-o", "json", *SOON)
    assert result.code == ExitCode.FAILED
    assert "offsets of t 0" in result.err
    (found,) = json.loads(result.out)
    assert [row["end"] for row in found["offsets"]] == [None, 50]
    assert found["lag"] is None, "a part of it is not known"
    reset = ("group", "reset-offsets", "idle", "--all-topics", "--to-latest", "--execute")
    assert quorate(*reset, *SOON).code == code
    assert broker.committed("idle") == IDLE


def test_offsets_of_a_topic_are_shown_where_leaders_answer(quorate: Runner, broker: Broker) -> None:
    broker.refuse(ApiKey.LIST_OFFSETS, T0, ErrorCode.NOT_LEADER_OR_FOLLOWER)
    result = quorate("topic", "describe", "t", "--offsets", "-o", "json", *SOON)
    assert result.code == ExitCode.FAILED
    assert "[NOT_LEADER_OR_FOLLOWER]" in result.err
    assert [(row["first_offset"], row["next_offset"]) for row in json.loads(result.out)] == [
        (None, None),
        (0, 50),
    ]


def test_a_shift_needs_something_to_shift(quorate: Runner, broker: Broker) -> None:
    result = quorate("group", "reset-offsets", "nobody", "--topic", "t", "--shift-by", "1")
    assert "t 0: there is no committed offset" in result.err
    assert move(Goal("current"), None, 0, 9) == Move(None, 9, "no committed offset: the end")
    assert move(Goal("offset", 3), 5, 4, 9) == Move(5, 4, "3 is below the first offset")


def test_times_and_durations() -> None:
    moment: Any = MomentType().convert
    assert moment("1970-01-02T00:00:00", None, None) == 86_400_000
    assert moment("1970-01-01T01:00:00.250+01:00", None, None) == 250
    duration: Any = Duration().convert
    assert duration("P1DT2H3M4.5S", None, None) == 93_784_500
    assert duration("PT30M", None, None) == 1_800_000


def test_groups_are_deleted_one_by_one(quorate: Runner, broker: Broker) -> None:
    result = quorate("group", "delete", "idle", "busy", "nobody", "-o", "json")
    assert result.code == ExitCode.FAILED
    assert [row["outcome"] for row in json.loads(result.out)] == ["deleted", "failed", "failed"]
    assert (broker.committed("idle"), broker.committed("busy")) == ({}, {T0: 90})
    assert quorate("group", "delete", "nobody", "--if-exists").code == 0


def test_a_group_that_cannot_be_deleted_says_what_to_do(quorate: Runner, broker: Broker) -> None:
    result = quorate("group", "delete", "busy")
    assert "stop its consumers first" in result.err
    assert "session.timeout.ms" in result.err, "one may have stopped them, and they count still"
    assert "stop its consumers first" not in result.out, "once is enough"
    assert "stop its consumers first" in quorate("group", "delete", "busy", "nobody").out
    assert "`quorate group list`" in quorate("group", "delete", "nobody").err


def test_offsets_of_a_whole_topic_are_deleted_where_there_are_some(
    quorate: Runner, broker: Broker
) -> None:
    command = ("group", "delete-offsets", "idle")
    assert quorate(*command, "--topic", "t:0").code == 0
    assert broker.committed("idle") == {T1: 5}
    assert "committed nothing for u" in quorate(*command, "--topic", "u").err
    rows = json.loads(quorate(*command, "--topic", "t", "-o", "json").out)
    assert rows == [{"topic": "t", "partition": 1, "outcome": "deleted", **error_fields(None)}]
    result = quorate("group", "delete-offsets", "busy", "--topic", "t")
    assert result.code == ExitCode.FAILED
    assert "stop the consumers" in result.err


def test_a_share_group_has_the_same_commands(quorate: Runner, broker: Broker) -> None:
    broker.run(heartbeat(broker.client, "jobs", "one", JOINS, ["t"]))
    reset = ("group", "reset-offsets", "jobs", "--topic", "t", "--to-offset", "30", "--execute")
    assert "only while it has no members" in quorate(*reset).err
    broker.run(heartbeat(broker.client, "jobs", "one", LEAVES, []))
    assert quorate(*reset).code == 0
    found = described(quorate, "jobs")
    assert (found["type"], found["state"], found["lag"]) == ("Share", "Empty", 70 + 20)
    assert [(row["offset"], row["locked"]) for row in found["offsets"]] == [(30, 0), (30, 0)]
    part = quorate("group", "delete-offsets", "jobs", "--topic", "t:0")
    assert part.code == ExitCode.USAGE
    assert "only forgets whole topics" in part.err
    assert quorate("group", "delete-offsets", "jobs", "--topic", "t").code == 0
    assert described(quorate, "jobs")["offsets"] == []


@pytest.mark.parametrize(
    ("key", "command"),
    [
        (ApiKey.LIST_GROUPS, "list"),
        (ApiKey.OFFSET_DELETE, "delete-offsets idle --topic t"),
        (ApiKey.ALTER_SHARE_GROUP_OFFSETS, "reset-offsets jobs --topic t --to-latest --execute"),
        (ApiKey.DELETE_SHARE_GROUP_OFFSETS, "delete-offsets jobs --topic t"),
    ],
)
def test_an_unknown_error_code_is_shown_by_number(
    quorate: Runner, broker: Broker, key: ApiKey, command: str
) -> None:
    broker.run(resets.set_offsets(broker.client, "jobs", GroupProtocol.SHARE, {T0: 10}))
    broker.tamper(key, lambda response: setattr(response, "error_code", LATER))
    result = quorate("group", *command.split())
    assert (result.code, "error 9999" in result.err) == (ExitCode.FAILED, True), result


def test_an_unknown_error_code_of_a_partition(quorate: Runner, broker: Broker) -> None:
    broker.refuse(ApiKey.OFFSET_DELETE, T0, LATER)
    result = quorate("group", "delete-offsets", "idle", "--topic", "t:0")
    assert (result.code, "failed   error 9999" in result.out) == (ExitCode.FAILED, True), result
