"""Asks a running cluster what `quorate security check` has to know."""

from __future__ import annotations

import ssl
from collections.abc import Iterator, Mapping
from concurrent.futures import ThreadPoolExecutor
from datetime import UTC, datetime
from types import MappingProxyType
from typing import TYPE_CHECKING, Any, Final, NamedTuple

from cli.kafka import clients
from cli.kafka.dialing import dial, reason_of
from cli.security.access_rules import described, selecting
from cli.security.facts import AccessRule, Broker, Facts
from cli.security.users import credentials
from cli.shared_options import Address, Target
from cli.terminal.output import note
from metadata.settings import BROKER_CONFIGS, BrokerSettings, ConfigType, broker_definition
from metadata.settings.addresses import Endpoint
from metadata.settings.consistency import ADMIN, ETCD, STORE, TLS_PROTOCOLS
from metadata.settings.security import LISTENER_PREFIX
from raftlog.addresses import join
from raftlog.engine.network.certificates import Certificate, parse_certificate

if TYPE_CHECKING:
    from confluent_kafka.admin import AdminClient

CONNECT_S: Final = 3.0
AT_ONCE_MAX: Final = 32
HIDDEN: Final = "(hidden)"
"""Stands for a secret that is set."""
AUTHORIZER: Final = "authorizer.class.name"


class _Port(NamedTuple):
    """A port with TLS."""

    broker: int
    listener: str
    host: str
    port: int


def collect(target: Target) -> Facts:
    """Everything that the rules look at. Raises CommandFailed if a broker does not answer."""
    client = clients.admin(target)
    settings = _settings(client, target)
    certificates = _certificates(settings, target.step_s(CONNECT_S))
    authorizes = any(each.values[AUTHORIZER] for each in settings.values())
    return Facts(
        datetime.now(UTC),
        {node: Broker(each, certificates[node]) for node, each in settings.items()},
        tuple(_rules(client, target)) if authorizes else (),
        {user: min(found.values()) for user, found in credentials(target).items()},
    )


# --- settings


def _settings(client: AdminClient, target: Target) -> dict[int, BrokerSettings]:
    from confluent_kafka.admin import ConfigResource

    ask: Any = client.describe_cluster(request_timeout=target.timeout_s)
    cluster = clients.result_of(ask, target, "asking for the brokers", changes=False)
    futures = {}
    for node in sorted([each.id for each in cluster.nodes]):
        broker = ConfigResource(ConfigResource.Type.BROKER, str(node))
        futures[node] = client.describe_configs([broker], request_timeout=target.timeout_s)
    found = {}
    for node, answers in futures.items():
        doing = f"asking broker {node} for its settings"
        (future,) = answers.values()
        entries = clients.result_of(future, target, doing, changes=False, takes="this broker")
        found[node] = settings_of(entries)
    return found


def settings_of(entries: Mapping[str, Any]) -> BrokerSettings:
    """The settings of a broker from its description, which has no secrets."""
    from confluent_kafka.admin import ConfigSource

    values = {name: d.default_value() for name, d in BROKER_CONFIGS.items()}
    for name, entry in entries.items():
        if name not in BROKER_CONFIGS and not name.startswith(LISTENER_PREFIX):
            continue
        definition = broker_definition(name)
        if definition.type is ConfigType.PASSWORD:
            values[name] = None if entry.source == ConfigSource.DEFAULT_CONFIG.value else HIDDEN
        elif entry.value is not None:
            values[name] = definition.parse(entry.value, name)
    return BrokerSettings(MappingProxyType({}), MappingProxyType({}), MappingProxyType(values))


def _rules(client: AdminClient, target: Target) -> Iterator[AccessRule]:
    future = client.describe_acls(selecting(), request_timeout=target.timeout_s)
    for each in clients.result_of(future, target, "listing the access rules", changes=False):
        row = described(each)
        if row["permission"] == "allow":
            prefix = row["pattern"] == "prefixed"
            yield AccessRule(
                row["principal"], row["operation"], row["resource"], row["name"], prefix
            )


# --- certificates


def _certificates(
    settings: Mapping[int, BrokerSettings], limit_s: float
) -> dict[int, dict[str, Certificate]]:
    """Those of all ports with TLS, by broker and listener."""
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
        if not port.wildcard and port.port:
            yield _Port(node, names.get(port.name, port.name), port.host, port.port)


def _look(port: _Port, limit_s: float) -> Certificate | str:
    """The certificate of a port, or why it cannot be seen."""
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
