"""Checks passwords and tokens on one member of the store.

A token consists of random text, a dot, and a number. A member knows the token once it has applied
that many changes of users, roles and tokens. Only the token's hash is replicated, so logs and
snapshots contain nothing to authenticate with.
"""

from collections.abc import Callable
from hashlib import sha256
from typing import Final

from metadata.store.auth.changes import AddToken, AuthErrorReason, RequestUser
from metadata.store.auth.passwords import PASSWORD_BYTES_MAX, Hashing, is_right
from metadata.store.auth.table import TOKENS_MAX, Auth
from metadata.store.errors import LoginFailed, LoginRequired, StoreError, Unavailable
from raftlog.logs import get_logger
from raftlog.seams import Reactor

log = get_logger()

IDLE_MS: Final = 300_000
"""A member refuses a token that was neither issued nor used on this member within this time. The
value is etcd's default."""
TOKEN_BYTES: Final = 24
LOG_US: Final = 10_000_000
"""Failed authentications are logged at most at this interval."""
_DIGITS_MAX: Final = 19


class StoreAuthenticator:
    def __init__(self, reactor: Reactor, auth: Auth) -> None:
        self._reactor = reactor
        self._auth = auth
        self.hashing = Hashing(reactor)
        self._used_us: dict[bytes, int] = {}
        """When each token was last used on this member, by the token's hash."""
        self._failures = 0
        self._log_us = 0

    def check_password(
        self,
        name: str,
        password: bytes,
        wanted: Callable[[], bool],
        done: Callable[[RequestUser | StoreError], None],
    ) -> None:
        """Check a password in a thread, and call `done` with the user or an error.

        The check is skipped if `wanted()` is false when its turn comes. Raises StoreError if
        authentication is disabled, the user has no password, or too many checks are waiting.
        """
        self._auth.check_enabled()
        account = self._auth.users.get(name)
        if account is not None and account.password is None:
            raise LoginFailed(f"user {name!r} has no password", AuthErrorReason.HAS_NO_PASSWORD)
        known = "" if account is None else name  # an unknown name may be a misplaced password
        hashed, generation = (account.password or b"", account.generation) if account else (b"", 0)
        password = password[:PASSWORD_BYTES_MAX]

        def checked(right: bool | None) -> None:
            if right:
                done(RequestUser(known, generation))
            elif right is None:
                done(Unavailable("the password could not be checked: retry"))
            else:
                self._failed(known)
                done(
                    LoginFailed("the user or the password is wrong", AuthErrorReason.WRONG_PASSWORD)
                )

        self.hashing.add(known, lambda: is_right(password, hashed), wanted, checked)

    def _failed(self, user: str) -> None:
        self._failures += 1
        if self._reactor.now_us() >= self._log_us:
            self._log_us = self._reactor.now_us() + LOG_US
            log.warning("an authentication has failed", user=user or None, failures=self._failures)

    # --- tokens

    def draw_token(self, user: RequestUser) -> tuple[str, AddToken]:
        """Generate a random authentication token for a user. Return the start of the token's text,
        and the operation that registers the token's hash in the store.

        The caller applies that operation, and appends the number that it returns to the text.
        """
        text = self._reactor.random.randbytes(TOKEN_BYTES).hex()
        digest = sha256(text.encode()).digest()
        return f"{text}.", AddToken(digest, user.name, user.generation, self._reactor.wall_ms())

    def is_ahead(self, token: bytes) -> bool:
        """Return whether the token was issued by a write that this member has not applied yet."""
        number = token.partition(b".")[2]
        return number.isdigit() and int(number[:_DIGITS_MAX]) > self._auth.changes

    def user_of(self, token: bytes) -> RequestUser:
        """Return the user of a token. Raises LoginRequired if the token is unknown or has
        expired."""
        digest = sha256(token.partition(b".")[0]).digest()
        found, now_us = self._auth.tokens.get(digest), self._reactor.now_us()
        used_us = self._used_us.pop(digest, None)
        in_use = used_us is not None and now_us - used_us < IDLE_MS * 1000
        if found is None or not (in_use or self._reactor.wall_ms() - found.issued_ms < IDLE_MS):
            raise LoginRequired("the token is unknown, or has expired", AuthErrorReason.OUTDATED)
        if len(self._used_us) >= TOKENS_MAX:
            del self._used_us[next(iter(self._used_us))]
        self._used_us[digest] = now_us
        return RequestUser(found.user, found.generation)
