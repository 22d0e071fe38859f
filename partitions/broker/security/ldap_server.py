"""Searches an LDAP server for users, and checks their passwords by binding. All calls to the server
block."""

import re
import ssl
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from typing import Any, Final, NamedTuple
from urllib.parse import urlsplit

import ldap3
from ldap3.core.exceptions import LDAPException

from partitions.broker.security import ldap_accounts
from partitions.broker.security.sasl.exchange import NotReady
from partitions.broker.security.sasl.ldap_entries import LdapSearch, spelling
from raftlog import system
from raftlog.errors import Misconfigured

STEP_S: Final = 5
"""Connecting to the LDAP server, and each of its responses, may take this long."""
_ACCEPTED: Final = 0
_REFUSED: Final = frozenset({19, 32, 48, 49, 53})
"""Result codes that refuse a bind: a user who is locked after wrong passwords (389 Directory
Server), no such user, a user without a password, a wrong password, and a disabled user."""
_TOO_MANY_FAILURES: Final = 19
_LOCKED_OUT: Final = re.compile(r"\bdata 775\b")
"""Active Directory gives Windows' code for a lock only in the diagnostic message."""
_MORE: Final = 4
"""The result code sizeLimitExceeded: more entries match than were requested."""
_ENTRY: Final = "searchResEntry"
_ANY: Final = "(objectClass=*)"
ENTRIES_MAX: Final = 2
"""A search requests only this many entries, which is enough to notice an ambiguous user name."""
_COMPARISON: Final = re.compile(r"\(\s*([\w.;-]+)[^()=]*=([^()]*\{\}[^()]*)\)")
"""A comparison with the user's name (`{}`) in a search filter; captures attribute and value."""


def filter_for(template: str, name: str) -> str:
    """Insert a user's name into a search filter, escaped so that it matches only itself (RFC
    4515)."""
    escaped = [chr(byte) if bytes([byte]).isalnum() else f"\\{byte:02x}" for byte in name.encode()]
    return template.replace("{}", "".join(escaped))


def is_spelled_so(template: str, user: str, attributes: Mapping[str, Sequence[bytes]]) -> bool:
    """Return whether the LDAP entry with these `attributes`, found by the search filter `template`,
    has the user's name in the same spelling as `user`, apart from case.

    LDAP servers take `josé` for `jose`, or a ligature for its letters, but ACLs do not.
    """
    values = {spelling(each.decode(errors="replace")) for v in attributes.values() for each in v}
    wanted = {spelling(value.replace("{}", user)) for _, value in _COMPARISON.findall(template)}
    return bool(values & wanted) or all(each.isascii() for each in (user, *values))


class _Entry(NamedTuple):
    dn: str
    attributes: dict[str, Sequence[bytes]]
    """Those that the caller has asked for."""
    state: dict[str, Sequence[bytes]]
    """Those of `ldap_accounts.ATTRIBUTES`."""


def _entry(found: Mapping[str, Any]) -> _Entry:
    values = {name.lower(): each or () for name, each in found["raw_attributes"].items()}
    state = {name: values.pop(name.lower(), ()) for name in ldap_accounts.ATTRIBUTES}
    return _Entry(found["dn"], values, state)


class _Tls(ldap3.Tls):  # type: ignore[misc]
    """Makes ldap3 use our TLS context, so that OpenSSL verifies the certificate and host name."""

    def __init__(self, context: ssl.SSLContext) -> None:
        super().__init__(validate=ssl.CERT_REQUIRED)
        self._context = context

    def wrap_socket(self, connection: Any, do_handshake: bool = False) -> None:
        connection.socket = self._context.wrap_socket(
            connection.socket, server_hostname=connection.server.host
        )


class LdapServer:
    """The `LdapDirectory` at `sasl.plain.ldap.url`. Each call opens a new connection."""

    def __init__(self, url: str, ca_file: str | None, *, start_tls: bool) -> None:
        """With `start_tls`, a connection to an ldap:// URL is encrypted by StartTLS."""
        self.url = url
        self._parts = urlsplit(url)
        self._start_tls = start_tls and self._parts.scheme == "ldap"
        try:
            self._tls = _Tls(system.client_context(ca_file))
        except OSError as error:
            raise Misconfigured(f"sasl.plain.ldap.ca.location {ca_file}: {error}") from error

    def bind(self, dn: str, password: bytes) -> bool:
        """Return whether the server accepts this DN and password. Raise NotReady if it cannot
        tell."""
        with self._connection(dn, password) as connection:
            return self._is_bound(connection)

    def bind_again(self, dn: str, password: bytes, search: LdapSearch) -> bool:
        """Return whether the server accepts this DN and password, or has only locked the account
        after wrong passwords. OpenLDAP shows that in the entry alone, which the account of `search`
        reads."""
        with self._connection(dn, password) as connection:
            if self._is_bound(connection):
                return True
            result = connection.result
        state: Mapping[str, Sequence[bytes]] = {}
        with suppress(NotReady):  # Then the refusal stands.
            for entry in self._found(search._replace(base=dn), _ANY, [], ldap3.BASE):
                state = entry.state
        return not ldap_accounts.is_disabled(state) and (
            ldap_accounts.is_locked(state)
            or result["result"] == _TOO_MANY_FAILURES
            or bool(_LOCKED_OUT.search(result["message"] or ""))
        )

    def _is_bound(self, connection: Any) -> bool:
        code: int = connection.result["result"]
        if code not in _REFUSED:
            self._expect(connection, "check passwords", _ACCEPTED)
        return code == _ACCEPTED

    def search(self, search: LdapSearch, user: str) -> list[str]:
        """Return the DNs of at most two LDAP entries that match the user. If only one matches, but
        the name in it is spelled differently (such as `josé` for `jose`), return none."""
        entries = self._entries(search, user, [n for n, _ in _COMPARISON.findall(search.filter)])
        if len(entries) == 1 and not is_spelled_so(search.filter, user, entries[0].attributes):
            return []
        return [entry.dn for entry in entries]

    def values(self, search: LdapSearch, user: str, attribute: str) -> list[list[bytes]]:
        """Return the attribute's values in each of at most two LDAP entries that match the user.
        The server may return them under another name of the attribute."""
        return [
            [value for values in entry.attributes.values() for value in values]
            for entry in self._entries(search, user, [attribute])
        ]

    def _entries(self, search: LdapSearch, user: str, attributes: list[str]) -> list[_Entry]:
        """Search for a user. A disabled account counts as a deleted one."""
        found = self._found(search, filter_for(search.filter, user), attributes, ldap3.SUBTREE)
        return [] if len(found) == 1 and ldap_accounts.is_disabled(found[0].state) else found

    def _found(
        self, search: LdapSearch, wanted: str, attributes: list[str], scope: str
    ) -> list[_Entry]:
        password = None if search.password is None else search.password.encode()
        with self._connection(search.account, password) as connection:
            self._expect(connection, "accept the broker's own credentials", _ACCEPTED)
            connection.search(
                search.base,
                wanted,
                search_scope=scope,
                attributes=[*attributes, *ldap_accounts.ATTRIBUTES],
                size_limit=ENTRIES_MAX,
                time_limit=STEP_S,
            )
            self._expect(connection, "search for users", _ACCEPTED, _MORE)
            # The others refer to other servers.
            return [_entry(found) for found in connection.response if found["type"] == _ENTRY]

    def _expect(self, connection: Any, purpose: str, *codes: int) -> None:
        if connection.result["result"] not in codes:
            text = connection.result["description"]
            raise NotReady(f"the LDAP server {self.url} cannot {purpose}: {text}")

    @contextmanager
    def _connection(self, dn: str | None, password: bytes | None) -> Iterator[Any]:
        """Connect and bind, anonymously if `dn` is None, and yield the connection with the bind's
        `result`. Network errors are raised as NotReady."""
        connection = ldap3.Connection(
            self._server(),
            dn,
            password,  # as bytes: from a text, the library removes characters, perhaps all of them
            authentication=ldap3.ANONYMOUS if dn is None else ldap3.SIMPLE,
            receive_timeout=STEP_S,
            check_names=False,  # the library refuses DNs that servers accept, such as `dc=a, dc=b`
            auto_referrals=False,  # other servers do not get the password
        )
        try:
            connection.open()
            if self._start_tls and not connection.start_tls(read_server_info=False):
                raise LDAPException("it refuses StartTLS")
            connection.bind(read_server_info=False)
            yield connection
        except (LDAPException, OSError) as error:
            raise NotReady(f"the LDAP server {self.url} does not answer: {error}") from error
        finally:
            with suppress(LDAPException, OSError):  # after another error, which is the real one
                connection.unbind()
            if connection.socket is not None:
                connection.socket.close()  # the library leaves it open after some errors

    def _server(self) -> Any:
        return ldap3.Server(
            self._parts.hostname,
            self._parts.port,
            use_ssl=self._parts.scheme == "ldaps",
            tls=self._tls,
            get_info=ldap3.NONE,
            connect_timeout=STEP_S,
        )
