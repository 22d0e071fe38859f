"""Settings of Apache Kafka 4.4 for features that are not implemented.

Plain data, grouped by the missing feature. Of those in `UNAVAILABLE` only the defaults are
accepted: another value would suggest that something is secured or limited. Those in `HARMLESS` take
any value, and have no effect. `table` loads this file on first use.
"""

from collections.abc import Mapping

from metadata.cluster.settings.definition import ConfigType
from metadata.cluster.settings.rows import MAX, UnreadSetting

BOOLEAN, STRING, INT, SHORT = (
    ConfigType.BOOLEAN,
    ConfigType.STRING,
    ConfigType.INT,
    ConfigType.SHORT,
)
LONG, DOUBLE, LIST = ConfigType.LONG, ConfigType.DOUBLE, ConfigType.LIST
CLASS, PASSWORD = ConfigType.CLASS, ConfigType.PASSWORD

UNAVAILABLE: Mapping[str, tuple[UnreadSetting, ...]] = {
    "TLS is done by OpenSSL, not by classes of Java": (
        UnreadSetting("security.providers", STRING, None),
        UnreadSetting("ssl.allow.dn.changes", BOOLEAN, "false"),
        UnreadSetting("ssl.endpoint.identification.algorithm", STRING, "https", dynamic=True),
        UnreadSetting("ssl.engine.factory.class", CLASS, None, dynamic=True),
        UnreadSetting("ssl.keymanager.algorithm", STRING, "SunX509", dynamic=True),
        UnreadSetting("ssl.keystore.password", PASSWORD, None, dynamic=True),
        UnreadSetting("ssl.protocol", STRING, "TLSv1.3", dynamic=True),
        UnreadSetting("ssl.provider", STRING, None, dynamic=True),
        UnreadSetting("ssl.secure.random.implementation", STRING, None, dynamic=True),
        UnreadSetting("ssl.trustmanager.algorithm", STRING, "PKIX", dynamic=True),
        UnreadSetting("ssl.truststore.password", PASSWORD, None, dynamic=True),
    ),
    "the principal is built by quorate": (
        UnreadSetting(
            "principal.builder.class",
            CLASS,
            "org.apache.kafka.common.security.authenticator.DefaultKafkaPrincipalBuilder",
            dynamic=True,
        ),
    ),
    "delegation tokens are not available in this release": (
        UnreadSetting("delegation.token.secret.key", PASSWORD, None),
    ),
    "Java classes cannot be loaded": (
        UnreadSetting("alter.config.policy.class.name", CLASS, None),
        UnreadSetting("client.quota.callback.class", CLASS, None),
        UnreadSetting("config.providers", LIST, "", dynamic=True),
        UnreadSetting("create.topic.policy.class.name", CLASS, None),
        UnreadSetting(
            "sasl.oauthbearer.jwt.validator.class",
            CLASS,
            "org.apache.kafka.common.security.oauthbearer.DefaultJwtValidator",
        ),
    ),
    "this limit is not available in this release": (
        UnreadSetting("max.connections.per.ip.overrides", STRING, "", dynamic=True),
    ),
    "a decompressed batch has a fixed limit, which a larger `max.message.bytes` raises": (
        UnreadSetting(
            "max.decompressed.message.bytes",
            INT,
            "2147483639",
            broker="max.decompressed.message.bytes",
        ),
    ),
}

HARMLESS: Mapping[str, tuple[UnreadSetting, ...]] = {
    "brokers do not authenticate to each other with SASL": (
        UnreadSetting("sasl.client.callback.handler.class", CLASS, None),
        UnreadSetting("sasl.kerberos.kinit.cmd", STRING, "/usr/bin/kinit", dynamic=True),
        UnreadSetting("sasl.kerberos.min.time.before.relogin", LONG, "60000", dynamic=True),
        UnreadSetting("sasl.kerberos.ticket.renew.jitter", DOUBLE, "0.05", dynamic=True),
        UnreadSetting("sasl.kerberos.ticket.renew.window.factor", DOUBLE, "0.8", dynamic=True),
        UnreadSetting("sasl.login.callback.handler.class", CLASS, None),
        UnreadSetting("sasl.login.class", CLASS, None),
        UnreadSetting("sasl.login.connect.timeout.ms", INT, None),
        UnreadSetting("sasl.login.read.timeout.ms", INT, None),
        UnreadSetting("sasl.login.refresh.buffer.seconds", SHORT, "300", dynamic=True),
        UnreadSetting("sasl.login.refresh.min.period.seconds", SHORT, "60", dynamic=True),
        UnreadSetting("sasl.login.refresh.window.factor", DOUBLE, "0.8", dynamic=True),
        UnreadSetting("sasl.login.refresh.window.jitter", DOUBLE, "0.05", dynamic=True),
        UnreadSetting("sasl.login.retry.backoff.max.ms", LONG, "10000"),
        UnreadSetting("sasl.login.retry.backoff.ms", LONG, "100"),
        UnreadSetting("sasl.mechanism.controller.protocol", STRING, "GSSAPI"),
        UnreadSetting("sasl.mechanism.inter.broker.protocol", STRING, "GSSAPI", dynamic=True),
        UnreadSetting("sasl.oauthbearer.assertion.algorithm", STRING, "RS256"),
        UnreadSetting("sasl.oauthbearer.assertion.claim.aud", STRING, None),
        UnreadSetting("sasl.oauthbearer.assertion.claim.exp.seconds", INT, "300"),
        UnreadSetting("sasl.oauthbearer.assertion.claim.iss", STRING, None),
        UnreadSetting("sasl.oauthbearer.assertion.claim.jti.include", BOOLEAN, "false"),
        UnreadSetting("sasl.oauthbearer.assertion.claim.nbf.seconds", INT, "60"),
        UnreadSetting("sasl.oauthbearer.assertion.claim.sub", STRING, None),
        UnreadSetting("sasl.oauthbearer.assertion.file", STRING, None),
        UnreadSetting("sasl.oauthbearer.assertion.private.key.file", STRING, None),
        UnreadSetting("sasl.oauthbearer.assertion.private.key.passphrase", PASSWORD, None),
        UnreadSetting("sasl.oauthbearer.assertion.template.file", STRING, None),
        UnreadSetting("sasl.oauthbearer.client.credentials.client.id", STRING, None),
        UnreadSetting("sasl.oauthbearer.client.credentials.client.secret", PASSWORD, None),
        UnreadSetting(
            "sasl.oauthbearer.jwt.retriever.class",
            CLASS,
            "org.apache.kafka.common.security.oauthbearer.DefaultJwtRetriever",
        ),
        UnreadSetting("sasl.oauthbearer.token.endpoint.url", STRING, None, side_effects=True),
    ),
    "Java classes cannot be loaded": (
        UnreadSetting("group.streams.topology.description.plugin.class", CLASS, None),
        UnreadSetting("kafka.metrics.reporters", LIST, ""),
        UnreadSetting(
            "metric.reporters", LIST, "org.apache.kafka.common.metrics.JmxReporter", dynamic=True
        ),
    ),
    "tiered storage has no plug-ins here: `remote.log.storage.url` names the store": (
        UnreadSetting(
            "remote.log.metadata.manager.class.name",
            STRING,
            "org.apache.kafka.server.log.remote.metadata.storage.TopicBasedRemoteLogMetadataManager",
        ),
        UnreadSetting("remote.log.metadata.manager.class.path", STRING, None),
        UnreadSetting("remote.log.storage.manager.class.name", STRING, None),
        UnreadSetting("remote.log.storage.manager.class.path", STRING, None),
    ),
    "a broker has one directory, `log.dirs`, for everything; `broker decommission` empties it": (
        UnreadSetting("cordoned.log.dirs", LIST, "", dynamic=True),
        UnreadSetting("metadata.log.dir", STRING, None),
        UnreadSetting("replica.alter.log.dirs.io.max.bytes.per.second", LONG, MAX, dynamic=True),
    ),
    "the first voters are `controller.quorum.voters`; `quorate cluster voters` changes them": (
        UnreadSetting("controller.quorum.auto.join.enable", BOOLEAN, "false"),
    ),
    "protocols of groups cannot be disabled in this release": (
        UnreadSetting(
            "group.coordinator.rebalance.protocols",
            LIST,
            "classic,consumer,streams",
            words=("classic",),
        ),
    ),
    "two-phase commit is not available in this release": (
        UnreadSetting("transaction.two.phase.commit.enable", BOOLEAN, "false"),
    ),
}

FAMILIES: Mapping[str, str] = {
    "config.providers.": "Java classes cannot be loaded",
    "rlmm.config.": "tiered storage has no plug-ins here: remote.log.storage.url names the store",
    "rsm.config.": "tiered storage has no plug-ins here: remote.log.storage.url names the store",
}
"""Settings whose names begin with these prefixes are refused, each for the given reason."""
