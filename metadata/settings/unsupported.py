"""Settings of Apache Kafka 4.4 for features that are not implemented.

Plain data, grouped by the missing feature. Of those in `UNAVAILABLE` only the defaults are
accepted: another value would suggest that something is secured or limited. Those in `HARMLESS` take
any value, and have no effect. `table` loads this file on first use.
"""

from __future__ import annotations

from collections.abc import Mapping

from metadata.settings.definition import ConfigType
from metadata.settings.rows import MAX, Row

BOOLEAN, STRING, INT, SHORT = (
    ConfigType.BOOLEAN,
    ConfigType.STRING,
    ConfigType.INT,
    ConfigType.SHORT,
)
LONG, DOUBLE, LIST = ConfigType.LONG, ConfigType.DOUBLE, ConfigType.LIST
CLASS, PASSWORD = ConfigType.CLASS, ConfigType.PASSWORD

UNAVAILABLE: Mapping[str, tuple[Row, ...]] = {
    "TLS is done by OpenSSL, not by classes of Java": (
        Row("security.providers", STRING, None),
        Row("ssl.allow.dn.changes", BOOLEAN, "false"),
        Row("ssl.allow.san.changes", BOOLEAN, "false"),
        Row("ssl.endpoint.identification.algorithm", STRING, "https", dynamic=True),
        Row("ssl.engine.factory.class", CLASS, None, dynamic=True),
        Row("ssl.keymanager.algorithm", STRING, "SunX509", dynamic=True),
        Row("ssl.keystore.password", PASSWORD, None, dynamic=True),
        Row("ssl.protocol", STRING, "TLSv1.3", dynamic=True),
        Row("ssl.provider", STRING, None, dynamic=True),
        Row("ssl.secure.random.implementation", STRING, None, dynamic=True),
        Row("ssl.trustmanager.algorithm", STRING, "PKIX", dynamic=True),
        Row("ssl.truststore.password", PASSWORD, None, dynamic=True),
    ),
    "the principal is built by quorate": (
        Row(
            "principal.builder.class",
            CLASS,
            "org.apache.kafka.common.security.authenticator.DefaultKafkaPrincipalBuilder",
            dynamic=True,
        ),
    ),
    "delegation tokens are not available in this release": (
        Row("delegation.token.secret.key", PASSWORD, None),
    ),
    "Java classes cannot be loaded": (
        Row("alter.config.policy.class.name", CLASS, None),
        Row("client.quota.callback.class", CLASS, None),
        Row("config.providers", LIST, "", dynamic=True),
        Row("create.topic.policy.class.name", CLASS, None),
        Row(
            "sasl.oauthbearer.jwt.validator.class",
            CLASS,
            "org.apache.kafka.common.security.oauthbearer.DefaultJwtValidator",
        ),
    ),
    "this limit is not available in this release": (
        Row("max.connections.per.ip.overrides", STRING, "", dynamic=True),
    ),
    "a batch that the broker decodes is limited to 8 MiB, or to `max.message.bytes` if larger": (
        Row(
            "max.decompressed.message.bytes",
            INT,
            "2147483639",
            broker="max.decompressed.message.bytes",
        ),
    ),
}

HARMLESS: Mapping[str, tuple[Row, ...]] = {
    "brokers do not authenticate to each other with SASL": (
        Row("sasl.client.callback.handler.class", CLASS, None),
        Row("sasl.kerberos.kinit.cmd", STRING, "/usr/bin/kinit", dynamic=True),
        Row("sasl.kerberos.min.time.before.relogin", LONG, "60000", dynamic=True),
        Row("sasl.kerberos.ticket.renew.jitter", DOUBLE, "0.05", dynamic=True),
        Row("sasl.kerberos.ticket.renew.window.factor", DOUBLE, "0.8", dynamic=True),
        Row("sasl.login.callback.handler.class", CLASS, None),
        Row("sasl.login.class", CLASS, None),
        Row("sasl.login.connect.timeout.ms", INT, None),
        Row("sasl.login.read.timeout.ms", INT, None),
        Row("sasl.login.refresh.buffer.seconds", SHORT, "300", dynamic=True),
        Row("sasl.login.refresh.min.period.seconds", SHORT, "60", dynamic=True),
        Row("sasl.login.refresh.window.factor", DOUBLE, "0.8", dynamic=True),
        Row("sasl.login.refresh.window.jitter", DOUBLE, "0.05", dynamic=True),
        Row("sasl.login.retry.backoff.max.ms", LONG, "10000"),
        Row("sasl.login.retry.backoff.ms", LONG, "100"),
        Row("sasl.mechanism.controller.protocol", STRING, "GSSAPI"),
        Row("sasl.mechanism.inter.broker.protocol", STRING, "GSSAPI", dynamic=True),
        Row("sasl.oauthbearer.assertion.algorithm", STRING, "RS256"),
        Row("sasl.oauthbearer.assertion.claim.aud", STRING, None),
        Row("sasl.oauthbearer.assertion.claim.exp.seconds", INT, "300"),
        Row("sasl.oauthbearer.assertion.claim.iss", STRING, None),
        Row("sasl.oauthbearer.assertion.claim.jti.include", BOOLEAN, "false"),
        Row("sasl.oauthbearer.assertion.claim.nbf.seconds", INT, "60"),
        Row("sasl.oauthbearer.assertion.claim.sub", STRING, None),
        Row("sasl.oauthbearer.assertion.file", STRING, None),
        Row("sasl.oauthbearer.assertion.private.key.file", STRING, None),
        Row("sasl.oauthbearer.assertion.private.key.passphrase", PASSWORD, None),
        Row("sasl.oauthbearer.assertion.template.file", STRING, None),
        Row("sasl.oauthbearer.client.credentials.client.id", STRING, None),
        Row("sasl.oauthbearer.client.credentials.client.secret", PASSWORD, None),
        Row(
            "sasl.oauthbearer.jwt.retriever.class",
            CLASS,
            "org.apache.kafka.common.security.oauthbearer.DefaultJwtRetriever",
        ),
        Row("sasl.oauthbearer.token.endpoint.url", STRING, None, side_effects=True),
    ),
    "Java classes cannot be loaded": (
        Row("group.streams.topology.description.plugin.class", CLASS, None),
        Row("kafka.metrics.reporters", LIST, ""),
        Row("metric.reporters", LIST, "org.apache.kafka.common.metrics.JmxReporter", dynamic=True),
    ),
    "tiered storage has no plug-ins here: `remote.log.storage.url` names the store": (
        Row(
            "remote.log.metadata.manager.class.name",
            STRING,
            "org.apache.kafka.server.log.remote.metadata.storage.TopicBasedRemoteLogMetadataManager",
        ),
        Row("remote.log.metadata.manager.class.path", STRING, None),
        Row("remote.log.storage.manager.class.name", STRING, None),
        Row("remote.log.storage.manager.class.path", STRING, None),
    ),
    "a broker has one directory, `log.dirs`, for everything; `broker decommission` empties it": (
        Row("cordoned.log.dirs", LIST, "", dynamic=True),
        Row("metadata.log.dir", STRING, None),
        Row("replica.alter.log.dirs.io.max.bytes.per.second", LONG, MAX, dynamic=True),
    ),
    "the first voters are `controller.quorum.voters`; `quorate cluster voters` changes them": (
        Row("controller.quorum.auto.join.enable", BOOLEAN, "false"),
    ),
    "protocols of groups cannot be disabled in this release": (
        Row(
            "group.coordinator.rebalance.protocols",
            LIST,
            "classic,consumer,streams",
            words=("classic",),
        ),
    ),
    "two-phase commit is not available in this release": (
        Row("transaction.two.phase.commit.enable", BOOLEAN, "false"),
    ),
}

FAMILIES: Mapping[str, str] = {
    "config.providers.": "Java classes cannot be loaded",
    "rlmm.config.": "tiered storage has no plug-ins here: remote.log.storage.url names the store",
    "rsm.config.": "tiered storage has no plug-ins here: remote.log.storage.url names the store",
}
"""Prefixes of names whose rest is chosen by the user."""
