"""Translates the settings of Kafka's Java clients to those of librdkafka."""

import re
from typing import Final

RENAMED: Final = {
    "metadata.broker.list": "bootstrap.servers",
    "sasl.mechanisms": "sasl.mechanism",
    "ssl.truststore.location": "ssl.ca.location",
    "ssl.truststore.certificates": "ssl.ca.pem",
    "ssl.keystore.certificate.chain": "ssl.certificate.pem",
    "ssl.keystore.key": "ssl.key.pem",
}
JAAS: Final = "sasl.jaas.config"
NEEDLESS: Final = ("ssl.truststore.type", "ssl.keystore.type")
"""Dropped, because the type of a key store or trust store is read from its content."""
_WITHOUT_EFFECT: Final = re.compile(
    r"ssl\.(protocol|enabled\.protocols|provider|(key|trust)manager\.algorithm"
    r"|secure\.random\.implementation|engine\.factory\.class)|security\.providers"
    r"|sasl\.(login\.[a-z.]+|client\.callback\.handler\.class|kerberos\.ticket\.renew\.[a-z.]+"
    r"|oauthbearer\.(header\.urlencode|jwt\.(retriever|validator)\.class|scope\.claim\.name))"
)
_OPTIONS: Final = {
    "PlainLoginModule": {"username": "sasl.username", "password": "sasl.password"},
    "ScramLoginModule": {"username": "sasl.username", "password": "sasl.password"},
    "Krb5LoginModule": {"principal": "sasl.kerberos.principal", "keyTab": "sasl.kerberos.keytab"},
    "OAuthBearerLoginModule": {
        "clientId": "sasl.oauthbearer.client.id",
        "clientSecret": "sasl.oauthbearer.client.secret",
        "scope": "sasl.oauthbearer.scope",
    },
}
_MECHANISMS: Final = {
    "PlainLoginModule": "PLAIN",
    "Krb5LoginModule": "GSSAPI",
    "OAuthBearerLoginModule": "OAUTHBEARER",
}
_EXTENSION: Final = "extension_"
REQUEST_BYTES: Final = "max.request.size"
"""librdkafka lacks it. A producer gets it as `message.max.bytes`, unless that is given too."""
_STRATEGY: Final = "partition.assignment.strategy"
_COOPERATIVE: Final = "cooperative-sticky"
_ASSIGNORS: Final = {
    "org.apache.kafka.clients.consumer.RangeAssignor": "range",
    "org.apache.kafka.clients.consumer.RoundRobinAssignor": "roundrobin",
    "org.apache.kafka.clients.consumer.CooperativeStickyAssignor": _COOPERATIVE,
}
_INT_MAX: Final = 2**31 - 1
_HOUR_MS, _DAY_MS = 3_600_000, 86_400_000
RANGES: Final = {
    "auto.commit.interval.ms": (0, _DAY_MS),
    "batch.size": (1, _INT_MAX),
    "connections.max.idle.ms": (0, _INT_MAX),
    "fetch.max.bytes": (0, 2_147_483_135),
    "heartbeat.interval.ms": (1, _HOUR_MS),
    "linger.ms": (0, 900_000),
    "max.in.flight.requests.per.connection": (1, 1_000_000),
    "max.partition.fetch.bytes": (1, 1_000_000_000),
    "max.poll.interval.ms": (1, _DAY_MS),
    REQUEST_BYTES: (0, 1_000_000_000),
    "metadata.max.age.ms": (1, _DAY_MS),
    "metadata.recovery.rebootstrap.trigger.ms": (0, _INT_MAX),
    "reconnect.backoff.max.ms": (0, _HOUR_MS),
    "reconnect.backoff.ms": (0, _HOUR_MS),
    "request.timeout.ms": (1, 900_000),
    "retry.backoff.max.ms": (1, 300_000),
    "retry.backoff.ms": (1, 300_000),
    "session.timeout.ms": (1, _HOUR_MS),
    "socket.connection.setup.timeout.ms": (1000, _INT_MAX),
    "transaction.timeout.ms": (1000, _INT_MAX),
}
"""librdkafka's ranges, for the settings of which Java's clients accept further values."""


def is_without_effect(name: str, value: str) -> bool:
    """Return whether a setting only concerns Java's implementation, and so is ignored. librdkafka
    has some of the same names, but with other values."""
    return (
        _WITHOUT_EFFECT.fullmatch(name) is not None
        or (name == "ssl.cipher.suites" and ("_WITH_" in value or value.startswith("TLS_AES")))
        or (name == _STRATEGY and "." in value and not _assignors(value))
        or (name == "sasl.kerberos.kinit.cmd" and value.endswith("kinit"))
    )


def value_of(name: str, value: str) -> str:
    """Translate a Java setting's value to librdkafka's spelling."""
    if name == "ssl.endpoint.identification.algorithm":
        return value.lower() or "none"
    if name == "sasl.mechanism":
        return value.upper()
    if name == _STRATEGY and "." in value:
        return ",".join(_assignors(value))
    return "error" if (name, value) == ("auto.offset.reset", "none") else value


def nearest_value(name: str, value: str) -> str:
    """Return the value in librdkafka's range that is nearest to a number of Java's range."""
    if name not in RANGES or not re.fullmatch("-1|[0-9]{1,19}", value.strip()):
        return value
    low, high = RANGES[name]
    return str(min(max(int(value), low), high))


def _assignors(classes: str) -> list[str]:
    """Return librdkafka's names of those assignors that it has. It cannot offer both kinds, and
    Java's consumer only rebalances cooperatively if all of its assignors do."""
    known = [_ASSIGNORS[each] for each in map(str.strip, classes.split(",")) if each in _ASSIGNORS]
    return [each for each in known if each != _COOPERATIVE] or known


def login(text: str) -> dict[str, str]:
    """Translate `sasl.jaas.config` to librdkafka's settings. Raises ValueError, whose message never
    contains a password."""
    from metadata.cluster.settings.authentication.jaas import module_and_options

    path, options = module_and_options(text)
    module = path.rpartition(".")[2]
    if module not in _OPTIONS:
        raise ValueError(f"the JAAS login module is not one of {', '.join(_OPTIONS)}")
    names = _OPTIONS[module]
    if "username" in names and not names.keys() <= options.keys():
        raise ValueError(f'{module} needs username="..." and password="..."')
    if options.get("tokenauth", "").lower() == "true":
        raise ValueError("delegation tokens are not supported")
    found = {name: options[option] for option, name in names.items() if option in options}
    if module in _MECHANISMS:
        found["sasl.mechanism"] = _MECHANISMS[module]
    if "clientId" in options:
        found["sasl.oauthbearer.method"] = "oidc"
    if extensions := [name for name in options if name.startswith(_EXTENSION)]:
        pairs = [f"{name.removeprefix(_EXTENSION)}={options[name]}" for name in extensions]
        found["sasl.oauthbearer.extensions"] = ",".join(pairs)
    return found
