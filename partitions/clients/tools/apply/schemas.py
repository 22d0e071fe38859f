"""Compares the schemas that a file of `quorate apply` declares with those in a schema registry, and
yields the changes that register the missing ones.

A registry cannot validate a schema whose references or compatibility level are still to be applied.
So new schemas are judged here, by the function that quorate's own registry uses.
"""

from collections.abc import Iterator, Sequence
from contextlib import suppress
from functools import cached_property, partial
from typing import Any, Final

from metadata.input.text import hint
from partitions.clients.registry import admission, formats
from partitions.clients.registry.codes import RegistryRefusal
from partitions.clients.tools.apply.declarations import ApplyStep, DeclaredSchema, Difference, at
from partitions.clients.tools.errors import Failed, Invalid, PreconditionFailed
from partitions.clients.tools.registry_client.client import (
    NO_SCHEMA,
    NO_SUBJECT,
    RegistryClient,
    RegistryRefused,
    SchemaEntry,
    SchemaImport,
    path_of,
)
from partitions.clients.tools.registry_client.serdes import parsed, referenced_texts
from partitions.protocol.schemas import names

_READ_ONLY: Final = ("READONLY", "READONLY_OVERRIDE")


class SchemaComparison:
    """Compares the schemas that a file of `quorate apply` declares with those now in a schema
    registry. Each instance is for one comparison."""

    def __init__(self, client: RegistryClient, declared: Sequence[DeclaredSchema]) -> None:
        self._client = client
        self._declared = {each.subject: each for each in declared}
        self._versions: dict[str, int | None] = {}
        """For each subject in the file of `quorate apply`, this has the version number under which
        the schema registry holds the file's schema, or None while that schema is not registered."""
        self._texts: dict[str, dict[str, str]] = {}
        """For each subject whose declared schema is not registered yet, this has the texts of all
        schemas that it refers to, directly or indirectly, by reference name."""

    def steps(self) -> Iterator[ApplyStep]:
        """Yield the changes that make the schema registry match the declared schemas. A subject's
        compatibility level is set before its schema is registered."""
        for subject, schema in self._declared.items():
            with at(schema.location):
                level = schema.compatibility
                if level and level != (before := self._client.own_level(subject)):
                    self._refuse_modes(subject, _READ_ONLY)
                    row = Difference("schema", subject, "set", "compatibility", before, level)
                    yield ApplyStep(
                        schema.location, [row], partial(self._set_level, subject, level)
                    )
                versions = self._live_versions(subject)
                found = self._versions[subject] = self._look_up(schema) if versions else None
                if found is None:
                    self._refuse_modes(subject, (*_READ_ONLY, "IMPORT"))
                    if schema.type not in self._types:
                        raise Failed(f"the registry does not support the type {schema.type}")
                    self._check(schema, versions)
                    row = Difference("schema", subject, "register", "type", None, schema.type)
                    yield ApplyStep(schema.location, [row], partial(self._register, schema))
                elif found < versions[0]:
                    yield ApplyStep(
                        schema.location, [], None, _not_latest(subject, found, versions[0])
                    )

    @cached_property
    def _types(self) -> Sequence[str]:
        """Return the schema types that the registry supports, or all if it does not report them."""
        with suppress(RegistryRefused):
            return self._client.ask(list[str], path_of("schemas", "types"))
        return formats.TYPES

    def _refuse_modes(self, subject: str, modes: Sequence[str]) -> None:
        try:
            said = self._client.ask(dict[str, Any], path_of("mode", subject, defaultToGlobal=True))
        except RegistryRefused:
            return  # Not every registry has modes, or tells them to every user.
        if said.get("mode") in modes:
            raise Failed(f"the registry refuses this change in the mode {said['mode']}")

    def _live_versions(self, subject: str) -> list[int]:
        try:
            return sorted(self._client.versions(subject), reverse=True)
        except RegistryRefused as error:
            if error.code != NO_SUBJECT:
                raise
            return []

    def _unregistered(self, schema: DeclaredSchema) -> dict[str, str]:
        """Find the references of `schema` to other declared schemas that are not registered yet.
        Return a mapping from each such reference's name to its subject."""
        return {
            name: subject
            for name, (subject, version) in schema.references.items()
            if not version and subject in self._declared and self._versions[subject] is None
        }

    def _entry(self, schema: DeclaredSchema) -> SchemaEntry:
        """Convert a declared schema to the form that a schema registry takes. References to
        declared schemas that are not registered yet are left out."""
        references, later = [], self._unregistered(schema)
        for name, (subject, version) in schema.references.items():
            if name not in later:
                version = version or self._versions.get(subject)
                meant = names.to_ask(schema.subject, subject)
                version = version or self._client.version(meant).version or 1
                references.append(SchemaImport(name, subject, version))
        return SchemaEntry(schema.text, schema.type, references, schema.subject)

    def _look_up(self, schema: DeclaredSchema) -> int | None:
        if self._unregistered(schema):
            return None
        entry = self._entry(schema)
        try:
            return self._client.look_up(schema.subject, entry, normalize=schema.normalize).version
        except RegistryRefused as error:
            if error.code != NO_SCHEMA:
                raise
            return None

    def _earlier(self, subject: str, number: int) -> admission.EarlierVersion:
        entry = self._client.version(subject, number)
        return admission.EarlierVersion(
            number, entry.properties, partial(parsed, self._client, entry)
        )

    def _check(self, schema: DeclaredSchema, versions: list[int]) -> None:
        client = self._client
        config = client.deciding_config(schema.subject, schema.compatibility)
        earlier = (self._earlier(schema.subject, number) for number in versions)
        inherited = client.version(schema.subject, versions[0]).properties if versions else {}
        try:
            texts = self._texts[schema.subject] = referenced_texts(client, self._entry(schema))
            for name, subject in self._unregistered(schema).items():
                texts |= self._texts[subject] | {name: self._declared[subject].text}
            new = admission.NewSchema(schema.type, schema.text, texts, schema.normalize, inherited)
            found = admission.verdict(config, new, earlier)
        except RegistryRefusal as error:
            raise Failed(str(error)) from None
        except formats.InvalidSchema as error:
            raise Invalid(str(error)) from None
        except formats.MissingLibrary as error:
            raise PreconditionFailed(str(error)) from None
        if found:
            level = config["compatibilityLevel"]
            raise Failed(f"the schema is not compatible ({level}). {found[0].description}")

    async def _set_level(self, subject: str, level: str) -> None:
        self._client.set_level(subject, level)

    async def _register(self, schema: DeclaredSchema) -> None:
        entry, subject = self._entry(schema), schema.subject
        _, self._versions[subject] = self._client.register(
            subject, entry, normalize=schema.normalize
        )


def _not_latest(subject: str, declared: int, latest: int) -> str:
    delete = hint("quorate schema delete", subject, options=f"--version {latest}")
    more = ", and the same for the versions between them" if latest > declared + 1 else ""
    return (
        f"the latest version of {subject} stays {latest}: the file's schema is version {declared}, "
        f"and a registry takes no schema twice. To go back, run {delete}{more}"
    )
