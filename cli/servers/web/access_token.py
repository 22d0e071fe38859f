"""Protect a server with a token, where the cluster has no passwords that could identify its users.

Such a server does everything with its own credentials, so it must not serve whoever reaches it.
"""

import re
import secrets
from typing import Final

from cli.servers.web.listener import WebListener
from metadata.input.files import PASSWORDS, read_text
from partitions.clients.tools.client_settings import registries
from partitions.clients.tools.errors import Invalid
from partitions.clients.tools.target import CERTIFICATE_SETTINGS, Target

_TOKEN: Final = re.compile(r"[!-~]{16,256}")


def token_of(listener: WebListener, target: Target, *, uses_registry: bool = False) -> str:
    """Return the token that a server's users need, or an empty string if they need none.

    `uses_registry` says that the server also has the `target`'s credentials for a schema registry.
    Raises Invalid and InvalidFile.
    """
    protocol = dict(target.client_settings).get("security.protocol", "").lower()
    if protocol.startswith("sasl_"):
        if listener.token_file is not None:
            raise Invalid("--token-file is not for SASL, where users log in as themselves")
        return ""
    if listener.token_file is not None:
        token = read_text(listener.token_file, PASSWORDS).strip()
        if not _TOKEN.fullmatch(token):
            raise Invalid(
                f"{listener.token_file}: a token has 16 to 256 ASCII characters without spaces; "
                "`quorate storage random-id` generates one"
            )
        return token
    has_credentials = target.logs_in
    has_credentials |= uses_registry and _has_registry_credentials(target)
    is_needed = has_credentials and not listener.unsafe_no_authentication
    return secrets.token_hex(24) if is_needed else ""


def _has_registry_credentials(target: Target) -> bool:
    names = {name.removeprefix(registries.PREFIX) for name, _ in target.registry.settings}
    urls = ",".join(text for _, text in target.registry.named).lower()
    inherits_certificate = "https://" in urls and target.has_certificate
    has_own = not names.isdisjoint((registries.USER_INFO, registries.TOKEN, *CERTIFICATE_SETTINGS))
    return has_own or "@" in urls or inherits_certificate
