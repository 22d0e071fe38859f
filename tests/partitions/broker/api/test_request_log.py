"""The request log says what clients asked and got, within bounds, and without their data."""

import json

import pytest
import structlog

from partitions.broker.api import request_log
from partitions.broker.api.request_summary import ITEMS_SHOWN_MAX, RequestSummary
from partitions.broker.coordinators.groups.classic.consumer_metadata import encode_assignment
from partitions.broker.loggers import NAMES, REQUESTS
from partitions.protocol import wire
from partitions.protocol.wire import ApiKey
from raftlog.boundary import watching
from raftlog.logs import WINDOW_US
from tests.kits.broker.client import Client
from tests.kits.broker.requests import batch, fetch, produce
from tests.partitions.broker.api import ordinary

SECRET = "hunter2"


@pytest.fixture
def services():
    made, _ = ordinary.broker()
    made.loggers.set(REQUESTS, "DEBUG")
    return made


@pytest.fixture
def lines(services):
    with structlog.testing.capture_logs(processors=[services.loggers.keep]) as captured:
        yield captured


def test_only_its_own_name_turns_it_on(services, lines):
    for name in NAMES:
        services.loggers.set(name, None if name == REQUESTS else "TRACE")
    Client(services).ask(ApiKey.FETCH, 12, fetch(("t", 0, 0)))
    assert lines == []
    for name in NAMES:
        services.loggers.set(name, "TRACE" if name == REQUESTS else "ERROR")
    Client(services).ask(ApiKey.FETCH, 12, fetch(("t", 0, 0)))
    (line,) = lines
    assert (line["api"], line["client_id"], line["user"]) == ("FETCH", "client", "ANONYMOUS")
    assert line["response_bytes"] > line["request_bytes"] > 0


@pytest.mark.guard
def test_every_api_gets_one_line():
    for api, version in ordinary.EVERY_VERSION:
        if version not in (api.first, api.last):
            continue
        services, topic_id = ordinary.broker()
        services.loggers.set(REQUESTS, "DEBUG")
        client = Client(services)
        with structlog.testing.capture_logs() as captured:
            client.send(api.key, version, ordinary.request(api.key, version, topic_id))
            ordinary.complete(services)
            client.session.close()
        (line,) = [each for each in captured if each["event"] == "request"]
        assert json.loads(json.dumps(line))["api"] == api.key.name
        assert client.log.errors == []


def test_an_idle_fetch_session_shows_where_its_consumer_stands(services, lines):
    client = Client(services)
    first = fetch(("t", 0, 3), topic_id=services.topics["t"].topic_id, session_epoch=0, max_wait=0)
    session_id = client.ask(ApiKey.FETCH, 13, first).session_id
    idle = fetch(session_id=session_id, session_epoch=1, max_wait=500, min_bytes=1)
    client.send(ApiKey.FETCH, 13, idle)
    services.reactor.advance(600_000)
    lines = [line for line in lines if line["event"] == "request"]
    at_end = {"t-0": {"fetch_offset": 3, "high_watermark": 3, "last_stable_offset": 3}}
    assert [line["partitions"] for line in lines] == [at_end, at_end]
    assert lines[1]["time_ms"] >= 500


def test_a_large_request_gets_a_short_line_with_its_errors_first(services, lines):
    unknown = [(f"{number}{'x' * 1000}", 0, 0) for number in range(300)]
    Client(services).ask(ApiKey.FETCH, 12, fetch(("t", 0, 0), *unknown))
    (line,) = lines
    assert line["errors"] == "UNKNOWN_TOPIC_OR_PARTITION" and line["truncated"]
    assert [x["error"] for x in line["partitions"].values()] == [line["errors"]] * ITEMS_SHOWN_MAX
    assert len(str(line)) < 8000


def test_requests_without_a_response_have_a_line(services, lines):
    services.add_topic("u")
    client = Client(services)
    client.send(ApiKey.PRODUCE, 9, produce(("u", 0, batch()), acks=0))
    client.send(ApiKey.FETCH, 12, fetch(("t", 0, 3), max_wait=500, min_bytes=1))
    client.session.close()
    assert [(line["topics"], line["answered"]) for line in lines] == [("u", False), ("t", False)]


def test_data_and_secrets_stay_out(services, lines):
    configs = wire.incremental_alter_configs
    setting = configs.AlterableConfig(name="ssl.key.password", value=SECRET)
    resource = configs.AlterConfigsResource(resource_type=4, resource_name="1", configs=[setting])
    for version, request in [
        (9, produce(("t", 0, batch(value=SECRET.encode())))),
        (2, wire.sasl_authenticate.SaslAuthenticateRequest(auth_bytes=SECRET.encode())),
        (1, configs.IncrementalAlterConfigsRequest(resources=[resource])),
    ]:
        client = Client(services)
        client.send(request.API_KEY, version, request)
        client.session.close()
    assert sum(line["event"] == "request" for line in lines) == 3
    assert SECRET not in str(lines)


@pytest.mark.parametrize(
    ("assignment", "shown"),
    [
        (encode_assignment({"t": [0, 1]}), "t-0,t-1"),
        (encode_assignment({}), "nothing"),
        (encode_assignment({SECRET: [0]}), None),
        (SECRET.encode(), None),
    ],
)
def test_only_a_consumers_assignment_is_shown(services, assignment, shown):
    summary = RequestSummary(ApiKey.SYNC_GROUP, services.image())
    summary.add_response(wire.sync_group.SyncGroupResponse(assignment=assignment))
    assert summary.fields().get("assigned") == shown


def test_a_subscription_by_pattern_is_shown(services):
    request = wire.consumer_group_heartbeat.ConsumerGroupHeartbeatRequest(
        group_id="g", subscribed_topic_regex="ord.*"
    )
    summary = RequestSummary(request.API_KEY, services.image())
    summary.add_request(request)
    assert summary.fields() == {"group": "g", "topic_pattern": "ord.*"}


def test_busy_clients_are_counted_and_hide_no_quiet_one(services, lines):
    request = wire.describe_cluster.DescribeClusterRequest()
    for host in range(6):
        busy = Client(services, peer=f"10.0.1.{host}:1")
        for _ in range(250):
            busy.ask(request.API_KEY, 0, request)
    written = len(lines)
    assert written == request_log.BUDGET_LINES + 6 * request_log.FIRST_LINES
    Client(services).ask(request.API_KEY, 0, request)
    assert len(lines) == written + 1
    services.reactor.advance(WINDOW_US)
    (summary,) = [line for line in lines if "most_from" in line]
    assert summary["lines"] == 6 * 250 - written
    assert "DESCRIBE_CLUSTER of client at 10.0.1.5" in summary["most_from"]


@pytest.mark.parametrize("method", ["add_request", "add_response"])
def test_a_bug_in_the_log_fails_no_request(services, monkeypatch, method):
    monkeypatch.setattr(RequestSummary, method, None)
    client = Client(services)
    with watching(expected="request log"):
        assert client.ask(ApiKey.FETCH, 12, fetch(("t", 0, 0))).error_code == 0
    assert len(client.log.errors) == 1
