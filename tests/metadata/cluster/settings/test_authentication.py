"""What the settings of a listener with authentication must have."""

import pytest

from metadata.cluster.settings import load_settings
from metadata.cluster.settings.authentication import KERBEROS_MODULE, PLAIN_MODULE
from metadata.cluster.settings.loading import InvalidSettings
from metadata.cluster.settings.security import CALLBACK_HANDLERS

LISTENER = {
    "node.id": "1",
    "log.dirs": "/data",
    "peer.listener": "127.0.0.1:9192",
    "peer.secret": "of-the-brokers-only",
    "listeners": "IN://127.0.0.1:9092",
    "listener.security.protocol.map": "IN:SASL_PLAINTEXT",
}
OAUTH = {
    "sasl.enabled.mechanisms": "OAUTHBEARER",
    "sasl.oauthbearer.jwks.endpoint.url": "https://id.example/keys",
    "sasl.oauthbearer.expected.issuer": "https://id.example",
    "sasl.oauthbearer.expected.audience": "kafka",
}
PLAIN = {"sasl.enabled.mechanisms": "PLAIN"}
LDAP = {**PLAIN, "sasl.plain.ldap.url": "ldaps://ldap.example:636"}
BY_DN = {**LDAP, "sasl.plain.ldap.dn": "uid={},dc=example"}
BY_SEARCH = {**LDAP, "sasl.plain.ldap.user.search.base": "dc=example"}
MEMBER_OF = "sasl.plain.ldap.user.memberof.attribute"
GSSAPI = {
    "sasl.enabled.mechanisms": "GSSAPI",
    "sasl.kerberos.service.name": "kafka",
    "sasl.jaas.config": f'{KERBEROS_MODULE} required keyTab="/k" principal="kafka/a@R";',
}


@pytest.mark.parametrize(
    "settings",
    [
        {},
        OAUTH,
        GSSAPI,
        BY_DN,
        BY_SEARCH,
        {**BY_SEARCH, "sasl.plain.ldap.bind.dn": "cn=b", "sasl.plain.ldap.bind.password": "c"},
        {
            **PLAIN,
            "listener.name.in.plain.sasl.jaas.config": f'{PLAIN_MODULE} required user_a="b";',
        },
    ],
)
def test_complete_settings(settings: dict[str, str]) -> None:
    load_settings(flags={**LISTENER, **settings})


@pytest.mark.parametrize(
    ("settings", "named"),
    [
        ({"sasl.enabled.mechanisms": ""}, "no way to authenticate"),
        ({"sasl.enabled.mechanisms": "GSSAPI"}, "listener.name.in.gssapi.sasl.jaas.config"),
        ({**GSSAPI, "sasl.jaas.config": f"{KERBEROS_MODULE} required keyTab=k;"}, "principal="),
        ({**GSSAPI, "sasl.kerberos.service.name": "other"}, "another service"),
        ({**GSSAPI, "sasl.kerberos.principal.to.local.rules": "RULE:x"}, "neither DEFAULT"),
        (LDAP, "sasl.plain.ldap.url needs exactly one of two settings"),
        ({**BY_DN, **BY_SEARCH}, "sasl.plain.ldap.url needs exactly one of two settings"),
        ({**BY_SEARCH, "sasl.plain.ldap.user.search.filter": "uid={}"}, "in parentheses"),
        ({**BY_SEARCH, "sasl.plain.ldap.bind.dn": "cn=broker"}, "set both, or neither"),
        ({**BY_SEARCH, "sasl.plain.ldap.bind.password": "secret"}, "set both, or neither"),
        ({**BY_SEARCH, "sasl.plain.ldap.bind.password": ""}, "sasl.plain.ldap.bind.password"),
        ({**BY_DN, MEMBER_OF: "memberOf"}, "groups are read by a search"),
        ({**BY_SEARCH, f"{MEMBER_OF}.pattern": "(.*)"}, f"needs {MEMBER_OF}"),
        ({**BY_SEARCH, MEMBER_OF: "memberOf"}, "Say where the groups are"),
        ({**BY_SEARCH, MEMBER_OF: "memberOf", f"{MEMBER_OF}.pattern": "cn=.*"}, "has no group"),
        ({**OAUTH, "sasl.oauthbearer.groups.claim.name": "$.groups"}, "joined by dots"),
        ({**OAUTH, "sasl.oauthbearer.groups.claim.delimiter": " "}, "space or none"),
        ({**LDAP, "sasl.plain.ldap.dn": "uid=alice"}, "with {} for the name"),
        ({**LDAP, "sasl.plain.ldap.url": "http://ldap.example"}, "ldaps://HOST"),
        (PLAIN, "listener.name.in.plain.sasl.jaas.config has no users"),
        ({**PLAIN, "sasl.jaas.config": f"{PLAIN_MODULE} required x=y;"}, "has no users"),
        ({**PLAIN, "sasl.jaas.config": f'{PLAIN_MODULE} required user_a="b"'}, "semicolon"),
        ({"sasl.enabled.mechanisms": "OAUTHBEARER"}, "jwks.endpoint.url"),
        ({**OAUTH, "sasl.oauthbearer.expected.issuer": ""}, "allow.unverified.issuer"),
        ({**OAUTH, "sasl.oauthbearer.expected.audience": ""}, "allow.unverified.audience"),
        ({**OAUTH, "sasl.oauthbearer.jwks.endpoint.url": "http://id.example/keys"}, "https://"),
    ],
)
def test_mechanisms_that_cannot_work(settings: dict[str, str], named: str) -> None:
    with pytest.raises(InvalidSettings) as refused:
        load_settings(flags={**LISTENER, **settings})
    assert named in "\n".join(refused.value.problems)


def test_settings_as_they_are_written_for_kafka() -> None:
    own, package = "listener.name.in.oauthbearer.", "org.apache.kafka.common.security.oauthbearer"
    given = {
        f"{own}sasl.jaas.config": f"{package}.OAuthBearerLoginModule required;",
        f"{own}sasl.server.callback.handler.class": CALLBACK_HANDLERS[0],
        f"{own}sasl.oauthbearer.jwks.endpoint.url": "file:/etc/keys.json",
        f"{own}connections.max.reauth.ms": "5",
        "ssl.principal.mapping.rules": "RULE:^CN=(.*)$/$1/,\n\tDEFAULT",
        "sasl.kerberos.principal.to.local.rules": "RULE:[1:$1],\n\tDEFAULT",
    }
    settings = load_settings(flags={**LISTENER, **OAUTH, **given})
    assert settings.of_listener("IN", "connections.max.reauth.ms", "OAUTHBEARER") == 5
    assert settings.of_listener("IN", "connections.max.reauth.ms", "PLAIN") == 0
    with pytest.raises(InvalidSettings, match=r"org\.example\.Handler"):
        load_settings(
            flags={**LISTENER, "sasl.server.callback.handler.class": "org.example.Handler"}
        )


@pytest.mark.parametrize(
    "written", ['" User:CN=a,O=b ;; Group:c;"', '["User:CN=a,O=b", "Group:c"]']
)
def test_super_users(written: str) -> None:
    settings = load_settings(f'"super.users" = {written}', flags=LISTENER)
    assert settings.values["super.users"] == ("User:CN=a,O=b", "Group:c")
