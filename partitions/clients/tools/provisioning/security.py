"""Creates the certificates, the two users and the client settings of a cluster on this machine.

`quorate dev --secure` and the secure mode of the pytest fixture keep them in one `folder`.
"""

import secrets
import tempfile
from collections.abc import Mapping
from pathlib import Path
from typing import Final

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
from metadata.input.properties import read_properties
from partitions.clients.tools.client_settings.client_files import ADDRESSES, read_client_file
from partitions.clients.tools.provisioning.first_users import first_users
from raftlog import system

FOLDER: Final = "security"
ADMIN: Final = "admin"
"""The cluster's super user."""
ALICE: Final = "alice"
"""A user with full access to the topics, groups and transactional ids that begin with `alice-`."""
USERS: Final = (ADMIN, ALICE)
PREFIX: Final = f"{ALICE}-"
MECHANISM: Final = ScramMechanism.SCRAM_SHA_256.title
PASSWORD_BYTES: Final = 12


def client_config(folder: Path, user: str) -> Path:
    """Return the path of a user's client settings, for `--client-config` and for kcat's -F."""
    return folder / f"{user}.properties"


def client_settings(folder: Path, user: str) -> dict[str, str]:
    """Return a user's TLS settings and credentials, under librdkafka's names."""
    settings = read_client_file(client_config(folder, user)).settings
    return {name: value for name, value in settings.items() if name != ADDRESSES}


def prepare(
    folder: Path, cluster_id: str, hosts: Mapping[int, str], bootstrap: str
) -> tuple[FirstUser, ...]:
    """Create the certificates and client settings, unless they exist.

    `hosts` has each broker's IP address. Return the SCRAM credentials and ACLs with which the data
    directories of the initial voters are formatted.
    """
    if not folder.exists():
        _make(folder, hosts)
    for user in USERS:
        _set_addresses(client_config(folder, user), bootstrap)
    passwords = {user: client_settings(folder, user)["sasl.password"] for user in USERS}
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
    known = first_users(users, cluster_id, lambda user: passwords[user])
    return (*known, *[AclSet(acl, exists=True) for acl in acls])


def _set_addresses(file: Path, bootstrap: str) -> None:
    """Set `bootstrap.servers` in a client settings file, if it is outdated or missing. Files that
    older releases wrote do not have it."""
    lines = read_properties(file, files.CLIENT_SETTINGS).splitlines()
    others = [line for line in lines if line.partition("=")[0].strip() != ADDRESSES]
    wanted = f"{ADDRESSES}={bootstrap}"
    if wanted not in lines:
        draft = file.with_name(f".{file.name}")
        with draft.open("w", encoding="utf-8") as stream:
            stream.writelines(f"{line}\n" for line in (wanted, *others))
            stream.flush()
            system.sync(stream.fileno())  # The file has the only copy of the password.
        draft.replace(file)


def _make(folder: Path, hosts: Mapping[int, str]) -> None:
    """Create `folder` with the cluster's certificates and its users' client settings.

    The files are written to a temporary directory that is then renamed, so that a killed process
    never leaves `folder` incomplete.
    """
    from partitions.clients.tools.provisioning.certificates import Authority
    from raftlog.host.mesh import node_uri

    authority = Authority()
    contents = {"ca.pem": authority.pem}
    for node, host in hosts.items():
        contents[f"broker-{node}.pem"] = authority.issue(f"broker {node}", host, node_uri(node))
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


def broker_settings(folder: Path, node: int) -> dict[str, str]:
    """Return a broker's settings for TLS and ACLs. Its listeners have to be SASL_SSL."""
    return {
        "security.inter.broker.protocol": "SSL",
        "ssl.keystore.location": str(folder / f"broker-{node}.pem"),
        "ssl.truststore.location": str(folder / "ca.pem"),
        "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        "super.users": f"User:{ADMIN}",
    }
