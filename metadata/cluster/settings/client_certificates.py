"""Finds the settings that require client certificates, but would have no effect."""

from collections.abc import Iterator, Mapping
from typing import Any, Final

from metadata.cluster.settings.security import LISTENER_PREFIX, listener_name

CLIENT_AUTH: Final = "ssl.client.auth"


def ignored_requirements(
    values: Mapping[str, Any], protocols: Mapping[str, str | None]
) -> Iterator[str]:
    """Yield a message for each. `protocols` has the security protocol of each of the broker's ports
    by its listener name, or None if the port is off."""
    if values[CLIENT_AUTH] == "required":
        if not {"SSL", "SASL_SSL"} & set(protocols.values()):
            yield (
                f"{CLIENT_AUTH}=required, but no listener has TLS: give one the protocol SSL in "
                "listener.security.protocol.map, or remove the setting"
            )
        for listener, protocol in protocols.items():
            own = listener_name(listener, CLIENT_AUTH)
            if protocol == "SASL_SSL" and own not in values:
                yield (
                    f"{CLIENT_AUTH}=required does not apply to {listener}, which has SASL_SSL. Set "
                    f"{own} to required if its clients need a certificate too, or else to none"
                )
    listeners = {listener_name(listener, CLIENT_AUTH): listener for listener in protocols}
    for name, value in values.items():
        if name.startswith(LISTENER_PREFIX) and name.endswith(CLIENT_AUTH) and value == "required":
            if name not in listeners:
                yield f"{name}=required names none of the listeners: correct or remove it"
            elif protocols[listeners[name]] in ("PLAINTEXT", "SASL_PLAINTEXT"):
                yield (
                    f"{name}=required, but {listeners[name]} has no TLS: turn that on "
                    "(docs/operate/tls.md), or remove the setting"
                )
