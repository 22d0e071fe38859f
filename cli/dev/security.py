"""Applies `provisioning.security` to the cluster of `quorate dev --secure`.

The files are created once, in the directory `security` of the cluster.
"""

from pathlib import Path

from cli.dev.plan import BrokerPlan, DevPlan
from metadata.cluster.records import FirstUser
from metadata.input.text import shell_word
from partitions.clients.tools.errors import PreconditionFailed
from partitions.clients.tools.provisioning import security
from partitions.clients.tools.provisioning.security import ALICE, MECHANISM, PREFIX


def directory(plan: DevPlan) -> Path:
    """Return the directory that holds the cluster's certificates and client settings."""
    return plan.brokers[0].root / security.FOLDER


def client_config(plan: DevPlan, user: str) -> Path:
    return security.client_config(directory(plan), user)


def client_settings(plan: DevPlan, user: str) -> dict[str, str]:
    return security.client_settings(directory(plan), user)


def prepare(plan: DevPlan) -> tuple[FirstUser, ...]:
    """Create the certificates and client settings unless they exist, and return the first users."""
    folder = directory(plan)
    if not folder.exists() and any(broker.formatted for broker in plan.brokers):
        raise PreconditionFailed(
            f"{folder} is gone, which had the certificates and passwords of this cluster: put "
            "it back, or use another --data-dir"
        )
    hosts = {broker.id: broker.kafka.host for broker in plan.brokers}
    return security.prepare(folder, plan.cluster_id, hosts, plan.bootstrap)


def broker_settings(broker: BrokerPlan) -> dict[str, str]:
    """Return the settings that turn on TLS, authentication and ACLs for one broker."""
    of_store = {"listener.security.protocol.map": "SASL_SSL:SASL_SSL,STORE:SSL"}
    return {
        **(of_store if broker.store else {}),
        "listeners": f"SASL_SSL://{broker.kafka}",
        "advertised.listeners": f"SASL_SSL://{broker.kafka}",
        **security.broker_settings(broker.root / security.FOLDER, broker.id),
    }


def examples(plan: DevPlan, bootstrap: str) -> list[str]:
    """Return example settings with which common Kafka clients connect as the user alice."""
    settings = client_settings(plan, ALICE)
    pairs = {"bootstrap.servers": bootstrap, **settings}.items()
    authority, password = settings["ssl.ca.location"], settings["sasl.password"]
    module = "org.apache.kafka.common.security.scram.ScramLoginModule"
    return [
        f"{ALICE} may use topics and groups whose names begin with {PREFIX}",
        "confluent-kafka:",
        "  {" + ",\n   ".join([f'"{name}": "{value}"' for name, value in pairs]) + "}",
        "aiokafka:",
        f'  bootstrap_servers="{bootstrap}", security_protocol="SASL_SSL",',
        f'  ssl_context=ssl.create_default_context(cafile="{authority}"),',
        f'  sasl_mechanism="{MECHANISM}", sasl_plain_username="{ALICE}",',
        f'  sasl_plain_password="{password}"',
        "Java:",
        f"  bootstrap.servers={bootstrap}",
        "  security.protocol=SASL_SSL",
        "  ssl.truststore.type=PEM",
        f"  ssl.truststore.location={authority}",
        f"  sasl.mechanism={MECHANISM}",
        f'  sasl.jaas.config={module} required username="{ALICE}" password="{password}";',
        "kcat:",
        f"  kcat -F {shell_word(client_config(plan, ALICE))} -L",
    ]
