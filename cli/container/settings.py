"""Combine a container's settings from all their sources.

In rising precedence, these are the image's defaults, a file, and the `KAFKA_*` and `QUORATE_*`
variables.
"""

import os
import re
import secrets
import socket
from collections.abc import Mapping
from contextlib import suppress
from pathlib import Path
from typing import Final, NamedTuple

from cli.broker_settings import load
from cli.variables import (
    APPLY,
    COMMAND_LINE_VARIABLES,
    FIRST_PASSWORD,
    FIRST_USER,
    FOUND_IF_EMPTY,
    HOSTS,
)
from metadata.cluster.listed_users import NAME_CHARACTERS_MAX, USERS_MAX
from metadata.cluster.settings.addresses import Endpoint, parse_voters
from metadata.cluster.settings.environment import is_injected, kafka_variables, setting_name
from metadata.cluster.settings.kafka.listeners import (
    ADVERTISED,
    BOOTSTRAP,
    INTER_PROTOCOL,
    LISTENERS,
    VOTERS,
)
from metadata.cluster.settings.kafka.variables import read_variables
from metadata.cluster.settings.loading import (
    ENVIRONMENT_PREFIX,
    BrokerSettings,
    InvalidSettings,
    environment_name,
)
from metadata.cluster.settings.peers import would_demand_login
from metadata.cluster.settings.table import ALIASES, broker_definition
from metadata.input.files import SETTINGS, read_text
from metadata.input.settings_files import as_text, parse_settings, read_settings
from partitions.clients.tools.errors import Invalid
from raftlog.addresses import is_loopback, join

DATA: Final = "/var/lib/quorate"
KAFKAS_VOLUMES: Final = {
    "/var/lib/kafka/data": "/var/lib/kafka/data",
    "/bitnami/kafka": "/bitnami/kafka/data",
    "/bitnami": "/bitnami/kafka/data",
}
"""The mount points of Kafka's images, and the data directory in each."""
KAFKAS_FILES: Final = (
    "/mnt/shared/config/server.properties",
    "/bitnami/kafka/config/server.properties",
)
"""Kafka's images look for a mounted settings file at these paths."""
_SURROGATE: Final = re.compile(r"[\ud800-\udfff]")
PEER_PORT: Final = 9192
INTERNAL_FACTORS: Final = (
    "offsets.topic.replication.factor",
    "transaction.state.log.replication.factor",
    "share.coordinator.state.topic.replication.factor",
)
"""Settings that default to 3, so that groups and transactions need three brokers unless they are
set."""


class Container(NamedTuple):
    """A container's configuration: the broker's settings, and the options of the entry point."""

    settings: BrokerSettings
    config: Path | None
    environment: dict[str, str]
    """The variables for `quorate broker start`. Together with the file `config`, they give the
    broker exactly the values in `settings`."""
    warnings: list[str]
    cluster_id: str
    """The cluster that the broker must belong to, or empty if any will do."""
    users: Mapping[str, str]
    """The users of Bitnami's variables, with their passwords. SCRAM follows this list."""
    first_user: Mapping[str, str]
    """The password of QUORATE_FIRST_USER by its name, or nothing. Only a new cluster gets it."""
    hosts: tuple[str, ...]
    """DNS names of further brokers, which are polled to find the cluster."""
    bootstraps_if_empty: bool
    declarations: Path | None = None
    """The file of QUORATE_APPLY, whose topics and other resources are created at each start."""

    @property
    def data(self) -> Path:
        """Return the broker's data directory, `log.dirs`."""
        return Path(self.settings.text("log.dirs"))

    @property
    def node(self) -> int:
        """Return the broker's `node.id`."""
        return self.settings.integer("node.id")

    @property
    def admin(self) -> Endpoint:
        """Return the broker's `admin.listener`. Raises Invalid if that has no port."""
        admin = self.settings.admin_listener
        if admin is None or not admin.port:
            raise Invalid("admin.listener needs a port: containers find their cluster over it")
        return admin

    @property
    def own_admin(self) -> Endpoint:
        """Return the address at which this container reaches its own admin port. Raises Invalid."""
        admin = self.admin
        loopback = "::1" if ":" in admin.host else "127.0.0.1"
        return admin._replace(host=loopback) if admin.wildcard else admin


def read_container(config: Path | None, environment: Mapping[str, str]) -> Container:
    """Read a container's configuration from its file and environment. Raises Failed if invalid."""
    host = socket.getfqdn()
    own = {
        setting_name(variable.removeprefix(ENVIRONMENT_PREFIX)): text
        for variable, text in environment.items()
        if variable.startswith(ENVIRONMENT_PREFIX)
        and variable not in COMMAND_LINE_VARIABLES
        and not is_injected(variable, text)
    }
    in_file, properties = _in_file(config)
    config = None if properties else config
    of_peers = ("peer.secret", "unsafe.open.peers")
    above = {name: text for name, text in in_file.items() if name in of_peers} | own
    kafkas = read_variables(environment, above, host, _read, properties, in_file)
    if problems := kafkas.translation.problems(kafkas.spelled):
        raise Invalid(str(InvalidSettings(tuple(problems))))
    taken = set(map(_canonical, own))
    added = {
        name: text
        for name, text in kafkas.translation.settings.items()
        if _canonical(name) not in taken
    }
    given = {_canonical(name): text for name, text in (in_file | added | own).items()}
    added |= {name: text for name, text in _defaults(given, host).items() if name not in given}
    factors = _internal_factors(given)
    added |= factors
    if draws_secret := _needs_own_secret(given | added):
        added["peer.secret"] = secrets.token_hex(16)
    dropped = kafka_variables(environment)
    result = {name: text for name, text in environment.items() if name not in dropped}
    result |= {environment_name(name): text for name, text in added.items()}
    settings = load(config, (), environment=result)
    # The broker warns of the settings that it gets, and gives the reason.
    translation = kafkas.translation
    translation.ignored = [name for name in translation.ignored if not _is_warned_of(name, added)]
    warnings = translation.warnings(kafkas.spelled)
    if INTERNAL_FACTORS[0] in factors and not is_loopback(settings.peer_listener.host):
        warnings.append(
            f"the state of groups and transactions gets as many replicas as there are voters: "
            f"{factors[INTERNAL_FACTORS[0]]}. With more brokers, set {', '.join(factors)}"
        )
    if draws_secret and not is_loopback(settings.peer_listener.host):
        warnings.append(
            "no other broker can join this one, because clients have to log in and brokers have no "
            "secret. To change that, set peer.secret (QUORATE_PEER_SECRET) on all brokers"
        )
    return Container(
        settings,
        config,
        result,
        warnings,
        kafkas.cluster_id,
        _checked_users(kafkas.users),
        _first_user(environment),
        tuple(environment.get(HOSTS, "").replace(",", " ").split()),
        _switch(environment, FOUND_IF_EMPTY),
        Path(environment[APPLY]) if environment.get(APPLY) else None,
    )


def _canonical(name: str) -> str:
    return ALIASES[name][0].broker_name if name in ALIASES else name


def _is_warned_of(name: str, added: Mapping[str, str]) -> bool:
    return name in added and bool(broker_definition(_canonical(name)).warning(added[name]))


def _in_file(config: Path | None) -> tuple[dict[str, str], dict[str, str]]:
    """Read the container's settings file, and return a pair: the settings in quorate's format, and
    those in Kafka's server.properties format.

    A file has only one format, so at least one of the two is empty.
    """
    config = config or next((path for path in map(Path, KAFKAS_FILES) if path.exists()), None)
    if config is None:
        return {}, {}
    file = parse_settings(read_settings(config), str(config))
    texts = {name: as_text(value, ",") or "" for name, value in file.values.items()}
    return ({}, texts) if file.is_kafkas else (texts, {})


def _read(path: str) -> str:
    return read_text(Path(path), SETTINGS)


def _defaults(given: Mapping[str, str], host: str) -> dict[str, str]:
    mounted = [data for mount, data in KAFKAS_VOLUMES.items() if os.path.ismount(mount)]
    found = {
        "node.id": "1",
        "log.dirs": next(iter(mounted), DATA),
        "admin.listener": ":9644",
        "auto.replica.refill.enable": "true",
    }
    if LISTENERS not in given:
        found[LISTENERS], found[ADVERTISED] = "PLAINTEXT://:9092", "PLAINTEXT://localhost:9092"
    if "peer.listener" in given:
        return found
    if not given.get(VOTERS) and not given.get(BOOTSTRAP):
        return found | {"peer.listener": f"127.0.0.1:{PEER_PORT}"}
    port = PEER_PORT
    with suppress(ValueError):  # loading reports it
        for voter in parse_voters(given.get(VOTERS, "")):
            if str(voter.node) == given.get("node.id", found["node.id"]):
                host, port = voter.host, voter.port
    return found | {"peer.listener": f":{port}", "peer.advertised.listener": join(host, port)}


def _needs_own_secret(given: Mapping[str, str]) -> bool:
    """Return whether the container is a cluster by itself, with logins and an unprotected peer
    port. A random secret closes that port, and only the container's own workers need to know it."""
    voters = [each.partition("@")[0].strip() for each in given.get(VOTERS, "").split(",") if each]
    is_alone = voters == [given["node.id"]] if voters else not given.get(BOOTSTRAP)
    has_chosen = (
        given.get("peer.secret")
        or "unsafe.open.peers" in given
        or given.get(INTER_PROTOCOL, "").upper() == "SSL"
    )
    return is_alone and not has_chosen and would_demand_login(given)


def _internal_factors(given: Mapping[str, str]) -> dict[str, str]:
    """Return replication factors of 1 or 2 for the internal topics, if the cluster has fewer than
    three voters.

    Settings that the user has given are left out. The result is empty if the default of 3 applies.
    """
    voters = (given.get(VOTERS) or given.get(BOOTSTRAP, "")).count(",") + 1
    factor = given.get(INTERNAL_FACTORS[0], str(voters)).strip()  # it tells of further brokers
    if voters >= 3 or factor not in ("1", "2"):
        return {}
    return {name: factor for name in INTERNAL_FACTORS if name not in given}


def _checked_users(users: Mapping[str, str]) -> Mapping[str, str]:
    if len(users) > USERS_MAX or any(len(name) > NAME_CHARACTERS_MAX for name in users):
        raise Invalid(
            f"variables can give {USERS_MAX} users, with names of up to {NAME_CHARACTERS_MAX} "
            "characters: create others with `quorate user create`"
        )
    if not all(_SURROGATE.search(text) is None for text in (*users, *users.values())):
        raise Invalid("the names and passwords of users must be UTF-8: correct the variables")
    return users


def _first_user(environment: Mapping[str, str]) -> dict[str, str]:
    user, password = environment.get(FIRST_USER, ""), environment.get(FIRST_PASSWORD, "")
    if bool(user) != bool(password):
        raise Invalid(f"set both {FIRST_USER} and {FIRST_PASSWORD}")
    return dict(_checked_users({user: password})) if user else {}


def _switch(environment: Mapping[str, str], variable: str) -> bool:
    text = environment.get(variable, "").lower() or "false"
    if text not in ("true", "false"):
        raise Invalid(f"{variable} = {text[:80]!r} is not true or false")
    return text == "true"
