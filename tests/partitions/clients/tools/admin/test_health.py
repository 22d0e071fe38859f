"""What `quorate cluster status` concludes from the brokers' answers, and how it gets them."""

import json
import socket
from collections.abc import Iterator
from dataclasses import replace
from typing import Any

import pytest

from cli.exits import ExitCode
from cli.shared_options import Address
from partitions.clients.kafka import Client, ClientError, FailureStage
from partitions.clients.kafka.sockets import Sockets, run
from partitions.clients.tools.admin.broker_views import VOTERS, BrokerView, ask_brokers, view_of
from partitions.clients.tools.admin.cluster_description import Levels
from partitions.clients.tools.admin.draining import set_draining
from partitions.clients.tools.admin.health import summarize, verdict
from partitions.clients.tools.admin.redundancy import LaggingGroup
from partitions.protocol import wire
from tests.kits.cli.runner import Runner, answering
from tests.partitions.clients.tools.admin.health_answers import _M, AT, WELL, asked, topic

REFUSED = ClientError("connection refused", FailureStage.UNREACHABLE)
SLOW = ClientError("no response within 3 s", FailureStage.NO_RESPONSE)


def finds(monkeypatch: pytest.MonkeyPatch, name: str, result: object) -> None:
    """Replace an operation of partitions.clients.tools.admin."""

    async def operation(*_: object, **__: object) -> object:
        return result

    monkeypatch.setattr(f"partitions.clients.tools.admin.{name}", operation)


def test_a_cluster_whose_brokers_agree_is_healthy() -> None:
    found = summarize(asked(WELL, WELL, WELL))
    assert (found["healthy"], found["reasons"]) == (True, [])
    assert (found["controller"], found["voters"]) == (2, [1, 2, 3])
    assert [row["leads"] for row in found["brokers"]] == [1, 1, 1]
    assert [row["controller"] for row in found["brokers"]] == [False, True, False]


def test_a_dead_broker_that_is_still_listed_is_seen_to_be_dead() -> None:
    found = summarize(asked(WELL, WELL, REFUSED))
    assert not found["healthy"]
    assert found["reasons"] == [
        "broker 3 at host:9003: down or unreachable, connection refused",
        "the leader is out of reach: t-2",
    ]
    assert [row["reachable"] for row in found["brokers"]] == [True, True, False]


def test_a_broker_that_the_others_hear_is_not_called_down() -> None:
    hears = replace(WELL, heard=frozenset(AT))
    reason = summarize(asked(hears, hears, REFUSED))["reasons"][0]
    assert "the other brokers hear it, so check the firewall and its advertised.listeners" in reason
    just_died = replace(hears, lagging=(LaggingGroup("__cluster_metadata", 0, (3,)),))
    for answers in ((hears, just_died, REFUSED), (hears, hears, SLOW)):
        assert "down or unreachable" in summarize(asked(*answers))["reasons"][0]


def test_a_missing_listener_explains_an_absent_broker_and_is_no_problem_by_itself() -> None:
    said = ("broker 3 has no listener PLAINTEXT, only INTERNAL",)
    two = {node: AT[node] for node in (1, 2)}
    view = replace(WELL, brokers=two, registered=two, missing_listeners=said)
    reasons = summarize({AT[1]: view, AT[2]: view})["reasons"]
    assert reasons[:2] == [*said, "broker 3: down, or running without this listener"]
    unaffected = replace(WELL, missing_listeners=("broker 4 has no listener PLAINTEXT",))
    assert summarize(asked(unaffected, WELL, WELL)) == summarize(asked(WELL, WELL, WELL))


def test_its_replicas_are_missed_as_soon_as_their_leaders_miss_them() -> None:
    leader = replace(
        WELL, lagging=(LaggingGroup("t", 0, (3,)), LaggingGroup("__cluster_metadata", 0, (3,)))
    )
    found = summarize(asked(leader, WELL, REFUSED))
    assert (found["under_replicated"], found["behind"]) == (["t-0"], [])
    assert "1 partition without all replicas" in found["reasons"]


def test_a_fenced_broker_among_the_bootstrap_addresses_is_named_once(quorate, simulated) -> None:
    simulated.brokers[3].kill()
    simulated.run(simulated.network().sleep(15))
    addresses = ",".join(map(str, simulated.bootstrap))
    found = json.loads(quorate("cluster", "status", "-b", addresses, "-o", "json").out)
    assert [(row["id"], row["reachable"]) for row in found["brokers"]] == [
        (1, True),
        (2, True),
        (3, False),
    ]


def test_a_fenced_broker_that_closes_connections_gets_both_likely_causes() -> None:
    view = replace(WELL, brokers={1: AT[1], 2: AT[2]}, closing=frozenset({3}))
    reason = summarize({AT[1]: view, AT[2]: view})["brokers"][2]["reason"]
    assert "disk hangs" in reason and "limit of connections" in reason


def test_an_address_that_nobody_advertises_explains_a_broker_out_of_reach() -> None:
    """The usual mistake of a first cluster; a name for a broker that is reached is none."""
    other = Address("other", 9003)
    found = summarize(asked(WELL, WELL, REFUSED) | {other: WELL})
    assert found["reasons"][1:] == [
        "other:9003 responds, but no broker advertises it: are the advertised.listeners of the "
        "unreachable ones right?",
        "the leader is out of reach: t-2",
    ]
    assert summarize(asked(WELL, WELL, WELL) | {other: WELL})["healthy"]


def test_an_observer_that_is_not_listed_any_more_is_missed_by_its_replicas() -> None:
    """Its session has ended, so that no broker names it; nothing else would say who is away."""
    listed = {1: AT[1], 2: AT[2]}
    left = replace(WELL, brokers=listed, topics=(topic(1, live=(1, 2)),), voters=(1, 2))
    found = summarize({AT[1]: left, AT[2]: left})
    assert found["reasons"] == [
        "broker 3: down",
        "1 partition without all replicas",
    ]
    row = found["brokers"][2]
    assert (row["id"], row["address"], row["leads"], row["replicas"]) == (3, None, 0, 1)


def test_a_copy_that_a_living_broker_has_given_up_is_that_broker_s() -> None:
    damaged = topic(1, 2, live=(1, 2))
    for part in damaged.partitions:
        part.offline_replicas = [3]
    view = replace(WELL, topics=(damaged,))
    assert summarize(asked(view, view, view))["reasons"] == [
        "broker 3 at host:9003: 2 replicas out of service: damaged or out of reach (its log says "
        "which, and the cure), or lost with a former directory",
        "2 partitions without all replicas",
    ]
    assert len(summarize(asked(view, view, REFUSED))["reasons"]) == 2, "it is away, that is all"


def test_a_voter_that_is_not_listed_any_more_is_missed() -> None:
    listed = {1: AT[1], 2: AT[2]}
    left = replace(WELL, brokers=listed, topics=(topic(1, live=(1, 2)),))
    found = summarize({AT[1]: left, AT[2]: left})
    assert found["brokers"][2]["id"] == 3
    assert "broker 3: down" in found["reasons"]
    assert any("1 partition without all replicas" in reason for reason in found["reasons"])


@pytest.mark.parametrize(
    ("voters", "said"),
    [((1, 2, 3), "no controller: 1 of 3 voters"), (None, "no controller: 1 of 3 brokers")],
)
def test_without_a_controller_the_reachable_voters_are_counted(
    voters: tuple[int, ...] | None, said: str
) -> None:
    alone = replace(WELL, controller=None, voters=voters)
    found = summarize(asked(REFUSED, alone, REFUSED))
    assert found["controller"] is None
    assert found["reasons"][0].startswith(f"{said} reachable; ")


def test_voters_that_are_reachable_and_elect_nobody_point_to_their_links() -> None:
    view = replace(WELL, controller=None)
    reason = summarize(asked(view, view, view))["reasons"][0]
    assert "3 of 3 voters reachable from here, but they have elected none" in reason


def test_an_observer_is_no_voter() -> None:
    places = {**AT, 4: Address("host", 9004)}
    view = replace(WELL, brokers=places, controller=None)
    answers: list[BrokerView | ClientError] = [REFUSED, view, REFUSED, view]
    found = summarize(dict(zip(places.values(), answers, strict=True)))
    assert found["reasons"][0].startswith("no controller: 1 of 3 voters")


def test_what_the_controller_says_counts_and_contradictions_are_named() -> None:
    late = replace(WELL, controller=1, brokers={1: AT[1], 2: AT[2]}, topics=())
    found = summarize(asked(replace(late, controller=None), WELL, replace(late, controller=1)))
    assert (found["controller"], found["topics"]) == (2, 1)
    assert "brokers disagree on the controller: 1 says none, 2 says 2, 3 says 1" in found["reasons"]
    assert any("2 lists 1,2,3; 3 lists 1,2" in reason for reason in found["reasons"])


def test_an_address_that_is_no_brokers_is_reported() -> None:
    stray = Address("host", 1)
    found = summarize({stray: REFUSED, **asked(WELL, WELL, WELL)})
    assert not found["healthy"]
    assert found["brokers"][-1] == {
        **found["brokers"][-1],
        "id": None,
        "address": "host:1",
        "reachable": False,
    }


def test_a_broker_that_is_drained_is_shown_and_is_healthy(
    quorate: Runner, monkeypatch: pytest.MonkeyPatch
) -> None:
    answers = asked(replace(WELL, draining=False), replace(WELL, draining=True), REFUSED)
    assert [row["draining"] for row in summarize(answers)["brokers"]] == [False, True, None]
    finds(monkeypatch, "broker_views.ask_brokers", answers)
    shown = quorate("cluster", "status").out
    assert "DRAINING" in shown
    well = asked(WELL, replace(WELL, draining=True), WELL)
    assert summarize(well)["healthy"]
    finds(monkeypatch, "broker_views.ask_brokers", asked(WELL, WELL, WELL))
    assert "DRAINING" not in quorate("cluster", "status").out


def test_a_level_that_can_be_raised_is_shown(
    monkeypatch: pytest.MonkeyPatch, quorate: Runner
) -> None:
    for present, shown in ((1, True), (2, False)):
        view = replace(WELL, levels=Levels(present, 2))
        finds(monkeypatch, "broker_views.ask_brokers", asked(*[view] * 3))
        assert (
            "`quorate cluster upgrade` raises it to 2" in quorate("cluster", "status").out
        ) is shown


@pytest.mark.parametrize(("options", "present"), [((), 2), (("--dry-run",), 1)])
@pytest.mark.usefixtures("simulated")
def test_an_upgrade_tells_programs_the_level(
    monkeypatch: pytest.MonkeyPatch, quorate: Runner, options: tuple[str, ...], present: int
) -> None:
    finds(monkeypatch, "cluster_description.raise_level", Levels(1, 2))
    told = json.loads(quorate("cluster", "upgrade", "-o", "json", *options).out)
    assert told == {"feature_level": {"present": present, "highest": 2}}


def test_voters_are_known_from_a_broker_that_is_listed_elsewhere() -> None:
    alone = replace(WELL, brokers={1: AT[1], 2: AT[2]})
    found = summarize({Address("name", 9001): alone, AT[1]: REFUSED, AT[2]: REFUSED})
    assert found["voters"] == [1, 2, 3]


@pytest.mark.parametrize("listed", [(1, 2, 3), (1, 2), ()])
def test_a_broker_tells_of_itself_though_nobody_lists_it(simulated, monkeypatch, listed) -> None:
    async def metadata(*_: object) -> object:
        return _M.MetadataResponse(brokers=[_M.MetadataResponseBroker(node_id=n) for n in listed])

    monkeypatch.setattr("partitions.clients.tools.admin.broker_views.metadata", metadata)
    client = Client(simulated.network(), simulated.bootstrap)
    simulated.run(set_draining(client, 3))
    assert simulated.run(view_of(client, simulated.bootstrap[2])).draining


def test_the_voters_of_apache_kafka_need_not_be_brokers() -> None:
    configs = wire.describe_configs
    voters = configs.DescribeConfigsResourceResult(name=VOTERS, value="1@a:1,3000@b:1")
    client = answering(
        _M.MetadataResponse(brokers=[_M.MetadataResponseBroker(node_id=1)], controller_id=1),
        configs.DescribeConfigsResponse(results=[configs.DescribeConfigsResult(configs=[voters])]),
    )
    view = run(view_of(client, AT[1]))
    assert (view.controller, view.voters) == (1, (1,))


def test_leaderless_partitions_are_no_health() -> None:
    view = replace(WELL, topics=(topic(1, -1),))
    found = summarize(asked(view, view, view))
    assert found["leaderless"] == ["t-1"]
    assert found["reasons"] == ["1 partition without a leader"]


def test_a_last_known_leader_without_its_majority_is_none() -> None:
    alone = replace(WELL, controller=None, draining=False)
    assert summarize(asked(alone, REFUSED, REFUSED))["leaderless"] == ["t-0", "t-1", "t-2"]
    assert summarize(asked(alone, alone, REFUSED))["leaderless"] == []


# --- asking


@pytest.fixture
def mute() -> Iterator[Address]:
    """Accepts connections (the kernel does) and never answers, like a paused broker."""
    with socket.create_server(("127.0.0.1", 0)) as listener:
        yield Address(*listener.getsockname())


def test_a_broker_that_does_not_answer_costs_a_bounded_time(mute: Address) -> None:
    answer = run(ask_brokers(Client(Sockets("test"), [mute], timeout_s=0.2)))[mute]
    assert (answer.reason, answer.failure) == ("no response within 0.2 s", FailureStage.NO_RESPONSE)


def test_a_closed_port_is_refused_at_once() -> None:
    with socket.create_server(("127.0.0.1", 0)) as listener:
        address = Address(*listener.getsockname())
    (answer,) = run(ask_brokers(Client(Sockets("test"), [address, address], timeout_s=60))).values()
    assert (answer.reason, answer.failure) == (REFUSED.reason, REFUSED.failure)


def test_no_answer_at_all_says_how_it_failed(quorate: Runner, mute: Address) -> None:
    result = quorate("cluster", "status", "-b", str(mute), "--timeout", "0.2")
    assert result.code == ExitCode.TIMED_OUT
    assert str(mute) in result.err


def test_a_silent_address_beside_a_good_one_is_shown(
    quorate: Runner, mute: Address, mock: Any
) -> None:
    addresses = f"{mute},{mock.bootstrap}"
    result = quorate("cluster", "status", "-b", addresses, "--timeout", "0.5", "-o", "json")
    assert result.code == ExitCode.FAILED
    found = json.loads(result.out)
    assert [row["reachable"] for row in found["brokers"]] == [True, True, True, False]
    assert len(found["reasons"]) == 1
    assert str(mute) in found["reasons"][0]


@pytest.mark.parametrize(
    ("answers", "word", "code"),
    [
        ((WELL, WELL, WELL), "ok", ExitCode.OK),
        ((WELL, WELL, REFUSED), "unavailable", ExitCode.UNAVAILABLE),
        ((*[replace(WELL, topics=(topic(1, 2),))] * 2, REFUSED), "degraded", ExitCode.FAILED),
        ((replace(WELL, topics=(topic(1, -1, 3),)),) * 3, "unavailable", ExitCode.UNAVAILABLE),
        ((replace(WELL, controller=None),) * 3, "unavailable", ExitCode.UNAVAILABLE),
        ((REFUSED,) * 3, "unavailable", ExitCode.UNREACHABLE),
        ((REFUSED, SLOW, REFUSED), "unavailable", ExitCode.TIMED_OUT),
    ],
)
def test_the_verdict_and_its_exit_code(
    quorate: Runner,
    monkeypatch: pytest.MonkeyPatch,
    answers: tuple[BrokerView | ClientError, ...],
    word: str,
    code: ExitCode,
) -> None:
    finds(monkeypatch, "broker_views.ask_brokers", asked(*answers))
    result = quorate("cluster", "health", "-o", "json")
    found = json.loads(result.out)
    assert (found["verdict"], result.code) == (word, code)
    assert bool(found["reasons"]) == (word != "ok")
    assert quorate("cluster", "health").out.startswith(word)


@pytest.mark.parametrize(
    ("answer", "word", "kind", "code"),
    [
        (WELL, "ok", None, ExitCode.OK),
        (ClientError("closed", FailureStage.SETTINGS), "unknown", "login_failed", ExitCode.FAILED),
        (SLOW, "unavailable", "timed_out", ExitCode.TIMED_OUT),
        (REFUSED, "unavailable", "unreachable", ExitCode.UNREACHABLE),
    ],
)
def test_json_says_why_no_broker_could_be_asked(quorate, monkeypatch, answer, word, kind, code):
    finds(monkeypatch, "broker_views.ask_brokers", asked(answer, answer, answer))
    result = quorate("cluster", "health", "-o", "json")
    found = json.loads(result.out)
    assert (found["verdict"], found["error_kind"], result.code) == (word, kind, code)
    if kind:
        result = quorate("cluster", "status", "-o", "json")
        assert (json.loads(result.err.splitlines()[-1])["error_kind"], result.code) == (kind, code)


def test_a_copy_that_is_missing_makes_it_degraded_only() -> None:
    behind = replace(WELL, topics=(topic(1, live=(1, 2)),))
    assert verdict(summarize(asked(behind, behind, behind))) == "degraded"


def test_a_cluster_below_the_highest_level_is_told_to_raise_it(monkeypatch, quorate):
    view = replace(WELL, controller=1, levels=Levels(10, 11))
    finds(monkeypatch, "broker_views.ask_brokers", asked(view, view, view))
    assert "10: `quorate cluster upgrade` raises it to 11" in quorate("cluster", "status").out
