"""Accepts Kerberos authentications with the system's GSSAPI library. Its calls read files, so they
may block."""

from collections.abc import Callable, Iterator
from contextlib import contextmanager

import gssapi
from gssapi.exceptions import GSSError

from metadata.cluster.settings.authentication import KerberosLogin
from partitions.broker.security.sasl.exchange import SaslFailed
from partitions.broker.security.sasl.gssapi import GssapiContext
from raftlog.errors import Misconfigured


def acceptor(jaas: KerberosLogin) -> Callable[[], GssapiContext]:
    """Load the broker's Kerberos credentials, and return a function that creates the context for
    each authentication. Raise Misconfigured if the keytab lacks the principal."""
    try:
        name = gssapi.Name(jaas.principal, gssapi.NameType.kerberos_principal)
        store = {"keytab": jaas.keytab}
        mechanisms = [gssapi.MechType.kerberos]  # or clients could negotiate others
        credentials = gssapi.Credentials(name=name, usage="accept", store=store, mechs=mechanisms)
    except GSSError as error:
        raise Misconfigured(f"Kerberos, {jaas.principal} in {jaas.keytab}: {error}") from error
    return lambda: KerberosContext(credentials)


@contextmanager
def _failures() -> Iterator[None]:
    try:
        yield
    except GSSError as error:
        raise SaslFailed(f"Kerberos: {error}") from error


class KerberosContext:
    """One client's `GssapiContext`, on the system's Kerberos library."""

    def __init__(self, credentials: gssapi.Credentials) -> None:
        self._context = gssapi.SecurityContext(creds=credentials, usage="accept")
        self.complete = False

    def step(self, token: bytes) -> bytes:
        """Process the client's next Kerberos token, and return the token to send back, which may be
        empty."""
        with _failures():
            answer = self._context.step(token)
            self.complete = self._context.complete
            return answer or b""

    def principal(self) -> str:
        """Return the client's Kerberos principal. Call this only after the exchange of GSSAPI
        tokens has completed."""
        with _failures():
            return str(self._context.initiator_name)

    def wrap(self, message: bytes) -> bytes:
        """Sign a message for the client, without encrypting it."""
        with _failures():
            wrapped: bytes = self._context.wrap(message, False).message
            return wrapped

    def unwrap(self, message: bytes) -> bytes:
        """Verify the signature of a client's message, and return its content."""
        with _failures():
            unwrapped: bytes = self._context.unwrap(message).message
            return unwrapped
