"""A user who is taken out of a group loses its rights at the next authentication."""

import json
import time
from contextlib import contextmanager
from urllib.parse import urlsplit

import ldap3
import pytest
from confluent_kafka import KafkaError, Producer
from confluent_kafka.admin import (
    AclBinding,
    AclOperation,
    AclPermissionType,
    AdminClient,
    NewTopic,
    ResourcePatternType,
    ResourceType,
)
from joserfc import jwt
from joserfc.jwk import RSAKey

from metadata.cluster.settings.security import AUTHORIZERS
from tests.kits.live.command import command
from tests.kits.live.directory_server import NEEDED, SLAPD, directory_server
from tests.kits.live.sasl_broker import sasl_broker
from tests.kits.live.waiting import wait_for

pytestmark = pytest.mark.live

REFUSED = KafkaError.TOPIC_AUTHORIZATION_FAILED
PATIENCE_S = 20.0
BASE = "dc=example,dc=org"
ALICE = f"uid=alice,ou=people,{BASE}"
GROUP = "Pay, Zürich"
GROUP_DN = rf"cn=Pay\, Zürich,{BASE}"


@contextmanager
def broker_with(root, *settings):
    """Only the group may write to `orders`."""
    authorizer = f"authorizer.class.name={AUTHORIZERS[0]}", "super.users=User:ANONYMOUS"
    with sasl_broker(root, *authorizer, "connections.max.reauth.ms=2000", *settings) as broker:
        admin = AdminClient({"bootstrap.servers": broker.open})
        admin.create_topics([NewTopic("orders", 1, 1)])["orders"].result(PATIENCE_S)
        acl = AclBinding(
            *(ResourceType.TOPIC, "orders", ResourcePatternType.LITERAL, f"Group:{GROUP}", "*"),
            *(AclOperation.WRITE, AclPermissionType.ALLOW),
        )
        admin.create_acls([acl])[acl].result(PATIENCE_S)
        yield broker


def producer(broker, **settings):
    secured = {"bootstrap.servers": broker.closed, "security.protocol": "SASL_PLAINTEXT"}
    return Producer({**secured, **settings})


def write(client):
    """The code of the error, or 0."""
    errors = []
    client.produce("orders", b"x", on_delivery=lambda error, _: errors.append(error))
    assert client.flush(PATIENCE_S) == 0
    return errors[0].code() if errors[0] else 0


def listed_groups(broker):
    result = command(broker.open, "client", "list", "--user", "alice", "-o", "json")
    return sorted({tuple(row["groups"]) for row in json.loads(result.out)})


def test_with_tokens(tmp_path):
    key = RSAKey.generate_key(2048, {"kid": "1"})
    (tmp_path / "keys.json").write_text(json.dumps({"keys": [key.as_dict(private=False)]}))
    settings = (
        "sasl.enabled.mechanisms=OAUTHBEARER",
        f"sasl.oauthbearer.jwks.endpoint.url=file://{tmp_path / 'keys.json'}",
        "sasl.oauthbearer.expected.issuer=tests",
        "sasl.oauthbearer.expected.audience=kafka",
        "sasl.oauthbearer.groups.claim.name=groups",
    )
    claims = {"sub": "alice", "iss": "tests", "aud": "kafka", "exp": 2**32, "groups": [GROUP]}

    def token(_):
        """The client is told to get another one soon."""
        return jwt.encode({"alg": "RS256", "kid": "1"}, claims, key), time.time() + 5

    with broker_with(tmp_path, *settings) as broker:
        login = {"sasl.mechanism": "OAUTHBEARER", "oauth_cb": token}
        running = producer(broker, **login)
        assert write(running) == 0
        claims["groups"] = ["alumni"]
        assert write(producer(broker, **login)) == REFUSED
        wait_for(lambda: write(running) == REFUSED, PATIENCE_S, "the next authentication")
        assert listed_groups(broker) == [(GROUP,), ("alumni",)]
        assert "groups=alumni" in broker.log.read_text()


@pytest.mark.skipif(SLAPD is None, reason=NEEDED)
def test_with_ldap(tmp_path, tmp_path_factory):
    with directory_server(tmp_path_factory.mktemp("ldap")) as directory:
        server = ldap3.Server("localhost", urlsplit(directory.plain).port, get_info=ldap3.NONE)
        settings = (
            "sasl.enabled.mechanisms=PLAIN",
            f"sasl.plain.ldap.url={directory.secure}",
            f"sasl.plain.ldap.ca.location={directory.ca}",
            "sasl.plain.ldap.user.memberof.attribute=memberOf",
            f"sasl.plain.ldap.user.memberof.attribute.pattern=(?i)cn=(.*),{BASE}",
            f"sasl.plain.ldap.user.search.base={BASE}",
            f"sasl.plain.ldap.bind.dn=cn=broker,{BASE}",
            "sasl.plain.ldap.bind.password=searcher",
        )
        with (
            ldap3.Connection(server, f"cn=admin,{BASE}", "owner", check_names=False) as owner,
            broker_with(tmp_path, *settings) as broker,
        ):
            members = {"member": [ALICE, ALICE.replace("alice", "bob")]}
            assert owner.add(GROUP_DN, "groupOfNames", members), owner.result
            login = {"sasl.mechanism": "PLAIN", "sasl.username": "alice", "sasl.password": "right"}
            running = producer(broker, **login)
            assert write(running) == 0
            assert owner.modify(GROUP_DN, {"member": [(ldap3.MODIFY_DELETE, [ALICE])]})
            assert write(producer(broker, **login)) == REFUSED, "only the password is cached"
            wait_for(lambda: write(running) == REFUSED, PATIENCE_S, "the next authentication")
            assert listed_groups(broker) == [(), (GROUP,)]
