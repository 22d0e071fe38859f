"""SASL PLAIN for the users of an LDAP server, to which the broker binds with the client's password.

To LDAP, `Alice` and `alice` are one user, as are names that differ by spaces or invisible
characters. To ACLs they would be several. So names are converted to lower case, and must have
single spaces between words and no invisible characters.
"""

import hashlib
from collections import OrderedDict
from collections.abc import Callable
from functools import partial
from typing import Final

from partitions.broker.security.sasl.exchange import (
    WRONG,
    Authenticated,
    BlockingCheck,
    Recheck,
    SaslFailed,
)
from partitions.broker.security.sasl.ldap_entries import Check, GroupSearch, UserSearch, spelling
from partitions.broker.security.sasl.plain import user_and_password

REMEMBERED_US: Final = 30_000_000
"""An accepted password is cached for this long, so that many clients can connect at once without
flooding the LDAP server."""
REMEMBERED_MAX: Final = 10_000
REFUSED: Final = "the LDAP server refuses the user or password"


class LdapUsers:
    """Checks passwords against one LDAP server, and briefly caches the accepted ones."""

    def __init__(
        self,
        is_right: Check,
        now_us: Callable[[], int],
        key: bytes,
        groups_of: GroupSearch | None = None,
        find: UserSearch | None = None,
        may_stay: Check | None = None,
    ) -> None:
        """`key` is a random secret, with which the cached passwords are hashed. Groups are never
        cached, so that a user who has left one loses its rights at the next authentication.
        `find` is None if the broker does not search for users. Then `may_stay`, or else `is_right`,
        checks the connected ones."""
        self._may_stay = may_stay or is_right
        self._find = find
        self._is_right = is_right
        self._groups_of = groups_of
        self._now_us = now_us
        self._key = key
        self._accepted: OrderedDict[bytes, int] = OrderedDict()
        """When each cache entry expires, by the keyed hash of user and password."""

    def check(self, name: str, password: bytes) -> Authenticated | BlockingCheck:
        """Accept the user at once if the LDAP server has recently accepted this password, and no
        groups are needed. Otherwise return a job that asks the server, which the caller must run in
        a thread. Raise SaslFailed for a name or password that can never be valid."""
        user = spelling(name)
        if not user.isprintable() or "" in user.split(" "):
            raise SaslFailed("the name has characters that are not supported with LDAP", name)
        if not password:  # the server would take this for an anonymous bind, and accept it
            raise SaslFailed(WRONG, user)
        if password.decode(errors="ignore").encode() != password:
            raise SaslFailed("the password is not UTF-8", user)
        secret = hashlib.blake2b(user.encode() + b"\0" + password, key=self._key).digest()
        is_cached = self._accepted.get(secret, 0) > self._now_us()
        # A bind fails after a change of the password, and counts towards a lockout. So it only
        # serves as the later check if there is no search.
        if self._find is None:
            recheck = Recheck(secret, BlockingCheck(partial(self._stays, user, password, secret)))
        else:
            recheck = Recheck((self, user), BlockingCheck(partial(self._found, self._find, user)))
        if not is_cached:
            return BlockingCheck(
                lambda: self._ask(user, password, secret)._replace(recheck=recheck)
            )
        if self._groups_of is None:
            return Authenticated(user, recheck=recheck)
        return BlockingCheck(lambda: self._with_groups(user)._replace(recheck=recheck))

    def _ask(self, user: str, password: bytes, secret: bytes) -> Authenticated:
        """Check the password with the LDAP server, and cache it if it is accepted. This blocks, and
        runs in a thread."""
        is_right = self._is_right(user, password)
        self._accepted.pop(secret, None)  # An accepted one goes to the end.
        if not is_right:
            raise SaslFailed(REFUSED, user)
        self._accepted[secret] = self._now_us() + REMEMBERED_US
        if len(self._accepted) > REMEMBERED_MAX:
            self._accepted.popitem(last=False)
        return self._with_groups(user)

    def _stays(self, user: str, password: bytes, secret: bytes) -> Authenticated:
        if not self._may_stay(user, password):
            self._accepted.pop(secret, None)
            raise SaslFailed(REFUSED, user)
        return Authenticated(user)

    def _found(self, find: UserSearch, user: str) -> Authenticated:
        if self._groups_of is None:  # Otherwise the search for the groups shows it.
            find(user)
        return self._with_groups(user)

    def _with_groups(self, user: str) -> Authenticated:
        if self._groups_of is None:
            return Authenticated(user)
        return Authenticated(user, groups=self._groups_of(user))


class LdapExchange:
    """One PLAIN authentication against an LDAP server, which takes a single message."""

    def __init__(self, users: LdapUsers) -> None:
        self._users = users

    def respond(self, message: bytes) -> Authenticated | BlockingCheck:
        """Check the user and password in the message."""
        return self._users.check(*user_and_password(message))
