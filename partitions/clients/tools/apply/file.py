"""Reads the file of `quorate apply`, and finds all mistakes that show without a cluster."""

import json
import re
from collections.abc import Callable, Collection, Iterator, Mapping
from contextlib import contextmanager
from dataclasses import replace
from difflib import get_close_matches
from graphlib import CycleError, TopologicalSorter
from pathlib import Path
from typing import Any, Final

from metadata.cluster.decisions.delays import check_delay_topic
from metadata.cluster.decisions.kinds import check_kind
from metadata.cluster.decisions.topics import (
    NO_LAYERS,
    PARTITIONS_PER_REQUEST_MAX,
    REPLICATION_FACTOR_MAX,
    name_fault,
)
from metadata.cluster.errors import MetadataError
from metadata.cluster.image import MetadataImage
from metadata.cluster.settings.definition import ConfigDef
from metadata.cluster.settings.delays import DELAY_DEFAULT, DELAY_MAX, DELAY_TARGET
from metadata.cluster.settings.errors import InvalidConfig
from metadata.cluster.settings.internal_topics import is_internal
from metadata.cluster.settings.table import group_definition, topic_definition
from metadata.input import files
from metadata.input.settings_files import as_text, flattened
from metadata.input.text import printable
from partitions.clients.registry.formats import LEVELS, TYPES
from partitions.clients.tools.admin.queues import settings as queues
from partitions.clients.tools.admin.queues.lookup import PREFIX
from partitions.clients.tools.apply.declarations import (
    Declarations,
    DeclaredSchema,
    DeclaredSettings,
    DeclaredTopic,
)
from partitions.clients.tools.errors import SettingsRefused
from partitions.clients.tools.registry_client.files import read_schema
from partitions.clients.tools.registry_client.serdes import subject_and_version

MISTAKES_MAX: Final = 20
_DELAYS: Final = {"default_delay": DELAY_DEFAULT, "max_delay": DELAY_MAX}
_OF_TOPICS: Final = ("partitions", "replication_factor", "config")
KEYS: Final = {
    "topics": _OF_TOPICS,
    "queues": (*_OF_TOPICS, *queues.OPTIONS),
    "rooms": ("target", *_DELAYS, "config"),
    "schemas": ("file", "type", "compatibility", "references", "normalize"),
}
_TYPES: Final[dict[type, str]] = {
    int: "a whole number without quotes",
    str: "text in quotes",
    bool: "true or false",
    dict: "a table",
}


def read_declarations(path: Path) -> Declarations:
    """Read and validate a file of `quorate apply`. Raises InvalidFile, or SettingsRefused with a
    line for each mistake."""
    values = files.parse_toml(files.read_text(path, files.SETTINGS), path)
    root = _Table(f"{files.name_of(path)}: ", values, [])
    root.allow(KEYS)
    topics = [_topic(*each) for each in root.entries("topics")]
    groups = []
    for name, table in root.entries("queues"):
        settings = table.options(queues.OPTIONS, group_definition)
        groups.append(DeclaredSettings(table.location, name, settings, queues.of_workers(name)))
        own = _topic(name, table)
        if PREFIX + name not in root.table("topics").values:
            topics.append(replace(own, name=PREFIX + name, config=_size_limit(own), partitions=1))
        topics.append(replace(own, partitions=max(1, own.partitions)))
    dead_letters = {PREFIX + each.name for each in groups}
    topics = [
        replace(x, defaults=queues.OF_DEAD_LETTERS) if x.name in dead_letters else x for x in topics
    ]
    of_queues = dead_letters | {each.name for each in groups}
    topics = [replace(x, initial=queues.OF_MESSAGES) if x.name in of_queues else x for x in topics]
    sizes = {each.name: _size_limit(each) for each in topics}
    delay_topics = [_delay_topic(*each) for each in root.entries("rooms")]
    topics += [replace(x, config={**sizes.get(x.target, {}), **x.config}) for x in delay_topics]
    _check_names(topics, root)
    schemas = {name: _schema(name, table, path.parent) for name, table in root.entries("schemas")}
    found = Declarations(
        groups,
        _ordered({x.name: x for x in topics}, lambda x: [x.target], root, "rooms"),
        _ordered(
            schemas, lambda x: [s for s, v in x.references.values() if not v], root, "schemas"
        ),
    )
    if root.mistakes:
        raise SettingsRefused("\n".join(root.mistakes))
    return found


class _Table:
    """One TOML table in the file that `quorate apply` reads. An invalid value is recorded in the
    list `mistakes` instead of being raised, so that all can be reported together."""

    def __init__(self, prefix: str, values: Mapping[str, Any], mistakes: list[str]) -> None:
        self._prefix, self.values, self.mistakes = prefix, values, mistakes
        self.location = prefix.removesuffix(".")

    def _location_of(self, key: str) -> str:
        is_bare = re.fullmatch("[A-Za-z0-9_-]+", key)
        return self._prefix + (key if is_bare else json.dumps(key, ensure_ascii=False))[:300]

    def note(self, location: str, cause: str) -> None:
        if (line := printable(f"{location}: {cause}")) not in self.mistakes:
            self.mistakes.append(line)
        if len(self.mistakes) == MISTAKES_MAX:
            raise SettingsRefused("\n".join([*self.mistakes, "the rest was not checked"]))

    def refuse(self, key: str, cause: str) -> None:
        self.note(self._location_of(key), cause)

    @contextmanager
    def checking(self, key: str) -> Iterator[None]:
        try:
            yield
        except (InvalidConfig, MetadataError) as error:
            self.refuse(key, error.message)
        except files.InvalidFile as error:
            self.refuse(key, str(error))

    def allow(self, keys: Collection[str]) -> None:
        for key in [each for each in self.values if each not in keys]:
            advice = f"the keys here are {', '.join(keys)}"
            if near := get_close_matches(key.lower()[:100], keys, n=1):
                advice = f"did you mean {near[0]}?"
            elif "config" in keys and ("." in key or isinstance(self.values[key], dict)):
                advice = 'a name with dots needs quotes, as in [topics."a.b"], and settings belong '
                advice += "below `config`"
            self.refuse(key, f"unknown key; {advice}")

    def get[T](self, key: str, default: T) -> T:
        value: T = self.values.get(key, default)
        if type(value) is type(default):
            return value
        self.refuse(key, f"it has to be {_TYPES[type(default)]}")
        return default

    def required(self, key: str) -> str:
        if self.values.get(key, "") == "":
            self.refuse(key, "it is missing")
        return self.get(key, "")

    def count(self, key: str, highest: int) -> int:
        value = self.get(key, -1)
        if value != -1 and not 1 <= value <= highest:
            self.refuse(key, f"it has to be from 1 to {highest}")
        return value

    def choice(self, key: str, choices: Collection[str]) -> str:
        value = self.get(key, "").upper()
        if value and value not in choices:
            self.refuse(key, f"it has to be one of {', '.join(choices)}")
        return value

    def table(self, key: str) -> _Table:
        return _Table(f"{self._location_of(key)}.", self.get(key, {}), self.mistakes)

    def entries(self, section: str) -> Iterator[tuple[str, _Table]]:
        if isinstance(self.values.get(section), list):
            self.refuse(section, f"give each a table with its name: [{section}.NAME]")
            return
        named = self.table(section)
        for name in named.values:
            table = named.table(name)
            table.allow(KEYS[section])
            yield name, table

    def dotted(self, key: str) -> _Table:
        """Return a sub-table with flattened keys, so that dotted names work with or without
        quotes."""
        table, values = self.table(key), {}
        for name, value in flattened(table.values):
            if name in values:
                table.refuse(name, "it is given twice")
            values[name] = value
        table.values = values
        return table

    def options(
        self, names: Mapping[str, str], definition_of: Callable[[str], ConfigDef]
    ) -> dict[str, str]:
        """Read and validate the keys of this TOML table that are short names for settings. `names`
        maps each such key to its setting.

        Return the values by setting name, with amounts such as "30s" converted to plain numbers.
        """
        found = {}
        for key in [each for each in names if each in self.values]:
            with self.checking(key):
                definition, text = definition_of(names[key]), as_text(self.values[key])
                if text is None:
                    raise InvalidConfig(key, "the value has to be text, a number, true or false")
                hides_unit = key != names[key] and definition.unit == "ms"
                if hides_unit and text != "0" and not text.strip()[-1:].isalpha():
                    raise InvalidConfig(key, 'a duration needs its unit, as in "30s"')
                plain = definition.plain(text).strip()
                definition.parse(plain)
                found[names[key]] = plain
        return found

    def config(self) -> dict[str, str]:
        table = self.dotted("config")
        if DELAY_TARGET in table.values:
            table.refuse(DELAY_TARGET, "declare a delay topic as [rooms.NAME], with `target`")
        return table.options({key: key for key in table.values}, topic_definition)


def _topic(name: str, table: _Table) -> DeclaredTopic:
    return DeclaredTopic(
        table.location,
        name,
        table.config(),
        partitions=table.count("partitions", PARTITIONS_PER_REQUEST_MAX),
        replication_factor=table.count("replication_factor", REPLICATION_FACTOR_MAX),
    )


def _size_limit(topic: DeclaredTopic) -> dict[str, str]:
    """Return a topic's `max.message.bytes`, which its dead-letter and delay topics inherit."""
    return {key: value for key, value in topic.config.items() if key == "max.message.bytes"}


def _delay_topic(name: str, table: _Table) -> DeclaredTopic:
    config = table.config()
    for key, setting in _DELAYS.items():
        if key in table.values and setting in config:
            table.refuse(key, f"it is also given as {setting}")
    config |= table.options(_DELAYS, topic_definition)
    target = table.required("target")
    if is_internal(target):
        table.refuse("target", f"{target} is an internal topic")
    # Brokers cannot validate a delay topic before its target exists.
    with table.checking("config"):
        own = config | {DELAY_TARGET: "target"}
        check_kind(name, None, own, NO_LAYERS)
        check_delay_topic(MetadataImage(), name, own, NO_LAYERS)
    return DeclaredTopic(table.location, name, config, target=target)


def _schema(subject: str, table: _Table, folder: Path) -> DeclaredSchema:
    kind, text = table.choice("type", TYPES), ""
    if not subject.strip():
        table.note(table.location, "the subject's name is empty")
    if file := table.required("file"):
        with table.checking("file"):
            path = folder.absolute() / files.expanded(file)
            kind, text = read_schema(path, kind or None, "its `type`")
    references = table.dotted("references")
    return DeclaredSchema(
        table.location,
        subject,
        kind,
        text,
        {name: subject_and_version(references.required(name)) for name in references.values},
        table.choice("compatibility", LEVELS),
        table.get("normalize", False),
    )


def _check_names(topics: list[DeclaredTopic], root: _Table) -> None:
    """Record invalid and colliding topic names. As in Kafka, names that differ only in dots and
    underscores collide."""
    seen: dict[str, DeclaredTopic] = {}
    for each in topics:
        first = seen.setdefault(each.name.replace(".", "_"), each)
        if fault := name_fault(each.name):
            root.note(each.location, f"a topic's name {fault}")
        elif first is not each:
            other = first.location.removeprefix(root.location)
            root.note(each.location, f"the topic {each.name} collides with that of {other}")


def _ordered[T](
    named: Mapping[str, T], needs: Callable[[T], list[str]], root: _Table, section: str
) -> list[T]:
    graph = {name: [x for x in needs(each) if x in named] for name, each in named.items()}
    try:
        return [named[name] for name in TopologicalSorter(graph).static_order()]
    except CycleError as error:
        root.refuse(section, f"they form a cycle: {' <- '.join(error.args[1])[:1000]}")
        return []
