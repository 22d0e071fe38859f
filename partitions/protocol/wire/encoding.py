"""Compiles encoders: one flat Python function per API, version and direction.

A compiled encoder packs runs of fixed-size fields, with the length that follows them, in one
`struct` call. Record data beyond a few KiB is not copied: the result is a list of buffers for a
gathering write. A value that the version cannot hold is a bug of the caller and raises
struct.error, TypeError, ValueError or AttributeError.

In the compiled code, `out` is the bytearray being filled, and `chunks` has the buffers before it.
"""

import struct
from collections.abc import Callable
from typing import Any

from partitions.protocol.wire.schema import FIXED, LENGTH_CODE, WireField, WireSchema
from partitions.protocol.wire.source import FunctionSource
from partitions.protocol.wire.varints import write_uvarint

_COPIED_RECORDS_BYTES = 4096
"""Record data up to this many bytes is copied into the encoded message. Larger data stays a
separate buffer for a vectored write, which only pays off above this size."""

_SMALL_ARRAY = 16
"""Integer arrays with fewer elements than this are encoded with a `struct.Struct` that is
precompiled for their length."""

EXPLANATION_CHARACTERS_MAX = 8191
_EXPLANATIONS = ("error_message", "status_detail")
"""The encoder truncates fields whose names end like this, because they may quote a request and so
be of any length.

A string may have at most 32,767 bytes: older API versions cannot encode more, and Java's client
refuses more in any version.
"""

_SCOPE = {"wuv": write_uvarint, "pack": struct.pack, "pack_size": struct.Struct(">i").pack_into}


def compile_encoder(
    schema: WireSchema, version: int, struct_name: str, prefix: str
) -> Callable[..., Any]:
    """Compile a function that encodes a body and its header. Its signature depends on `prefix`:

    request   (correlation id, client id, body) -> buffers with a size prefix
    response  (correlation id, body) -> buffers with a size prefix
    data      (body) -> bytes without a size prefix
    """
    return _Encoder(schema, version).compile(struct_name, prefix)


class _Encoder:
    def __init__(self, schema: WireSchema, version: int) -> None:
        self._schema = schema
        self._version = version
        self._flexible = version >= schema.flexible
        self._source = FunctionSource(_SCOPE)
        self._run: list[tuple[str, str]] = []

    def compile(self, struct_name: str, prefix: str) -> Callable[..., Any]:
        src = self._source
        parameters = {"request": "correlation, client_id, body", "response": "correlation, body"}
        with src.block(f"def encode({parameters.get(prefix, 'body')}):"):
            src.add("chunks = []; out = bytearray()")
            self._header(prefix)
            self._struct("body", struct_name)
            self._flush()
            if prefix == "data":
                src.add("return b''.join([*chunks, out]) if chunks else bytes(out)")
            else:
                src.add("chunks.append(out)")
                src.add("pack_size(chunks[0], 0, sum(map(len, chunks)) - 4)")
                src.add("return chunks")
        return src.compile("encode", f"encode {self._schema.name} {prefix} v{self._version}")

    def _header(self, prefix: str) -> None:
        """Generate code that writes a placeholder for the message's size prefix, and then the
        request or response header.

        The response header of ApiVersions (key 18) never has tagged fields (KIP-511).
        """
        if prefix == "data":
            return
        self._run.append(("0", "i"))
        if prefix == "request":
            self._run += [(str(self._schema.key), "h"), (str(self._version), "h")]
        self._run.append(("correlation", "i"))
        if prefix == "request":
            self._blob("client_id", "string", flexible=False, nullable=True)
        if self._flexible and (prefix == "request" or self._schema.key != 18):
            self._run.append(("0", "B"))

    def _struct(self, value: str, name: str) -> None:
        fields = self._schema.fields(name, self._version)
        for field in fields:
            if field.tag is None:
                self._field(f"{value}.{field.name}", field)
        if self._flexible:
            tagged = [field for field in fields if field.tag is not None]
            if tagged:
                self._tags(value, tagged)
            else:
                self._run.append(("0", "B"))

    def _field(self, value: str, field: WireField) -> None:
        nullable = field.nullable_in(self._version)
        if field.is_array:
            self._array(value, field, nullable)
        elif field.type in FIXED:
            self._fixed(value, field.type)
        elif field.type == "records":
            self._records(value, nullable)
        elif field.name.endswith(_EXPLANATIONS):
            cut = f"({value} and {value}[:{EXPLANATION_CHARACTERS_MAX}])"
            self._blob(cut, field.type, flexible=self._flexible, nullable=nullable)
        elif field.type in LENGTH_CODE:
            self._blob(value, field.type, flexible=self._flexible, nullable=nullable)
        elif nullable:
            self._nullable_struct(value, field)
        else:
            self._nested(value, field.type)

    def _fixed(self, value: str, kind: str) -> None:
        if kind == "uuid":  # struct would pad or cut it silently
            self._source.add(f"if len({value}) != 16: raise ValueError('uuid of wrong length')")
        self._run.append((value, FIXED[kind]))

    def _nested(self, value: str, name: str) -> None:
        local = self._source.fresh("o")
        self._source.add(f"{local} = {value}")
        self._struct(local, name)

    def _nullable_struct(self, value: str, field: WireField) -> None:
        """Emit code that writes a nullable struct after its marker byte (KIP-893).

        The marker is 1 before a struct. For null it is -1, or 0 in a tagged field.
        """
        local = self._source.fresh("o")
        self._source.add(f"{local} = {value}")
        self._run.append((f"{-1 if field.tag is None else 0} if {local} is None else 1", "b"))
        self._flush()
        with self._source.block(f"if {local} is not None:"):
            self._struct(local, field.type)
            self._flush()

    def _flush(self) -> None:
        """Generate one `struct` pack call that writes all the consecutive fixed-size fields
        collected so far."""
        if not self._run:
            return
        code = ">" + "".join(code for _, code in self._run)
        pack = self._source.constant(("pack", code), "P", lambda: struct.Struct(code).pack)
        self._source.add(f"out += {pack}({', '.join(value for value, _ in self._run)})")
        self._run = []

    def _length(self, n: str, code: str, flexible: bool) -> None:
        """Generate code that writes the expression `n` as a length prefix, in the same `struct`
        call as the fixed-size fields just before it.

        In flexible versions (KIP-482), `n` must already be one higher than the real length.
        """
        if flexible:
            self._run.append((f"{n} if {n} < 128 else {n} & 127 | 128", "B"))
            self._flush()
            self._source.add(f"if {n} > 127: wuv(out, {n} >> 7)")
        else:
            self._run.append((n, code))
            self._flush()

    def _measured(
        self, value: str, transform: str, nullable: bool, flexible: bool
    ) -> tuple[str, str]:
        """Emit code that stores a value and its encoded length in two locals, and return their
        names.

        A null value is replaced by empty bytes.
        """
        src = self._source
        v, n = src.fresh("v"), src.fresh("n")
        plus = " + 1" if flexible else ""
        if not nullable:
            src.add(f"{v} = {transform.format(value)}; {n} = len({v}){plus}")
            return v, n
        src.add(f"{v} = {value}")
        src.add(f"if {v} is None: {v} = b''; {n} = {0 if flexible else -1}")
        src.add(f"else: {v} = {transform.format(v)}; {n} = len({v}){plus}")
        return v, n

    def _blob(self, value: str, kind: str, *, flexible: bool, nullable: bool) -> None:
        transform = "{}.encode()" if kind == "string" else "{}"
        v, n = self._measured(value, transform, nullable, flexible)
        self._length(n, LENGTH_CODE[kind], flexible)
        self._source.add(f"out += {v}")

    def _records(self, value: str, nullable: bool) -> None:
        """Emit code that writes record data, given as one buffer or as a list of consecutive
        buffers."""
        src = self._source
        v, n = src.fresh("v"), src.fresh("n")
        src.add(f"{v} = {value}")
        src.add(
            f"if {v} is None: {n} = -1" if nullable else f"if {v} is None: raise TypeError('null')"
        )
        src.add(f"elif type({v}) is list: {n} = sum(map(len, {v}))")
        src.add(f"else: {n} = len({v}); {v} = [{v}]")
        if self._flexible:
            src.add(f"{n} += 1")
        self._length(n, "i", self._flexible)
        with src.block(f"if {n} > {_COPIED_RECORDS_BYTES}:"):
            src.add(f"chunks.append(out); chunks += {v}; out = bytearray()")
        with src.block(f"elif {n} > 0 and {v}:"):
            src.add(f"for piece in {v}: out += piece")

    def _array(self, value: str, field: WireField, nullable: bool) -> None:
        kind = field.element
        v, n = self._measured(value, "{}", nullable, self._flexible)
        if kind in FIXED and kind != "uuid":
            self._integers(v, n, FIXED[kind])
        else:
            self._elements(v, n, kind)

    def _elements(self, v: str, n: str, kind: str) -> None:
        src = self._source
        self._length(n, "i", self._flexible)
        item = src.fresh("x")
        with src.block(f"for {item} in {v}:"):
            if kind in FIXED:
                self._fixed(item, kind)
            elif kind in LENGTH_CODE:
                self._blob(item, kind, flexible=self._flexible, nullable=False)
            else:
                self._struct(item, kind)
            self._flush()

    def _integers(self, v: str, n: str, code: str) -> None:
        """Generate code that writes the array of numbers `v`, with the length prefix `n`. For a
        short array, one precompiled `struct` call writes both."""
        src = self._source
        self._flush()
        length = "B" if self._flexible else "i"
        plus = 1 if self._flexible else 0
        small = src.constant(
            ("array", code),
            "A",
            lambda: [
                struct.Struct(f">{length}{max(i - plus, 0)}{code}").pack
                for i in range(_SMALL_ARRAY)
            ],
        )
        with src.block(f"if 0 <= {n} < {_SMALL_ARRAY}:"):
            src.add(f"out += {small}[{n}]({n}, *{v})")
        with src.block("else:"):
            self._length(n, "i", self._flexible)
            src.add(f"out += pack(f'>{{len({v})}}{code}', *{v})")

    def _tags(self, value: str, fields: list[WireField]) -> None:
        """Emit code that writes the tagged fields that differ from their defaults, in order of
        their tags."""
        src = self._source
        self._flush()
        tests = [self._is_default(f"{value}.{field.name}", field) for field in fields]
        count = src.fresh("c")
        src.add(f"{count} = len(out); out.append(0)")
        for field, test in zip(fields, tests, strict=True):
            with src.block(f"if not {test}:"):
                src.add(f"out[{count}] += 1")
                self._tagged(f"{value}.{field.name}", field)

    def _tagged(self, value: str, field: WireField) -> None:
        """Emit code that writes one tagged field: its tag, its size and its value."""
        src = self._source
        assert field.tag is not None and field.tag < 128, "a tag of more than one byte"
        if field.type in FIXED:
            size = self._schema.least_bytes(field.type, self._version)
            self._run += [(str(field.tag), "B"), (str(size), "B")]
            self._fixed(value, field.type)
            self._flush()
            return
        kept = src.fresh("k")
        src.add(f"{kept} = out; out = bytearray()")
        self._field(value, field)
        self._flush()
        src.add(f"{kept}.append({field.tag}); wuv({kept}, len(out)); {kept} += out; out = {kept}")

    def _is_default(self, value: str, field: WireField) -> str:
        """Return an expression that is true when a tagged field has its default, and can be
        omitted."""
        if field.is_array and field.default is not None:
            return f"({value} is not None and not {value})"
        if field.is_array or field.type in FIXED or field.type in LENGTH_CODE:
            return f"({value} == {field.default!r})"
        if field.nullable_in(self._version):
            return "False"  # to Kafka, an absent struct is one with default values, and not null
        parts = [
            self._is_default(f"{value}.{inner.name}", inner)
            for inner in self._schema.fields(field.type, self._version)
        ]
        return f"({value} is None or {' and '.join(parts)})"
