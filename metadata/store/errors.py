"""The store's errors. The type tells the caller what to do, and the text gives the reason.

Subclasses of `Refused` are results of the replicated state, which are the same on every member.
They are sent as a list of name, text and number, and raised again at the caller.
"""

from typing import Any


class StoreError(Exception):
    """The base class of the store's errors."""


class Unavailable(StoreError):
    """No majority of the members answered in time. Nothing was changed, so it is safe to retry."""


class OutcomeUnknown(StoreError):
    """A write timed out. It may have been applied, or may still be: read to find out."""


class StaleSnapshot(StoreError):
    """No majority has confirmed a snapshot, so it may lack acknowledged writes. The text says
    whether it was saved."""


class LeaseLost(StoreError):
    """The lease that a `with` block held was lost, so another process may now hold its lock. On
    trio and asyncio, the block was cancelled."""


class Locked(StoreError):
    """The lock, or the leadership, is held by another process, and the wait has timed out."""


class Conflict(StoreError):
    """`Store.update` has written nothing, because others have changed the key during each of its
    attempts."""


class ConditionFailed(StoreError):
    """`Store.update` has written nothing, because one of its conditions is false."""


class Closed(StoreError):
    """The store was closed, has failed, or was opened by the parent of this forked process.

    Open a new one in this process.
    """


class Removed(Closed):
    """The member was removed from the store, or replaced. Its directory cannot be used any more."""


class UnrelatedStore(Closed):
    """A client has reconnected to a different store, which was not restored from a snapshot. The
    client's revisions, leases and lock tokens mean nothing there: connect anew, and read everything
    again."""


class MemberLost(StoreError):
    """A member was started with an empty or different data directory, while the store already lists
    a member at its address. It cannot take that member's place, because it lacks the writes that
    the member has acknowledged."""


class Refused(StoreError):
    """The store has refused the request, and nothing was changed."""

    def __init__(self, text: str, number: int = 0) -> None:
        super().__init__(text)
        # A detail that a subclass interprets, such as the revision of `Compacted`.
        self.number = number


class InvalidRequest(Refused):
    """The request is invalid, for example because it has an empty key, or writes a key twice."""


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
        """Return the oldest revision that can still be read."""
        return self.number


class FutureRevision(Refused):
    """The requested revision is in the future."""

    @property
    def revision(self) -> int:
        """Return the store's current revision."""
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
    """The client's session, by which the store deduplicates retried writes, has expired. This
    attempt of the write was not applied, but an earlier attempt may have been (see
    `never_applied`)."""

    @property
    def never_applied(self) -> bool:
        """Return whether it is certain that no earlier attempt of the write was applied either."""
        return bool(self.number)


class LoginRequired(Refused):
    """Authentication is enabled, and the client has no user, or its authentication has expired."""


class LoginFailed(Refused):
    """The user or the password is wrong."""


class PermissionDenied(Refused):
    """The user's roles do not allow the request."""


class AuthRefused(Refused):
    """A change of users or roles is impossible, for example because the user exists already."""


KINDS: dict[str, type[Refused]] = {kind.__name__: kind for kind in Refused.__subclasses__()}


def encode(error: Refused) -> list[Any]:
    """Encode an error as a list, for RPC answers and for the answers that sessions keep."""
    return [type(error).__name__, str(error), error.number]


def decode(fields: Any) -> StoreError:
    """Rebuild an error from the result of `encode`. An unknown error of a later release becomes an
    InvalidRequest."""
    name, text, number = fields
    if name == Unavailable.__name__:  # See `StoreMember.refusal`.
        return Unavailable(text)
    return KINDS.get(name, InvalidRequest)(text, number)
