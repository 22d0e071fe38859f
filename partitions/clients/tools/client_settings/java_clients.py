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


def is_without_effect(name: str, value: str) -> bool:
    """Return whether a setting only concerns Java's implementation, and so is ignored. librdkafka
    has some of the same names, but with other values."""
    return (
        _WITHOUT_EFFECT.fullmatch(name) is not None
        or (name == "ssl.cipher.suites" and ("_WITH_" in value or value.startswith("TLS_AES")))
        or (name == "partition.assignment.strategy" and "." in value)
        or (name == "sasl.kerberos.kinit.cmd" and value.endswith("kinit"))
    )


def value_of(name: str, value: str) -> str:
    """Translate a Java setting's value to librdkafka's spelling."""
    if name == "ssl.endpoint.identification.algorithm":
        return value.lower() or "none"
    if name == "sasl.mechanism":
        return value.upper()
    return "error" if (name, value) == ("auto.offset.reset", "none") else value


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
