"""The operations that change users and roles, and `Actor`: the sender of a write, against whose
permissions it is checked."""

import re
from dataclasses import dataclass
from enum import IntEnum, auto
from typing import Final, Literal, NamedTuple

from raftlog.cbor_schema import BOOL, Int, SchemaError, Struct, Text

ROOT: Final = "root"
"""The role that may do everything, and the user that must have it."""
NAME_CHARACTERS_MAX: Final = 255
NAME: Final = Text(NAME_CHARACTERS_MAX)
ACTOR_BYTES_MAX: Final = 4 * NAME_CHARACTERS_MAX + 16
COST_MAX: Final = 15
"""The highest bcrypt cost that is accepted. Checking such a hash takes seconds."""
_HASH: Final = re.compile(rb"\$2[aby]\$(\d\d)\$[./A-Za-z0-9]{53}")

READ, WRITE, READ_WRITE = range(3)
ACCESSES: Final = ("read", "write", "readwrite")

ENABLE, DISABLE, ADD_USER, REMOVE_USER, SET_PASSWORD, GRANT_ROLE, REVOKE_ROLE = range(7)
ADD_ROLE, REMOVE_ROLE, GRANT_PERMISSION, REVOKE_PERMISSION = range(7, 11)


class AuthErrorReason(IntEnum):
    """An authentication error carries one of these reasons as its `number`, so that etcd's API can
    respond with etcd's text for it."""

    NO_USER = auto()
    OUTDATED = auto()
    DENIED = auto()
    WRONG_PASSWORD = auto()
    HAS_NO_PASSWORD = auto()
    NOT_ENABLED = auto()
    NO_ROOT_USER = auto()
    NO_ROOT_ROLE = auto()
    USER_EXISTS = auto()
    USER_NOT_FOUND = auto()
    ROLE_EXISTS = auto()
    ROLE_NOT_FOUND = auto()
    EMPTY_ROLE = auto()
    ROLE_NOT_GRANTED = auto()
    PERMISSION_NOT_GRANTED = auto()
    INVALID = auto()
    LONG_PASSWORD = auto()


class ChangeAuth(NamedTuple):
    """A change of users or roles. Each `action` uses only some of the fields."""

    action: int
    user: str = ""
    role: str = ""
    password: bytes | None = None
    """The hash. With None, the user can only authenticate with a certificate; b"" matches no
    password."""
    key: bytes = b""
    end: bytes | None = None
    access: int = READ


class AddToken(NamedTuple):
    """Registers a token, after a member has checked the user's password.

    Its answer is the number of changes to users, roles and tokens so far (`Auth.changes`), by which
    a member can tell whether it has applied this token yet.
    """

    digest: bytes
    user: str
    generation: int
    issued_ms: int


class RequestUser(NamedTuple):
    """The authenticated user who sent a request."""

    name: str
    generation: int = 0
    """Which of the user's successive passwords was checked, so that a new password invalidates the
    authentication; 0 for a certificate."""
    relayed: bool = True
    """True if a member submits the write for the user, in the member's own session; False if the
    user's client has opened the session itself."""

    @staticmethod
    def certified(common_name: str, *, relayed: bool = True) -> RequestUser | None:
        """Return the user that a certificate names, or None if its common name is empty or too
        long."""
        valid = 0 < len(common_name) <= NAME_CHARACTERS_MAX
        return RequestUser(common_name, 0, relayed) if valid else None


MEMBER: Final = True
"""In place of a user: the write comes from a member itself, or from the program that embeds it.
Such writes need no permissions."""
Actor = RequestUser | Literal[True] | None
"""An actor is the sender of a request, whose permissions are checked. It is an authenticated user,
MEMBER (True) for a member of the store itself, or None for a client that has not authenticated."""
USER: Final = Struct(RequestUser, (("name", NAME), ("generation", Int(0)), ("relayed", BOOL)))


@dataclass(frozen=True, slots=True)
class PasswordHash:
    """The schema of `ChangeAuth.password`: None, empty, or a bcrypt hash."""

    def unpack(self, raw: object) -> bytes | None:
        """Validate a password hash. The SchemaError does not show the value, which may be a
        password."""
        if raw is None:
            return None
        if type(raw) is bytes:
            found = _HASH.fullmatch(raw)
            if not raw or (found and 4 <= int(found[1]) <= COST_MAX):
                return raw
        raise SchemaError(
            f"the password's hash is not a bcrypt hash with a cost of 4 to {COST_MAX}"
        )

    pack = unpack
