"""What the `with` block of a lease, lock or election gives to a program without an event loop."""

from collections.abc import Callable
from typing import TYPE_CHECKING, Any, Generic, TypeVar

from metadata.store.errors import LeaseLost
from metadata.store.host import locks
from metadata.store.host.leases import Lease
from metadata.store.host.locks import Leadership
from metadata.store.operations import Compare
from metadata.store.values import Key

T_co = TypeVar("T_co", covariant=True)
"""Not in brackets: there, `it` would make type checkers infer an invariant parameter."""


class Held(Generic[T_co]):  # noqa: UP046
    """The lease, lock or leadership that a `with` block holds.

    The wrapped object is `it`, whose attributes are available here too.

    A thread cannot be cancelled when its lease is lost, so call `check` before critical operations.
    """

    it: T_co

    if TYPE_CHECKING:  # What `__getattr__` finds, by the type of `it`.

        @property
        def id(self: Held[Lease]) -> int: ...
        @property
        def ttl(self: Held[Lease]) -> int: ...
        @property
        def proven_s(self: Held[Lease]) -> float: ...
        @property
        def name(self: Held[locks.Held]) -> str: ...
        @property
        def key(self: Held[locks.Held]) -> bytes: ...
        @property
        def lease(self: Held[locks.Held]) -> Lease: ...
        @property
        def token(self: Held[locks.Held]) -> int: ...
        @property
        def is_owner(self: Held[locks.Held]) -> Compare: ...
        def proclaim(self: Held[Leadership], value: Key) -> None: ...

    else:
        proclaim: Callable[[Key], None]
        """Change the value of an elected leader, as `Leadership.proclaim` does."""

        def __getattr__(self, name: str) -> Any:
            return getattr(self.it, name)

    def __init__(self) -> None:
        self._lost = False
        self._failure: Exception | None = None

    @property
    def is_held(self) -> bool:
        """Return whether the lease, lock or leadership is certainly still held.

        This also checks the clock, because after a pause of the process the caller may run before
        the store's thread has noticed the loss.
        """
        it: Any = self.it
        return not self._lost and bool(it.is_held)

    def __int__(self: Held[Lease]) -> int:
        return int(self.it)

    def check(self) -> None:
        """Raise LeaseLost unless the lease, lock or leadership is certainly still held."""
        if self._failure is not None:
            raise LeaseLost(
                f"the lock's lease was lost, so others may hold the lock now: {self._failure}"
            ) from self._failure
        it: Any = self.it
        it.check()
        if self._lost:
            raise LeaseLost("the lock's lease was lost: others may hold the lock now")

    def lose(self, failure: Exception | None = None) -> None:
        """Mark the lease or lock as lost. `failure` is the error that closed the store, if any."""
        self._failure = failure
        self._lost = True
