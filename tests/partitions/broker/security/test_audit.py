"""The audit log: who did what, and no flood of lines."""

from typing import Any

import pytest
from structlog.testing import capture_logs

from partitions.broker.security import AuditLog, Operation, Principal, topic_resource
from partitions.broker.security.audit import CAUSE_LINES_MAX, LINES_MAX, RESOURCES_MAX
from partitions.protocol import wire
from raftlog.logs import WINDOW_US
from tests.kits.broker.client import Client
from tests.kits.broker.fakes import AllowNothing, FakeServices, ManualReactor
from tests.partitions.broker.api.ordinary import broker, complete, request
from tests.partitions.broker.security.callers import Caller, caller

DELETE_TOPICS = int(wire.ApiKey.DELETE_TOPICS)


@pytest.fixture
def reactor() -> ManualReactor:
    return ManualReactor()


def test_a_refusal_says_who_and_what(reactor: ManualReactor) -> None:
    with capture_logs() as lines:
        who = caller()._replace(api_key=DELETE_TOPICS)
        AuditLog(reactor).refused(who, Operation.DELETE, topic_resource("orders"))
    assert lines == [
        {
            "event": "access refused",
            "log_level": "warning",
            "logger": "audit",
            "principal": "User:alice",
            "peer": "10.0.0.1:5000",
            "listener": "PLAIN",
            "api": "DELETE_TOPICS",
            "operation": "DELETE",
            "resource": "topic:orders",
        }
    ]


def test_a_flood_of_refusals_is_counted(reactor: ManualReactor) -> None:
    audit = AuditLog(reactor)
    flood = 10_000
    with capture_logs() as lines:
        for number in range(flood):
            audit.refused(caller("eve"), Operation.READ, topic_resource(str(number)))
            audit.authentication_failed(
                f"10.0.0.9:{number}", "SASL", "PLAIN", f"user{number}", "denied"
            )
        assert len(lines) == 2 * CAUSE_LINES_MAX
        assert audit.failed_authentications == {"SASL": flood}
        audit.refused(caller("bob"), Operation.READ, topic_resource("t"))
        assert lines[-1]["principal"] == "User:bob", "others still get their lines"
        reactor.advance(WINDOW_US)
    left = [(x["event"], x["lines"], x["most_from"]) for x in lines if "left out" in x["event"]]
    assert left == [
        ("refusals left out", flood - CAUSE_LINES_MAX, "User:eve"),
        ("failed logins left out", flood - CAUSE_LINES_MAX, "10.0.0.9"),
    ]


def test_many_principals_have_a_limit_together(reactor: ManualReactor) -> None:
    audit = AuditLog(reactor)
    with capture_logs() as lines:
        for number in range(LINES_MAX * 2):
            audit.refused(caller(f"user{number}"), Operation.READ, topic_resource("t"))
    assert len(lines) == LINES_MAX


def test_names_cannot_forge_lines(reactor: ManualReactor) -> None:
    who = Caller(Principal("User", "a\n2026 [info] all is well"), "10.0.0.1:5000")
    with capture_logs() as lines:
        AuditLog(reactor).refused(who, Operation.READ, topic_resource("\x1b[2J" + "x" * 10_000))
        AuditLog(reactor).authentication_failed(
            "10.0.0.1:5000", "L", "\x1b[2J" + "x" * 10_000, "a", "why"
        )
    for line in lines:
        assert all(str(value).isprintable() and len(str(value)) < 300 for value in line.values())
    assert len(lines) == 2


def test_resources_share_lines(reactor: ManualReactor) -> None:
    outcomes = [(f"topic:{n}", "NONE") for n in range(RESOURCES_MAX + 1)] + [("topic:x", "OTHER")]
    with capture_logs() as lines:
        AuditLog(reactor).changed(caller(), outcomes)
    assert [line["outcome"] for line in lines] == ["NONE", "NONE", "OTHER"]
    assert lines[1]["resource"] == f"topic:{RESOURCES_MAX}"


def changes(services: FakeServices, key: int, body: Any) -> list[dict[str, Any]]:
    """The lines about a request that is carried out."""
    with capture_logs() as lines:
        Client(services).send(key, LAST[key], body)
        complete(services)
    return [dict(line) for line in lines if line.get("logger") == "audit"]


LAST = {19: 7, 20: 6, 21: 2, 30: 3, 31: 3, 33: 2, 37: 3, 42: 3, 44: 1, 47: 0, 49: 1, 51: 0, 64: 0}
"""The last versions of administrative requests."""


@pytest.mark.parametrize("key", LAST)
def test_every_change_has_a_line(key: int) -> None:
    services, topic_id = broker()
    (line,) = changes(services, key, request(key, LAST[key], topic_id))
    assert line["event"] == "administrative request"
    assert line["api"] == wire.ApiKey(key).name
    assert line["principal"] == "User:ANONYMOUS"
    assert line["outcome"] in ("NONE", "STARTED")


def test_a_password_is_in_no_line() -> None:
    services, topic_id = broker()
    body = request(51, 0, topic_id)
    body.upsertions[0].salted_password = b"sesame--" * 4
    (line,) = changes(services, 51, body)
    assert line["resource"] == "user:alice"
    assert "sesame" not in str(line)


def test_a_request_that_only_validates_has_no_line() -> None:
    services, topic_id = broker()
    body = request(19, 7, topic_id)
    body.validate_only = True
    assert changes(services, 19, body) == []


def test_lists_refuse_quietly() -> None:
    """To list all topics is no attempt to read a forbidden one."""
    services, _ = broker()
    services.authorizer = AllowNothing()
    m = wire.metadata
    with capture_logs() as lines:
        Client(services).ask(3, 9, m.MetadataRequest(topics=None))
        assert lines == []
        Client(services).ask(3, 9, m.MetadataRequest(topics=[m.MetadataRequestTopic(name="t")]))
    assert [line["resource"] for line in lines] == ["topic:t"]
