"""Create the certificates, the two users and the client settings of `quorate dev --secure`.

The files are created once, in the directory `security` of the cluster.
"""

from __future__ import annotations

import secrets
import tempfile
from pathlib import Path
from typing import Final

from cli.dev.plan import BrokerPlan, DevPlan
from cli.offline.first_users import first_users
from metadata.cluster.acls import (
    WILDCARD,
    Acl,
    AclOperation,
    AclPermission,
    AclResourceType,
    PatternType,
)
from metadata.cluster.records import AclSet, FirstUser
from metadata.cluster.scram_credentials import ScramMechanism
from metadata.input import files
from metadata.input.text import shell_word
from partitions.tools.client_settings.client_files import ADDRESSES, read_client_file
from partitions.tools.errors import PreconditionFailed
from raftlog import system

ADMIN: Final = "admin"
"""This is the cluster's super user, who may do everything."""
ALICE: Final = "alice"
"""This user has full access to topics, groups and transactional ids that begin with `alice-`."""
USERS: Final = (ADMIN, ALICE)
PREFIX: Final = f"{ALICE}-"
MECHANISM: Final = ScramMechanism.SCRAM_SHA_256.title
PASSWORD_BYTES: Final = 12


def directory(plan: DevPlan) -> Path:
    """Return the directory that holds the cluster's certificates and client settings."""
    return plan.brokers[0].root / "security"


def client_config(plan: DevPlan, user: str) -> Path:
    """Return the path of a user's client settings, for `--client-config` and for kcat's -F."""
    return directory(plan) / f"{user}.properties"


def client_settings(plan: DevPlan, user: str) -> dict[str, str]:
    """Return a user's TLS settings and credentials, under librdkafka's names."""
    settings = read_client_file(client_config(plan, user)).settings
    return {name: value for name, value in settings.items() if name != ADDRESSES}


def prepare(plan: DevPlan) -> tuple[FirstUser, ...]:
    """Create the certificates and client settings of `quorate dev --secure`, unless they exist.

    Return the SCRAM credentials and ACLs with which the data directories of the initial voters are
    formatted.
    """
    folder = directory(plan)
    if not folder.exists():
        if any(broker.formatted for broker in plan.brokers):
            raise PreconditionFailed(
                f"{folder} is gone, which had the certificates and passwords of this cluster: put "
                "it back, or use another --data-dir"
            )
        _make(plan, folder)
    for user in USERS:
        _set_addresses(client_config(plan, user), plan.bootstrap)
    passwords = {user: client_settings(plan, user)["sasl.password"] for user in USERS}
    users = [
        f"{mechanism.title}=[name={user},password={password}]"
        for user, password in passwords.items()
        for mechanism in ScramMechanism
    ]
    kinds = (AclResourceType.TOPIC, AclResourceType.GROUP, AclResourceType.TRANSACTIONAL_ID)
    pattern, operation, permission = (
        int(number) for number in (PatternType.PREFIXED, AclOperation.ALL, AclPermission.ALLOW)
    )
    principal = f"User:{ALICE}"
    acls = [
        Acl(int(kind), PREFIX, pattern, principal, WILDCARD, operation, permission)
        for kind in kinds
    ]
    known = first_users(users, plan.cluster_id, lambda user: passwords[user])
    return (*known, *[AclSet(acl, exists=True) for acl in acls])


def _set_addresses(file: Path, bootstrap: str) -> None:
    """Set `bootstrap.servers` in a client settings file, if it is outdated or missing. Files that
    older releases wrote do not have it."""
    lines = files.read_text(file, files.CLIENT_SETTINGS, latin1=True).splitlines()
    others = [line for line in lines if line.partition("=")[0].strip() != ADDRESSES]
    wanted = f"{ADDRESSES}={bootstrap}"
    if wanted not in lines:
        draft = file.with_name(f".{file.name}")
        with draft.open("w", encoding="utf-8") as stream:
            stream.writelines(f"{line}\n" for line in (wanted, *others))
            stream.flush()
            system.sync(stream.fileno())  # The file has the only copy of the password.
        draft.replace(file)


def _make(plan: DevPlan, folder: Path) -> None:
    """Create `folder` with the dev cluster's certificates and its users' client settings.

    The files are written to a temporary directory that is then renamed, so that a killed process
    never leaves `folder` incomplete.
    """
    from cli.dev.certificates import Authority
    from raftlog.host.mesh import node_uri

    authority = Authority()
    contents = {"ca.pem": authority.pem}
    for broker in plan.brokers:
        contents[f"broker-{broker.id}.pem"] = authority.issue(
            f"broker {broker.id}", node_uri(broker.id)
        )
    for user in USERS:
        settings = {
            "security.protocol": "SASL_SSL",
            "ssl.ca.location": folder / "ca.pem",
            "sasl.mechanism": MECHANISM,
            "sasl.username": user,
            "sasl.password": secrets.token_urlsafe(PASSWORD_BYTES),
        }
        contents[f"{user}.properties"] = "".join(
            [f"{name}={value}\n" for name, value in settings.items()]
        ).encode()
    draft = Path(tempfile.mkdtemp(prefix=".security-", dir=folder.parent))  # for this user only
    for name, content in contents.items():
        (draft / name).write_bytes(content)
    draft.rename(folder)


def broker_settings(broker: BrokerPlan) -> dict[str, str]:
    """Return the settings that turn on TLS, authentication and ACLs for one broker."""
    folder = broker.root / "security"
    of_store = {"listener.security.protocol.map": "SASL_SSL:SASL_SSL,STORE:SSL"}
    return {
        **(of_store if broker.store else {}),
        "listeners": f"SASL_SSL://{broker.kafka}",
        "advertised.listeners": f"SASL_SSL://{broker.kafka}",
        "security.inter.broker.protocol": "SSL",
        "ssl.keystore.location": str(folder / f"broker-{broker.id}.pem"),
        "ssl.truststore.location": str(folder / "ca.pem"),
        "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        "super.users": f"User:{ADMIN}",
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
