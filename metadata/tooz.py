"""A driver for tooz, OpenStack's library for groups, locks and elections.

    tooz.coordination.get_coordinator("quorate://10.0.0.1:7001,10.0.0.2:7001", b"me")

The URL lists members of a running store; one is enough. It takes these options:

- `timeout` (default 10) limits each call, in seconds. The locks and memberships of a dead process
  expire after the same time, unless `lock_timeout` or `membership_timeout` is set.
- `secret` is the members' secret, if they have one.
- `ca_cert`, `cert_cert` and `cert_key` are files for TLS, as in tooz's driver for etcd.
- `user` and `password` are for a store with authentication.

No heartbeat is needed, because the connection keeps its leases alive. After an outage that has
outlasted them, a coordinator joins its groups again. A lost lock stays lost.

Shared locks are not supported. Neither is `get_member_info`, because the store has no timestamps.
"""

import threading
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import AbstractContextManager, contextmanager, suppress
from math import ceil
from typing import Any, Final
from urllib.parse import quote, unquote_to_bytes

import tooz
from tooz import coordination, locking, utils
from tooz.coordination import Capabilities, CoordinatorResult, GroupNotCreated, MemberNotJoined

from metadata import blocking
from metadata.store.arguments import SECONDS_MAX, checked_timeout
from metadata.store.errors import Closed, Locked, OutcomeUnknown, StoreError, Unavailable
from metadata.store.operations import EQUAL, Compare, prefix_end
from metadata.store.state.rows import VERSION
from metadata.store.tls import Tls
from metadata.store.values import delete, get, put, version
from raftlog.errors import Misconfigured
from raftlog.logs import get_logger

log = get_logger()

GROUPS: Final = "tooz/groups/"
"""Below this prefix, each tooz group has a key GROUP/, and each of its members a key GROUP/MEMBER
with that member's capabilities."""
LEADERS: Final = "tooz/leaders/"
LOCKS: Final = "tooz/locks/"
TIMEOUT_S: Final = 10
REJOIN_S: Final = 0.5
"""How often a coordinator checks whether its memberships have ended with their lease."""


@contextmanager
def translated() -> Iterator[None]:
    """Translate the store's errors to those of tooz."""
    try:
        yield
    except (Unavailable, Closed) as error:
        raise coordination.ToozConnectionError(str(error)) from error
    except OutcomeUnknown as error:
        raise coordination.OperationTimedOut(str(error)) from error
    except (StoreError, Misconfigured) as error:
        raise tooz.ToozError(str(error)) from error


class Block[T]:
    """Keeps a `with` block of the store open across calls, as tooz's API requires."""

    def __init__(self, block: AbstractContextManager[blocking.Held[T]]) -> None:
        self._block = block
        self.held = block.__enter__()

    def leave(self) -> None:
        """Release the lease or lock that the block holds. Errors of the store are ignored, since
        the lease then expires."""
        with suppress(StoreError):
            self._block.__exit__(None, None, None)


class Lock(locking.Lock):
    """A tooz lock on `quorate.store.Store.lock`. Any thread may release it."""

    def __init__(self, name: bytes, store: blocking.Store, ttl: int) -> None:
        super().__init__(name)
        self._key = LOCKS + _quoted(name)
        self._store = store
        self._ttl = ttl
        self._has: Block[Any] | None = None

    def acquire(
        self, blocking: bool | float = True, shared: bool = False, timeout: float | None = None
    ) -> bool:
        """Acquire the lock, and return whether that succeeded. `blocking` and `timeout` decide how
        long to wait, as in other tooz drivers."""
        if shared:
            raise tooz.NotImplemented("shared locks are not supported")
        may_wait, wait = utils.convert_blocking(blocking, timeout)
        with translated():
            try:
                wanted = self._store.lock(self._key, ttl=self._ttl, wait=wait if may_wait else 0)
                block = Block(wanted)
            except Locked:
                return False
            before, self._has = self._has, block
            if before is not None:  # it was lost, or broken
                before.leave()
        return True

    def release(self) -> bool:
        """Release the lock. Return False if it was not held, or was already lost."""
        block, self._has = self._has, None
        if block is None:
            return False
        with translated():
            try:
                return block.held.is_held and self._store.delete(block.held.key) == 1
            finally:
                block.leave()

    def __exit__(self, kind: type[BaseException] | None, *_: object) -> None:
        """Release the lock. Raise ToozError if it was lost, unless the block has failed itself."""
        was_acquired = self._has is not None
        if not self.release() and was_acquired and kind is None:
            raise tooz.ToozError(f"the lock {self._key} was lost before its block ended")

    def break_(self) -> bool:
        """Take the lock away from its holder."""
        with translated():
            holder = self._store.leader(self._key)
            return holder is not None and self._store.delete(holder.key) == 1

    @property
    def acquired(self) -> bool:
        """Return whether this process holds the lock, without a request to the store."""
        return self._has is not None and self._has.held.is_held

    @property
    def token(self) -> int | None:
        """Return the fencing token between `acquire` and `release`, and None at other times. Other
        tooz drivers do not have this property."""
        block = self._has
        return None if block is None else int(block.held.token)

    def is_still_owner(self) -> bool:
        """Check with the store whether this process still holds the lock."""
        block = self._has
        if block is None or not block.held.is_held:
            return False
        with translated():
            return self._store.get(block.held.key) is not None and block.held.is_held


class Driver(coordination.CoordinationDriverCachedRunWatchers):
    """A tooz coordinator, with one connection and one lease for all its group memberships."""

    CHARACTERISTICS = (
        coordination.Characteristics.NON_TIMEOUT_BASED,
        coordination.Characteristics.DISTRIBUTED_ACROSS_THREADS,
        coordination.Characteristics.DISTRIBUTED_ACROSS_PROCESSES,
        coordination.Characteristics.DISTRIBUTED_ACROSS_HOSTS,
        coordination.Characteristics.LINEARIZABLE,
        coordination.Characteristics.SERIALIZABLE,
    )

    def __init__(self, member_id: bytes, parsed_url: Any, options: dict[str, Any]) -> None:
        super().__init__(utils.to_binary(member_id), parsed_url, options)
        self._addresses = parsed_url.netloc.split(",")
        chosen = utils.collapse(options)
        self._timeout = _seconds(chosen, "timeout", TIMEOUT_S)
        self._secret = str(chosen.get("secret", ""))
        ca, cert, key = (str(chosen.get(each, "")) for each in ("ca_cert", "cert_cert", "cert_key"))
        self._tls = (
            Tls(trusted_ca_file=ca, cert_file=cert, key_file=key) if ca or cert or key else None
        )
        self._credentials = {name: str(chosen.get(name, "")) for name in ("user", "password")}
        ttl = max(1, int(self._timeout))
        self._membership_ttl = ceil(_seconds(chosen, "membership_timeout", ttl))
        self._lock_ttl = ceil(_seconds(chosen, "lock_timeout", ttl))
        self._store: blocking.Store
        self._worker: ThreadPoolExecutor
        """Runs operations in order in the background, so that calls return at once."""
        self._membership: Block[Any]
        self._groups: dict[bytes, bytes] = {}
        """The groups that the program has joined and not left, with its encoded capabilities."""
        self._lapsed: set[bytes] = set()
        """The groups that have to be joined again, because the lease was lost."""
        self._stopping: threading.Event
        self._rejoiner: threading.Thread
        self._leads: dict[bytes, Block[Any]] = {}

    def _start(self) -> None:
        with translated():
            self._store = blocking.connect(
                *self._addresses,
                timeout=self._timeout,
                secret=self._secret,
                tls=self._tls,
                **self._credentials,
            )
            try:
                self._membership = Block(self._store.lease(self._membership_ttl))
            except StoreError:
                self._store.close()
                raise
        self._worker = ThreadPoolExecutor(1, "tooz")
        self._groups, self._lapsed, self._stopping = {}, set(), threading.Event()
        self._rejoiner = threading.Thread(target=self._stay_in_groups, name="tooz", daemon=True)
        self._rejoiner.start()

    def _stop(self) -> None:
        self._stopping.set()
        for block in (*self._leads.values(), self._membership):
            block.leave()
        self._leads.clear()
        self._store.close()
        self._rejoiner.join()  # Its calls have ended with the store.
        self._worker.shutdown()

    def _later[T](self, work: Callable[[], T]) -> CoordinatorResult[T]:
        if not self.is_started:
            raise tooz.ToozError("start this coordinator first")
        return CoordinatorResult(self._worker.submit(work), translated)

    # --- groups

    def create_group(self, group_id: bytes) -> CoordinatorResult[None]:
        """Create a group. The result raises GroupAlreadyExist if the group exists."""
        group = _group(group_id)

        def create() -> None:
            if not self._store.txn([version(group) == 0], [put(group, "")]).succeeded:
                raise coordination.GroupAlreadyExist(group_id)

        return self._later(create)

    def delete_group(self, group_id: bytes) -> CoordinatorResult[None]:
        """Delete a group. The result raises GroupNotCreated if the group does not exist, and
        GroupNotEmpty if it has members."""
        group = _group(group_id)
        first_member, end = f"{group}\0".encode(), prefix_end(group.encode())
        empty = Compare(first_member, end, VERSION, EQUAL, 0)

        def remove() -> None:
            done = self._store.txn([version(group) != 0, empty], [delete(group)], [get(group)])
            if not done.succeeded:
                there = done.results[0]
                raise (coordination.GroupNotEmpty if there else GroupNotCreated)(group_id)

        return self._later(remove)

    def get_groups(self) -> CoordinatorResult[list[bytes]]:
        """List the names of all groups."""

        def read() -> list[bytes]:
            keys = [found.key for found in self._store.range(prefix=GROUPS, keys_only=True)]
            return [_name(key[:-1]) for key in keys if key.endswith(b"/")]

        return self._later(read)

    # --- members

    def join_group(
        self, group_id: bytes, capabilities: Capabilities | None = None
    ) -> CoordinatorResult[None]:
        """Join a group. The result raises GroupNotCreated if the group does not exist, and
        MemberAlreadyExist if this member's name is taken."""
        group = _group(group_id)
        member = group + _quoted(self._member_id)

        def join() -> None:
            encoded = utils.dumps(capabilities)
            joined = put(member, encoded, self._lease())
            possible = [version(group) != 0, version(member) == 0]
            done = self._store.txn(possible, [joined], [get(group)])
            if done.succeeded:
                self._note_joined(group_id, encoded)
            elif done.results[0]:
                raise coordination.MemberAlreadyExist(group_id, self._member_id)
            else:
                raise GroupNotCreated(group_id)

        return self._later(join)

    def _lease(self) -> int:
        """Return the lease of this coordinator's group memberships, and replace it if it was lost.
        The memberships expire with the lease if the store is unreachable."""
        if not self._membership.held.is_held:
            self._lapsed.update(self._groups)
            self._membership.leave()
            self._membership = Block(self._store.lease(self._membership_ttl))
        return int(self._membership.held)

    def _note_joined(self, group_id: bytes, capabilities: bytes) -> None:
        self._groups[group_id] = capabilities
        self._lapsed.discard(group_id)
        self._joined_groups.add(group_id)

    def _forget_group(self, group_id: bytes) -> None:
        self._groups.pop(group_id, None)
        self._lapsed.discard(group_id)

    def _stay_in_groups(self) -> None:
        while not self._stopping.wait(REJOIN_S):
            if self._lapsed or (self._groups and not self._membership.held.is_held):
                try:
                    self._store.get(GROUPS)  # Wait out an outage here, not in the worker's queue.
                    self._worker.submit(self._rejoin).result()
                except Closed, RuntimeError:  # The coordinator or the program has ended.
                    return
                except StoreError as error:
                    log.debug("a coordinator cannot join its groups again yet", reason=str(error))

    def _rejoin(self) -> None:
        """Join the lapsed groups again. Wait while a key has this member's name: it may belong to
        the old lease, which is being revoked, or to a process that has taken this one's place."""
        lease = self._lease()
        for group_id in [*self._lapsed]:
            group = _group(group_id)
            member, capabilities = group + _quoted(self._member_id), self._groups[group_id]
            if (found := self._store.get(member)) is not None:
                if found.lease == lease:  # The answer to an earlier attempt was lost.
                    self._note_joined(group_id, capabilities)
                continue
            possible = [version(group) != 0, version(member) == 0]
            done = self._store.txn(possible, [put(member, capabilities, lease)], [get(group)])
            if done.succeeded:
                self._note_joined(group_id, capabilities)
            elif not done.results[0]:
                log.warning("a group was deleted while its member was away", group=group_id)
                self._forget_group(group_id)

    def leave_group(self, group_id: bytes) -> CoordinatorResult[None]:
        """Leave a group. The result raises MemberNotJoined if this coordinator is not in it."""

        def leave() -> None:
            is_lost = group_id in self._groups and not self._membership.held.is_held
            has_lapsed = is_lost or group_id in self._lapsed
            self._forget_group(group_id)
            if not (self._store.delete(_group(group_id) + _quoted(self._member_id)) or has_lapsed):
                raise MemberNotJoined(group_id, self._member_id)
            self._joined_groups.discard(group_id)

        return self._later(leave)

    def get_members(self, group_id: bytes) -> CoordinatorResult[set[bytes]]:
        """List the names of a group's members."""
        return self._later(lambda: set(self._members(group_id, keys_only=True)))

    def get_members_with_capabilities(
        self, group_id: bytes
    ) -> CoordinatorResult[dict[bytes, Capabilities | None]]:
        """Read the capabilities that each member of a group has passed to `join_group`."""

        def read() -> dict[bytes, Capabilities | None]:
            found = self._members(group_id, keys_only=False)
            return {name: utils.loads(value) for name, value in found.items()}

        return self._later(read)

    def _members(self, group_id: bytes, *, keys_only: bool) -> dict[bytes, bytes]:
        found = self._store.range(prefix=_group(group_id), keys_only=keys_only)
        if not found or not found[0].key.endswith(b"/"):
            raise GroupNotCreated(group_id)
        return {_name(each.key): each.value for each in found[1:]}

    def get_member_capabilities(
        self, group_id: bytes, member_id: bytes
    ) -> CoordinatorResult[Capabilities | None]:
        """Read the capabilities that one member has passed to `join_group`."""

        def read() -> Capabilities | None:
            found = self._store.get(_group(group_id) + _quoted(member_id))
            if found is None:
                raise MemberNotJoined(group_id, member_id)
            capabilities: Capabilities | None = utils.loads(found.value)
            return capabilities

        return self._later(read)

    def update_capabilities(
        self, group_id: bytes, capabilities: Capabilities
    ) -> CoordinatorResult[None]:
        """Change this member's capabilities. The result raises MemberNotJoined if it is not in the
        group."""
        member = _group(group_id) + _quoted(self._member_id)

        def update() -> None:
            self._rejoin()
            encoded = utils.dumps(capabilities)
            joined = put(member, encoded, self._lease())
            if self._store.txn([version(member) != 0], [joined]).succeeded:
                self._note_joined(group_id, encoded)
            elif group_id in self._lapsed:
                self._groups[group_id] = encoded
            else:
                raise MemberNotJoined(group_id, self._member_id)

        return self._later(update)

    # --- elections

    def run_watchers(self, timeout: float | None = None) -> list[Any]:
        """Call the callbacks for joined and left members, and take part in watched elections."""
        result = super().run_watchers(timeout)
        self.run_elect_coordinator()
        return result

    def run_elect_coordinator(self) -> None:
        """Become the leader of watched groups that have none."""
        for group_id, hooks in list(self._hooks_elected_leader.items()):
            if self._elected(group_id):
                hooks.run(coordination.LeaderElected(group_id, self._member_id))

    def _elected(self, group_id: bytes) -> bool:
        """Try to become the group's leader. Return True only if this call has won the election."""
        leads = self._leads.get(group_id)
        if leads is not None and leads.held.is_held:
            return False
        self.stand_down_group_leader(group_id)
        name = LEADERS + _quoted(group_id)
        with translated():
            try:
                wanted = self._store.elect(name, self._member_id, ttl=self._membership_ttl, wait=0)
                self._leads[group_id] = Block(wanted)
            except Locked:
                return False
        return True

    def stand_down_group_leader(self, group_id: bytes) -> bool:
        """Resign as the leader of a group. Return False if this coordinator was not its leader."""
        block = self._leads.pop(group_id, None)
        if block is None:
            return False
        was_leader = block.held.is_held
        block.leave()
        return was_leader

    def get_leader(self, group_id: bytes) -> CoordinatorResult[Any]:
        """Read the name of a group's leader. The result is None if there is no leader."""

        def read() -> bytes | None:
            leader = self._store.leader(LEADERS + _quoted(group_id))
            return None if leader is None else leader.value

        return self._later(read)

    def get_lock(self, name: bytes) -> Lock:
        """Create a lock object, without acquiring it."""
        return Lock(name, self._store, self._lock_ttl)


def _seconds(options: dict[str, Any], name: str, default: float) -> float:
    """Parse an option of the URL as a number of seconds. Raises ToozError if it is invalid."""
    try:
        return checked_timeout(float(options.get(name, default)))
    except TypeError, ValueError:
        raise tooz.ToozError(
            f"{name} must be a number of seconds above 0, at most {SECONDS_MAX:.0f}"
        ) from None


def _quoted(name: bytes | str) -> str:
    """Percent-encode a name, because slashes separate the names in a key."""
    return quote(name, safe="")


def _group(group_id: bytes) -> str:
    return f"{GROUPS}{_quoted(group_id)}/"


def _name(key: bytes) -> bytes:
    """Decode the name that follows the last slash of a key."""
    return unquote_to_bytes(key.rpartition(b"/")[2])
