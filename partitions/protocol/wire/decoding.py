"""Compiles decoders: one flat Python function per API, version and direction.

A compiled decoder reads runs of fixed-size fields, with the length that follows them, in one
`struct` call, and assigns straight into slots. It takes the whole frame and checks every length
against the bytes that remain, so that the objects it makes are bounded by the frame's size: an
element costs at least one byte. Invalid bytes raise MalformedFrame, or struct.error, IndexError or
UnicodeDecodeError, which `partitions.protocol.wire.frames` converts. An element may still need
seventy times the memory of its bytes, so a request also has a budget of elements.

Clients are only ever tested against Kafka, so Kafka's parser decides what is valid. It ignores
bytes after a message and the stated size of a known tagged field, takes every negative length for
null, and replaces bytes that are not UTF-8.

The compiled code uses these names:

    b     the frame
    p     the position in it
    end   its length
    mv    a memoryview of it
    left  the remaining budget of array elements
"""

import struct
from collections.abc import Callable
from types import SimpleNamespace
from typing import Any

from partitions.protocol.wire.errors import MalformedFrame, TooManyElements
from partitions.protocol.wire.schema import FIXED, LENGTH_CODE, WireField, WireSchema
from partitions.protocol.wire.source import FunctionSource
from partitions.protocol.wire.varints import read_compact_length, read_uvarint, skip_tags
from raftlog.types import Buffer

REQUEST_ELEMENTS_MAX = 100_000
"""A request may have this many array elements and tagged fields in total. Decoding them takes at
worst some 20 MB of objects and a tenth of a second."""
UNAUTHENTICATED_ELEMENTS_MAX = 1_000
"""An ApiVersions or SASL request may have at most this many array elements and tagged fields in
total. The limit is low because these requests are decoded before authentication, and they have no
arrays."""
_AUTHENTICATION_SCHEMAS = ("api_versions", "sasl_authenticate", "sasl_handshake")
STRING_BYTES_MAX = 2**15 - 1

_SMALL_ARRAY = 16
"""Integer arrays with fewer elements than this are decoded with a `struct.Struct` that is
precompiled for their length."""


def _bad(what: str) -> None:
    raise MalformedFrame(what)


def _too_many(most: int) -> None:
    raise TooManyElements(f"the message has more than {most} elements")


def _repaired(data: Buffer) -> str:
    """Decode a string that is not valid UTF-8, with a replacement character for each bad sequence.

    Raise MalformedFrame if the result exceeds the protocol's limit for strings. That can happen
    since a replacement takes three bytes, and it matters because the string may have to be sent
    back or stored.
    """
    text = str(data, "utf-8", "replace")
    if len(text.encode()) > STRING_BYTES_MAX:
        raise MalformedFrame("a string is not UTF-8, and too long to be repaired")
    return text


_SCOPE = {
    "uv": read_uvarint,
    "compact_length": read_compact_length,
    "repaired": _repaired,
    "too_many": _too_many,
    "skip_tags": skip_tags,
    "bad": _bad,
    "unpack_from": struct.unpack_from,
}


def compile_decoder(
    schema: WireSchema, classes: SimpleNamespace, version: int, struct_name: str, prefix: str
) -> Callable[..., Any]:
    """Compile a function that decodes a frame into (client id or None, body).

    `prefix` says what precedes the body: a `request` header, which has the client id, a `response`
    header, or nothing for `data`.
    """
    return _Decoder(schema, classes, version).compile(struct_name, prefix)


class _Decoder:
    def __init__(self, schema: WireSchema, classes: SimpleNamespace, version: int) -> None:
        self._schema = schema
        self._classes = classes
        self._version = version
        self._budget = 0
        """The generated decoder accepts at most this many array elements and tagged fields in one
        message. 0 means no limit."""
        self._flexible = version >= schema.flexible
        self._source = FunctionSource(_SCOPE)
        self._run: list[tuple[str, str]] = []

    def compile(self, struct_name: str, prefix: str) -> Callable[..., Any]:
        src = self._source
        with src.block("def decode(b):"):
            src.add("end = len(b); mv = memoryview(b)" if self._has_records() else "end = len(b)")
            src.add(f"client_id = None; p = {({'request': 8, 'response': 4, 'data': 0})[prefix]}")
            if prefix != "response" and not self._schema.stored:
                is_unauthenticated = self._schema.name in _AUTHENTICATION_SCHEMAS
                self._budget = (
                    UNAUTHENTICATED_ELEMENTS_MAX if is_unauthenticated else REQUEST_ELEMENTS_MAX
                )
                src.add(f"left = {self._budget}")
            self._header(prefix)
            self._struct("body", struct_name)
            self._flush()
            src.add("return client_id, body")
        return src.compile("decode", f"decode {self._schema.name} {prefix} v{self._version}")

    def _has_records(self) -> bool:
        return any(f.type == "records" for fs in self._schema.structs.values() for f in fs)

    def _header(self, prefix: str) -> None:
        """Emit code that reads the rest of request header v1 or v2, or of response header v0 or v1.

        Header v2 keeps the old string form for the client id. The response header of ApiVersions
        (key 18) is always v0, so that a client that guessed too high a version can read it
        (KIP-511).
        """
        if prefix == "request":
            self._blob("client_id", "client_id", "string", flexible=False, nullable=True)
        if self._flexible and (
            prefix == "request" or (prefix == "response" and self._schema.key != 18)
        ):
            self._no_tags()

    def _struct(self, target: str, name: str) -> None:
        fields = self._schema.fields(name, self._version)
        cls = self._source.constant(("class", name), "C", lambda: getattr(self._classes, name))
        new = self._source.constant(
            ("new", name), "N", lambda: getattr(self._classes, name).__new__
        )
        self._source.add(f"{target} = {new}({cls})")
        self._absent(target, name)
        for field in fields:
            if field.tag is None:
                self._field(f"{target}.{field.name}", field)
        if self._flexible:
            tagged = [field for field in fields if field.tag is not None]
            if tagged:
                self._tags(target, tagged)
            elif target != "body" or not self._schema.stored:
                self._no_tags()

    def _absent(self, target: str, name: str) -> None:
        """Emit code that sets the defaults of tagged fields, and of fields that this version
        lacks."""
        groups: dict[str, list[str]] = {}
        for f in self._schema.structs[name]:
            if f.tag is not None or not f.first <= self._version <= f.last:
                groups.setdefault(repr(f.default), []).append(f"{target}.{f.name}")
        for value, targets in groups.items():
            self._source.add(" = ".join([*targets, value]))

    def _field(self, target: str, field: WireField) -> None:
        nullable = field.nullable_in(self._version)
        if field.is_array:
            self._array(target, field, nullable)
        elif field.type in FIXED:
            self._run.append((target, FIXED[field.type]))
        elif field.type in LENGTH_CODE:
            self._blob(target, field.name, field.type, flexible=self._flexible, nullable=nullable)
        elif nullable:
            self._nullable_struct(target, field)
        else:
            self._nested(target, field.type)

    def _nested(self, target: str, name: str) -> None:
        local = self._source.fresh("o")
        self._struct(local, name)
        self._flush()
        self._source.add(f"{target} = {local}")

    def _nullable_struct(self, target: str, field: WireField) -> None:
        """Emit code that reads a nullable struct after its marker byte (KIP-893).

        The marker is negative for null, but in a tagged field null is written as 0.
        """
        marker = self._source.fresh("m")
        self._run.append((marker, "b"))
        self._flush()
        with self._source.block(f"if {marker} {'< 0' if field.tag is None else '!= 1'}:"):
            self._source.add(f"{target} = None")
        with self._source.block("else:"):
            self._nested(target, field.type)

    def _flush(self) -> None:
        """Generate one `struct` unpack call that reads all the consecutive fixed-size fields
        collected so far."""
        if not self._run:
            return
        code = ">" + "".join(code for _, code in self._run)
        unpack = self._source.constant(
            ("unpack", code), "U", lambda: struct.Struct(code).unpack_from
        )
        targets = ", ".join(target for target, _ in self._run)
        self._source.add(f"{targets}, = {unpack}(b, p); p += {struct.calcsize(code)}")
        self._run = []

    def _length(self, code: str, flexible: bool) -> str:
        """Generate code that reads the length prefix of a string, bytes or an array, and return the
        name of its variable. A negative length means null.

        The fixed-size fields just before the prefix are read in the same `struct` call.
        """
        n = self._source.fresh("n")
        self._run.append((n, "B" if flexible else code))
        self._flush()
        if flexible:
            self._source.add(f"if {n} > 127: {n}, p = compact_length(b, p - 1)")
            self._source.add(f"{n} -= 1")
        return n

    def _no_tags(self) -> None:
        n = self._source.fresh("n")
        self._run.append((n, "B"))
        self._flush()
        with self._source.block(f"if {n}:"):
            self._count("uv(b, p - 1)[0]")
            self._source.add("p = skip_tags(b, p - 1)")

    def _count(self, elements: str) -> None:
        if self._budget:
            self._source.add(f"left -= {elements}")
            self._source.add(f"if left < 0: too_many({self._budget})")

    def _blob(self, target: str, name: str, kind: str, *, flexible: bool, nullable: bool) -> None:
        src = self._source
        n = self._length(LENGTH_CODE[kind], flexible)
        with src.block(f"if {n} >= 0:"):
            src.add(f"q = p + {n}")
            src.add(f"if q > end: bad('{name} is longer than what is left of the frame')")
            value = {
                "string": "b[p:q].decode()" if self._schema.stored else "str(b[p:q], 'utf-8')",
                "bytes": "bytes(b[p:q])",
                "records": "mv[p:q]",
            }
            if kind == "string" and not self._schema.stored:
                src.add(f"try: {target} = {value[kind]}")
                src.add(f"except UnicodeDecodeError: {target} = repaired(b[p:q])")
                src.add("p = q")
            else:
                src.add(f"{target} = {value[kind]}; p = q")
        if self._schema.stored and kind == "string":
            src.add(f"else: {target} = {None if nullable else repr('')}")
        else:
            self._null(target, name, nullable)

    def _null(self, target: str, name: str, nullable: bool) -> None:
        src = self._source
        if nullable:
            src.add(f"else: {target} = None")
        else:
            src.add(f"else: bad('{name} is null or has a negative length')")

    def _array(self, target: str, field: WireField, nullable: bool) -> None:
        src = self._source
        n = self._length("i", self._flexible)
        with src.block(f"if {n} >= 0:"):
            least = self._schema.least_bytes(field.element, self._version)
            src.add(
                f"if {n} * {least} > end - p: bad('{field.name} counts more than the frame holds')"
            )
            self._count(n)
            kind = field.element
            if kind in FIXED and kind != "uuid":
                self._integers(target, FIXED[kind], n)
            else:
                self._elements(target, field, n)
        self._null(target, field.name, nullable)

    def _elements(self, target: str, field: WireField, n: str) -> None:
        src = self._source
        kind = field.element
        items, item = src.fresh("a"), src.fresh("x")
        src.add(f"{items} = {target} = []")
        with src.block(f"for _ in range({n}):"):
            if kind in FIXED:
                self._run.append((item, FIXED[kind]))
            elif kind in LENGTH_CODE:
                self._blob(item, field.name, kind, flexible=self._flexible, nullable=False)
            else:
                self._struct(item, kind)
            self._flush()
            src.add(f"{items}.append({item})")

    def _integers(self, target: str, code: str, n: str) -> None:
        src = self._source
        small = src.constant(
            ("array", code),
            "A",
            lambda: [struct.Struct(f">{i}{code}").unpack_from for i in range(_SMALL_ARRAY)],
        )
        src.add(
            f"{target} = list({small}[{n}](b, p) if {n} < {_SMALL_ARRAY}"
            f" else unpack_from(f'>{{{n}}}{code}', b, p)); p += {n} * {struct.calcsize('>' + code)}"
        )

    def _tags(self, target: str, fields: list[WireField]) -> None:
        """Emit code that reads a struct's tagged fields.

        After a known field, reading continues where its value ends, whatever its stated size is. So
        no byte is read twice.
        """
        src = self._source
        n, tag, size, stop = (src.fresh(prefix) for prefix in "ntls")
        self._run.append((n, "B"))
        self._flush()
        with src.block(f"if {n}:"):
            src.add(f"if {n} > 127: {n}, p = uv(b, p - 1)")
            self._count(n)
            with src.block(f"for _ in range({n}):"):
                src.add(f"{tag} = b[p]; {size} = b[p + 1]")
                src.add(f"if {tag} | {size} < 128: p += 2")
                src.add(f"else: {tag}, p = uv(b, p); {size}, p = uv(b, p)")
                src.add(f"{stop} = p + {size}")
                word = "if"
                for field in fields:
                    with src.block(f"{word} {tag} == {field.tag}:"):
                        self._tagged_value(target, field)
                        if self._schema.stored:
                            src.add(f"if p != {stop}: bad('{field.name} does not fill its tag')")
                    word = "elif"
                src.add(f"elif {stop} > end: bad('a tagged field is longer than the frame')")
                src.add(f"else: p = {stop}")

    def _tagged_value(self, target: str, field: WireField) -> None:
        self._field(f"{target}.{field.name}", field)
        self._flush()
