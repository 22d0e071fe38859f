"""ACLs that name groups: from a broker's settings and a login to what the client may do.

The tests of rules take no fixtures, so that they can be run again with a mutant.
"""

from __future__ import annotations

import json
from contextlib import suppress
from dataclasses import replace
from unittest.mock import patch

import pytest
from joserfc import jwt
from joserfc.jwk import ECKey
from structlog.testing import capture_logs

from metadata.cluster.acls import Acl, AclPermission, AclResourceType, PatternType
from metadata.cluster.decisions.acls import create_acls
from metadata.cluster.errors import MetadataError
from metadata.cluster.feature_levels import GROUP_PRINCIPALS, LEVEL_MAX
from metadata.cluster.live_settings import LiveSettings
from metadata.settings import load_settings
from metadata.settings.security import AUTHORIZERS
from partitions import wire
from partitions.api.framework.response_queue import PAUSE_US
from partitions.broker import services as broker_services
from partitions.broker.sasl_rules import sasl_rules
from partitions.security import Operation, ldap_server
from partitions.security.sasl.exchange import NotReady, SaslFailed
from partitions.security.sasl.user_groups import GROUPS_MAX
from partitions.wire import ApiKey
from raftlog.testing.reactor import VirtualReactor
from tests.partitions.api.client import Client
from tests.partitions.api.fakes import FakeServices
from tests.partitions.api.requests import batch, produce
from tests.partitions.security import group_mutants

CLAIM = "sasl.oauthbearer.groups.claim.name"
DELIMITER = "sasl.oauthbearer.groups.claim.delimiter"
MEMBER_OF = "sasl.plain.ldap.user.memberof.attribute"
SETTINGS = {
    "node.id": "1",
    "log.dirs": "/data",
    "peer.listener": "127.0.0.1:9192",
    "peer.secret": "of-the-brokers-only",
    "listeners": "IN://127.0.0.1:9092",
    "listener.security.protocol.map": "IN:SASL_PLAINTEXT",
    "sasl.plain.ldap.url": "ldaps://ldap.example",
    "sasl.plain.ldap.user.search.base": "dc=example",
    "sasl.oauthbearer.jwks.endpoint.url": "file:///keys.json",
    "sasl.oauthbearer.expected.audience": "kafka",
    "sasl.enabled.mechanisms": "OAUTHBEARER,PLAIN",
    "sasl.oauthbearer.expected.issuer": "tests",
    "authorizer.class.name": AUTHORIZERS[0],
    "super.users": "User:admin;Group:admins",
    CLAIM: "groups",
    MEMBER_OF: "memberOf",
}
REFUSED = "refused"
KEY = ECKey.generate_key("P-256")


class Directory:
    """An LDAP server on which every password is right."""

    def __init__(self):
        self.member_of = []
        self.entries = 1
        self.is_down = False

    def bind(self, dn, password):
        return True

    def search(self, search, user):
        return [f"uid={user}"]

    def values(self, search, user, attribute):
        if self.is_down:
            raise NotReady("the LDAP server does not answer")
        return [self.member_of] * self.entries


class Broker(FakeServices):
    """Real authentication and authorization, with the topics `orders` and `salaries`."""

    def __init__(self, *acls, level=LEVEL_MAX, changes=None):
        flags = {name: v for name, v in {**SETTINGS, **(changes or {})}.items() if v is not None}
        settings, self.directory = load_settings(flags=flags), Directory()
        with patch.object(ldap_server, "LdapServer", lambda *_, **__: self.directory):
            super().__init__(sasl_rules(settings, VirtualReactor(1), self.image))
        for keys in self.authentications.key_sets():
            keys.replace(json.dumps({"keys": [KEY.as_dict(private=False)]}).encode())
        self.authentications.run_blocking = at_once
        self.add_topic("orders")
        self.add_topic("salaries")
        self.replace_image(replace(self.image(), acls=dict.fromkeys(acls, True)))
        self.set_level(level)
        live = LiveSettings(flags, 1, self.image)
        self.authorizer = broker_services._authorizer(live, self.image)
        self._connections = 0

    def set_level(self, level):
        image = self.image()
        position = image.position._replace(index=image.position.index + 1)
        cluster = replace(image.cluster, feature_level=level)
        self.replace_image(replace(image, cluster=cluster, position=position))

    def connect(self):
        self._connections += 1
        number = self._connections
        return Client(self, listener="IN", connection_id=number, peer=f"10.0.0.1:{number}")

    def log_in(self, client=None, **claims):
        """With a token."""
        usual = {"sub": "alice", "iss": "tests", "aud": "kafka", "exp": 2**32}
        token = jwt.encode({"alg": "ES256"}, usual | claims, KEY).encode()
        return self._authenticate(client, "OAUTHBEARER", b"n,,\1auth=Bearer %s\1\1" % token)

    def log_in_by_ldap(self, client=None):
        return self._authenticate(client, "PLAIN", b"\0alice\0right")

    def _authenticate(self, client, mechanism, message):
        client = client or self.connect()
        chosen = wire.sasl_handshake.SaslHandshakeRequest(mechanism=mechanism)
        assert client.ask(ApiKey.SASL_HANDSHAKE, 1, chosen).error_code == 0
        request = wire.sasl_authenticate.SaslAuthenticateRequest(auth_bytes=message)
        client.send(ApiKey.SASL_AUTHENTICATE, 2, request)
        self.reactor.advance(125_000)
        client.login_errors = [body.error_code for _, body in client.receive()]
        return client


def at_once(check, done):
    try:
        result = check.run()
    except (SaslFailed, NotReady) as error:
        result = error
    done(result)


def allow(principal, topic="orders"):
    resource = AclResourceType.TOPIC, topic, PatternType.LITERAL
    return Acl(*resource, principal, "*", Operation.WRITE, AclPermission.ALLOW)


def deny(principal, topic="orders"):
    return allow(principal, topic)._replace(permission=AclPermission.DENY)


def writes(client, topic="orders"):
    """Whether its batch gets past the check of permissions."""
    client.send(ApiKey.PRODUCE, 9, produce((topic, 0, batch()), acks=1))
    ((_, body),) = client.receive()
    return {0: True, 29: False}[body.responses[0].partition_responses[0].error_code]


def sees(client):
    topics = client.ask(ApiKey.METADATA, 9, wire.metadata.MetadataRequest(topics=None)).topics
    return sorted(each.name for each in topics)


def is_accepted(image, acl):
    with suppress(MetadataError):
        return bool(create_acls(image, [acl]).records)
    return False


def groups_of(client):
    return REFUSED if client.login_errors == [58] else sorted(client.session.principal.groups)


def test_a_group_gives_its_rights_to_its_members():
    broker = Broker(allow("Group:payments"), allow("Group:hr", "salaries"))
    assert writes(broker.log_in(groups=["payments"]))
    assert writes(broker.log_in(groups=["a", "b", "c", "payments"]))
    assert not writes(broker.log_in(groups=["hr"]))
    assert not writes(broker.log_in(groups=["Payments", "a", "b"]))


def test_a_deny_wins():
    for allowed, denied in ("Group:a", "Group:b"), ("User:alice", "Group:b"), ("Group:a", "User:*"):
        broker = Broker(allow(allowed), deny(denied))
        assert not writes(broker.log_in(groups=["a", "b"]))
        assert writes(broker.log_in(groups=["a"])) == (denied != "User:*")


def test_groups_are_not_nested_and_have_no_wildcard():
    broker = Broker(allow("Group:eng"), allow("Group:*"), allow("Group:/eng"))
    assert not writes(broker.log_in(groups=["eng/payments", "/eng/payments"]))


def test_a_group_is_no_user_and_no_super_user():
    broker = Broker(allow("User:Group:a"), allow("User:a"), allow("Group:b"))
    assert not writes(broker.log_in(groups=["a", "admins"]))
    assert not writes(broker.log_in(sub="Group:b"))
    assert not writes(broker.log_in(sub="b"))
    assert writes(broker.log_in(sub="Group:a"))


def test_a_new_token_replaces_the_groups_of_its_connection():
    broker = Broker(allow("Group:payments"))
    client = broker.log_in(groups=["payments"])
    assert writes(client)
    assert not writes(broker.log_in(client))
    assert writes(broker.log_in(client, groups=["payments"]))


def test_ldap_is_asked_at_each_authentication_although_the_password_is_cached():
    broker = Broker(allow("Group:payments"))
    broker.directory.member_of = [b"cn=payments,ou=groups,dc=example"]
    client = broker.log_in_by_ldap()
    assert writes(client) and writes(broker.log_in_by_ldap())
    broker.directory.member_of = []
    assert not writes(broker.log_in_by_ldap())
    assert not writes(broker.log_in_by_ldap(client))
    broker.directory.entries = 0
    assert groups_of(broker.log_in_by_ldap()) == REFUSED


def test_a_directory_that_is_down_closes_the_connection_without_a_refusal():
    broker = Broker()
    broker.directory.is_down = True
    for _ in "the password is new", "it is cached":
        client = broker.log_in_by_ldap()
        assert client.login_errors == []
        assert client.session.close_reason == "the LDAP server does not answer"


def test_a_malformed_claim_refuses_the_login():
    broker = Broker()
    for claim in 7, 0, True, False, {}, {"a": 1}, ["a", 1], ["a", None], [["a"]], ["a\nb"]:
        assert groups_of(broker.log_in(groups=claim)) == REFUSED, claim
    assert groups_of(broker.log_in(groups=["x" * 1001])) == REFUSED
    assert groups_of(Broker(changes={CLAIM: "realm.roles"}).log_in(realm=["a"])) == REFUSED


def test_more_groups_than_the_limit_refuse_the_login():
    broker, many = Broker(), [str(n) for n in range(GROUPS_MAX + 1)]
    assert len(groups_of(broker.log_in(groups=many[1:]))) == GROUPS_MAX
    assert groups_of(broker.log_in(groups=many)) == REFUSED


def test_a_providers_notice_of_too_many_groups_refuses_the_login():
    for notice in {"_claim_names": {"groups": "src1"}}, {"hasgroups": True}:
        assert groups_of(Broker().log_in(**notice)) == REFUSED
        assert groups_of(Broker(changes={CLAIM: "roles"}).log_in(roles=["a"], **notice)) == ["a"]


def test_a_missing_claim_means_no_groups():
    client = Broker(allow("User:alice")).log_in()
    assert groups_of(client) == [] and writes(client)


def test_another_mechanism_means_no_groups():
    broker = Broker(changes={MEMBER_OF: None})
    broker.directory.member_of = [b"cn=payments"]
    assert groups_of(broker.log_in(groups=["payments"])) == ["payments"]
    assert groups_of(broker.log_in_by_ldap()) == []


def test_groups_are_off_by_default():
    broker = Broker(changes={CLAIM: None})
    assert groups_of(broker.log_in(groups=["payments"])) == []
    assert groups_of(broker.log_in(groups=7, hasgroups=True)) == []


def test_no_decision_passes_between_logins_with_different_groups():
    broker = Broker(allow("Group:payments"))
    member, other = broker.log_in(groups=["payments"]), broker.log_in(groups=["hr"])
    assert [writes(each) for each in (member, other, member)] == [True, False, True]


def test_no_response_passes_between_logins_with_different_groups():
    broker = Broker(allow("Group:payments"), allow("Group:hr", "salaries"))
    logins = [broker.log_in(groups=groups) for groups in (["payments"], ["hr"], [])]
    assert [sees(each) for each in logins] == [["orders"], ["salaries"], []]


def test_groups_count_from_their_feature_level_on_also_for_open_connections():
    acls = allow("Group:a"), allow("User:alice", "salaries"), deny("Group:a", "salaries")
    broker = Broker(*acls, level=GROUP_PRINCIPALS - 1)
    client = broker.log_in(groups=["a"])
    assert (sees(client), writes(client), writes(client, "salaries")) == (["salaries"], False, True)
    broker.set_level(GROUP_PRINCIPALS)
    assert (writes(client), writes(client, "salaries")) == (True, False)
    assert "orders" in sees(client)


def test_an_acl_without_effect_still_closes_its_topic_as_in_earlier_releases():
    everyone = {"allow.everyone.if.no.acl.found": "true"}
    client = Broker(allow("Group:a"), level=10, changes=everyone).log_in(groups=["a"])
    assert (writes(client), writes(client, "salaries")) == (False, True)


def test_acls_of_groups_are_accepted_at_every_level():
    for level in range(3, LEVEL_MAX + 1):
        assert is_accepted(Broker(level=level).image(), deny("Group:a"))


@pytest.mark.parametrize(
    ("changes", "claims", "groups"),
    [
        ({}, {"groups": "a, b c,"}, ["a", "b c"]),
        ({}, {"groups": ["a,b", "", "Zürich"]}, ["Zürich", "a,b"]),
        ({}, {"groups": ""}, []),
        ({DELIMITER: "space"}, {"groups": "a  b"}, ["a", "b"]),
        ({DELIMITER: ";"}, {"groups": "cn=a,o=x;b"}, ["b", "cn=a,o=x"]),
        ({DELIMITER: "none"}, {"groups": "a,b"}, ["a,b"]),
        ({CLAIM: "realm.roles"}, {"realm": {"roles": ["a"]}}, ["a"]),
        ({CLAIM: "realm.roles"}, {"realm": {"roles": None}}, []),
        ({CLAIM: "realm.roles"}, {"realm": {}}, []),
        ({CLAIM: "access.my.app.roles"}, {"access": {"my.app": {"roles": "a"}}}, ["a"]),
        ({CLAIM: "https://example.org/groups"}, {"https://example.org/groups": ["a"]}, ["a"]),
    ],
)
def test_claims_as_providers_have_them(changes, claims, groups):
    assert groups_of(Broker(changes=changes).log_in(**claims)) == groups


@pytest.mark.parametrize(
    ("pattern", "values", "groups"),
    [
        (None, [b"CN=Pay Team,OU=x", b"sales, north"], ["Pay Team", "sales, north"]),
        (None, [rb"cn=a\, b,o=x", rb"cn=Z\C3\BCrich\2C\\,o=x"], ["Zürich,\\", "a, b"]),
        (None, [b"cn=\xff"], REFUSED),
        ("(?i)cn=(.*),ou=kafka", [b"CN=a,OU=Kafka", b"cn=b,ou=own", b"cn=c,ou=kafka,o=x"], ["a"]),
    ],
)
def test_values_as_directories_have_them(pattern, values, groups):
    broker = Broker(changes={f"{MEMBER_OF}.pattern": pattern})
    broker.directory.member_of = values
    assert groups_of(broker.log_in_by_ldap()) == groups


def test_the_audit_log_names_the_groups_of_a_refused_user():
    broker = Broker()
    with capture_logs() as lines:
        for groups in ["b", "a\u202e"], [f"{n:02}" for n in range(25)], []:
            assert not writes(broker.log_in(groups=groups))
    few, many, none = [x.get("groups") for x in lines if x["event"] == "access refused"]
    assert (few, none) == ("'a\\u202e', b", None)
    assert many.endswith("18, 19 and 5 more")


def test_clients_with_different_groups_are_listed_apart_also_after_they_have_left():
    broker = Broker()
    broker.log_in(groups=["b", "a"])
    broker.log_in(groups=["a", "b"])
    broker.log_in(groups=["a"]).session.close()
    admin = broker.log_in(sub="admin")
    admin.send(ApiKey.LIST_CLIENTS, 2, wire.list_clients.ListClientsRequest())
    while not (answers := admin.receive()):
        broker.reactor.advance(PAUSE_US)
    rows = sorted((x.user, list(x.groups), x.connections) for x in answers[0][1].clients)
    assert rows == [("admin", [], 1), ("alice", ["a"], 0), ("alice", ["a", "b"], 2)]


@pytest.mark.parametrize("name", group_mutants.OF_LOGINS)
def test_a_mutant_is_caught(name, monkeypatch):
    test = globals()[group_mutants.install(name, monkeypatch)]
    with pytest.raises(AssertionError):
        test()
