"""Translates the listeners in a Kafka broker's settings to quorate's: listeners for clients, and
one *peer listener* for all traffic between brokers.

Kafka's brokers replicate over the inter-broker listener, and reach the controllers over the
controller listener. In quorate, both kinds of traffic use the peer listener. It takes the
controller listener's address, and must be at least as secure as the more secure of Kafka's two.
"""

from collections.abc import Mapping
from typing import Final

from metadata.cluster.settings.addresses import (
    Endpoint,
    VoterAddress,
    parse_endpoints,
    parse_voters,
)
from metadata.cluster.settings.kafka.result import Translation
from metadata.cluster.settings.peers import would_demand_login
from metadata.cluster.settings.security import LISTENER_PREFIX, TLS
from raftlog.addresses import is_loopback

LISTENERS, ADVERTISED, VOTERS = "listeners", "advertised.listeners", "controller.quorum.voters"
PROTOCOLS, CONTROLLERS = "listener.security.protocol.map", "controller.listener.names"
INTER_NAME, INTER_PROTOCOL = "inter.broker.listener.name", "security.inter.broker.protocol"
BOOTSTRAP: Final = "controller.quorum.bootstrap.servers"
_PEER_PORTS: Final = range(9192, 9292)
"""If Kafka's settings have no controller listener, the listener for traffic between brokers gets
the first of these ports that no other listener uses."""
_PROTECTED: Final = ("SSL", "SASL_PLAINTEXT", "SASL_SSL")
_ENCRYPTED: Final = frozenset(["SSL", "SASL_SSL"])
_TLS: Final = frozenset([definition.name for definition in TLS])
_LOOPBACK: Final = "127.0.0.1"


def translate_listeners(
    rest: dict[str, str], result: Translation, host: str, overrides: Mapping[str, str]
) -> None:
    """Translate a Kafka broker's listener settings to quorate's, and put them into `result`.

    `rest` has the settings that are not translated yet, and the translated ones are removed from
    it. If the listener settings are malformed, they all stay there.
    """
    try:
        bound, advertised = _endpoints(rest, LISTENERS), _endpoints(rest, ADVERTISED)
        voters = parse_voters(rest[VOTERS]) if VOTERS in rest else ()
    except ValueError:
        return
    if rest.get(INTER_PROTOCOL, "PLAINTEXT").upper() not in ("PLAINTEXT", *_PROTECTED):
        return
    if advertised and not bound:
        bound = {"PLAINTEXT": Endpoint("PLAINTEXT", "", 9092)}
    controllers = [name.strip().upper() for name in rest.pop(CONTROLLERS, "").split(",") if name]
    inter = rest.pop(INTER_NAME, rest.get(INTER_PROTOCOL, "PLAINTEXT")).upper()
    clients = {name: each for name, each in bound.items() if name not in controllers}
    shown = {name: each for name, each in advertised.items() if name not in controllers}
    _for_clients(clients, shown, host, rest, result)
    own = {**rest, **overrides}
    node = own.get("node.id", own.get("broker.id"))
    voter = next((each for each in voters if str(each.node) == node), None)
    peer = next((bound[name] for name in controllers if name in bound), None)
    if (
        peer is None
        and "peer.listener" not in own
        and (voters or BOOTSTRAP in rest)
        and inter in bound
    ):
        taken = {each.port for each in bound.values()}
        port = next((each for each in _PEER_PORTS if each not in taken), _PEER_PORTS[0])
        peer = Endpoint("PEER", bound[inter].host, port)
    needs = _protocols(rest, [*controllers, inter], overrides)
    _move_own_settings(rest, result, controllers, inter)
    if peer is not None:
        address = _peer_address(advertised.get(peer.name, peer), voter, shown.get(inter), host)
        _for_peers(peer, address, needs, voters == (voter,), own, result)
        if VOTERS in result.settings:
            del rest[VOTERS]
    elif needs & _ENCRYPTED and own.keys() & {"peer.listener", VOTERS, BOOTSTRAP}:
        result.put(INTER_PROTOCOL, "SSL", PROTOCOLS if PROTOCOLS in own else INTER_PROTOCOL)


def _endpoints(given: Mapping[str, str], name: str) -> dict[str, Endpoint]:
    return {each.name: each for each in parse_endpoints(given[name])} if name in given else {}


def _text(endpoints: Mapping[str, Endpoint]) -> str:
    return ",".join([f"{name}://{each.address}" for name, each in endpoints.items()])


def _for_clients(
    bound: Mapping[str, Endpoint],
    advertised: Mapping[str, Endpoint],
    host: str,
    rest: dict[str, str],
    result: Translation,
) -> None:
    source = ADVERTISED if rest.pop(ADVERTISED, "") else LISTENERS
    if bound:
        result.put(LISTENERS, _text(bound), LISTENERS if LISTENERS in rest else ADVERTISED)
    rest.pop(LISTENERS, "")
    shown = {name: each._replace(host=host) for name, each in bound.items() if each.wildcard}
    shown |= {name: each._replace(host=each.host or host) for name, each in advertised.items()}
    if shown:
        result.put(ADVERTISED, _text(shown), source)


def _peer_address(
    peer: Endpoint, voter: VoterAddress | None, for_brokers: Endpoint | None, host: str
) -> Endpoint:
    """Return the address at which other brokers reach this broker's peer listener."""
    if voter is not None:
        return peer._replace(host=voter.host, port=voter.port)
    if not peer.wildcard:
        return peer
    return peer._replace(host=(for_brokers and for_brokers.host) or host)


def _protocols(rest: dict[str, str], names: list[str], overrides: Mapping[str, str]) -> set[str]:
    """Return the protocols other than PLAINTEXT that the named listeners use, and remove
    `security.inter.broker.protocol` from `rest`."""
    pairs = [pair.upper().partition(":") for pair in rest.get(PROTOCOLS, "").split(",")]
    mapped = {name.strip(): protocol.strip() for name, _, protocol in pairs}
    found = {rest.pop(INTER_PROTOCOL, "").upper(), *[mapped.get(name, name) for name in names]}
    if overrides.get(INTER_PROTOCOL) == "SSL":
        return {"SSL"}
    return found & set(_PROTECTED)


def _move_own_settings(
    rest: dict[str, str], result: Translation, controllers: list[str], inter: str
) -> None:
    """Give the peer listener the TLS settings of Kafka's controller listener, or else of its
    inter-broker listener."""
    for listener in (inter, *reversed(controllers)):
        prefix = f"{LISTENER_PREFIX}{listener.lower()}."
        for name in [name for name in rest if name.startswith(prefix)]:
            own = name.removeprefix(prefix)
            if own in _TLS and own not in ("ssl.client.auth", "ssl.principal.mapping.rules"):
                result.put(f"{LISTENER_PREFIX}peer.{own}", rest[name], name)
            elif listener != inter:
                result.ignored.append(name)
            if listener != inter:
                del rest[name]


def _for_peers(
    peer: Endpoint,
    address: Endpoint,
    needs: set[str],
    alone: bool,
    own: Mapping[str, str],
    result: Translation,
) -> None:
    """Configure the listener for traffic between brokers, so that it is as secure as in the given
    Kafka settings. If that is impossible, as with SASL but no `peer.secret`, add a refusal to
    `result`.

    `needs` has the security protocols other than PLAINTEXT that Kafka would use for this traffic.
    `alone` means that this broker is the only voter of the metadata quorum.
    """
    source = PROTOCOLS if PROTOCOLS in own else INTER_PROTOCOL if needs else LISTENERS
    chosen = "peer.listener" in own or f"{LISTENER_PREFIX}peer.ssl.keystore.location" in own
    has_secret, tls = "peer.secret" in own, bool(needs & _ENCRYPTED)
    if needs and alone and not has_secret and not chosen:
        peer = address = peer._replace(host=_LOOPBACK)
        result.put(VOTERS, f"{own.get('node.id', own.get('broker.id'))}@{peer.address}")
        result.notes.append(
            "no other broker can join this one: its peer port is on loopback. To change that, set "
            "peer.secret before the cluster is bootstrapped"
        )
    elif needs - {"SSL"} and not has_secret:
        result.refused[source] = (
            "brokers do not authenticate to each other with SASL. Set peer.secret "
            "(QUORATE_PEER_SECRET) to the same long random text on all of them, or use SSL "
            "between them"
        )
    elif tls:
        result.put(INTER_PROTOCOL, "SSL", source)
    elif not (
        has_secret
        or is_loopback(peer.host)
        or "unsafe.open.peers" in own
        or would_demand_login({**result.settings, **own})
    ):
        result.put("unsafe.open.peers", "true", source)
        result.notes.append(
            f"as in Kafka, whoever reaches port {peer.port} can join as a broker: set peer.secret "
            "(QUORATE_PEER_SECRET) on all brokers"
        )
    if "peer.listener" not in own:
        result.put("peer.listener", peer.address, LISTENERS)
        result.put("peer.advertised.listener", address.address, LISTENERS)
