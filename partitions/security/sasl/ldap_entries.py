"""Finds the entry of a user on an LDAP server, and binds as this entry."""

from __future__ import annotations

import re
import unicodedata
from collections.abc import Callable
from typing import Final, NamedTuple, Protocol

from partitions.security.sasl.exchange import UNKNOWN, SaslFailed

SEVERAL: Final = "the LDAP server has several entries for this user"
_SPECIAL: Final = re.compile(r'[\\,+"<>;=#]')
_OTHER_FORMS: Final = re.compile(r"[\\/={]")
"""With these, a name could be a DN, or another name of some account in Active Directory."""
Check = Callable[[str, bytes], bool]
"""Is this the user's password? Blocks; raises SaslFailed, and NotReady without an answer."""


class LdapSearch(NamedTuple):
    """How to search for a user."""

    base: str
    filter: str
    """With `{}` for the name."""
    account: str | None = None
    """The DN with which the broker authenticates to search. None: it searches anonymously."""
    password: str | None = None


class LdapDirectory(Protocol):
    """An LDAP server. Its methods block, and raise NotReady without an answer."""

    def bind(self, dn: str, password: bytes) -> bool:
        """Does the server accept this DN and password?"""

    def search(self, search: LdapSearch, user: str) -> list[str]:
        """The DNs of the user's entries, at most two."""


def spelling(name: str) -> str:
    """A name as ACLs have it."""
    return unicodedata.normalize("NFC", name.lower())


def by_dn(directory: LdapDirectory, template: str) -> Check:
    """`template`: the DN of every user, or a name of Active Directory, with `{}` for the name.

    Names are ASCII: a server may take `josé` for `jose`, and only a search shows which one exists.
    """

    def check(user: str, password: bytes) -> bool:
        if not user.isascii():
            raise SaslFailed("names beyond ASCII need sasl.plain.ldap.user.search.base", user)
        if "=" in template:
            name = _SPECIAL.sub(lambda found: f"\\{ord(found[0]):02x}", user)  # RFC 4514
        elif _OTHER_FORMS.search(user):
            raise SaslFailed("the name has characters that are not supported with LDAP", user)
        else:
            name = user
        return directory.bind(template.replace("{}", name), password)

    return check


def by_search(directory: LdapDirectory, search: LdapSearch) -> Check:
    """A user is the only entry that the search finds."""

    def check(user: str, password: bytes) -> bool:
        found = directory.search(search, user)
        if len(found) == 1:
            return directory.bind(found[0], password)
        directory.bind(search.base, password)  # so that it takes as long as a wrong password
        raise SaslFailed(SEVERAL if found else UNKNOWN, user)

    return check
