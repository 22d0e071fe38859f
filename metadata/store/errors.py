"""Errors of a store. The type determines what to do, the text has the reason.

Subclasses of `Refused` are results of the replicated state, the same on every member. They are sent
as a list of name, text and number, and raised again at the caller.
"""

from __future__ import annotations

from typing import Any


class StoreError(Exception):
    """Base class of a store's errors."""


class Unavailable(StoreError):
    """No majority of the members answered in time. Nothing was changed, so it is safe to retry."""


class OutcomeUnknown(StoreError):
    """A write timed out. It may have been applied, or may still be: read to find out."""


class LeaseLost(StoreError):
    """The lease of a block expired, so the block was cancelled: another process may hold its
    lock."""


class Locked(StoreError):
    """The lock, or the leadership, is held by another process, and the wait has timed out."""


class Closed(StoreError):
    """This store was closed, or its process was forked: open one here."""


class Removed(Closed):
    """This member was removed from the store, or replaced. Its directory cannot be used any
    more."""


class UnrelatedStore(Closed):
    """A client has reached another store than before, and no restore has made that one. Its
    revisions, leases and lock tokens mean nothing there: connect again, and read all anew."""


class MemberLost(StoreError):
    """The store knows this address with another directory, whose acknowledged state is lost."""


class Refused(StoreError):
    """The request was answered, and nothing was changed."""

    def __init__(self, text: str, number: int = 0) -> None:
        """`number`: the value of the subclass's own attribute."""
        super().__init__(text)
        self.number = number


class InvalidRequest(Refused):
    """The request is invalid: an empty key, or one key written twice, for example."""


class DuplicateKey(InvalidRequest):
    """A transaction changes a key twice."""


class TooManyOperations(InvalidRequest):
    """A transaction has too many operations, or is nested too deeply."""


class TooLarge(Refused):
    """A key, a value or the whole request is over its limit."""


class NoSpace(Refused):
    """The store's quota or a broker's disk is used up. Reads, deletes and compaction still work."""


class Compacted(Refused):
    """The requested revision has been compacted."""

    @property
    def revision(self) -> int:
        """The oldest revision that can still be read: continue from here."""
        return self.number


class FutureRevision(Refused):
    """The requested revision is in the future."""

    @property
    def revision(self) -> int:
        """The current revision."""
        return self.number


class KeyNotFound(Refused):
    """A put that keeps the value or the lease needs an existing key."""


class LeaseNotFound(Refused):
    """The lease has expired, was revoked, or never existed."""


class LeaseExists(Refused):
    """A lease with this id was granted before."""


class NotAMember(Refused):
    """The store has no such member."""


class SessionExpired(Refused):
    """The session of this write has expired: the write was not applied now."""

    @property
    def never_applied(self) -> bool:
        """Whether it is certain that no earlier attempt was applied, either."""
        return bool(self.number)


class LoginRequired(Refused):
    """Authentication is enabled, and the client has no user, or its authentication has expired."""


class LoginFailed(Refused):
    """The user or the password is wrong."""


class PermissionDenied(Refused):
    """The user's roles do not allow the request."""


class AuthRefused(Refused):
    """A change of users or roles is impossible: the user exists already, for example."""


KINDS: dict[str, type[Refused]] = {kind.__name__: kind for kind in Refused.__subclasses__()}


def encode(error: Refused) -> list[Any]:
    """The error as a list, for messages and for the replicated sessions."""
    return [type(error).__name__, str(error), error.number]


def decode(fields: Any) -> Refused:
    """The reverse of `encode`; an unknown error of a later release becomes an InvalidRequest."""
    name, text, number = fields
    return KINDS.get(name, InvalidRequest)(text, number)
