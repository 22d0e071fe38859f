"""Parses and validates the settings of listeners whose clients authenticate with SASL.

The settings themselves are defined in `metadata.cluster.settings.security`.

- `rules` checks that each enabled mechanism has the settings that it needs.
- `jaas` reads PLAIN's users and the broker's Kerberos principal from `sasl.jaas.config`.
- `kerberos_names` maps clients' Kerberos principals to short names.
- `java_regex` translates the Java regular expressions in those mappings.
"""

from metadata.cluster.settings.authentication.jaas import (
    KERBEROS_MODULE,
    PLAIN_MODULE,
    KerberosLogin,
    kerberos_login,
    plain_passwords,
)
from metadata.cluster.settings.authentication.kerberos_names import NameRules
from metadata.cluster.settings.authentication.rules import SASL_PROTOCOLS, authentication_problems

__all__ = [
    "KERBEROS_MODULE",
    "PLAIN_MODULE",
    "SASL_PROTOCOLS",
    "KerberosLogin",
    "NameRules",
    "authentication_problems",
    "kerberos_login",
    "plain_passwords",
]
