"""Has the rules of `quorate security check`. Each examines a cluster's settings, ACLs, users or
certificates, and reports security gaps with advice. The module does no I/O."""

from collections.abc import Callable, Iterable, Iterator, Sequence
from datetime import datetime
from functools import partial
from typing import Final, NamedTuple

from metadata.cluster.acls import GROUP_PREFIX
from metadata.cluster.feature_levels import STORE_CERTIFICATES
from metadata.cluster.scram_credentials import ITERATIONS_USUAL
from metadata.cluster.settings import BrokerSettings
from metadata.cluster.settings.addresses import Endpoint
from metadata.cluster.settings.consistency import ADMIN, ETCD, STORE
from metadata.cluster.settings.name_access import NameAccess
from metadata.cluster.settings.peers import demands_login
from metadata.cluster.settings.security import SHARED_NAMES, cipher_suites
from partitions.clients.tools.security import groups
from partitions.clients.tools.security.facts import AllowingAcl, BrokerFacts, Facts
from raftlog.addresses import is_loopback
from raftlog.engine.network.certificates import EXPIRES_SOON

SHOWN_MAX: Final = 5
"""A message about a security gap lists at most this many names, such as those of weak ciphers, and
only counts the rest."""
EVERYBODY: Final = ("User:*", "User:ANONYMOUS")
HARMLESS: Final = ("describe", "describe-configs")
"""ACL operations that reveal names and settings, but no records."""


class Finding(NamedTuple):
    """A security gap, with advice on how to close it."""

    problem: str
    advice: str
    brokers: tuple[int, ...] = ()
    """The brokers that have this gap; empty if it concerns the whole cluster."""


Open = Iterator[tuple[str, str]]
"""A function that examines one broker for a security gap returns this: a (problem, advice) pair of
texts for each gap that it finds."""


def findings(facts: Facts) -> list[Finding]:
    """Examine a cluster's settings, certificates, ACLs and users in `facts`, and return its
    security gaps, the most dangerous first."""
    return [found for rule in RULES for found in rule(facts)]


def _each_broker(rule: Callable[[BrokerFacts, datetime], Open]) -> Callable[[Facts], list[Finding]]:
    """Turn `rule`, which finds security gaps of one broker, into a function that examines all
    brokers. A gap that several brokers share is reported once, with their ids."""

    def apply(facts: Facts) -> list[Finding]:
        found: dict[tuple[str, str], list[int]] = {}
        for node, broker in sorted(facts.brokers.items()):
            for problem in rule(broker, facts.now):
                found.setdefault(problem, []).append(node)
        return [Finding(*problem, tuple(nodes)) for problem, nodes in found.items()]

    return apply


# --- ports


def _exposed(endpoint: Endpoint | None) -> bool:
    return endpoint is not None and not is_loopback(endpoint.host)


def _requires_certificates(settings: BrokerSettings, listener: str) -> bool:
    """Return whether a listener admits only clients with a TLS certificate. `listener` is ADMIN
    (the HTTP port), or ETCD or STORE (the ports of the embedded key-value store)."""
    tls = settings.security_protocols.get(listener) == "SSL"
    return tls and settings.of_listener(listener, "ssl.client.auth") == "required"


def _listeners(settings: BrokerSettings, protocol: str) -> list[str]:
    """Return the names of the client listeners with this protocol that other machines can reach."""
    protocols = settings.security_protocols
    return [e.name for e in settings.listeners if _exposed(e) and protocols[e.name] == protocol]


def _peer_ports(facts: Facts) -> list[Finding]:
    is_kafka = facts.level is None  # Its brokers have no peer port.
    return [] if is_kafka else _each_broker(_peers)(facts)


def _peers(broker: BrokerFacts, _: datetime) -> Open:
    settings, values = broker.settings, broker.settings.values
    if values["security.inter.broker.protocol"] == "SSL":
        return
    if values["peer.secret"] is None:
        if _exposed(settings.peer_listener) or demands_login(values):
            yield (
                "whoever reaches the peer port can join as a broker (unsafe.open.peers)",
                "set security.inter.broker.protocol=SSL, or at least peer.secret",
            )
    elif values["unsafe.peer.secret.optional"]:
        yield (
            "whoever reaches the peer port can join as a broker, without peer.secret",
            "remove unsafe.peer.secret.optional once all brokers have the secret",
        )


def _has_open_peers(settings: BrokerSettings) -> bool:
    """Return whether the port on which brokers talk to each other is reachable from other machines
    and has no TLS."""
    tls = settings.values["security.inter.broker.protocol"] == "SSL"
    return _exposed(settings.peer_listener) and not tls


def _no_authentication(broker: BrokerFacts, _: datetime) -> Open:
    for name in _listeners(broker.settings, "PLAINTEXT"):
        yield (
            f"listener {name} has neither encryption nor authentication",
            "move its clients to a listener with SASL_SSL, then remove it or bind it to loopback",
        )


def _store_ports(facts: Facts) -> list[Finding]:
    return _each_broker(partial(_store, level=facts.level or 0))(facts)


def _store(broker: BrokerFacts, _: datetime, level: int) -> Open:
    settings = broker.settings
    is_tls_enough = level >= STORE_CERTIFICATES and not settings.switch("unsafe.open.store")

    def is_closed(listener: str) -> bool:
        has_tls = settings.security_protocols.get(listener) == "SSL"
        return (has_tls and is_tls_enough) or _requires_certificates(settings, listener)

    if _exposed(settings.store_etcd_listener) and not is_closed(ETCD):
        yield (
            "whoever reaches store.etcd.listener can read and change the key-value store, "
            "unless its own users are enabled",
            "bind it to a loopback address, or use ETCD:SSL with ssl.client.auth=required",
        )
    if not _exposed(settings.store_listener) or _requires_certificates(settings, STORE):
        return
    if settings.values["store.secret"] is None:
        if not is_closed(STORE):
            yield (
                "whoever reaches store.listener can read and change the key-value store, "
                "unless its own users are enabled",
                "bind it to a loopback address, or use STORE:SSL with ssl.client.auth=required",
            )
    elif settings.values["unsafe.store.secret.optional"]:
        yield (
            "whoever reaches store.listener can read and change the key-value store, without "
            "store.secret",
            "remove unsafe.store.secret.optional once all clients have the secret",
        )
    elif settings.security_protocols.get(STORE) != "SSL":
        yield (
            "store.listener has no encryption",
            "bind it to a loopback address, or add STORE:SSL to listener.security.protocol.map",
        )


def _no_encryption(broker: BrokerFacts, _: datetime) -> Open:
    settings = broker.settings
    for name in _listeners(settings, "SASL_PLAINTEXT"):
        mechanisms = settings.of_listener(name, "sasl.enabled.mechanisms")
        assert isinstance(mechanisms, tuple)
        readable = [each for each in mechanisms if each in ("PLAIN", "OAUTHBEARER")]
        if readable:
            what = f"clients of listener {name} send passwords or tokens without encryption"
            yield f"{what} ({', '.join(map(str, readable))})", "use SASL_SSL instead"
        else:
            yield f"listener {name} has no encryption", "use SASL_SSL instead"
    if _has_open_peers(settings) and settings.values["peer.secret"] is not None:
        yield (
            "connections between brokers are not encrypted",
            "set security.inter.broker.protocol=SSL",
        )


def _no_certificates(broker: BrokerFacts, _: datetime) -> Open:
    settings = broker.settings
    for name in _listeners(settings, "SSL"):
        if settings.of_listener(name, "ssl.client.auth") != "required":
            yield (
                f"listener {name} has no authentication",
                "use SASL_SSL instead, or set ssl.client.auth=required",
            )


def _admin(broker: BrokerFacts, _: datetime) -> Open:
    settings = broker.settings
    # A worker only tells of its own port on loopback, and not of its machine's.
    is_chosen = settings.admin_listener is not None and settings.switch("unsafe.open.admin")
    if not (is_chosen or _exposed(settings.admin_listener)):
        return
    if _requires_certificates(settings, ADMIN):
        return
    access = NameAccess.of(settings)
    if not access.is_restricted:
        yield (
            "whoever reaches admin.listener can read the names of topics and groups",
            "give your monitoring an admin.token, then remove unsafe.open.admin"
            if is_chosen
            else "turn on ACLs, or bind it to a loopback address",
        )
    elif access.token is not None and settings.security_protocols.get(ADMIN) != "SSL":
        yield (
            "admin.token and the names of topics cross the network without encryption",
            "add ADMIN:SSL to listener.security.protocol.map",
        )


# --- permissions


def _authorizer(broker: BrokerFacts, _: datetime) -> Open:
    values = broker.settings.values
    if not values["authorizer.class.name"]:
        yield (
            "every client may do everything: ACLs are off",
            "set authorizer.class.name and super.users",
        )
        return
    supers = values["super.users"]
    assert isinstance(supers, tuple)
    if "User:ANONYMOUS" in supers:
        yield (
            "clients without authentication may do everything",
            "remove User:ANONYMOUS from super.users",
        )
    if values["allow.everyone.if.no.acl.found"]:
        yield (
            "topics and groups without ACLs are open to everybody",
            "add ACLs, then remove allow.everyone.if.no.acl.found",
        )


def _acls_for_everybody(facts: Facts) -> Iterator[Finding]:
    given = [f"{r.operation} on {_resource(r)}" for r in facts.acls if _is_wide(r)]
    if given:
        yield Finding(
            f"ACLs give everybody {_some(given)}",
            "`quorate acl list --principal everybody` (or ANONYMOUS) shows them, `quorate acl "
            "delete` removes them",
        )


def _is_wide(acl: AllowingAcl) -> bool:
    """Return whether an ACL lets everybody do anything to a resource, or something to all
    resources."""
    if acl.principal not in EVERYBODY or acl.operation in HARMLESS:
        return False
    wide = acl.name == "*" or acl.resource == "cluster"
    return acl.operation == "all" or (wide and acl.operation != "idempotent-write")


def _resource(acl: AllowingAcl) -> str:
    if acl.resource == "cluster":
        return "the cluster"
    return f"{acl.resource} {acl.name}{'...' if acl.prefix else ''}"


# --- groups of users


def _ignored_groups(facts: Facts) -> Iterator[Finding]:
    wildcard = f"{GROUP_PREFIX}*"
    named = [x for x in facts.principals if x.startswith(GROUP_PREFIX) and x != wildcard]
    settings = {node: broker.settings for node, broker in facts.brokers.items()}
    for why in groups.why_ignored(facts.level, settings) if named else ():
        yield Finding(
            f"{why.problem}: {_some(named)}",
            f"`quorate acl list` shows them; to apply them, {why.advice}",
            why.brokers,
        )
    if wildcard in facts.principals:
        yield Finding(
            f"ACLs for {wildcard} have no effect, because groups have no wildcard",
            "create them for `everybody`, or for each group",
        )


def _users_named_like_groups(facts: Facts) -> Iterator[Finding]:
    alike = [each for each in facts.principals if each.startswith(f"User:{GROUP_PREFIX}")]
    if named := [each for each in alike if each.removeprefix("User:") not in facts.users]:
        yield Finding(
            f"ACLs name a user where a group was probably meant: {_some(named)}",
            "`quorate acl create Group:NAME` creates them for the group, and `quorate acl delete "
            "User:Group:NAME --all` removes these",
        )


def _listeners_without_groups(broker: BrokerFacts, _: datetime) -> Open:
    for name in groups.listeners_without_groups(broker.settings):
        yield (
            f"clients of listener {name} have no groups, so they escape the denies for groups",
            "read groups there as on the other listeners",
        )


def _groups_from_anywhere(broker: BrokerFacts, _: datetime) -> Open:
    settings, setting = broker.settings, f"{groups.ATTRIBUTE}.pattern"
    for name in groups.ldap_listeners(settings):
        pattern = str(settings.of_listener(name, setting, "PLAIN") or ".*")
        if pattern.rstrip("$").endswith((".*", ".+")):
            yield (
                f"listener {name} takes LDAP groups with the same name for one, wherever they are",
                f"end {setting} with the DN below which the groups are",
            )


def _shared_names(broker: BrokerFacts, _: datetime) -> Open:
    names = broker.settings.values[SHARED_NAMES]
    assert isinstance(names, tuple)
    if names:
        yield (
            "a namesake at the identity provider, in LDAP or in Kerberos can log in as the SCRAM "
            f"user {_some([str(each) for each in names])}",
            f"delete the SCRAM users who have moved, then remove {SHARED_NAMES}",
        )


# --- certificates and passwords


def _certificates(broker: BrokerFacts, now: datetime) -> Open:
    for name, certificate in broker.certificates.items():
        day = f"{certificate.expires:%Y-%m-%d}"
        if certificate.expires <= now:
            yield f"the certificate of listener {name} has expired on {day}", "renew it"
        elif certificate.expires <= now + EXPIRES_SOON:
            yield f"the certificate of listener {name} expires on {day}", "renew it"
        if certificate.self_signed:
            yield (
                f"the certificate of listener {name} is self-signed",
                "use one that a CA has signed: docs/operate/tls.md",
            )


def _ciphers(broker: BrokerFacts, _: datetime) -> Open:
    settings = broker.settings
    listeners = [e.name for e in settings.listeners if _exposed(e)]
    for name in listeners:
        versions = settings.of_listener(name, "ssl.enabled.protocols")
        suites = str(settings.of_listener(name, "ssl.cipher.suites") or "")
        assert isinstance(versions, tuple)
        weak = [each for each in cipher_suites(suites) if _is_weak(each)]
        if settings.security_protocols[name].endswith("SSL") and "TLSv1.2" in versions and weak:
            yield (
                f"listener {name} accepts weak ciphers: {_some(weak)}",
                "remove them from ssl.cipher.suites",
            )


def _is_weak(suite: str) -> bool:
    """Return whether a cipher suite lacks forward secrecy or authenticated encryption."""
    if suite.startswith("TLS_") and "_WITH_" not in suite:  # of TLS 1.3
        return False
    return "DHE" not in suite or not any(word in suite for word in ("GCM", "CCM", "POLY1305"))


def _iterations(facts: Facts) -> Iterator[Finding]:
    weak = [user for user, count in sorted(facts.users.items()) if count < ITERATIONS_USUAL]
    if weak:
        yield Finding(
            f"passwords with few SCRAM iterations are easier to guess: {_some(weak)}",
            "`quorate user passwd` sets a new password with more",
        )


def _some(names: Sequence[str]) -> str:
    more = len(names) - SHOWN_MAX
    return ", ".join(names[:SHOWN_MAX]) + (f" and {more} more" if more > 0 else "")


RULES: Final[tuple[Callable[[Facts], Iterable[Finding]], ...]] = (
    _peer_ports,
    _each_broker(_no_authentication),
    _each_broker(_authorizer),
    _acls_for_everybody,
    _ignored_groups,
    _users_named_like_groups,
    _each_broker(_listeners_without_groups),
    _each_broker(_groups_from_anywhere),
    _each_broker(_shared_names),
    _store_ports,
    _each_broker(_no_encryption),
    _each_broker(_no_certificates),
    _each_broker(_admin),
    _each_broker(_certificates),
    _each_broker(_ciphers),
    _iterations,
)
"""Each of these functions examines a cluster for one kind of security gap. The most dangerous come
first, because gaps are printed in this order."""
