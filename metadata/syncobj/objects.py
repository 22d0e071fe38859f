"""Applies committed calls to a `SyncObj`'s objects, as part of the store's state machine.

A call in the log is the name of a method, such as `ReplDict[0].set_v1`, and its arguments. Every
member runs the method, and so computes its result or exception itself. If the method calls other
replicated methods, they run directly, without entries of their own.
"""

import builtins
import sys
from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import suppress
from functools import cache
from threading import get_ident
from typing import Any, Final, Protocol

from crc32c import crc32c
from pysyncobj.syncobj import SyncObjException

from metadata.store.bootstrap import INITIAL_CHECKSUMS, differing
from metadata.store.errors import InvalidRequest
from metadata.store.operations import REQUEST_BYTES_MAX
from metadata.syncobj import initial_values, state_file, states, values
from metadata.syncobj.initial_values import InitialValues, Recorded
from raftlog.cbor_schema import Bytes, Int, Map, SchemaError, tuple_of
from raftlog.errors import CannotSave, CorruptLog
from raftlog.interruptions import hidden_signal_exception, raise_if_from_signal
from raftlog.logs import get_logger
from raftlog.untrusted_cbor import InvalidCbor

log = get_logger()

OWN: Final = ""
"""A snapshot has one or more parts under each replicated object's name. The part with this name has
the state of `ObjectTable` itself: its counters of calls, and the code version."""
SET_VERSION: Final = "set_version"
COMPARE: Final = "compare"
REPLACE: Final = "replace"
OWN_METHODS: Final = {
    SET_VERSION: tuple_of(version=Int()),
    COMPARE: tuple_of(number=Int(), digests=Map()),
    REPLACE: tuple_of(number=Int(0), part=Bytes(REQUEST_BYTES_MAX)),
}
RESULT_DEPTH_MAX: Final = values.DEPTH_MAX - 4
"""The containers in a replicated method's result may nest this deeply. The limit is lower than for
other values, because results are wrapped in further lists when they are encoded."""
COMPARED_AFTER: Final = 10_000
"""Members compare their objects' checksums after this many calls, or more for large states."""
BYTES_A_CALL: Final = 50
"""Members periodically hash their replicated objects to detect divergence. For a large state, they
do so once per `size / BYTES_A_CALL` method calls, which bounds the average cost per call."""
INITIAL: Final = "initial"
"""A call of COMPARE with this named argument has a part of the initial values. Releases before
0.13.0 ignore such a call."""
CHECKSUMS: Final = "checksums"
"""A call of COMPARE with this named argument has the checksums of what a member's constructors
have set. It changes no state, and releases before 0.14.0 ignore it."""
INITIAL_VALUE_DIFFERS: Final = (
    "an attribute's initial value differs from the cluster's or another member's, and the cluster "
    "keeps its state. Change it with a replicated method, or set it before super().__init__() if "
    "each member needs its own"
)
LOST_RESULT: Final = 24
"""This stands in a batch's results for one that cannot be encoded. It is as long as the `[None]` of
releases before 0.13.0, because the size of answers decides which sessions expire."""
OUT_OF_MEMORY: Final = (
    "a call of {method} has run out of memory, so this member has stopped. Its next start tries "
    "the call again: give it more memory. If the call has failed on every member, start them all "
    'with SyncObjConf(skipCalls=["{call}"]) to go on without it'
)


class ResultLost(SyncObjException):  # type: ignore[misc]
    """A replicated method was applied, but its result is of a type that cannot be passed on."""


def named(objects: Iterable[object]) -> dict[str, Any]:
    """Name objects by class and position, as in `ReplDict[1]`, so that all members agree."""
    counts = Counter[str]()
    found = {}
    for each in objects:
        kind = type(each).__name__
        found[f"{kind}[{counts[kind]}]"] = each
        counts[kind] += 1
    return found


class Replicated(Protocol):
    """PySyncObj's replicated objects save and load their attributes through this interface."""

    def _serialize(self) -> dict[str, Any]: ...

    def _deserialize(self, data: dict[str, Any]) -> None: ...


@cache
def versions_of(kind: Any) -> dict[str, dict[int, Callable[..., Any]]]:
    """Return the undecorated functions of a class's replicated methods, by name and version.

    PySyncObj's decorator leaves every version in the class as `name_vVERSION`.
    """
    found: dict[str, dict[int, Callable[..., Any]]] = {}
    for name in dir(kind):
        method = getattr(kind, name)
        if getattr(method, "replicated", False) and name == f"{method.origName}_v{method.ver}":
            found.setdefault(method.origName, {})[method.ver] = method.__wrapped__
    return found


class ObjectTable:
    """All replicated objects of one program, to which it applies committed calls.

    It implements `machine.ReplicatedObjects`. The objects' methods run in `Loop.thread`.
    """

    def __init__(self, skipped: Iterable[str] = ()) -> None:
        """`skipped` names calls that are not applied, as the error OUT_OF_MEMORY shows them."""
        self._skipped = frozenset(skipped)
        self.initial: InitialValues = {}
        """The values from which the objects begin, from `note_initial_values` on."""
        self.checksums: dict[str, int] = {}
        """Of the values that the constructors have set, by `object.attribute`."""
        self.on_checksums: Callable[[dict[str, int]], None] = lambda checksums: None
        """Called with a member's `checksums`, when the log has them."""
        self._warned: set[str] = set()
        self.not_in_log: set[tuple[str, str]] = set()
        """The objects and attributes whose initial values only this member's directory has. A new
        member with this program would apply the log to other values."""
        self._added: InitialValues = {}
        """The attributes that an older state lacks without having deleted them."""
        self._records: initial_values.PartialRecords | None = initial_values.PartialRecords()
        """None once the state no longer depends on the initial values in the log."""
        self.applied = 0
        """The number of applied calls."""
        self.version = 0
        """The members have agreed on this code version; later versions of methods are not called
        yet."""
        self.newest = 0
        """The highest version of any method that this program has."""
        self.on_digests: Callable[[int, dict[str, int]], None] = lambda applied, digests: None
        """Called with the number of applied calls and each object's checksum, whenever checksums
        have been computed. The leader sends them to the other members to detect divergence."""
        self.on_version: Callable[[int, int], None] = lambda old, new: None
        self.differing: set[str] = set()
        """The names of the objects whose checksum has differed from the leader's."""
        self._objects: dict[str, Replicated] = {}
        self._methods: dict[str, tuple[Replicated, Callable[..., Any]]] = {}
        self._names: dict[int, str] = {}
        """By each object's `id()`."""
        self._digests: tuple[int, dict[str, int]] = (0, {})
        self._compare_at = COMPARED_AFTER
        self._replacing: list[bytes] = []
        """The parts so far of a state file that will replace the state of all objects."""
        self._applying: int | None = None
        """The id of the thread that is running a replicated method, if any."""

    def add(self, name: str, target: Replicated) -> None:
        """Add an object, before the first call. Its name must be the same on every member."""
        self._objects[name] = target
        self._names[id(target)] = name
        for method, versions in versions_of(type(target)).items():
            for version, function in versions.items():
                self._methods[f"{name}.{method}_v{version}"] = (target, function)
                self.newest = max(self.newest, version)

    def name(self, target: object, method: str) -> str:
        """Return the name under which a call of `method` on `target` is written to the Raft log,
        such as `ReplDict[0].set_v1`.

        The suffix is the method's newest version that `setCodeVersion` has enabled. Raises
        AttributeError if none is enabled yet.
        """
        return f"{self._names[id(target)]}.{method}_v{self._version(type(target), method)}"

    def _version(self, kind: Any, method: str) -> int:
        versions = versions_of(kind)[method]
        known = [version for version in versions if version <= self.version]
        if not known:
            raise AttributeError(
                f"{method} is of version {min(versions)}, and the members call methods up to "
                f"version {self.version}: see setCodeVersion"
            )
        return max(known)

    def run_within(
        self,
        target: object,
        kind: Any,
        method: str,
        positional: Sequence[Any],
        named: dict[str, Any],
    ) -> Any:
        """Run a replicated method directly, without writing to the Raft log, as is needed when
        another replicated method calls it. `kind` is the class that defines the method, which may
        be a base class of `target`."""
        function = versions_of(kind)[method][self._version(kind, method)]
        return function(target, *positional, **named)

    @property
    def is_applying(self) -> bool:
        """Return whether the calling thread is running a replicated method."""
        return self._applying == get_ident()

    # --- initial values

    def note_initial_values(self) -> None:
        """Note what the constructors have set. Call this after `check`."""
        found = {name: target._serialize() for name, target in self._objects.items()}
        self.initial = initial_values.encoded(found)
        self.checksums = {
            f"{name}.{attribute}": values.checksum(value)
            for name, state in found.items()
            for attribute, value in state.items()
        }

    def warn_of_differences(self, checksums: dict[str, int]) -> None:
        """Warn, once, of each attribute whose initial value has another checksum here."""
        for attribute in differing(self.checksums, checksums):
            if attribute not in self._warned:
                self._warned.add(attribute)
                log.warning(INITIAL_VALUE_DIFFERS, attribute=attribute)

    def begin_from(self, recorded: Recorded) -> None:
        """Replace initial values by those in the member's directory, before the first call."""
        self._added = recorded.added
        self._replace_initial_values(recorded.first)
        self._replace_initial_values(recorded.added)

    def _replace_initial_values(self, recorded: InitialValues) -> None:
        for name, own in self.initial.items():
            for attribute, value in recorded.get(name, {}).items():
                if own.get(attribute, value) != value:
                    target, kept = self._objects[name], values.decode_own(value)
                    self.warn_of_differences({f"{name}.{attribute}": values.checksum(kept)})
                    target._deserialize(target._serialize() | {attribute: kept})
                    own[attribute] = value
                    self.not_in_log.add((name, attribute))

    def calls_to_record_initial_values(self) -> Iterator[tuple[str, bytes]]:
        """Yield the calls that must precede the first one, until it is too late for them."""
        for part in initial_values.parts_of(self.initial) if self._records else ():
            if self._records:
                yield COMPARE, encode_arguments((-1, {}), {INITIAL: [*part]})

    def _collect_initial_values(self, part: object) -> None:
        try:
            recorded = None if self._records is None else self._records.add(part)
        except (SchemaError, ValueError) as error:
            raise_if_from_signal(error)
            return
        if recorded is not None:
            self._records = None
            self._replace_initial_values(recorded)
            self.not_in_log -= {(name, each) for name, own in recorded.items() for each in own}

    # --- for `StoreMachine`

    def call(self, calls: Sequence[Sequence[Any]]) -> bytes:
        """Apply a committed batch of (method name, encoded arguments) calls, and return their
        encoded results, which `results_of` decodes. Raises CorruptLog if this program lacks one of
        the methods, or if one runs out of memory.

        If a signal handler interrupts a method, its exception is raised here. Only this member has
        got it, so it is no result, and the objects must not be used any more.
        """
        earlier = sys.exception()
        return values.encode(
            [self._call(method, arguments, earlier) for method, arguments in calls]
        )

    def _call(self, method: str, arguments: bytes, earlier: BaseException | None) -> object:
        """Apply one call, and return [result], LOST_RESULT, or [name, arguments] of its exception.
        `earlier` is the exception that the program was handling before."""
        if method in OWN_METHODS:
            return self._own(method, arguments)
        if method not in self._methods:
            raise CorruptLog(f"this program has no method {method}: start a version that has it")
        self._records = None
        try:
            if self._skipped and self._id_of(method, arguments) in self._skipped:
                log.warning("a call is skipped, as skipCalls demands", method=method)
                raise InvalidRequest("the call was not applied: it is listed in skipCalls")
            result = _carried(method, self._run(method, *_read_arguments(arguments)))
        except BaseException as error:
            if (interruption := hidden_signal_exception(error, earlier)) is not None:
                raise interruption from interruption.__cause__
            if issubclass(type(error), MemoryError):  # It is no result: others may have enough.
                call = self._id_of(method, arguments)
                raise CorruptLog(OUT_OF_MEMORY.format(method=method, call=call)) from None
            result = _failure(error)
        self.applied += 1
        if self.applied == self._compare_at:
            self._digest()
        # When the count of calls is a power of two, also check that the state can be replicated.
        return result if self.applied & (self.applied - 1) else self._state_problem() or result

    def _id_of(self, method: str, arguments: bytes) -> str:
        """Name the next call. The checksum keeps the name from fitting a call of another log."""
        return f"{self.applied + 1}-{crc32c(arguments, crc32c(method.encode())):08x}"

    def _run(self, method: str, positional: Sequence[Any], named: dict[str, Any]) -> Any:
        try:
            self._applying = get_ident()
            target, function = self._methods[method]
            return function(target, *positional, **named)
        finally:
            self._applying = None

    def _state_problem(self) -> list[Any] | None:
        """Return a TypeError, in the form of a call's result, if a replicated object has an
        attribute that cannot be serialized. Otherwise return None.

        The developer must learn of such an attribute, because it prevents snapshots, and so the
        Raft log grows without limit.
        """
        try:
            self.check()
        except TypeError as error:
            return _failure(error)
        return None

    def check(self) -> None:
        """Raise TypeError if an attribute of a replicated object cannot be stored in a snapshot,
        for example because of its type."""
        seen = set[int]()
        for name, target in self._objects.items():
            states.check(name, target._serialize(), seen)

    def _own(self, method: str, arguments: bytes) -> list[Any]:
        positional, named = _read_arguments(arguments)
        if INITIAL in named:
            self._collect_initial_values(named[INITIAL])
            return [None]
        try:
            if CHECKSUMS in named:
                self.on_checksums(INITIAL_CHECKSUMS.unpack(named[CHECKSUMS]))
            checked = OWN_METHODS[method].unpack([*positional])
        except SchemaError:
            return [None]
        if method == REPLACE:
            return self._replace(*checked)
        (self._set_version if method == SET_VERSION else self._compare)(*checked)
        return [None]

    def _replace(self, number: int, part: bytes) -> list[Any]:
        """Collect one part of a state file, and replace the objects' state after the empty last
        one.

        Part 0 starts over, and a part out of sequence fails. Only one process may send parts.
        """
        if not number:
            self._replacing = []
        if number != len(self._replacing):
            return _failure(ValueError("another process is replacing the state too: try again"))
        self._replacing.append(part)
        if not part:
            file, self._replacing = b"".join(self._replacing), []
            try:
                version, found = state_file.decode(file)
            except ValueError as error:
                return _failure(error)
            self._set_version(version)
            self._set(found)
        return [None]

    def check_that_it_fits(self, version: int, found: dict[str, dict[str, Any]]) -> None:
        """Raise ValueError if this program lacks an object or the code version of the saved
        state."""
        if missing := found.keys() - self._objects.keys():
            raise ValueError(f"this program has no {min(missing)}: start it with the same objects")
        if version > self.newest:
            raise ValueError(
                "the saved state needs newer code: this program has no methods of version "
                f"{version}"
            )

    def _set(self, found: dict[str, dict[str, Any]]) -> None:
        self._records = None
        self.not_in_log.clear()
        for name, state in found.items():
            if name not in self._objects:
                raise CorruptLog(f"this program has no {name}: start it with the same objects")
            target = self._objects[name]
            for gone in target._serialize().keys() - state.keys():
                if gone in self._added.get(name, ()) and gone in self.initial[name]:
                    state[gone] = values.decode_own(self.initial[name][gone])
                    self.not_in_log.add((name, gone))
                else:
                    delattr(target, gone)
            target._deserialize(state)

    def _set_version(self, version: int) -> None:
        if version > self.newest:
            raise CorruptLog(
                f"the members switch to version {version} of their methods, but this program "
                f"only has {self.newest}: start a later version"
            )
        old, self.version = self.version, max(self.version, version)
        if old != self.version:
            self.on_version(old, self.version)

    def captured(self) -> Iterator[tuple[str, bytes]]:
        own = values.encode([self.applied, self.version, self._compare_at])
        try:
            taken = [(name, states.captured(o._serialize())) for name, o in self._objects.items()]
        except Exception as error:  # other threads may change it, too
            raise CannotSave(f"the state of replicated objects cannot be saved: {error}") from error
        parts = [(OWN, own), *((REPLACE, part) for part in self._replacing)]
        return _parts(parts, taken)

    def restore(self, parts: Iterable[tuple[str, bytes]]) -> None:
        found: dict[str, dict[str, Any]] = {}
        for name, data in parts:
            if name == OWN:
                self.applied, version, self._compare_at = values.decode_own(data)
                self._set_version(version)
                self._replacing = []
            elif name == REPLACE:
                self._replacing.append(data)
            else:
                states.restored(found.setdefault(name, {}), data)
        self._set(found)

    # --- are the members' states the same?

    def _digest(self) -> None:
        digests, size = {}, 0
        for name, target in self._objects.items():
            try:
                digests[name], taken = states.digest(target._serialize())
            except Exception as error:
                raise_if_from_signal(error)
                log.error("an object cannot be compared", object=name, reason=str(error))
                continue
            size += taken
        self._compare_at = self.applied + max(COMPARED_AFTER, size // BYTES_A_CALL)
        self._digests = (self.applied, digests)
        self.on_digests(*self._digests)

    def _compare(self, applied: int, digests: dict[str, int]) -> None:
        if self._digests[0] != applied:
            return  # this member started later, from a snapshot
        for name, digest in digests.items():
            if self._digests[1].get(name) != digest and name not in self.differing:
                self.differing.add(name)
                log.error("an object's state differs from the leader's", object=name, calls=applied)


def _parts(
    own: Iterable[tuple[str, bytes]], taken: Iterable[tuple[str, Iterator[bytes]]]
) -> Iterator[tuple[str, bytes]]:
    yield from own
    for name, pieces in taken:
        try:
            for piece in pieces:
                yield name, piece
        except (TypeError, ValueError) as error:
            raise CannotSave(f"the state of {name} cannot be saved: {error}") from error


def _read_arguments(arguments: bytes) -> tuple[Sequence[Any], dict[str, Any]]:
    """Decode arguments; InvalidRequest if they are malformed."""
    if not arguments:
        return (), {}
    try:
        positional, named = values.decode(arguments)
        if type(positional) is list and type(named) is dict:
            return positional, named
    except (InvalidCbor, TypeError, ValueError) as error:
        raise_if_from_signal(error)
    raise InvalidRequest("the call is malformed: a method's arguments are a list and a dict")


def encode_arguments(positional: Sequence[Any], named: dict[str, Any]) -> bytes:
    """Encode arguments; TypeError for those that cannot be replicated."""
    return values.encode([[*positional], named]) if positional or named else b""


def _failure(error: BaseException) -> list[Any]:
    raise_if_from_signal(error)
    return [type(error).__name__, _arguments_of(error)]


def _carried(method: str, result: object) -> object:
    try:
        return [values.copy(result, RESULT_DEPTH_MAX)]
    except (TypeError, ValueError) as error:
        raise_if_from_signal(error)
        log.warning("a call's result cannot be passed on", method=method, reason=str(error))
        return LOST_RESULT


def _arguments_of(error: BaseException) -> list[Any]:
    try:
        return [values.copy(argument, RESULT_DEPTH_MAX) for argument in error.args]
    except Exception as failure:
        raise_if_from_signal(failure)
        return [_text_of(error)]


def _text_of(error: BaseException) -> str:
    try:
        return str(error).encode(errors="replace").decode()
    except Exception:  # the program's own class, perhaps
        return "an error that cannot be printed"


def results_of(answer: bytes) -> list[Any]:
    """Decode the results of a batch of calls. A call that failed yields a `Raised`."""
    return [_result(each) for each in values.decode_own(answer)]


def _result(encoded: Any) -> Any:
    if encoded == LOST_RESULT:
        return Raised(
            ResultLost(
                "the call was applied, so do not repeat it, but its result cannot be passed on. "
                f"Let the method return only {values.SUPPORTED}, nested at most {RESULT_DEPTH_MAX} "
                "deep. The log names the method and the type"
            )
        )
    return encoded[0] if len(encoded) == 1 else Raised(_error(*encoded))


def _error(name: str, arguments: list[Any]) -> Exception:
    kind = getattr(builtins, name, None)
    if isinstance(kind, type) and issubclass(kind, Exception):
        with suppress(Exception):  # some classes need other arguments
            return kind(*arguments)
    error: Exception = SyncObjException(name, *arguments)
    return error


class Raised:
    """Wraps the exception of a replicated method, to tell it from a result."""

    def __init__(self, error: Exception) -> None:
        self.error = error
