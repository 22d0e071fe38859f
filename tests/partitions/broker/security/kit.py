"""A broker with real logins by tokens and LDAP, and real ACLs."""

import json
from contextlib import suppress
from dataclasses import replace
from unittest.mock import patch

from joserfc import jwt
from joserfc.jwk import ECKey

from metadata.cluster.acls import Acl, AclPermission, AclResourceType, PatternType
from metadata.cluster.decisions.acls import create_acls
from metadata.cluster.errors import MetadataError
from metadata.cluster.feature_levels import LEVEL_MAX
from metadata.cluster.live_settings import LiveSettings
from metadata.cluster.settings import load_settings
from metadata.cluster.settings.security import AUTHORIZERS
from partitions.broker.assembly import services as broker_services
from partitions.broker.assembly.sasl_rules import sasl_rules
from partitions.broker.security import Operation, ldap_server
from partitions.broker.security.sasl.exchange import NotReady, SaslFailed
from partitions.protocol import wire
from partitions.protocol.wire import ApiKey
from raftlog.testing.reactor import VirtualReactor
from tests.kits.broker.client import Client
from tests.kits.broker.fakes import FakeServices
from tests.kits.broker.requests import batch, produce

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
    f"{MEMBER_OF}.pattern": "cn=(.*),ou=groups,dc=example",
}
WITHOUT_GROUPS = {MEMBER_OF: None, f"{MEMBER_OF}.pattern": None}
REFUSED = "refused"
KEY = ECKey.generate_key("P-256")


class Directory:
    """An LDAP server on which every password is right. Each user has `entries` entries."""

    def __init__(self):
        self.member_of = []
        self.entries = 1
        self.is_down = self.is_locked = False
        self.asked = []

    def bind(self, dn, password):
        self._ask("bind")
        return self.entries > 0 and not self.is_locked

    def bind_again(self, dn, password, search):
        self._ask("bind")
        return self.entries > 0

    def search(self, search, user):
        self._ask("search")
        return [f"uid={user}"] * self.entries

    def values(self, search, user, attribute):
        self._ask("search")
        return [self.member_of] * self.entries

    def _ask(self, what):
        self.asked.append(what)
        if self.is_down:
            raise NotReady("the LDAP server does not answer")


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

    def log_in_by_ldap(self, client=None, user="alice"):
        return self._authenticate(client, "PLAIN", f"\0{user}\0right".encode())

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
