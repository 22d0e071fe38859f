"""The operations that change users and roles, and the actor of a write."""

from __future__ import annotations

import re
from dataclasses import dataclass
from enum import IntEnum, auto
from typing import Final, Literal, NamedTuple

from raftlog.cbor_schema import BOOL, Int, SchemaError, Struct, Text

ROOT: Final = "root"
"""The role that may do everything, and the user that has to have it."""
NAME_CHARACTERS_MAX: Final = 255
NAME: Final = Text(NAME_CHARACTERS_MAX)
ACTOR_BYTES_MAX: Final = 4 * NAME_CHARACTERS_MAX + 16
COST_MAX: Final = 15
"""The highest cost of a hash: its check takes seconds."""
_HASH: Final = re.compile(rb"\$2[aby]\$(\d\d)\$[./A-Za-z0-9]{53}")

READ, WRITE, READ_WRITE = range(3)
ACCESSES: Final = ("read", "write", "readwrite")

ENABLE, DISABLE, ADD_USER, REMOVE_USER, SET_PASSWORD, GRANT_ROLE, REVOKE_ROLE = range(7)
ADD_ROLE, REMOVE_ROLE, GRANT_PERMISSION, REVOKE_PERMISSION = range(7, 11)


class AuthErrorReason(IntEnum):
    """The `number` of an error of authentication: etcd has a text for each."""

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
    """Change users or roles. Each action uses some of the fields."""

    action: int
    user: str = ""
    role: str = ""
    password: bytes | None = None
    """Its hash. None: the user only has certificates; b"": no password is right."""
    key: bytes = b""
    end: bytes | None = None
    access: int = READ


class AddToken(NamedTuple):
    """A member has checked this user's password; the answer is `Auth.changes`."""

    digest: bytes
    user: str
    generation: int
    issued_ms: int


class RequestUser(NamedTuple):
    """Who has sent a request."""

    name: str
    generation: int = 0
    """That of the password which was checked; 0: the user has a certificate."""
    relayed: bool = True
    """False: the session of the write is the user's own. True: it is a member's."""

    @staticmethod
    def certified(common_name: str, *, relayed: bool = True) -> RequestUser | None:
        """The user of a certificate, if its name can be that of one."""
        valid = 0 < len(common_name) <= NAME_CHARACTERS_MAX
        return RequestUser(common_name, 0, relayed) if valid else None


MEMBER: Final = True
"""The actor of a member's own writes, and those of its program: they need no permissions."""
Actor = RequestUser | Literal[True] | None
"""None: a client that has not authenticated."""
USER: Final = Struct(RequestUser, (("name", NAME), ("generation", Int(0)), ("relayed", BOOL)))


@dataclass(frozen=True, slots=True)
class PasswordHash:
    """The schema of `ChangeAuth.password`."""

    def unpack(self, raw: object) -> bytes | None:
        """SchemaError does not show the value, which may be a password."""
        if raw is None:
            return None
        if type(raw) is bytes:
            found = _HASH.fullmatch(raw)
            if not raw or (found and 4 <= int(found[1]) <= COST_MAX):
                return raw
        raise SchemaError(f"not a hash of bcrypt with a cost of 4 to {COST_MAX}")

    pack = unpack
