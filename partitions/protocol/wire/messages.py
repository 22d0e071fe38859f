"""Builds one class per struct of the wire protocol, for all versions of its API.

Fields that a version lacks have their default after decoding, and are omitted when encoding. Absent
tagged structs are None, because a default object would be shared and could be changed by accident.
The classes are built when their schema is first used. A type checker reads `stubs/`.
"""

from functools import cache
from types import SimpleNamespace
from typing import Any, ClassVar, Generic, Protocol, TypeVar, dataclass_transform

from partitions.protocol.wire.apikeys import ApiKey
from partitions.protocol.wire.schema import WireSchema, load_schema
from raftlog.types import Buffer


@dataclass_transform(kw_only_default=True)
class Message:
    """All wire structs derive from this class. They take keyword arguments, and compare field by
    field."""

    __slots__: tuple[str, ...] = ()
    SCHEMA: ClassVar[WireSchema]

    def __init__(self, **values: Any) -> None:
        raise TypeError(f"{type(self).__name__} can only be created from a schema")

    def __eq__(self, other: object) -> bool:
        if type(other) is not type(self):
            return NotImplemented
        return all(
            _plain(getattr(self, name)) == _plain(getattr(other, name)) for name in self.__slots__
        )

    __hash__ = None  # type: ignore[assignment]

    def __repr__(self) -> str:
        values = ", ".join(f"{name}={getattr(self, name)!r}" for name in self.__slots__)
        return f"{type(self).__name__}({values})"


class Response(Message):
    """The outermost struct of every response derives from this class."""

    __slots__ = ()
    API_KEY: ClassVar[ApiKey]


_R_co = TypeVar("_R_co", bound=Response, covariant=True)
"""Not in brackets: there, `RESPONSE` would make type checkers infer an invariant parameter."""


class Request(Message, Generic[_R_co]):  # noqa: UP046
    """The outermost struct of every request derives from this class, typed by its response."""

    __slots__ = ()
    API_KEY: ClassVar[ApiKey]
    RESPONSE: ClassVar[type[_R_co]]


class Records(Protocol):
    """The type that the `.pyi` stubs give a message's field with record batches, which is read and
    assigned with different types.

    Such a field is decoded as a memoryview of the received bytes, and encoded from one buffer or a
    list of buffers.
    """

    def __get__(self, message: Message, owner: object) -> memoryview | None: ...

    def __set__(self, message: Message, value: Buffer | list[Buffer] | None) -> None: ...


def _plain(value: object) -> object:
    """Convert a tuple to a list for comparison, because arrays default to () but decode as
    lists."""
    return list(value) if isinstance(value, tuple) else value


_classes: dict[str, SimpleNamespace] = {}


@cache
def message_classes(schema_name: str) -> SimpleNamespace:
    """Return the message classes of one schema, as attributes named after their structs."""
    schema = load_schema(schema_name)
    classes = {}
    if schema.response:
        key = ApiKey(schema.key)
        response = _message_class(schema, schema.response, Response, API_KEY=key)
        request = _message_class(schema, schema.request, Request, API_KEY=key, RESPONSE=response)
        classes = {schema.request: request, schema.response: response}
    for name in schema.structs:
        if name not in classes:
            classes[name] = _message_class(schema, name, Message)
    # Threads may be here at once, and must all get the same classes.
    return _classes.setdefault(schema_name, SimpleNamespace(**classes))


def _message_class(schema: WireSchema, name: str, base: type, **constants: object) -> type:
    """Build a slotted class for a struct."""
    members = {
        "__slots__": tuple([field.name for field in schema.structs[name]]),
        "__init__": _LazyInit(),
        "__module__": __name__,
        "__doc__": None,
        "SCHEMA": schema,
    }
    return type(name, (base,), members | constants)


class _LazyInit:
    """Stands in for the `__init__` of a message class, and replaces itself with the compiled one
    when it is first used.

    A broker names hundreds of classes at its start, and calls few of them: decoders do not use
    `__init__`.
    """

    def __set_name__(self, owner: type[Message], name: str) -> None:
        self._owner = owner

    def __get__(self, message: Message | None, owner: type) -> Any:
        init = _compile_init(self._owner.SCHEMA, self._owner.__name__)
        self._owner.__init__ = init  # type: ignore[method-assign]
        return init.__get__(message, owner)


def _compile_init(schema: WireSchema, name: str) -> Any:
    """Compile an `__init__` for a struct, which has no loop."""
    fields = schema.structs[name]
    names = [field.name for field in fields]
    parameters = ", ".join(f"{n}=_{n}" for n in names)
    body = "".join(f"    self.{n} = {n}\n" for n in names) or "    pass\n"
    star = "*, " if names else ""
    source = f"def __init__(self, {star}{parameters}):\n{body}"
    scope: dict[str, Any] = {f"_{field.name}": field.default for field in fields}
    exec(compile(source, f"<{name}.__init__>", "exec"), scope)
    return scope["__init__"]
