"""PySyncObj's class `SyncObj`, on the Raft log of the embedded key-value store.

An instance of a subclass of `SyncObj` is replicated, and so are the objects that it gets as
`consumers`: calls of their `@replicated` methods go through the log, and every member applies them
in the same order.
"""

import threading
from abc import ABCMeta
from collections.abc import Awaitable, Callable, Iterable, Sequence
from contextlib import suppress
from functools import cache, partial, wraps
from ipaddress import IPv6Address
from pathlib import Path
from typing import Any, NamedTuple

from pysyncobj import config
from pysyncobj.node import Node, TCPNode
from pysyncobj.syncobj import SyncObjConsumer, SyncObjException, replicated_sync

from metadata.store.arguments import (
    InvalidOption,
    flag,
    listed,
    number,
    path,
    text_option,
    wait_s,
    wrong_type,
)
from metadata.store.host.member import LocalStore
from metadata.store.member_checks import check_address
from metadata.store.values import MemberStatus
from metadata.syncobj import state_file
from metadata.syncobj.host import MemberLocation, OnDone, SyncObjHost, tell
from metadata.syncobj.objects import REPLACE, SET_VERSION, ObjectTable, named, versions_of
from raftlog.addresses import is_loopback, normal, split
from raftlog.disk.properties import FILE_NAME as PROPERTIES
from raftlog.errors import Misconfigured
from raftlog.logs import get_logger

log = get_logger()

FAIL_REASON = config.FAIL_REASON


class SyncObjConf(config.SyncObjConf):  # type: ignore[misc]
    """PySyncObj's settings, some without effect here, plus those of quorate."""

    def __init__(self, **settings: Any) -> None:
        """Accept PySyncObj's settings, and five new ones.

        `directory` is where this member keeps its data; by default beside `journalFile` or
        `fullDumpFile`, or in the working directory. `fsync=False` does not wait for the disk, so a
        power loss can lose acknowledged calls.

        A member that does not listen on loopback needs a `password`, which also encrypts the
        traffic. `unsafeOpen=True` lets it start without one. With `passwordOptional=True`, members
        without a password are accepted too, while a running cluster gets its first one.

        `skipCalls` lists calls that have run out of memory on every member, as their error names
        them. They are not applied.
        """
        super().__init__(**settings)
        self.directory: str | None = settings.get("directory")
        self.fsync: bool = settings.get("fsync", True)
        self.unsafeOpen: bool = settings.get("unsafeOpen", False)
        self.passwordOptional: bool = settings.get("passwordOptional", False)
        self.skipCalls: Sequence[str] = settings.get("skipCalls", ())

    def validate(self) -> None:
        """Validate the settings now, so that the member's thread does not fail or retry forever."""
        super().validate()
        for name in ("fsync", "unsafeOpen", "passwordOptional"):
            flag(name, getattr(self, name))
        self.skipCalls = listed("skipCalls", self.skipCalls, str, "names of calls")
        self.password: Any = _as_text(self.password)
        text_option("password", self.password)
        if text_option("bindAddress", self.bindAddress):
            normal(self.bindAddress)
        if self.directory not in (None, ""):
            path("directory", self.directory)
        for name in ("autoTickPeriod", "bindRetryTime"):
            if number(name, getattr(self, name)) < 0:
                raise InvalidOption(f"{name} is a number of seconds, and cannot be negative")

    def directory_of(self, address: str) -> str:
        """Return the data directory of the member at this address."""
        file = self.journalFile or self.fullDumpFile
        return self.directory or (f"{Path(file)}.d" if file else f"syncobj-{address}")


def _as_text(password: object) -> object:
    """Decode a password in bytes, which PySyncObj takes too."""
    try:
        return password.decode() if isinstance(password, bytes) else password
    except UnicodeDecodeError:
        raise InvalidOption("a password in bytes must be UTF-8: pass `password.hex()`") from None


class _SyncCall:
    """A callback that receives a call's result, and wakes the thread that waits for it."""

    __slots__ = ("_lock", "reason", "result")

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._lock.acquire()
        self.result: Any = None
        self.reason = FAIL_REASON.UNKNOWN_OUTCOME

    def __call__(self, result: Any, reason: int) -> None:
        self.result, self.reason = result, reason
        self._lock.release()

    def wait(self, timeout: float | None) -> bool:
        return self._lock.acquire(timeout=-1 if timeout is None else max(0, timeout))


def _nobody(result: Any, reason: int) -> None:
    if isinstance(result, Exception):
        log.warning("a replicated method has failed", error=repr(result))


class _Method(NamedTuple):
    """A replicated method, and whether its calls wait for the result by default."""

    kind: type[Any]
    name: str
    waits: bool


@cache
def _replicated_kind(kind: Any) -> Any:
    """Return a subclass of the class `kind` in which calling a `@replicated` method writes the call
    to quorate's Raft log, instead of to PySyncObj's.

    The base classes get such subclasses too, each placed before its base in the method resolution
    order, so that `super().method()` finds them.
    """
    bases = [_replicated_kind(base) for base in kind.__bases__ if versions_of(base)]
    calls = {
        name: _calling(kind, method)
        for name, method in vars(kind).items()
        if getattr(method, "replicated", False) and name != f"{method.origName}_v{method.ver}"
    }
    own = {"__module__": kind.__module__, "_has_joined": True}
    return type(kind.__name__, (kind, *bases), {**own, **calls})


def _calling(kind: type[Any], function: Any) -> Callable[..., Any]:
    method = _Method(kind, function.origName, function.__code__ is _code_of_sync())

    @wraps(function)
    def call(self: Any, *arguments: Any, **named: Any) -> Any:
        program: SyncObj | None = self if isinstance(self, SyncObj) else self._syncObj
        if program is None:
            raise SyncObjException(f"{method.name}: the object no longer belongs to a SyncObj")
        return program._call(self, method, arguments, named)

    return call


@cache
def _code_of_sync() -> object:
    """Return the code object that all `replicated_sync` wrappers share, to recognize them by."""

    def method(self: object) -> None: ...

    return replicated_sync(method).__code__


class _StartAfterInit(ABCMeta):
    """Starts a `SyncObj`'s member only after the subclass's `__init__` has returned.

    Otherwise the assignments in `__init__` could overwrite state that was restored from the log.
    """

    def __call__(cls, *arguments: Any, **named: Any) -> Any:
        program = super().__call__(*arguments, **named)
        program._constructed()
        return program


class SyncObj(metaclass=_StartAfterInit):
    """Subclass this to replicate the attributes that are set after `super().__init__()`."""

    def __init__(
        self,
        selfNode: str | Node,
        otherNodes: Iterable[str | Node],
        conf: SyncObjConf | None = None,
        consumers: Sequence[Any] | None = None,
        nodeClass: object = None,
        transport: object = None,
        transportClass: object = None,
    ) -> None:
        """Create a member with its address, and those of the others, as `host:port`.

        The first start waits until all of them have started. Node classes and transports are
        accepted but not used: see docs/embed/pysyncobj.md.
        """
        if selfNode is None:
            raise SyncObjException(
                "a program without an address cannot be a member: use quorate.store.connect()"
            )
        me, others = _address(selfNode), sorted({_address(node) for node in otherNodes})
        conf = (
            SyncObjConf(**vars(conf)) if conf else SyncObjConf()
        )  # PySyncObj's class is accepted too
        conf.validate()
        listens_at = conf.bindAddress or me
        has_password = conf.password and conf.password.strip()
        if not (has_password or conf.unsafeOpen or is_loopback(split(listens_at)[0])):
            raise Misconfigured(
                f"whoever reaches {listens_at} could read and change the replicated objects. Give "
                "all members SyncObjConf(password=...), with passwordOptional=True while some "
                "still run without it. unsafeOpen=True leaves the port open. A password of only "
                "white space does not count"
            )
        _refuse_to_start_empty(conf, conf.directory_of(me))
        objects = ObjectTable(conf.skipCalls)
        location = MemberLocation(
            conf.directory_of(me), me, [other for other in others if other != me]
        )
        self.__host = SyncObjHost(
            location, conf, objects, lambda: self._onTick(conf.autoTickPeriod)
        )
        self.__objects = objects
        self.__ticks: list[Callable[[], None]] = []
        self.__began = False
        self._join("self", self)
        objects.on_digests = self.__host.compare
        objects.on_checksums = self.__host.compare_initial_values
        objects.on_version = partial(tell, conf.onCodeVersionChanged)
        self.__consumers = [_consumer(each) for each in consumers or ()]
        for name, consumer in named(self.__consumers).items():
            consumer._syncObj = self
            self._join(name, consumer)
        self.__local = {"_SyncObj__local", "_SyncObj__state", *self.__dict__}
        self.__state: set[str] = set()

    def _join(self, name: str, target: Any) -> None:
        target.__class__ = _replicated_kind(target.__class__)
        self.__objects.add(name, target)

    def __setattr__(self, name: str, value: Any) -> None:
        super().__setattr__(name, value)
        objects = self.__dict__.get("_SyncObj__objects")
        if objects is not None and objects.is_applying:
            self.__state.add(name)

    def _constructed(self) -> None:
        if self.__began:
            late = self.__dict__.keys() - self.__local - self.__state
            if late:
                self.destroy()
                raise SyncObjException(
                    f"{', '.join(sorted(late))}: set in the constructor after it waited for the "
                    "other members, whose values may differ; set these attributes before the "
                    "constructor waits"
                )
        self._begin()

    def _begin(self) -> None:
        """Start the Raft member, unless it was started before.

        The replicated state consists of the attributes that have been set since `SyncObj.__init__`,
        plus any that replicated methods set later.
        """
        if not self.__began:
            self.__began = True
            self.__state = self.__dict__.keys() - self.__local
            try:
                self.__objects.check()
            except TypeError as error:
                raise TypeError(
                    f"{error}. Set attributes that are not replicated before super().__init__()"
                ) from error
            self.__objects.note_initial_values()
            self.__host.loop.start()

    @property
    def _is_applying(self) -> bool:
        """Return whether the calling thread is running a replicated method."""
        return self.__objects.is_applying

    def _serialize(self) -> dict[str, Any]:
        present = [*self.__dict__.items()]  # other threads may set attributes meanwhile
        return {name: value for name, value in present if name in self.__state}

    def _deserialize(self, data: dict[str, Any]) -> None:
        self.__state |= data.keys()
        self.__dict__.update(data)

    def _replace_state(self, file: bytes, timeout: float | None) -> None:
        """Replace the state of all objects, for `migration.restore`."""
        self.__objects.check_that_it_fits(*state_file.decode(file))
        for position, part in enumerate([*state_file.parts_of(file), b""]):
            self.__wait(REPLACE, (position, part), {}, timeout)

    def _call(
        self, target: object, method: _Method, arguments: tuple[Any, ...], named: dict[str, Any]
    ) -> Any:
        """Call a replicated method, from any thread."""
        callback: OnDone | None = named.pop("callback", None)
        waits = named.pop("sync", method.waits) and callback is None
        timeout: float | None = named.pop("timeout", None)
        if timeout is not None:
            timeout = wait_s("timeout", timeout)
        if callback is not None and not callable(callback):
            raise wrong_type("callback", "a function", callback)
        if named.pop("_doApply", False) or self.__objects.is_applying:
            return self.__call_within(target, method, arguments, named, callback)
        command = self.__objects.name(target, method.name)
        if waits:
            return self.__wait(command, arguments, named, timeout)
        self.__host.call(command, arguments, named, self.__on_done(callback))
        return None

    def __on_done(self, callback: OnDone | None) -> OnDone:
        return self.__host.loop.for_program(callback) if callback else _nobody

    def __call_within(
        self,
        target: object,
        method: _Method,
        arguments: tuple[Any, ...],
        named: dict[str, Any],
        callback: OnDone | None,
    ) -> Any:
        if self.__began and not self.__objects.is_applying:
            raise SyncObjException(
                f"{method.name}: _doApply would change this member alone, "
                "so it is only allowed while a replicated call is applied"
            )
        result = self.__objects.run_within(target, method.kind, method.name, arguments, named)
        if callback is not None:
            self.__host.soon(partial(tell, self.__on_done(callback), result, FAIL_REASON.SUCCESS))
        return result

    def __wait(
        self,
        command: str,
        arguments: tuple[Any, ...],
        named: dict[str, Any],
        timeout: float | None,
    ) -> Any:
        self._begin()
        host, waiting = self.__host, _SyncCall()
        if threading.current_thread() is host.loop.thread:
            raise SyncObjException(
                f"{command}: sync=True would deadlock in the thread that applies calls; use a "
                "callback instead"
            )
        asked = host.call(command, arguments, named, waiting)
        if not waiting.wait(timeout):
            host.soon(lambda: host.give_up(asked))
            raise SyncObjException("Timeout")
        if waiting.reason == FAIL_REASON.SUCCESS:
            return waiting.result
        if isinstance(waiting.result, Exception):
            raise waiting.result
        why = [] if host.failure is None else [str(host.failure)]
        raise SyncObjException(waiting.reason, *why) from host.failure

    # --- ticks

    def doTick(self, timeToWait: float = 0.0) -> None:
        """Run due work, waiting up to `timeToWait` seconds for some. This needs
        `autoTick=False`."""
        if self.conf.autoTick:
            raise SyncObjException("doTick needs autoTick=False")
        self._onTick(timeToWait)

    def _onTick(self, timeToWait: float = 0.0) -> None:
        """Run one tick, every `autoTickPeriod` or from `doTick`. Subclasses may override this."""
        self.__host.loop.tick(timeToWait)
        for callback in [*self.__ticks]:
            callback()

    def addOnTickCallback(self, callback: Callable[[], None]) -> None:
        if not callable(callback):
            raise wrong_type("callback", "a function", callback)
        self.__ticks.append(callback)

    def removeOnTickCallback(self, callback: Callable[[], None]) -> None:
        if callback in self.__ticks:
            self.__ticks.remove(callback)

    # --- start and end

    def isReady(self) -> bool:
        """Return whether this member is running and has caught up with the others since its
        start."""
        self._begin()
        return self.__host.is_ready and self.__host.failure is None

    _isReady = isReady

    def waitReady(self) -> None:
        """Start this member if needed, and raise if it has failed. This does not wait for the
        others: see `isReady`."""
        self._begin()
        if self.__host.failure is not None:
            raise SyncObjException(str(self.__host.failure)) from self.__host.failure

    waitBinded = waitReady

    def destroy(self) -> None:
        """Stop this member gracefully, in the background; `destroy_synchronous` waits for it."""
        self.__host.close()
        if not self.conf.autoTick:
            self.__host.loop.join()
        for consumer in self.__consumers:
            consumer._destroy()

    def destroy_synchronous(self) -> None:
        self.destroy()
        self.__host.loop.join()

    def tick_thread_alive(self) -> bool:
        thread = self.__host.loop.thread
        return thread is not None and thread.is_alive()

    def forceLogCompaction(self) -> None:
        """Do nothing: snapshots are taken automatically. This exists for compatibility."""

    # --- versions of methods

    def getCodeVersion(self) -> int:
        """Return the code version in use; later versions of methods are not called yet."""
        return self.__objects.version

    def setCodeVersion(self, newVersion: int, callback: OnDone | None = None) -> None:
        """Switch all members to a new code version: from now on, each `@replicated(ver=N)` method
        runs in its newest version up to `newVersion`. Every member must already run code that has
        this version."""
        newest, version = self.__objects.newest, self.__objects.version
        if type(newVersion) is not int:
            raise wrong_type("newVersion", "a whole number", newVersion)
        if not version <= newVersion <= newest:
            raise SyncObjException(
                f"code version {newVersion} is not within {version} and {newest}, the version in "
                "use and the newest that this program has"
            )
        self.__host.call(SET_VERSION, (newVersion,), {}, self.__on_done(callback))

    # --- status and membership

    @property
    def conf(self) -> SyncObjConf:
        conf: SyncObjConf = self.__host.conf
        return conf

    @property
    def selfNode(self) -> TCPNode:
        return TCPNode(self.__host.location.address)

    @property
    def otherNodes(self) -> set[TCPNode]:
        return {TCPNode(each.address) for each in self.__host.members() if not self.__is_me(each)}

    def isNodeConnected(self, node: Node) -> bool:
        return any(each.reachable and each.address == node.id for each in self.__host.members())

    def addNodeToCluster(self, node: str | Node, callback: OnDone | None = None) -> None:
        """Add a member at this address. The program there needs the others' addresses, and may
        start before or after this call. Changes wait until this member is ready, in order."""
        self.__change_members(LocalStore.add_member, node, callback)

    def removeNodeFromCluster(self, node: str | Node, callback: OnDone | None = None) -> None:
        """Remove a member from the cluster, whether it is running or not."""
        self.__change_members(LocalStore.remove_member, node, callback)

    def __change_members(
        self,
        change: Callable[[LocalStore, str], Awaitable[None]],
        node: str | Node,
        callback: OnDone | None,
    ) -> None:
        if not self.conf.dynamicMembershipChange:
            raise SyncObjException("dynamicMembershipChange is disabled")
        address = _address(node)
        self.__host.change_members(lambda store: change(store, address), self.__on_done(callback))

    @property
    def hasQuorum(self) -> bool:
        """Return whether this member is connected to a majority of the voters."""
        reachable = [each.reachable for each in self.__host.members() if each.votes]
        return 2 * sum(reachable) > len(reachable)

    def _isLeader(self) -> bool:
        return any(each.leads and self.__is_me(each) for each in self.__host.members())

    def _getLeader(self) -> TCPNode | None:
        leaders = [TCPNode(each.address) for each in self.__host.members() if each.leads]
        return leaders[0] if leaders else None

    def __is_me(self, member: MemberStatus) -> bool:
        return member.address == self.__host.location.address

    @property
    def raftLastApplied(self) -> int:
        """Return how many calls this member has applied, not counting one that is running."""
        return self.__objects.applied

    @property
    def raftCommitIndex(self) -> int:
        """Return `raftLastApplied`, because committed calls are applied at once.

        Until this member is ready it is one more: programs compare the two to check whether they
        are up to date.
        """
        return self.__objects.applied + (not self.isReady())

    @property
    def raftCurrentTerm(self) -> int:
        return self.__host.term

    def getStatus(self) -> dict[str, Any]:
        """Return this member's status under PySyncObj's keys, as far as the values exist here."""
        others, leader = self.otherNodes, self._getLeader()
        status = {
            "self": self.selfNode,
            "state": self.__host.state,
            "leader": leader,
            "has_quorum": self.hasQuorum,
            "partner_nodes_count": len(others),
            "last_applied": self.raftLastApplied,
            "commit_idx": self.raftCommitIndex,
            "raft_term": self.raftCurrentTerm,
            "self_code_version": self.__objects.newest,
            "enabled_code_version": self.__objects.version,
            "differing_objects": sorted(self.__objects.differing),
        }
        for node in others:
            status[f"partner_node_status_server_{node.id}"] = 2 * self.isNodeConnected(node)
        return status

    def printStatus(self) -> None:
        for name, value in self.getStatus().items():
            log.info(name, value=str(value))


def _refuse_to_start_empty(conf: SyncObjConf, directory: str) -> None:
    """Raise Misconfigured at a member's first start, if PySyncObj has left its state here."""
    files = [Path(each) for each in (conf.journalFile, conf.fullDumpFile) if each]
    found = [str(each) for each in files if each.is_file() and each.stat().st_size]
    if found and not Path(directory, PROPERTIES).exists():
        raise Misconfigured(
            f"PySyncObj's state is in {' and '.join(found)}, which quorate cannot read, so this "
            "member would start empty. To keep that state: 1. in the old program, on its leader, "
            'call quorate.store.syncobj.export(program, "state"); 2. stop all members, and move '
            "these files away; 3. start the new program; 4. in one of its processes, call "
            'quorate.store.syncobj.restore(program, "state") before any other call'
        )


def _address(node: str | Node) -> str:
    address = str(node.id if isinstance(node, Node) else node)
    host, _, port = address.rpartition(":")
    with suppress(ValueError):  # PySyncObj writes an IPv6 address without brackets.
        address = f"[{IPv6Address(host)}]:{port}"
    check_address(address)
    return normal(address)


def _consumer(given: Any) -> SyncObjConsumer:
    """Validate an item of the `consumers` argument of `SyncObj`, and return the `SyncObjConsumer`
    (PySyncObj's base class of replicated objects) that it is or, like a ReplLockManager, wraps.

    Raises SyncObjException for other objects, and for one that has belonged to another `SyncObj`.
    """
    consumer = given if isinstance(given, SyncObjConsumer) else getattr(given, "_consumer", int)()
    if not isinstance(consumer, SyncObjConsumer):
        raise SyncObjException("a consumer must inherit from SyncObjConsumer")
    if hasattr(consumer, "_has_joined"):  # its state would exist twice
        raise SyncObjException(f"{consumer} was part of another SyncObj: create a new one")
    return consumer
