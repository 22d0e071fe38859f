"""The variables of the images apache/kafka, confluentinc/cp-kafka and bitnami/kafka.

Most are a setting's name after `KAFKA_`, or after Bitnami's `KAFKA_CFG_`. The others are read by
scripts of these images: the cluster's id, users, and files with keys and passwords.
"""

import hashlib
import re
from collections.abc import Callable, Mapping
from typing import Final, NamedTuple

from metadata.cluster.settings.authentication import PLAIN_MODULE
from metadata.cluster.settings.environment import kafka_variables, setting_name
from metadata.cluster.settings.kafka.listeners import (
    ADVERTISED,
    BOOTSTRAP,
    CONTROLLERS,
    LISTENERS,
    VOTERS,
)
from metadata.cluster.settings.kafka.result import Translation
from metadata.cluster.settings.kafka.translation import translate

SECRETS: Final = "/etc/kafka/secrets"
"""In Kafka's container images, variables such as KAFKA_SSL_KEYSTORE_FILENAME name files in this
directory."""
_CLUSTER_IDS: Final = ("kraft.cluster.id", "cluster.id")
_CONTROLLER: Final = re.compile(r"(?<![\w-])CONTROLLER://", re.IGNORECASE)
_JAAS_OPTION: Final = "-Djava.security.auth.login.config="
_SECURITY_OPTION: Final = re.compile(
    r"-D(java\.security(?!\.egd=|\.debug=)|javax\.net\.ssl|jdk\.tls|jdk\.certpath)"
)
_JAAS_SECTION: Final = re.compile(
    r'(?<![\w.])(?:([\w-]{1,64})\.)?KafkaServer\s*\{((?:[^"{}]|"(?:[^"\\]|\\.)*+")*+)\}'
)
_ONLY_SCRAM: Final = re.compile(r'\s*[\w.]+\.ScramLoginModule\s(?:[^";]|"[^"]*+")*+;\s*')


class Variables(NamedTuple):
    """The settings, cluster id and users that the variables of a Kafka image specify."""

    translation: Translation
    spellings: Mapping[str, str]
    """The variable that gave each original setting in `translation`."""
    cluster_id: str
    """Empty if no variable gives one."""
    users: Mapping[str, str]
    """A new cluster gets these users. The values are their passwords."""

    def spelled(self, name: str) -> str:
        """Return the variable that gave the setting, or else the setting's own name."""
        return self.spellings.get(name, name)


def read_variables(
    environment: Mapping[str, str],
    overrides: Mapping[str, str],
    host: str,
    read: Callable[[str], str],
    properties: Mapping[str, str],
) -> Variables:
    """Translate the variables, on top of the `properties` of a file. `overrides` and `host` are as
    in `translate`; `read` returns the text of a file, and what it raises is passed on."""
    given = dict(properties)
    spellings: dict[str, str] = {}
    found = kafka_variables(environment)
    for variable in sorted(found, key=lambda each: each.startswith("KAFKA_CFG_")):
        name = setting_name(variable.removeprefix("KAFKA_").removeprefix("CFG_"))
        if found[variable].strip():
            given[name], spellings[name] = found[variable], variable
    ids = [*[given.pop(name, "") for name in _CLUSTER_IDS], environment.get("CLUSTER_ID", "")]
    refused: dict[str, str] = {}
    users = _users(given, refused)
    _secret(given)
    _files(given, spellings, read)
    _java_options(given, spellings, refused, read)
    if LISTENERS not in given and ADVERTISED in given:
        given[LISTENERS] = re.sub(r"://(\[[^]]*\]|[^:,]*)", "://", given[ADVERTISED])
    if "zookeeper.connect" not in given and _CONTROLLER.search(given.get(LISTENERS, "")):
        given.setdefault(CONTROLLERS, "CONTROLLER")  # as in the server.properties of the images
    result = translate(given, host=host, overrides=overrides)
    result.refused |= refused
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
    options = [f"{_quoted(f'user_{name}')}={_quoted(word)}" for name, word in users.items()]
    given.setdefault("sasl.jaas.config", f"{PLAIN_MODULE} required {' '.join(options)};")
    given.setdefault("sasl.enabled.mechanisms", "PLAIN,SCRAM-SHA-256,SCRAM-SHA-512")
    return users


def _quoted(text: str) -> str:
    return '"' + text.replace("\\", "\\\\").replace('"', '\\"') + '"'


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


def _java_options(
    given: dict[str, str],
    spellings: dict[str, str],
    refused: dict[str, str],
    read: Callable[[str], str],
) -> None:
    """Read the JAAS file that KAFKA_OPTS names, and refuse Java's other security options."""
    options = given.get("opts", "").replace('"', " ").split()
    for option in options:
        if option.startswith(_JAAS_OPTION):
            for listener, text in _JAAS_SECTION.findall(read(option.removeprefix(_JAAS_OPTION))):
                name = f"{listener and f'listener.name.{listener.lower()}.'}sasl.jaas.config"
                if name not in given and not _ONLY_SCRAM.fullmatch(text):
                    given[name], spellings[name] = text, spellings.get("opts", "opts")
        elif _SECURITY_OPTION.match(option):
            refused["opts"] = f"{option.partition('=')[0]} is about security, and only Java has it"
    if options and all(option.startswith(_JAAS_OPTION) for option in options):
        del given["opts"]
