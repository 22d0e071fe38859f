"""Does the schema registry's work that needs parsed schemas: lookups, compatibility checks and
comparisons.

These functions block, and run in threads. They work on a `Basis`, an immutable snapshot of one
subject. From the registry's changing state they only read versions that other schemas reference,
which cannot be deleted meanwhile.

A *spelling* is one of several texts of the same schema, which differ in layout or key order.
"""

import hashlib
import json
import re
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager, suppress
from functools import partial
from typing import Final, NamedTuple

from msgspec.structs import replace

from partitions.clients.registry import admission, formats
from partitions.clients.registry.changes import LATEST
from partitions.clients.registry.codes import Code, RegistryRefusal
from partitions.clients.registry.formats.limits import (
    REFERENCES_MAX,
    SCHEMA_BYTES_MAX,
    WORK_SECONDS_MAX,
)
from partitions.protocol.schemas import foreign, names
from partitions.protocol.schemas.records import Config, Metadata, SchemaReference, SchemaValue
from partitions.protocol.schemas.state import RegistryState, StoredSchema, SubjectVersion

VERSION_PROPERTY: Final = "confluent:version"
SIMILAR_MAX: Final = 200
"""To find out whether a submitted Protobuf schema is already stored in another formatting, it is
compared with at most this many stored ones: the latest that have the same message names."""
_STRING_OR_EXPONENT: Final = re.compile(r'("(?:[^"\\]|\\.)*+")|e-0')


class SchemaDraft(NamedTuple):
    """A schema as a client submits it to the registry, before it is parsed."""

    text: str
    """If empty, the subject's latest schema is reused, so that a client can change only the
    metadata."""
    type: str = "AVRO"
    references: tuple[SchemaReference, ...] = ()
    metadata: Metadata | None = None
    id: int = -1
    """In IMPORT mode, the client gives the id that the schema must get. With -1, the registry
    chooses the id."""
    version: int = 0
    """The requested version, or 0 to let the registry choose. With LATEST, the schema gets the next
    number, unless it equals the subject's latest version."""
    normalize: bool = False

    @property
    def is_descriptor(self) -> bool:
        """Return whether the text is a Protobuf descriptor in base64, rather than a .proto file."""
        return self.type == "PROTOBUF" and not any(each in self.text for each in ";{")


class Basis(NamedTuple):
    """A snapshot of all the registry state that the checks of a submitted schema depend on.

    The checks run in a thread. If a new snapshot is equal afterwards, their result still holds.
    """

    versions: list[SubjectVersion]
    """All versions of the subject, including the soft-deleted ones."""
    next_version: int
    config: Config
    mode: str
    referenced: list[tuple[SchemaReference, SubjectVersion]]
    """Each reference of the submitted schema, with the version that it points to."""
    context: str

    @classmethod
    def of(cls, state: RegistryState, subject: str, draft: SchemaDraft) -> Basis:
        """Copy from `state` what is needed to validate the submitted schema `draft` under
        `subject`: the subject's versions and settings, and the versions that `draft` references.
        Raises RegistryRefusal if one of those does not exist."""
        context = names.context_of(subject)
        return cls(
            state.versions(subject, deleted=True),
            state.next_version(subject),
            state.config(subject),
            state.mode(subject),
            [(each, _target(state, context, each)) for each in draft.references],
            context,
        )

    @property
    def alive(self) -> list[SubjectVersion]:
        """Return the subject's versions that are not soft-deleted."""
        return [each for each in self.versions if not each.is_deleted]

    @property
    def references(self) -> list[SchemaReference]:
        """Return the submitted schema's references, with LATEST resolved to a version number."""
        return [replace(given, version=each.number) for given, each in self.referenced]


class ParsedDraft(NamedTuple):
    """A schema that a client has submitted, after parsing, with the `_schemas` record value that
    would register it."""

    parsed: formats.ParsedSchema
    value: SchemaValue
    """The `_schemas` record that would register the schema. It still lacks a newly assigned id, and
    the metadata inherited from the subject's latest version."""
    is_normalized: bool
    spellings: list[str]
    """The texts under which any release of this registry, or another registry, may already have
    stored the schema. The closest match comes first."""


def _target(state: RegistryState, context: str, reference: SchemaReference) -> SubjectVersion:
    subject = names.within(context, reference.subject)
    found = state.version(subject, reference.version)
    if reference.version == LATEST and (alive := state.versions(subject)):
        found = alive[-1]
    if found is None:
        raise no_reference(reference.subject, reference.version)
    return found


def no_reference(subject: str, number: int) -> RegistryRefusal:
    """Return the error for a reference to a version that does not exist."""
    text = f'No schema reference found for subject "{subject}" and version {number}'
    return RegistryRefusal(Code.INVALID_SCHEMA, f"Invalid schema: {text}")


def too_many_references() -> RegistryRefusal:
    """Return the error for a schema with more than REFERENCES_MAX direct and indirect
    references."""
    text = f"Invalid schema: it has more than {REFERENCES_MAX} references, with the indirect ones"
    return RegistryRefusal(Code.INVALID_SCHEMA, text)


@contextmanager
def _refusing(what: str = "Invalid schema") -> Iterator[None]:
    try:
        yield
    except formats.InvalidSchema as error:
        raise RegistryRefusal(Code.INVALID_SCHEMA, f"{what}: {error}") from error


def _imports(
    state: RegistryState, context: str, references: Sequence[SchemaReference]
) -> dict[str, str]:
    """Return the texts of all directly and indirectly referenced schemas, by reference name.

    Each text comes after those that it depends on.
    """
    texts: dict[str, str] = {}
    seen: set[str] = set()

    def visit(implied: str, some: Sequence[SchemaReference]) -> None:
        for each in some:
            if each.name not in seen:
                seen.add(each.name)
                if len(seen) > REFERENCES_MAX:
                    raise too_many_references()
                found = state.version(names.within(implied, each.subject), each.version)
                if found is None:
                    raise no_reference(each.subject, each.version)
                visit(found.schema.context, found.schema.value.references or ())
                texts[each.name] = found.schema.value.schema

    visit(context, references)
    return texts


def parse_stored(state: RegistryState, schema: StoredSchema) -> formats.ParsedSchema:
    """Parse a registered schema together with all the schemas that it references."""
    imports = _imports(state, schema.context, schema.value.references or ())
    with _refusing(f"The registered schema with id {schema.id} cannot be parsed"):
        return formats.parse(schema.type, schema.value.schema, imports, stored=True)


def formatted(state: RegistryState, schema: StoredSchema, name: str) -> str:
    """Return the text of a registered schema in the output format `name`, such as `serialized`."""
    with _refusing():
        return parse_stored(state, schema).formatted(name)


def parse(state: RegistryState, basis: Basis, draft: SchemaDraft, *, is_new: bool) -> ParsedDraft:
    """Parse the schema that a client has submitted, with the schemas that it references. Raise
    RegistryRefusal if it is invalid.

    With `is_new`, the schema is about to be registered, and must also pass stricter checks, unless
    the config has `validateNewSchemas=false`.
    """
    if len(draft.text.encode()) > SCHEMA_BYTES_MAX:
        text = f"The schema is too large: the limit is {SCHEMA_BYTES_MAX} bytes."
        raise RegistryRefusal(Code.SCHEMA_TOO_LARGE, text)
    references = basis.references
    is_import = draft.id >= 0
    normalize = not is_import and (draft.normalize or basis.config.get("normalize") is True)
    if normalize:
        references = sorted(set(references), key=lambda each: (each.name, each.subject))
    with _refusing():
        imports = _imports(state, basis.context, references)
        if is_new:
            parsed = admission.parse(basis.config, draft.type, draft.text, imports)
        else:
            parsed = formats.parse(draft.type, draft.text, imports, stored=True)
        text = parsed.text_to_store(normalized=normalize)
        spellings = [*parsed.former_texts(normalized=normalize), text]
    if draft.type != "PROTOBUF":
        spellings += _as_karapace_stores(draft.text)
    if is_import and not draft.is_descriptor:
        text = draft.text  # an imported schema keeps its guid
    value = SchemaValue(
        id=draft.id,
        schema_type=None if draft.type == "AVRO" else draft.type,
        references=tuple(references) or None,
        metadata=draft.metadata,
        schema=text,
    )
    return ParsedDraft(parsed, value, normalize, spellings)


def _as_karapace_stores(text: str) -> list[str]:
    """Return the texts under which the Karapace registry may have stored a JSON or Avro schema.

    Karapace sorts the keys of all objects, and its releases differ in spacing and escapes. With the
    library ujson, it escapes slashes, and writes 1e-7 for Python's 1e-07.
    """
    try:
        document = json.loads(text)
    except ValueError:  # Avro may have comments.
        return []
    texts = [
        json.dumps(document, sort_keys=True, separators=separators, ensure_ascii=escapes)
        for separators, escapes in (((",", ":"), False), ((",", ":"), True), (None, True))
    ]
    short = _STRING_OR_EXPONENT.sub(lambda found: found[1] or "e-", texts[1])
    return [*texts, short.replace("/", "\\/")]


def find_text(
    basis: Basis, draft: SchemaDraft, among: Sequence[SubjectVersion]
) -> SubjectVersion | None:
    """Return the latest subject version in `among` whose stored text is exactly the submitted
    schema's text, or None.

    Nothing is parsed, because the stored schema may come from another registry that accepted a text
    which this one cannot parse.
    """
    given = SchemaValue(
        id=draft.id,
        schema_type=draft.type,
        references=tuple(basis.references) or None,
        metadata=draft.metadata,
        schema=draft.text,
    )
    for each in reversed(among):
        stored = each.schema.value
        is_equal = (stored.schema, stored.references or None) == (given.schema, given.references)
        if is_equal and _has_same_context(given, each.schema):
            return each
    return None


def find(
    state: RegistryState,
    new: ParsedDraft,
    among: Sequence[SubjectVersion],
    now_s: Callable[[], float],
) -> SubjectVersion | None:
    """Return the latest subject version in `among` whose schema equals the submitted schema `new`,
    however it is formatted, or None.

    Raises RegistryRefusal if parsing the stored schemas takes too long. Hashes of those already
    parsed are cached, so a retry gets further.
    """
    similar = [each for each in reversed(among) if _has_same_context(new.value, each.schema)]
    for text in (*new.parsed.former_texts(normalized=new.is_normalized), new.value.schema):
        for each in similar:
            if each.schema.value.schema == text:
                return each
    with _refusing():
        wanted = _digests(new.parsed, is_sorted=True)
    deadline_s = now_s() + WORK_SECONDS_MAX
    for each in similar:
        if now_s() > deadline_s:
            text = "Parsing the subject's versions has timed out. Try again to continue."
            raise RegistryRefusal(Code.TIMEOUT, text)
        known = _spellings(state, each.schema)
        # Digests come in threes: canonical, normalized, keys sorted. `is_normalized` selects the
        # first or the second of each three, and the third matches a text that Karapace stored.
        if wanted[new.is_normalized] in known[new.is_normalized :: 3] or wanted[2] in known[2::3]:
            return each
    return None


def other_layouts(
    state: RegistryState, draft: SchemaDraft, new: ParsedDraft, known: Sequence[StoredSchema]
) -> list[str]:
    """Search the stored schemas `known` for a Protobuf schema that equals `new` but is formatted
    differently. Return its text in a list, or an empty list.

    The search is needed because each registry formats .proto files in its own way, so the text that
    another registry has stored cannot be predicted.
    """
    if draft.type != "PROTOBUF" or draft.id >= 0:
        return []
    heads = [f"message {name.rpartition('.')[2]}" for name in new.parsed.message_names()[:3]]
    similar = [
        each
        for each in known
        if each.type == "PROTOBUF" and all(head in each.value.schema for head in heads)
        if _has_same_context(new.value, each) and each.value.schema != new.value.schema
    ]
    wanted = (
        [foreign.statements(text) for text in (draft.text, new.value.schema)] if similar else []
    )
    for each in similar[-SIMILAR_MAX:]:
        if foreign.statements(each.value.schema) in wanted:
            own = _digests(new.parsed, is_sorted=False)[new.is_normalized]
            if own in _spellings(state, each)[new.is_normalized :: 3]:
                return [each.value.schema]
    return []


def _has_same_context(value: SchemaValue, schema: StoredSchema) -> bool:
    """Return whether a submitted schema (`value`) and a stored one agree in all but their texts: in
    type, references and metadata.

    A `value` without metadata matches any metadata, because it would inherit it. An Avro `value`
    without references matches any references, because it may define the referenced types inline.
    """
    is_whole = schema.type == "AVRO" and not value.references
    return (
        (value.schema_type or "AVRO") == schema.type
        and (is_whole or set(value.references or ()) == set(schema.value.references or ()))
        and (value.metadata is None or _plain(value.metadata) == _plain(schema.value.metadata))
    )


def _plain(metadata: Metadata | None) -> tuple[object, ...]:
    metadata = metadata or Metadata()
    properties = {k: v for k, v in (metadata.properties or {}).items() if k != VERSION_PROPERTY}
    tags = {path: set(some) for path, some in (metadata.tags or {}).items()}
    return tags, properties, set(metadata.sensitive or ())


def _spellings(state: RegistryState, schema: StoredSchema) -> tuple[bytes, ...]:
    """Return the hashes of a stored schema's canonical, normalized and key-sorted texts, computing
    and caching them at the first call.

    An Avro schema with references has three more, with the references inlined. Schemas are compared
    by these hashes, because another registry or release may have formatted the stored text
    differently.
    """
    if not schema.spellings:
        forms = []
        with suppress(
            RegistryRefusal, formats.InvalidSchema
        ):  # then it equals none that has been parsed
            forms.append(parse_stored(state, schema))
            if schema.type == "AVRO" and schema.value.references:
                forms.append(formats.parse("AVRO", forms[0].formatted("resolved"), stored=True))
        text = schema.value.schema
        is_sorted = bool(forms) and schema.type != "PROTOBUF" and text in _as_karapace_stores(text)
        schema.spellings = tuple(
            one for each in forms for one in _digests(each, is_sorted=is_sorted)
        )
    return schema.spellings


def _digests(schema: formats.ParsedSchema, *, is_sorted: bool) -> list[bytes]:
    """Return the digests of a schema's canonical text, normalized text, and text with sorted keys.

    The third is equal for all orders of keys. It is needed for a text that was stored with sorted
    keys, because the order that its client sent is unknown.
    """
    texts = [schema.canonical, schema.normalized, schema.sorted_text() if is_sorted else ""]
    return [hashlib.blake2b(text.encode(), digest_size=16).digest() for text in texts]


def with_latest_schema(state: RegistryState, subject: str, draft: SchemaDraft) -> SchemaDraft:
    """Return the submitted schema `draft`, with the text, type and references of the subject's
    latest version if its own text is empty. Clients submit an empty text to change only the
    metadata."""
    if draft.text:
        return draft
    alive = state.versions(subject)
    if not alive or draft.id >= 0:
        raise RegistryRefusal(Code.INVALID_SCHEMA, "Empty schema")
    latest = alive[-1].schema
    references = latest.value.references or ()
    return draft._replace(text=latest.value.schema, type=latest.type, references=references)


def completed(basis: Basis, draft: SchemaDraft, new: ParsedDraft) -> SchemaValue:
    """Return the record value to store for a subject's new version: the parsed schema `new`, plus
    the metadata and rule set that it inherits from the subject's latest version.

    Metadata that the client has submitted takes precedence, and an imported schema (one with a
    given id) inherits nothing.
    """
    if draft.id >= 0:
        return new.value
    latest = basis.alive[-1].schema.value if basis.alive else new.value
    metadata = latest.metadata if draft.metadata is None else draft.metadata
    properties = (metadata and metadata.properties) or {}
    if draft.version or VERSION_PROPERTY in properties:
        properties = properties | {VERSION_PROPERTY: str(basis.next_version)}
        metadata = replace(metadata or Metadata(), properties=properties)
    return replace(new.value, metadata=metadata, rule_set=latest.rule_set)


def incompatibilities(
    state: RegistryState,
    basis: Basis,
    draft: SchemaDraft,
    new: ParsedDraft,
    earlier: Sequence[SubjectVersion],
) -> list[str]:
    """Return the reasons why the submitted schema `new` is incompatible with the subject's
    `earlier` versions, or an empty list."""
    imports = _imports(state, basis.context, new.value.references or ())
    properties = _properties(completed(basis, draft, new))
    schema = admission.NewSchema(draft.type, draft.text, imports, new.is_normalized, properties)
    versions = (
        admission.EarlierVersion(
            each.number, _properties(each.schema.value), partial(parse_stored, state, each.schema)
        )
        for each in reversed(earlier)
    )
    with _refusing():
        found = formats.messages(admission.verdict(basis.config, schema, versions))
    level = basis.config["compatibilityLevel"]
    return found and [*found, f"{{validateFields: 'false', compatibility: '{level}'}}"]


def _properties(value: SchemaValue) -> dict[str, str]:
    return (value.metadata and value.metadata.properties) or {}
