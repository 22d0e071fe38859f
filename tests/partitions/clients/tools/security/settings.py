"""Settings of a broker, for the rules to judge."""

from metadata.cluster.settings import BrokerSettings, load_settings

AUTHORIZER = "org.apache.kafka.metadata.authorizer.StandardAuthorizer"
CLOSED = {
    "node.id": "1",
    "log.dirs": "/data",
    "listeners": "SECURE://b1.example:9093",
    "listener.security.protocol.map": "SECURE:SASL_SSL",
    "peer.listener": "b1.example:9192",
    "security.inter.broker.protocol": "SSL",
    "ssl.keystore.location": "/own.pem",
    "ssl.truststore.location": "/ca.pem",
    "authorizer.class.name": AUTHORIZER,
    "super.users": "User:admin",
    "unsafe.open.store": "true",  # It has no store.
}


def settings(**changes: str) -> BrokerSettings:
    """Those of a closed broker, with changes; two underscores stand for a dot."""
    changed = {name.replace("__", "."): value for name, value in changes.items()}
    return load_settings(flags={**CLOSED, **changed})
