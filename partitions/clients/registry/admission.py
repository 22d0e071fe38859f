"""Decides whether a subject takes a schema as its next version, by all the subject's settings.

The registry asks when it registers or checks a schema. `quorate apply` asks too, because no
registry can judge a schema whose references or compatibility level are still to be applied.
"""

from collections.abc import Callable, Iterable, Iterator, Mapping
from contextlib import suppress
from itertools import islice
from typing import Final, NamedTuple

from partitions.clients.registry import formats
from partitions.clients.registry.codes import Code, RegistryRefusal
from partitions.protocol.schemas.records import Config

TYPED_VERSIONS_MAX: Final = 20
"""At BACKWARD and FULL, the types of fields are compared with this many versions before the
latest."""


class NewSchema(NamedTuple):
    """A schema that is to become a subject's next version."""

    type: str
    text: str
    imports: Mapping[str, str]
    """The texts of its direct and indirect references, by name."""
    normalize: bool
    properties: Mapping[str, str]
    """The properties of its metadata, which it may have inherited from the latest version."""


class EarlierVersion(NamedTuple):
    """A live version of the subject, which is only parsed if it is compared."""

    number: int
    properties: Mapping[str, str]
    parse: Callable[[], formats.ParsedSchema]


def verdict(
    config: Config, new: NewSchema, earlier: Iterable[EarlierVersion]
) -> list[formats.Incompatibility]:
    """Return why `new` cannot follow the `earlier` versions, newest first, or an empty list.

    Raises InvalidSchema if the schema is invalid by itself, and RegistryRefusal if `config` is.
    """
    parsed = parse(config, new.type, new.text, new.imports)
    if new.type == "PROTOBUF":
        normalize = new.normalize or config.get("normalize") is True
        _require_compiles(parsed.text_to_store(normalized=normalize), new.imports)
    level = config.get("compatibilityLevel")
    if level not in formats.LEVELS:
        text = f"The stored compatibility level {level!r} is unknown. Set another one."
        raise RegistryRefusal(Code.INVALID_COMPATIBILITY_LEVEL, text)
    if isinstance(group := config.get("compatibilityGroup"), str):
        own = new.properties.get(group)
        earlier = (each for each in earlier if each.properties.get(group) == own)
    remaining = iter(earlier)
    compared = ((each.number, each.parse()) for each in remaining)
    lenient = config.get("compatibilityPolicy") == "LENIENT"
    if level not in ("BACKWARD", "FULL"):
        return formats.check(level, parsed, compared, lenient=lenient)
    if (latest := next(compared, None)) is None:
        return []
    if found := formats.check(level, parsed, [latest], lenient=lenient):
        return found
    older = _readable(islice(remaining, TYPED_VERSIONS_MAX))
    with suppress(formats.OverLimit):  # A long history must not stop a subject's evolution.
        return formats.check_types(parsed, latest[1], older, lenient=lenient)
    return []


def _readable(versions: Iterable[EarlierVersion]) -> Iterator[tuple[int, formats.ParsedSchema]]:
    """Leave out the versions that cannot be parsed, as another registry may have stored them."""
    for each in versions:
        with suppress(RegistryRefusal, formats.InvalidSchema):
            yield each.number, each.parse()


def parse(
    config: Config, schema_type: str, text: str, imports: Mapping[str, str]
) -> formats.ParsedSchema:
    """Parse a new schema as strictly as the subject's settings say, or raise InvalidSchema."""
    is_strict = config.get("validateNewSchemas") is not False
    try:
        return formats.parse(schema_type, text, imports, stored=not is_strict)
    except formats.InvalidSchema as error:
        if not is_strict or schema_type != "AVRO" or isinstance(error, formats.OverLimit):
            raise
        formats.parse(schema_type, text, imports, stored=True)  # no setting helps if it raises
        advice = "The setting validateNewSchemas=false permits this, as older registries do."
        raise formats.InvalidSchema(f"{error} {advice}") from None


def _require_compiles(stored_text: str, imports: Mapping[str, str]) -> None:
    """Compile the registry's own rendering of a .proto file, which is all that clients will get."""
    try:
        formats.parse("PROTOBUF", stored_text, imports, stored=True)
    except formats.InvalidSchema as error:
        cause = "The file compiles, but the text that the registry would store for it does not."
        raise type(error)(f"{cause} {error}") from None
