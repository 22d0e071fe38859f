"""Rules that involve several settings of a broker, checked once each value is valid on its own."""

from collections.abc import Iterator, Mapping
from typing import Any

from metadata.cluster.settings.addresses import Endpoint, parse_address, require_reachable
from metadata.cluster.settings.authentication import SASL_PROTOCOLS, authentication_problems
from metadata.cluster.settings.client_certificates import ignored_requirements
from metadata.cluster.settings.definition import ConfigValue
from metadata.cluster.settings.effective import (
    BrokerLayers,
    broker_value,
    group_limits,
    group_value,
)
from metadata.cluster.settings.groups import OF_ONE_GROUP
from metadata.cluster.settings.peers import GENERATE_SECRET, demands_login
from metadata.cluster.settings.security import (
    client_auth,
    listener_name,
    listener_value,
    protocols_of,
)
from metadata.cluster.settings.workers import STORE_LISTENERS, worker_problems
from metadata.input.certificates import conversion
from raftlog.addresses import is_loopback

TLS_PROTOCOLS = ("SSL", "SASL_SSL")
ADMIN = "ADMIN"
"""Security protocols and TLS settings refer to `admin.listener` by this listener name."""
ETCD = "ETCD"
"""Security protocols and TLS settings refer to `store.etcd.listener` by this listener name."""
STORE = "STORE"
"""Security protocols and TLS settings refer to `store.listener` by this listener name."""
_OTHER_PORTS = {ADMIN: "admin.listener", ETCD: "store.etcd.listener", STORE: "store.listener"}
DEAD_LETTERS = "errors.deadletterqueue.topic.name"
DEAD_LETTER_PREFIX = f"{DEAD_LETTERS}.prefix"
HEARTBEATS, SESSIONS = ".heartbeat.interval.ms", ".session.timeout.ms"


def inconsistencies(values: Mapping[str, ConfigValue]) -> list[str]:
    """Return a message for each rule that a broker's settings break together."""
    return [
        *_addresses(values),
        *_http_security(values),
        *_store_security(values),
        *_peer_security(values),
        *ignored_requirements(values, _protocols_of_ports(values)),
        *_orders(values),
        *worker_problems(values),
    ]


def topic_inconsistency(configs: Mapping[str, str]) -> str:
    """Return a message if a topic's settings contradict each other, or else an empty string."""
    low, high = (configs.get(name) for name in ("min.compaction.lag.ms", "max.compaction.lag.ms"))
    if low is None or high is None or int(low) <= int(high):
        return ""
    return f"min.compaction.lag.ms = {low} must be at most max.compaction.lag.ms = {high}"


def group_inconsistency(own: Mapping[str, str], layers: BrokerLayers) -> str:
    """Return a message if a group's settings exceed the brokers' limits or contradict each other,
    or else an empty string."""
    for definition in OF_ONE_GROUP:
        name = definition.name
        if name in own and group_value(name, own, layers) != definition.parse(own[name]):
            low, high = group_limits(definition, layers)
            limits = " and ".join(filter(None, definition.bounds))
            return f"{name} = {own[name]} must be from {low} to {high}: see the brokers' {limits}"
        sessions = name.replace(HEARTBEATS, SESSIONS)
        if sessions != name and own.keys() & {name, sessions}:
            interval: Any = group_value(name, own, layers)
            timeout: Any = group_value(sessions, own, layers)
            if interval >= timeout:
                return f"{name} = {interval} must be less than {sessions} = {timeout}"
    dead_letter_topic, prefix = own.get(DEAD_LETTERS), str(broker_value(DEAD_LETTER_PREFIX, layers))
    if dead_letter_topic and not dead_letter_topic.startswith(prefix):
        rule = f"{DEAD_LETTER_PREFIX} = {prefix}"
        return f"{DEAD_LETTERS} = {dead_letter_topic} must begin with the brokers' {rule}"
    return ""


def _addresses(values: Mapping[str, Any]) -> Iterator[str]:
    listeners: tuple[Endpoint, ...] = values["listeners"]
    advertised: tuple[Endpoint, ...] = values["advertised.listeners"] or ()
    names = [endpoint.name for endpoint in listeners]
    for endpoint in advertised:
        if endpoint.name not in names:
            yield f"advertised.listeners: {endpoint.name} is not one of listeners ({names})"
    given = [endpoint.name for endpoint in advertised]
    for endpoint in listeners:
        if endpoint.name not in given and endpoint.wildcard:
            yield (
                f"listeners: {endpoint.name} binds all interfaces, so advertised.listeners must "
                "say which address its clients can connect to"
            )
    protocols = protocols_of(values)
    for name in names:
        if name not in protocols:
            yield f"listeners: {name} has no protocol in listener.security.protocol.map"
        elif protocols[name] in TLS_PROTOCOLS:
            yield from _certificates(values, name, protocols[name])
        if protocols.get(name) in SASL_PROTOCOLS:
            yield from authentication_problems(values, name)
    yield from _peer_address(values)
    yield from _shared_ports(values)


def _protocols_of_ports(values: Mapping[str, Any]) -> dict[str, str | None]:
    protocols = protocols_of(values)
    found: dict[str, str | None] = {"PEER": values["security.inter.broker.protocol"]}
    for name, setting in _OTHER_PORTS.items():
        found[name] = protocols.get(name, "PLAINTEXT") if values[setting] else None
    return found | {each.name: protocols.get(each.name) for each in values["listeners"]}


def _certificates(
    values: Mapping[str, Any], listener: str, protocol: str, *, verifies: bool = False
) -> Iterator[str]:
    """Yield a message for each TLS setting that the listener lacks or cannot use. `verifies` means
    that it always requires certificates from the other side."""

    def given(name: str) -> Any:
        return listener_value(values, listener, name)

    for store in ("keystore", "truststore"):
        if given(f"ssl.{store}.type") == "JKS":
            path = given(f"ssl.{store}.location") or f"{store}.jks"
            yield (
                f"ssl.{store}.type: JKS can only be read by Java. For listener {listener}, convert "
                f"the file with {conversion(path, 'JKS', to_pem=True)}, and set the type to PEM"
            )
    chain, key = given("ssl.keystore.certificate.chain"), given("ssl.keystore.key")
    if bool(chain) != bool(key):
        yield "ssl.keystore.key and ssl.keystore.certificate.chain must be set together"
    if not key and not given("ssl.keystore.location"):
        yield (
            f"listener {listener} uses {protocol}, which needs a certificate: set "
            f"{listener_name(listener, 'ssl.keystore.location')}, or ssl.keystore.location for all "
            "listeners, to a PEM file with the private key and the certificate chain"
        )
    trusted = given("ssl.truststore.location") or given("ssl.truststore.certificates")
    if not trusted and (verifies or client_auth(values, listener) != "none"):
        yield (
            f"listener {listener} verifies certificates, so it needs "
            f"{listener_name(listener, 'ssl.truststore.location')}, "
            "or ssl.truststore.location: a PEM file with the certificates of their CAs"
        )


def _http_security(values: Mapping[str, Any]) -> Iterator[str]:
    protocols = protocols_of(values)
    for name, setting in _OTHER_PORTS.items():
        protocol = protocols.get(name, "PLAINTEXT")
        if not values[setting] or protocol == "PLAINTEXT":
            continue
        if protocol != "SSL":
            yield f"listener.security.protocol.map: {name} can be PLAINTEXT or SSL, not {protocol}"
        elif name == ADMIN and values["broker.workers"] > 1:
            yield "listener.security.protocol.map: ADMIN can only be SSL with broker.workers = 1"
        else:
            yield from _certificates(values, name, protocol)


def _is_on_network(address: str | None) -> bool:
    return bool(address and not is_loopback(parse_address(address)[0]))


def _store_security(values: Mapping[str, Any]) -> Iterator[str]:
    protocols, secret = protocols_of(values), values["store.secret"]
    may_be_open = values["unsafe.open.store"]
    is_protected = secret or protocols.get(STORE) == "SSL"
    if _is_on_network(values["store.listener"]) and not (is_protected or may_be_open):
        yield (
            "store.listener: whoever reaches it could read and change all keys. Set store.secret "
            "(with unsafe.store.secret.optional=true until all clients have it), or require "
            "certificates: STORE:SSL in listener.security.protocol.map, and "
            "listener.name.store.ssl.client.auth=required. unsafe.open.store=true leaves the port "
            "open"
        )
    if not _is_on_network(values["store.etcd.listener"]):
        return
    tls = protocols.get(ETCD) == "SSL"
    cure = (
        "Use a loopback address, or require certificates: ETCD:SSL in "
        "listener.security.protocol.map, and listener.name.etcd.ssl.client.auth=required"
    )
    if secret and not (tls and listener_value(values, ETCD, "ssl.client.auth") == "required"):
        yield f"store.etcd.listener: clients of etcd's API do not present store.secret. {cure}"
    elif not (tls or may_be_open):
        yield (
            f"store.etcd.listener: whoever reaches it could read and change all keys. {cure}. "
            "unsafe.open.store=true leaves the port open"
        )


def _peer_security(values: Mapping[str, Any]) -> Iterator[str]:
    host, _ = parse_address(values["peer.listener"])
    if values["security.inter.broker.protocol"] == "SSL":
        yield from _certificates(values, "PEER", "SSL", verifies=True)
        return
    if values["peer.secret"] or values["unsafe.open.peers"]:
        return
    if not is_loopback(host):
        who = f"whoever reaches {host or 'this port'}"
    elif demands_login(values):
        who = "clients have to log in, but any user of this machine"
    else:
        return
    yield (
        f"peer.listener: {who} could join as a broker. Set the same peer.secret on all brokers "
        f"({GENERATE_SECRET}), with unsafe.peer.secret.optional=true while some still run without "
        "it. Or set security.inter.broker.protocol=SSL. unsafe.open.peers=true leaves the port open"
    )


def _peer_address(values: Mapping[str, Any]) -> Iterator[str]:
    text = values["peer.advertised.listener"]
    endpoint = Endpoint("PEER", *parse_address(text or values["peer.listener"]))
    if text is None and not endpoint.wildcard:
        return  # port 0 is fine: it is advertised once bound
    try:
        require_reachable(endpoint)
    except ValueError as error:
        yield f"peer.advertised.listener: {error}"


def _shared_ports(values: Mapping[str, Any]) -> Iterator[str]:
    names = ("peer.listener", "admin.listener", *STORE_LISTENERS)
    others = [Endpoint(name, *parse_address(values[name])) for name in names if values[name]]
    taken: dict[tuple[str, int], str] = {}
    for endpoint in (*values["listeners"], *others):
        address = (endpoint.host, endpoint.port)
        if endpoint.port and address in taken:
            yield f"{taken[address]} and {endpoint.name} both bind {endpoint.address}"
        taken[address] = endpoint.name


def _orders(values: Mapping[str, Any]) -> Iterator[str]:
    pairs = (  # the first must be smaller than the second; or equal, where the third says so
        ("broker.heartbeat.interval.ms", "broker.session.timeout.ms", False),
        ("raft.heartbeat.interval.ms", "raft.election.timeout.min.ms", False),
        ("raft.election.timeout.min.ms", "raft.election.timeout.max.ms", True),
        ("group.min.session.timeout.ms", "group.max.session.timeout.ms", True),
        ("log.cleaner.min.compaction.lag.ms", "log.cleaner.max.compaction.lag.ms", True),
        *_limits_of_groups(),
    )
    for low, high, or_equal in pairs:
        if values[low] > values[high] or (values[low] == values[high] and not or_equal):
            relation = "at most" if or_equal else "less than"
            yield f"{low} = {values[low]} must be {relation} {high} = {values[high]}"


def _limits_of_groups() -> Iterator[tuple[str, str, bool]]:
    for definition in OF_ONE_GROUP:
        least, most = definition.bounds
        if least:
            yield least, definition.broker_name, True
        if most:
            yield definition.broker_name, most, True
        if definition.name.endswith(HEARTBEATS):
            yield (
                definition.broker_name,
                definition.broker_name.replace(HEARTBEATS, SESSIONS),
                False,
            )
