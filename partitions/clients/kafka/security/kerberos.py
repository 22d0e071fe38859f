"""Authenticates with GSSAPI (RFC 4752), by the system's Kerberos. It needs the extra `kerberos`."""

import gssapi
from gssapi.exceptions import GSSError

from partitions.clients.kafka.security.authentication import refused
from partitions.clients.kafka.security.interfaces import Exchange

NO_PROTECTION = b"\1\0\0\0"
"""No GSSAPI security layer, as in Kafka: signing and encryption are left to TLS."""


class Kerberos:
    """Authenticates by Kerberos, with the key in a keytab, or else with the ticket from `kinit`."""

    mechanism = "GSSAPI"
    refusal = "it does not accept the ticket: its log says why; check sasl.kerberos.*"

    def __init__(self, service: str, principal: str = "", keytab: str = "") -> None:
        self._service = service
        self._principal = principal
        self._keytab = keytab

    def exchange(self, host: str) -> Exchange:
        """Yield the client's GSSAPI messages for this host, and receive the broker's replies."""
        try:
            broker = gssapi.Name(f"{self._service}@{host}", gssapi.NameType.hostbased_service)
            context = gssapi.SecurityContext(
                name=broker, creds=self._credentials(), mech=gssapi.MechType.kerberos
            )
            message = None
            while not context.complete:
                message = yield context.step(message) or b""
            context.unwrap(message)
            yield context.wrap(NO_PROTECTION, False).message
        except GSSError as error:
            raise refused(f"Kerberos: {error}; run kinit, or check sasl.kerberos.*") from error

    def _credentials(self) -> gssapi.Credentials:
        kind = gssapi.NameType.kerberos_principal
        name = gssapi.Name(self._principal, kind) if self._principal else None
        # The user's own cache of tickets is left as it is.
        store = {"client_keytab": self._keytab, "ccache": f"MEMORY:{id(self)}"}
        return gssapi.Credentials(
            name=name, usage="initiate", store=store if self._keytab else None
        )
