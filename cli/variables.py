"""Names the environment variables that commands read, other than a broker's settings."""

from typing import Final

from partitions.clients.tools.client_settings import registries
from partitions.clients.tools.target import (
    BOOTSTRAP_VARIABLE,
    CLIENT_CONFIG_VARIABLE,
    META_VARIABLE,
    PROFILE_VARIABLE,
)
from raftlog import launcher

OUTPUT_VARIABLE: Final = "QUORATE_OUTPUT"
LOG_FORMAT_VARIABLE: Final = "QUORATE_LOG_FORMAT"
BACKUP_PASSPHRASE_VARIABLE: Final = "QUORATE_BACKUP_PASSPHRASE"

# The clients and members of a key-value store read these.
SECRET_VARIABLE: Final = "QUORATE_META_SECRET"
"""The variable with the shared secret by which clients authenticate to a key-value store. There is
no option for it, because every user of the machine can read a command's arguments."""
PEER_SECRET_VARIABLE: Final = "QUORATE_META_PEER_SECRET"
ALTERNATE_SECRET_VARIABLE: Final = "QUORATE_META_ALTERNATE_SECRET"
ALTERNATE_PEER_SECRET_VARIABLE: Final = "QUORATE_META_ALTERNATE_PEER_SECRET"
KEY_PASSWORD_VARIABLE: Final = "QUORATE_META_KEY_PASSWORD"
USER_VARIABLE: Final = "QUORATE_META_USER"
PASSWORD_VARIABLE: Final = "QUORATE_META_PASSWORD"

# The entry point of the container reads these.
APPLY: Final = "QUORATE_APPLY"
CONFIG: Final = "QUORATE_CONFIG"
FIRST_USER: Final = "QUORATE_FIRST_USER"
FIRST_PASSWORD: Final = "QUORATE_FIRST_PASSWORD"
FOUND_IF_EMPTY: Final = "QUORATE_FOUND_IF_EMPTY"
HOSTS: Final = "QUORATE_CLUSTER_HOSTS"

COMMAND_LINE_VARIABLES: Final = (
    *(BOOTSTRAP_VARIABLE, CLIENT_CONFIG_VARIABLE, META_VARIABLE, PROFILE_VARIABLE),
    *(OUTPUT_VARIABLE, LOG_FORMAT_VARIABLE, launcher.VARIABLE, registries.VARIABLE),
    *(SECRET_VARIABLE, PEER_SECRET_VARIABLE, KEY_PASSWORD_VARIABLE),
    *(ALTERNATE_SECRET_VARIABLE, ALTERNATE_PEER_SECRET_VARIABLE),
    *(USER_VARIABLE, PASSWORD_VARIABLE, "QUORATE_LOCK_TOKEN"),
    *("QUORATE_META_CACERT", "QUORATE_META_CERT", "QUORATE_META_KEY"),
    BACKUP_PASSPHRASE_VARIABLE,
    *(APPLY, CONFIG, FIRST_USER, FIRST_PASSWORD, FOUND_IF_EMPTY, HOSTS),
)
"""A broker ignores these environment variables, although they have the prefix of its settings."""
