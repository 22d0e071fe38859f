"""Collects the settings, ACLs, users and certificates that `quorate security check` evaluates."""

import ssl
from collections.abc import Iterable, Iterator, Mapping
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from datetime import UTC, datetime
from types import MappingProxyType
from typing import Final, NamedTuple

from metadata.cluster.acls import GROUP_PREFIX, Acl, AclFilter
from metadata.cluster.settings import BROKER_CONFIGS, BrokerSettings, ConfigType, broker_definition
from metadata.cluster.settings.addresses import Endpoint
from metadata.cluster.settings.consistency import ADMIN, ETCD, STORE, TLS_PROTOCOLS
from metadata.cluster.settings.security import AUTHORIZER, LISTENER_PREFIX
from partitions.clients.kafka import Client, ClientError, NodeDestination, configs
from partitions.clients.kafka.dialing import dial, reason_of
from partitions.clients.tools.admin.cluster_description import levels
from partitions.clients.tools.admin.configs import SOURCES
from partitions.clients.tools.admin.connecting import doing, run
from partitions.clients.tools.errors import Failed
from partitions.clients.tools.notices import note
from partitions.clients.tools.security.acls import described, listed
from partitions.clients.tools.security.facts import AllowingAcl, BrokerFacts, Facts
from partitions.clients.tools.security.groups import WhyIgnored, why_ignored
from partitions.clients.tools.security.users import credentials
from partitions.clients.tools.target import Target, step_s
from partitions.protocol import wire
from raftlog.addresses import Address, join
from raftlog.engine.network.certificates import Certificate, parse_certificate

CONNECT_S: Final = 3.0
AT_ONCE_MAX: Final = 32
HIDDEN: Final = "(hidden)"
"""Stands for a secret that is set, since brokers do not reveal its value."""


class _Port(NamedTuple):
    """One TLS listener of a broker, whose certificate is to be inspected."""

    broker: int
    listener: str
    host: str
    port: int


async def collect(client: Client) -> Facts:
    """Collect the brokers' settings and certificates, the ACLs and the users, for
    `quorate security check` to examine. Raises Failed if a broker does not respond."""
    settings = {node: await _settings(client, node) for node in sorted(await client.brokers())}
    certificates = _certificates(settings, step_s(CONNECT_S, client.timeout_s))
    authorizes = any(each.values[AUTHORIZER] for each in settings.values())
    acls = await listed(client, AclFilter()) if authorizes else []
    return Facts(
        datetime.now(UTC),
        {node: BrokerFacts(each, certificates[node]) for node, each in settings.items()},
        tuple(_allowing(acls)),
        {user: min(found.values()) for user, found in (await credentials(client)).items()},
        tuple(sorted({acl.principal for acl in acls})),
        await _level(client),
    )


async def ignored_groups(client: Client, principals: Iterable[str] | None = None) -> list[str]:
    """Return warnings if some of the `principals` are groups, whose ACLs the cluster ignores. None
    stands for the principals of all its ACLs.

    The warnings follow a change that has succeeded, so what cannot be read is left out.
    """
    reasons: list[WhyIgnored] = []
    with suppress(ClientError, Failed):
        if principals is None:
            principals = [acl.principal for acl in await listed(client, AclFilter())]
        if any(each.startswith(GROUP_PREFIX) for each in principals):
            level = await _level(client)
            reasons = list(why_ignored(level, {}))
            if not reasons:
                settings = {node: await _settings(client, node) for node in await client.brokers()}
                reasons = list(why_ignored(level, settings))
    return [f"{why.problem}: {why.advice}" for why in reasons]


def warn_of_ignored_groups(target: Target, principals: Iterable[str] | None = None) -> None:
    """Connect to a cluster, and tell the user what `ignored_groups` finds."""
    with suppress(Failed):
        for text in run(target, ignored_groups, principals):
            note(f"quorate: warning: {text}")


async def _level(client: Client) -> int | None:
    with doing("asking for the feature level", takes="a broker that serves clients"):
        found = await levels(client)
    return None if found is None else found.present


# --- settings


async def _settings(client: Client, node: int) -> BrokerSettings:
    kind = configs.ConfigOwnerType.BROKER
    with doing(f"asking broker {node} for its settings", takes="this broker"):
        found = await configs.describe(client, kind, [str(node)], to=NodeDestination(node))
    return settings_of(found.get(str(node), {}))


def settings_of(
    entries: Mapping[str, wire.describe_configs.DescribeConfigsResourceResult],
) -> BrokerSettings:
    """Rebuild a broker's settings from its DescribeConfigs entries. A secret that is set becomes
    HIDDEN."""
    values = {name: d.default_value() for name, d in BROKER_CONFIGS.items()}
    for name, entry in entries.items():
        if name not in BROKER_CONFIGS and not name.startswith(LISTENER_PREFIX):
            continue
        definition = broker_definition(name)
        if definition.type is ConfigType.PASSWORD:
            values[name] = None if SOURCES.get(entry.config_source) == "default" else HIDDEN
        elif entry.value is not None:
            values[name] = definition.parse(entry.value, name)
    return BrokerSettings(MappingProxyType({}), MappingProxyType({}), MappingProxyType(values))


def _allowing(acls: Iterable[Acl]) -> Iterator[AllowingAcl]:
    for row in map(described, acls):
        if row["permission"] == "allow":
            prefix = row["pattern"] == "prefixed"
            yield AllowingAcl(
                row["principal"], row["operation"], row["resource"], row["name"], prefix
            )


# --- certificates


def _certificates(
    settings: Mapping[int, BrokerSettings], limit_s: float
) -> dict[int, dict[str, Certificate]]:
    """Fetch the certificates of all brokers' TLS ports, by broker id and listener name. If one
    cannot be fetched, it is left out and the user is warned."""
    ports = [port for node, each in settings.items() for port in _secure_ports(node, each)]
    found: dict[int, dict[str, Certificate]] = {node: {} for node in settings}
    with ThreadPoolExecutor(AT_ONCE_MAX) as pool:
        for port, seen in zip(ports, pool.map(lambda p: _look(p, limit_s), ports), strict=True):
            if isinstance(seen, Certificate):
                found[port.broker][port.listener] = seen
            else:
                place = f"{port.listener} of broker {port.broker} ({join(port.host, port.port)})"
                note(f"quorate: the certificate of listener {place} is not checked: {seen}")
    return found


def _secure_ports(node: int, settings: BrokerSettings) -> Iterator[_Port]:
    protocols = settings.security_protocols
    ports: list[Endpoint | None] = [
        e for e in settings.advertised_listeners if protocols[e.name] in TLS_PROTOCOLS
    ]
    if settings.values["security.inter.broker.protocol"] == "SSL":
        ports.append(settings.peer_advertised_listener)
    if protocols.get(ADMIN) == "SSL":
        ports.append(settings.admin_listener)
    if protocols.get(ETCD) == "SSL":
        ports.append(settings.store_etcd_listener)
    if protocols.get(STORE) == "SSL":
        ports.append(settings.store_listener)
    names = {"admin.listener": ADMIN, "store.etcd.listener": ETCD, "store.listener": STORE}
    for port in filter(None, ports):
        reached = settings.advertised_listeners[0] if port.wildcard else port
        if not reached.wildcard and port.port:
            yield _Port(node, names.get(port.name, port.name), reached.host, port.port)


def _look(port: _Port, limit_s: float) -> Certificate | str:
    """Connect to a port, and return its certificate or the reason why it cannot be read."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
    try:
        with (
            dial(Address(port.host, port.port), limit_s) as sock,
            context.wrap_socket(sock, server_hostname=port.host) as secure,
        ):
            return parse_certificate(secure.getpeercert(binary_form=True) or b"")
    except TimeoutError:
        return f"no response within {limit_s:g} s"
    except OSError as error:
        return reason_of(error)
    except ValueError as error:
        return str(error)
