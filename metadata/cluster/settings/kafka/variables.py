"""The variables of the images apache/kafka, confluentinc/cp-kafka and bitnami/kafka.

Most are a setting's name after `KAFKA_`, or after Bitnami's `KAFKA_CFG_`. The others are read by
scripts of these images: the cluster's id, users, and files with keys and passwords.
"""

import hashlib
import re
from collections.abc import Callable, Container, Mapping, Sequence
from types import MappingProxyType
from typing import Final, NamedTuple

from metadata.cluster.settings.authentication.jaas import plain_passwords, plain_text
from metadata.cluster.settings.environment import kafka_variables, setting_name
from metadata.cluster.settings.kafka.java_options import ServerSection, read_java_options
from metadata.cluster.settings.kafka.listeners import (
    ADVERTISED,
    BOOTSTRAP,
    CONTROLLERS,
    INTER_NAME,
    INTER_PROTOCOL,
    LISTENERS,
    VOTERS,
)
from metadata.cluster.settings.kafka.result import Translation
from metadata.cluster.settings.kafka.translation import translate
from metadata.cluster.settings.security import listener_name

SECRETS: Final = "/etc/kafka/secrets"
"""In Kafka's container images, variables such as KAFKA_SSL_KEYSTORE_FILENAME name files in this
directory."""
_CLUSTER_IDS: Final = ("kraft.cluster.id", "cluster.id")
_CONTROLLER: Final = re.compile(r"(?<![\w-])CONTROLLER://", re.IGNORECASE)
_JAAS: Final = "sasl.jaas.config"
_MECHANISMS: Final = "sasl.enabled.mechanisms"
_BITNAMIS_MECHANISMS: Final = "PLAIN,SCRAM-SHA-256,SCRAM-SHA-512"
_OPTS: Final = "opts"


class Variables(NamedTuple):
    """The settings, cluster id and users that the variables of a Kafka image specify."""

    translation: Translation
    spellings: Mapping[str, str]
    """The variable that gave each original setting in `translation`."""
    cluster_id: str
    """Empty if no variable gives one."""
    users: Mapping[str, str]
    """The SCRAM users, with their passwords."""

    def spelled(self, name: str) -> str:
        """Return the variable that gave the setting, or else the setting's own name."""
        return self.spellings.get(name, name)


def read_variables(
    environment: Mapping[str, str],
    overrides: Mapping[str, str],
    host: str,
    read: Callable[[str], str],
    properties: Mapping[str, str],
    beneath: Mapping[str, str] = MappingProxyType({}),
) -> Variables:
    """Translate the variables, on top of the `properties` of a file. `overrides` and `host` are as
    in `translate`; `read` returns the text of a file, and what it raises is passed on. `beneath`
    has the settings on top of which the caller puts the result."""
    given = dict(properties)
    spellings: dict[str, str] = {}
    found = kafka_variables(environment)
    for variable in sorted(found, key=lambda each: each.startswith("KAFKA_CFG_")):
        name = setting_name(variable.removeprefix("KAFKA_").removeprefix("CFG_"))
        if found[variable].strip():
            given[name], spellings[name] = found[variable], variable
    ids = [*[given.pop(name, "") for name in _CLUSTER_IDS], environment.get("CLUSTER_ID", "")]
    refused: dict[str, str] = {}
    explicit = set(given)
    users, inter_broker = _users(given, refused), _inter_broker_user(given)
    _secret(given)
    _files(given, spellings, read)
    if LISTENERS not in given and ADVERTISED in given:
        given[LISTENERS] = re.sub(r"://(\[[^]]*\]|[^:,]*)", "://", given[ADVERTISED])
    if "zookeeper.connect" not in given and _CONTROLLER.search(given.get(LISTENERS, "")):
        given.setdefault(CONTROLLERS, "CONTROLLER")  # as in the server.properties of the images
    listeners = _listener_names({**beneath, **given, **overrides})
    notes: list[str] = []
    derived: dict[str, str] = {}
    try:
        sections, unused = read_java_options(given.get(_OPTS, ""), read)
        derived = _jaas_settings(sections or {}, listeners, explicit, has_users=bool(users))
    except ValueError as error:
        refused[_OPTS], sections, unused = str(error), None, []
    if sections is not None:
        variable = spellings.get(_OPTS, _OPTS)
        spellings |= dict.fromkeys(derived, variable)
        if unused:
            notes.append(f"without effect in {variable}: {', '.join(unused)}")
        if _JAAS in given and "" in sections and sections[""].plain:
            source = spellings.get(_JAAS if _JAAS in explicit else "client.users", _JAAS)
            notes.append(f"the users of {source} replace those of the JAAS file's KafkaServer")
        del given[_OPTS]
    settings = {**beneath, **given, **derived, **overrides}
    derived |= _inter_broker_settings(settings, listeners, inter_broker)
    if given.get("sasl.mechanism.inter.broker.protocol", "").startswith("SCRAM-"):
        users = inter_broker | users
    result = translate(given | derived, host=host, overrides=overrides)
    result.ignored = [name for name in result.ignored if name not in derived]
    result.refused |= refused
    result.notes += notes
    if "zookeeper.connect" in given and not {VOTERS, BOOTSTRAP} & {*given, *overrides}:
        result.notes.append(
            "ZooKeeper is not used, so this broker is a cluster of its own. Several brokers need "
            "KAFKA_CONTROLLER_QUORUM_VOTERS and a listener of the controller"
        )
    return Variables(result, spellings, next(filter(None, ids), "").strip().rstrip("="), users)


def _users(given: dict[str, str], refused: dict[str, str]) -> dict[str, str]:
    """Return the passwords of the users in Bitnami's variables, and enable PLAIN and SCRAM for
    them."""
    if "client.users" not in given:
        return {}
    names, passwords = (
        re.split("[,;]", given.pop(name, "").strip())
        for name in ("client.users", "client.passwords")
    )
    if len(names) != len(passwords) or not all([*names, *passwords]):
        refused["client.users"] = "each user needs one password in KAFKA_CLIENT_PASSWORDS"
        return {}
    users = dict(zip(names, passwords, strict=True))
    given.setdefault(_JAAS, plain_text(users))
    given.setdefault(_MECHANISMS, _BITNAMIS_MECHANISMS)
    return users


def _inter_broker_user(given: Mapping[str, str]) -> dict[str, str]:
    """Return the password of Bitnami's inter-broker user by its name, if both are given. Bitnami's
    defaults for them are public."""
    name, password = given.get("inter.broker.user"), given.get("inter.broker.password")
    return {name: password} if name and password else {}


def _listener_names(settings: Mapping[str, str]) -> list[str]:
    """Return the names of the listeners for clients, in lower case."""
    names = [each.partition("://")[0] for each in settings.get(LISTENERS, "").split(",")]
    controllers = [name.strip().lower() for name in settings.get(CONTROLLERS, "").split(",")]
    return [name for each in names if (name := each.strip().lower()) and name not in controllers]


def _secret(given: dict[str, str]) -> None:
    """Derive `peer.secret` from Bitnami's controller or inter-broker password."""
    words = [given.pop(f"{side}.password", "") for side in ("controller", "inter.broker")]
    for side in ("controller", "inter.broker"):
        given.pop(f"{side}.user", "")
    if any(words):
        word = next(filter(None, words)).encode(errors="surrogateescape")
        given.setdefault("peer.secret", hashlib.sha256(word).hexdigest())


def _files(given: dict[str, str], spellings: dict[str, str], read: Callable[[str], str]) -> None:
    """Convert the settings with which Kafka's container images name files in /etc/kafka/secrets to
    ordinary ones, in `given`.

    For example, `ssl.keystore.filename` becomes the path `ssl.keystore.location`, and the file that
    `ssl.keystore.credentials` names is read into `ssl.keystore.password`.
    """
    for part in ("key", "keystore", "truststore"):
        for written, meant in (("filename", "location"), ("credentials", "password")):
            source, name = f"ssl.{part}.{written}", f"ssl.{part}.{meant}"
            if source in given:
                path = f"{SECRETS}/{given.pop(source)}"
                given[name] = path if meant == "location" else read(path)
                spellings[name] = spellings.get(source, source)


def _jaas_settings(
    sections: Mapping[str, ServerSection],
    listeners: Sequence[str],
    explicit: Container[str],
    has_users: bool,
) -> dict[str, str]:
    """Return the settings for a JAAS file's sections. `has_users` means that Bitnami's variables
    give PLAIN's users, in place of the general section. Raise ValueError if a section counts, but
    cannot be followed."""
    found = {}
    for listener, (plain, kerberos, problem) in sections.items():
        name = listener_name(listener, _JAAS) if listener else _JAAS
        if name in explicit:
            continue
        is_taken = has_users and not listener
        if problem and not is_taken and (not listener or listener in listeners):
            raise ValueError(problem)
        if not is_taken and (listener or plain or kerberos):
            # A listener's own section hides the users of the general one, even if it has none.
            found[name] = plain or kerberos or plain_text({})
        if kerberos and (plain or is_taken):
            for each in [listener] if listener else [x for x in listeners if x not in sections]:
                own = listener_name(each, _JAAS, "GSSAPI")
                if own not in explicit and listener_name(each, _JAAS) not in explicit:
                    found[own] = kerberos
    return found


def _inter_broker_settings(
    settings: Mapping[str, str], listeners: Sequence[str], user: Mapping[str, str]
) -> dict[str, str]:
    """Return the settings that add Bitnami's inter-broker user to PLAIN's users, at the
    inter-broker listener alone."""
    usual = "internal" if "internal" in listeners else settings.get(INTER_PROTOCOL, "")
    listener = settings.get(INTER_NAME, usual).strip().lower()
    if not user or listener not in listeners:
        return {}
    own = listener_name(listener, _JAAS, "PLAIN")
    texts = [settings.get(name) for name in (own, listener_name(listener, _JAAS), _JAAS)]
    others: dict[str, str] = {}
    if text := next(filter(None, texts), None):
        try:
            others = plain_passwords(text)
        except ValueError:  # It is for another mechanism, or loading reports it.
            return {}
    found = {own: plain_text({**user, **others})}
    if not {_MECHANISMS, listener_name(listener, _MECHANISMS)} & settings.keys():
        found[listener_name(listener, _MECHANISMS)] = _BITNAMIS_MECHANISMS
    return found
