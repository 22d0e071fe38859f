"""The settings of listeners whose clients authenticate (SASL).

The settings themselves are in `metadata.settings.security`. Here are the rules that involve several
of them (`rules`): each enabled mechanism must have what it needs to check authentication. `jaas`
reads the users of PLAIN and the broker's Kerberos principal in `sasl.jaas.config`, whose format is
that of Java's login modules. `kerberos_names` shortens the principals of clients, with the patterns
of `java_regex`.
"""

from __future__ import annotations

from metadata.settings.authentication.jaas import (
    KERBEROS_MODULE,
    PLAIN_MODULE,
    KerberosLogin,
    kerberos_login,
    plain_passwords,
)
from metadata.settings.authentication.kerberos_names import NameRules
from metadata.settings.authentication.rules import SASL_PROTOCOLS, authentication_problems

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
