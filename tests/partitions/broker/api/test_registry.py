"""The list of APIs, and that each of them answers in every version it advertises."""

from typing import Any

import pytest

from partitions.broker.api import (
    APIS,
    BY_KEY,
    READS,
    ProducerIdReply,
    ServedApi,
)
from partitions.broker.api.framework.authorization import REFUSALS
from partitions.broker.security import AllowAll, Caller, Operation, Resource, ResourceKind
from partitions.protocol import wire
from partitions.protocol.errors import ErrorCode, KafkaError
from partitions.protocol.wire.permissions import (
    DELEGATION_TOKENS,
    PERMISSIONS,
    SHARE_GROUP_STATES,
    NeededPermission,
)
from raftlog.boundary import watching
from tests.kits.broker.client import Client
from tests.kits.broker.fakes import AllowNothing
from tests.partitions.broker.api.ordinary import (
    EVERY_VERSION,
    IDS,
    broker,
    complete,
    error_codes,
    request,
)

ADVERTISED = {
    0: (0, 13),
    1: (4, 18),
    2: (1, 11),
    3: (0, 13),
    8: (2, 10),
    9: (1, 10),
    10: (0, 6),
    11: (0, 9),
    12: (0, 4),
    13: (0, 5),
    14: (0, 5),
    15: (0, 6),
    16: (0, 5),
    17: (0, 1),
    18: (0, 5),
    19: (2, 7),
    20: (1, 6),
    21: (0, 2),
    22: (0, 5),
    23: (2, 4),
    24: (0, 5),
    25: (0, 4),
    26: (0, 5),
    27: (1, 2),
    28: (0, 6),
    29: (1, 3),
    30: (1, 3),
    31: (1, 3),
    32: (1, 4),
    33: (0, 2),
    34: (1, 2),
    35: (1, 5),
    36: (0, 2),
    37: (0, 3),
    38: (1, 3),
    39: (1, 2),
    40: (1, 2),
    41: (1, 3),
    42: (0, 3),
    43: (0, 2),
    44: (0, 1),
    45: (0, 1),
    46: (0, 0),
    47: (0, 0),
    48: (0, 1),
    49: (0, 1),
    50: (0, 0),
    51: (0, 0),
    55: (0, 2),
    57: (0, 2),
    60: (0, 2),
    61: (0, 0),
    64: (0, 0),
    65: (0, 0),
    66: (0, 2),
    68: (0, 1),
    69: (0, 1),
    74: (0, 1),
    75: (0, 0),
    76: (1, 1),
    77: (1, 1),
    78: (1, 2),
    79: (1, 2),
    80: (0, 1),
    81: (0, 0),
    83: (0, 0),
    84: (0, 0),
    85: (0, 1),
    86: (0, 0),
    87: (0, 1),
    88: (0, 1),
    89: (0, 1),
    90: (0, 1),
    91: (0, 0),
    92: (0, 0),
    93: (0, 0),
    94: (0, 0),
}
"""What a broker of Kafka 4.4 advertises. With anything else, franz-go guesses an earlier one."""


ALWAYS_REFUSED = {
    **dict.fromkeys((17, 36), ErrorCode.ILLEGAL_SASL_STATE),  # the listener has no SASL
    **dict.fromkeys(DELEGATION_TOKENS, ErrorCode.DELEGATION_TOKEN_REQUEST_NOT_ALLOWED),
    **dict.fromkeys(SHARE_GROUP_STATES, ErrorCode.CLUSTER_AUTHORIZATION_FAILED),
    **dict.fromkeys((21009, 21010), ErrorCode.INVALID_TOPIC_EXCEPTION),  # it is not a delay topic
    **dict.fromkeys(range(21030, 21035), ErrorCode.INVALID_TOPIC_EXCEPTION),
    93: ErrorCode.UNSUPPORTED_VERSION,
    94: ErrorCode.CONTROLLER_ID_NOT_REGISTERED,
}


def test_what_is_advertised() -> None:
    """Raising a version, or adding an API, is a decision: it is made here too."""
    services, _ = broker()
    body = Client(services).ask(18, 0, wire.api_versions.ApiVersionsRequest())
    listed = {k.api_key: (k.min_version, k.max_version) for k in body.api_keys}
    assert listed == ADVERTISED
    served = {key: (api.first, api.last) for key, api in BY_KEY.items()}
    # Kafka has no Produce below 3 either; Sarama uses OffsetCommit 1 without looking at the list.
    assert served == ADVERTISED | {0: (3, 13), 8: (1, 10)} | OWN


OWN = dict.fromkeys(range(21000, 21012), (0, 0))
OWN[21080] = OWN[21105] = (0, 0)
OWN |= dict.fromkeys(range(21030, 21035), (0, 0))
OWN |= dict.fromkeys((21102, 21103), (0, 0))
OWN |= dict.fromkeys((21011, 21101), (0, 1)) | {21100: (0, 2)}
OWN |= dict.fromkeys((21060, 21061, 21090, 21091, 21095, 21096, 21097, 21110, 21120), (0, 0))


@pytest.mark.parametrize("name", ["quorate-admin", "quorate", "librdkafka"])
def test_only_our_client_is_told_our_own_requests(name: str) -> None:
    request = wire.api_versions.ApiVersionsRequest(
        client_software_name=name, client_software_version="1"
    )
    body = Client(broker()[0]).ask(18, 3, request)
    listed = {k.api_key: (k.min_version, k.max_version) for k in body.api_keys}
    assert listed == ADVERTISED | (OWN if name == "quorate-admin" else {})


@pytest.mark.parametrize("api, version", EVERY_VERSION, ids=IDS)
def test_every_version_answers_without_error(api: ServedApi, version: int) -> None:
    services, topic_id = broker()
    if api.key == 43:
        services.lead(100, 6, 2)  # node 1 is the preferred one
    client = Client(services)
    correlation_id = client.send(api.key, version, request(api.key, version, topic_id))
    complete(services)
    ((answered, body),) = client.receive()
    assert answered == correlation_id
    assert client.log.errors == []
    assert set(error_codes(body)) == {ALWAYS_REFUSED.get(api.key, 0)} or (
        api.key == 3 and version < 13
    )
    if api.key == 3:
        assert {code for topic in body.topics for code in error_codes(topic)} == {0}


@pytest.mark.parametrize("api, version", EVERY_VERSION, ids=IDS)
def test_every_version_can_refuse(api: ServedApi, version: int) -> None:
    """A refusal is told in every version, once per item where there are items."""

    def refuses(*_: Any) -> Any:
        raise KafkaError(ErrorCode.UNKNOWN_SERVER_ERROR, "no")

    services, topic_id = broker()
    client = Client(services, handlers={api.key: refuses})
    assert -1 in error_codes(client.ask(api.key, version, request(api.key, version, topic_id)))


@pytest.mark.parametrize("api", APIS, ids=lambda api: api.key.name)
def test_after_a_bug_only_a_read_is_answered(api: ServedApi) -> None:
    """Any error code could be taken as "not written"."""
    services, topic_id = broker()
    client = Client(services, handlers={api.key: lambda *_: 1 / 0})
    with watching(expected=f"request {api.key.name}") as seen:
        client.send(api.key, api.last, request(api.key, api.last, topic_id))
    assert len(seen) == 1
    told = [-1 in error_codes(body) for _, body in client.receive()]
    assert told == ([True] if api.key in READS else [])
    assert (client.session.close_reason is None) == (api.key in READS)


class Asked(AllowAll):
    """Which permissions the handlers ask for."""

    has_acls = True

    def __init__(self) -> None:
        self.permissions: set[NeededPermission] = set()

    def authorize(self, caller: Caller, operation: Operation, resource: Resource) -> bool:
        self.permissions.add((operation, resource.kind))
        return True

    def authorize_any(self, caller: Caller, operation: Operation, kind: ResourceKind) -> bool:
        self.permissions.add((operation, kind))
        return True


@pytest.mark.parametrize("api", APIS, ids=lambda api: api.key.name.lower())
def test_every_api_asks_for_its_permissions(api: ServedApi) -> None:
    services, topic_id = broker()
    asked = services.authorizer = Asked()
    client = Client(services)
    body = request(api.key, api.last, topic_id)
    if api.key in (15, 69):
        body.include_authorized_operations = False  # which asks for all there are
    client.send(api.key, api.last, body)
    complete(services)
    needed = set(PERMISSIONS[api.key])
    assert bool(asked.permissions) == bool(needed)
    assert api.key == 75 or asked.permissions <= needed


@pytest.mark.parametrize("api", APIS, ids=lambda api: api.key.name.lower())
def test_who_has_no_permissions_is_told_nothing(api: ServedApi) -> None:
    """Without permissions everything is refused, and nothing changes."""
    services, topic_id = broker()
    services.authorizer = AllowNothing()
    before = [list(replica.batches) for replica in services.replicas.values()]
    client = Client(services)
    client.send(api.key, api.last, request(api.key, api.last, topic_id))
    complete(services)
    ((_, body),) = client.receive()
    refused = set(error_codes(body)) & set(map(int, REFUSALS.values()))
    assert bool(refused) != (api.key in TELLS_NOTHING)
    assert not (services.calls or services.moves or services.allocations)
    assert before == [replica.batches for replica in services.replicas.values()]
    assert not any(replica.trims for replica in services.replicas.values())


TELLS_NOTHING = {16, 17, 18, 36, 60, 66, 21096, 21097, 21120, *DELEGATION_TOKENS}
"""What they answer to nobody: versions, the brokers, authentication; no groups, queues, topics,
transactions or tokens."""


def test_software_names_are_checked() -> None:
    services, _ = broker()
    client = Client(services)
    make = wire.api_versions.ApiVersionsRequest
    for name in ("", "-x", "a b", "x" * 300, "\u00fc"):
        body = client.ask(18, 3, make(client_software_name=name, client_software_version="1"))
        assert body.error_code == ErrorCode.INVALID_REQUEST
    for name in ("librdkafka", "apache-kafka-java", "a.b-c"):
        body = client.ask(
            18, 3, make(client_software_name=name, client_software_version="2.16.0-rc1")
        )
        assert body.error_code == 0


def test_producer_ids() -> None:
    services, _ = broker()
    client = Client(services)
    make = wire.init_producer_id.InitProducerIdRequest
    client.send(22, 4, make(transactional_id=None))
    services.allocations.pop()(ProducerIdReply(ErrorCode.NONE, 77))
    ((_, body),) = client.receive()
    assert (body.error_code, body.producer_id, body.producer_epoch) == (0, 77, 0)
    client.send(22, 4, make(transactional_id=None))
    services.allocations.pop()(ProducerIdReply(ErrorCode.NOT_CONTROLLER))
    ((_, body),) = client.receive()
    assert (body.error_code, body.producer_id) == (ErrorCode.NOT_CONTROLLER, -1)
    body = client.ask(22, 4, make(transactional_id="x", transaction_timeout=10**9))
    assert (body.error_code, body.producer_id) == (ErrorCode.INVALID_TRANSACTION_TIMEOUT, -1)


def test_describe_configs() -> None:
    services, _ = broker()
    m = wire.describe_configs

    def ask(kind: int, name: str, keys: list[str] | None) -> Any:
        resource = m.DescribeConfigsResource(
            resource_type=kind, resource_name=name, configuration_keys=keys
        )
        (result,) = (
            Client(services).ask(32, 4, m.DescribeConfigsRequest(resources=[resource])).results
        )
        return result

    (entry,) = ask(2, "t", ["retention.ms", "no.such"]).configs
    assert (entry.name, entry.value, entry.config_source) == ("retention.ms", "604800000", 5)
    assert len(ask(4, "1", None).configs) > 10
    assert ask(2, "gone", None).error_code == ErrorCode.UNKNOWN_TOPIC_OR_PARTITION
    assert ask(4, "2", None).error_code == ErrorCode.INVALID_REQUEST
    assert ask(8, "x", None).error_code == ErrorCode.INVALID_REQUEST


def test_kafka_errors_of_a_handler_keep_their_code() -> None:
    def refusing(*_: Any) -> Any:
        raise KafkaError(ErrorCode.POLICY_VIOLATION, "no")

    services, topic_id = broker()
    client = Client(services, handlers={37: refusing})
    body = client.ask(37, 3, request(37, 3, topic_id))
    assert (body.results[0].error_code, body.results[0].error_message) == (44, "no")
    assert client.log.errors == []
