"""Finds a user's entry on an LDAP server, by a DN template or a search, and binds as that entry to
check the password. The search also finds the user's groups."""

import re
import unicodedata
from collections.abc import Callable
from typing import TYPE_CHECKING, Final, NamedTuple, Protocol

from partitions.broker.security.sasl.exchange import SaslFailed
from partitions.broker.security.sasl.user_groups import of_ldap_values

if TYPE_CHECKING:
    from metadata.cluster.settings.authentication.java_regex import JavaPattern

SEVERAL: Final = "the LDAP server has several entries for this user"
ABSENT: Final = "there is no such user, or the account is disabled"
_SPECIAL: Final = re.compile(r'[\\,+"<>;=#]')
_OTHER_FORMS: Final = re.compile(r"[\\/={]")
"""Characters that are unsafe in a user name for a bind. With them, the server could read the name
as a DN, or as another way to name an Active Directory account, such as a domain-qualified name."""
Check = Callable[[str, bytes], bool]
"""Returns whether a user and a password match. It blocks, and raises SaslFailed for an unusable
user, or NotReady if the server does not respond."""
GroupSearch = Callable[[str], frozenset[str]]
"""Returns a user's groups. It blocks and raises like a `Check`."""
UserSearch = Callable[[str], None]
"""Raises SaslFailed unless a user has exactly one entry. It blocks and raises like a `Check`."""


class LdapSearch(NamedTuple):
    """Where and how the broker searches the directory for a user's entry."""

    base: str
    filter: str
    """In this LDAP search filter, `{}` stands for the user's name."""
    account: str | None = None
    """The broker binds with this DN to search. With None, it searches anonymously."""
    password: str | None = None


class LdapDirectory(Protocol):
    """An LDAP server. The methods block, and raise NotReady if it does not respond."""

    def bind(self, dn: str, password: bytes) -> bool:
        """Return whether the server accepts this DN and password."""

    def bind_again(self, dn: str, password: bytes, search: LdapSearch) -> bool:
        """Like `bind`, but also true if the account is only locked after wrong passwords."""

    def search(self, search: LdapSearch, user: str) -> list[str]:
        """Return the DNs of the entries that match the user, at most two. Here and in `values`, a
        disabled account has no entry."""

    def values(self, search: LdapSearch, user: str, attribute: str) -> list[list[bytes]]:
        """Return the attribute's values in each entry that matches the user, at most two."""


def spelling(name: str) -> str:
    """Normalize an LDAP user's name to the form that ACLs must use: lower case, in Unicode NFC."""
    return unicodedata.normalize("NFC", name.lower())


def by_dn(directory: LdapDirectory, template: str) -> Check:
    """Return a password check that binds as `template` with the user's name in place of `{}`."""
    return lambda user, password: directory.bind(_dn(template, user), password)


def again_by_dn(directory: LdapDirectory, template: str, search: LdapSearch) -> Check:
    """Return the check of `by_dn` for a user who is connected, and whom a lock must not end."""
    return lambda user, password: directory.bind_again(_dn(template, user), password, search)


def _dn(template: str, user: str) -> str:
    """Put a user's name into a DN, or into an account name of Active Directory.

    Names must be ASCII: a server may take `josé` for `jose`, and only a search shows which one
    exists.
    """
    if not user.isascii():
        raise SaslFailed("names beyond ASCII need sasl.plain.ldap.user.search.base", user)
    if "=" in template:
        name = _SPECIAL.sub(lambda found: f"\\{ord(found[0]):02x}", user)  # RFC 4514
    elif _OTHER_FORMS.search(user):
        raise SaslFailed("the name has characters that are not supported with LDAP", user)
    else:
        name = user
    return template.replace("{}", name)


def by_search(directory: LdapDirectory, search: LdapSearch) -> Check:
    """Return a password check that searches for the user's entry and binds as it. The search must
    find exactly one entry."""

    def check(user: str, password: bytes) -> bool:
        found = directory.search(search, user)
        if len(found) == 1:
            return directory.bind(found[0], password)
        directory.bind(search.base, password)  # so that it takes as long as a wrong password
        raise SaslFailed(SEVERAL if found else ABSENT, user)

    return check


def user_search(directory: LdapDirectory, search: LdapSearch) -> UserSearch:
    """Return a check that a user is still in the directory, which needs no password."""

    def find(user: str) -> None:
        found = directory.search(search, user)
        if len(found) != 1:
            raise SaslFailed(SEVERAL if found else ABSENT, user)

    return find


def group_search(
    directory: LdapDirectory, search: LdapSearch, attribute: str, pattern: JavaPattern
) -> GroupSearch:
    """Return a search for the groups that an attribute of the user's entry names."""

    def groups_of(user: str) -> frozenset[str]:
        found = directory.values(search, user, attribute)
        if len(found) != 1:  # the entry has changed since its password was cached
            raise SaslFailed(SEVERAL if found else ABSENT, user)
        return of_ldap_values(found[0], pattern, user)

    return groups_of
