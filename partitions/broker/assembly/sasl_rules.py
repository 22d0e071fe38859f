"""Makes each listener's `SaslRules` from the broker's settings."""

from collections.abc import Callable
from typing import Any, Final

import structlog

from metadata.cluster.image import MetadataImage
from metadata.cluster.listed_users import replaced
from metadata.cluster.scram_credentials import BY_TITLE, has_password
from metadata.cluster.settings import BrokerSettings
from metadata.cluster.settings.authentication import (
    SASL_PROTOCOLS,
    NameRules,
    kerberos_login,
    plain_passwords,
)
from metadata.cluster.settings.authentication.java_regex import JavaPattern
from metadata.cluster.settings.security import SHARED_NAMES
from partitions.broker.security.sasl.authentication import EnabledMechanism, SaslRules
from partitions.broker.security.sasl.exchange import Authenticated
from partitions.broker.security.sasl.gssapi import GssapiExchange
from partitions.broker.security.sasl.ldap import LdapExchange, LdapUsers
from partitions.broker.security.sasl.ldap_entries import (
    LdapSearch,
    again_by_dn,
    by_dn,
    by_search,
    group_search,
    user_search,
)
from partitions.broker.security.sasl.oauthbearer import OauthBearerExchange
from partitions.broker.security.sasl.plain import PlainExchange
from partitions.broker.security.sasl.scram import ScramExchange
from partitions.broker.security.sasl.user_groups import GroupsClaim
from raftlog.errors import Misconfigured
from raftlog.seams import Reactor

log = structlog.get_logger()

NONCE_BYTES: Final = 24
KEY_BYTES: Final = 32
Image = Callable[[], MetadataImage]


def sasl_rules(settings: BrokerSettings, reactor: Reactor, image: Image) -> dict[str, SaslRules]:
    """Build the SASL mechanisms and limits of each listener that requires authentication, by the
    listener's name."""
    protocols = settings.security_protocols
    return {
        endpoint.name: _rules(settings, endpoint.name, reactor, image)
        for endpoint in settings.listeners
        if protocols[endpoint.name] in SASL_PROTOCOLS
    }


SHORT_BYTES_MAX: Final = 16 * 1024
"""Before authentication, a request may have at most this size, unless GSSAPI or OAUTHBEARER needs
more for its tokens. Unfinished requests of unauthenticated clients take memory that others wait
for."""


def _rules(settings: BrokerSettings, listener: str, reactor: Reactor, image: Image) -> SaslRules:
    names = settings.of_listener(listener, "sasl.enabled.mechanisms")
    assert isinstance(names, tuple)
    if "PLAIN" in names and settings.security_protocols[listener] == "SASL_PLAINTEXT":
        log.warning("PLAIN sends passwords, and this listener is not encrypted", listener=listener)
    mechanisms = {}
    for name in map(str, names):
        lifetime_ms = settings.of_listener(listener, "connections.max.reauth.ms", name)
        assert isinstance(lifetime_ms, int)
        made = _mechanism(settings, listener, name, reactor, image)
        mechanisms[name] = made._replace(lifetime_ms_max=lifetime_ms)
    size = settings.of_listener(listener, "sasl.server.max.receive.size")
    assert isinstance(size, int)
    if not {"GSSAPI", "OAUTHBEARER"} & mechanisms.keys():
        size = min(size, SHORT_BYTES_MAX)
    delay_us = settings.integer("connection.failed.authentication.delay.ms") * 1000
    return SaslRules(mechanisms, size, delay_us)


def _mechanism(
    settings: BrokerSettings, listener: str, name: str, reactor: Reactor, image: Image
) -> EnabledMechanism:
    if name in BY_TITLE:
        scram = BY_TITLE[name]
        return EnabledMechanism(
            lambda: ScramExchange(scram, image, reactor.random.randbytes(NONCE_BYTES).hex())
        )
    may_be = _free_names(settings, image)
    if name == "OAUTHBEARER":
        return _oauthbearer(settings, listener, reactor)._replace(may_be=may_be)
    if name == "GSSAPI":
        return _gssapi(settings, listener)._replace(may_be=may_be)
    if settings.of_listener(listener, "sasl.plain.ldap.url", name) is not None:
        return _ldap(settings, listener, reactor)._replace(may_be=may_be)
    passwords = plain_passwords(str(settings.of_listener(listener, "sasl.jaas.config", name)))
    return EnabledMechanism(lambda: PlainExchange(passwords, lambda user: replaced(image(), user)))


def _free_names(settings: BrokerSettings, image: Image) -> Callable[[str], bool]:
    """Return the test for names that come from another system, where others choose them."""
    shared = settings.values[SHARED_NAMES]
    assert isinstance(shared, tuple)
    return lambda user: (
        "*" in shared or user in shared or not has_password(image().credentials, user)
    )


def _ldap(settings: BrokerSettings, listener: str, reactor: Reactor) -> EnabledMechanism:
    try:
        from partitions.broker.security.ldap_server import LdapServer
    except ModuleNotFoundError as error:
        raise Misconfigured(
            f"LDAP needs the extra `ldap` ({error}): "
            "pip install ldap3 'pyasn1<0.7' (docs/start/install.md)"
        ) from error

    def value(name: str) -> Any:
        return settings.of_listener(listener, f"sasl.plain.ldap.{name}", "PLAIN")

    server = LdapServer(value("url"), value("ca.location"), start_tls=value("starttls"))
    key = reactor.random.randbytes(KEY_BYTES)
    names = ("user.search.base", "user.search.filter", "bind.dn", "bind.password")
    search = LdapSearch(*map(value, names))
    check = by_search(server, search) if value("dn") is None else by_dn(server, value("dn"))
    attribute, pattern = value("user.memberof.attribute"), value("user.memberof.attribute.pattern")
    groups_of, source = None, ""
    if attribute is not None:
        groups_of = group_search(server, search, attribute, JavaPattern(pattern))
        source = f"the LDAP attribute {attribute.lower()} with the pattern {pattern}"
    find = user_search(server, search) if value("dn") is None else None
    may_stay = None if find else again_by_dn(server, value("dn"), search)
    users = LdapUsers(check, reactor.now_us, key, groups_of, find, may_stay)
    return EnabledMechanism(lambda: LdapExchange(users), group_source=source)


def _gssapi(settings: BrokerSettings, listener: str) -> EnabledMechanism:
    try:
        from partitions.broker.security.kerberos import acceptor
    except ImportError as error:  # also if the system's library is missing
        raise Misconfigured(
            f"GSSAPI needs Kerberos and the extra `kerberos` ({error}): "
            "pip install gssapi (docs/start/install.md)"
        ) from error
    jaas = kerberos_login(str(settings.of_listener(listener, "sasl.jaas.config", "GSSAPI")))
    texts = settings.of_listener(listener, "sasl.kerberos.principal.to.local.rules", "GSSAPI")
    assert isinstance(texts, tuple)
    rules = NameRules([str(text) for text in texts])
    realm = jaas.principal.rpartition("@")[2]
    accept = acceptor(jaas)
    return EnabledMechanism(lambda: GssapiExchange(accept(), lambda name: rules.user(name, realm)))


def _oauthbearer(settings: BrokerSettings, listener: str, reactor: Reactor) -> EnabledMechanism:
    try:
        from partitions.broker.security.sasl.json_web_tokens import (
            IssuerKeys,
            TokenRules,
            check_token,
        )
    except ModuleNotFoundError as error:
        raise Misconfigured(
            f"OAUTHBEARER needs the extra `oauth` ({error}): "
            "pip install joserfc (docs/start/install.md)"
        ) from error

    def value(name: str) -> Any:
        return settings.of_listener(listener, f"sasl.oauthbearer.{name}", "OAUTHBEARER")

    times = ("refresh.ms", "retry.backoff.ms", "retry.backoff.max.ms")
    keys = IssuerKeys(
        value("jwks.endpoint.url"), *[value(f"jwks.endpoint.{name}") for name in times]
    )
    path, delimiter = value("groups.claim.name"), value("groups.claim.delimiter")
    claim, source = None, ""
    if path is not None:
        claim = GroupsClaim(path, {"space": " ", "none": None}.get(delimiter, delimiter))
        source = f"the claim {path}"
        source += f" with the delimiter {delimiter}" if delimiter != "," else ""
    rules = TokenRules(
        issuer=value("expected.issuer") or None,
        audiences=value("expected.audience"),
        scopes=frozenset((value("scope") or "").split()),
        skew_s=value("clock.skew.seconds"),
        user_claim=value("sub.claim.name"),
        scope_claim=value("scope.claim.name"),
        groups_claim=claim,
    )

    def check(token: bytes) -> Authenticated:
        return check_token(token, keys, rules, reactor.wall_ms())

    return EnabledMechanism(lambda: OauthBearerExchange(check), keys=keys, group_source=source)
