"""`quorate schema` lists, registers, checks and deletes the schemas of a schema registry."""

import json
from collections.abc import Callable
from contextlib import suppress
from http import HTTPStatus
from pathlib import Path
from typing import Any, Final, NamedTuple

import click
import msgspec

from cli.input.help_texts import examples
from cli.input.param_type import ParamType
from cli.input.paths import InputFile, UserPath
from cli.shared_options import (
    Setting,
    Target,
    dry_run_option,
    output_option,
    passed_as,
    registry_target_options,
    target_options,
)
from cli.terminal.output import echo, emit_bytes, emit_json, emit_record, emit_rows, note
from metadata.input.text import hint
from partitions.clients.registry import review
from partitions.clients.registry.codes import RegistryRefusal
from partitions.clients.registry.formats import LEVELS, TYPES, MissingLibrary
from partitions.clients.tools.admin import connecting
from partitions.clients.tools.errors import Failed, Invalid, PreconditionFailed
from partitions.clients.tools.notices import ProgressReporter
from partitions.clients.tools.registry_client.client import (
    NO_SUBJECT,
    NO_VERSION,
    RegistryClient,
    RegistryRefused,
    SchemaEntry,
    SchemaImport,
    reasons_in,
)
from partitions.clients.tools.registry_client.connecting import registry_of
from partitions.clients.tools.registry_client.files import read_schema
from partitions.clients.tools.registry_client.proto_tree import read_tree
from partitions.clients.tools.registry_client.serdes import subject_and_version
from partitions.protocol.schemas import names

COLUMNS: Final = {"subject": "SUBJECT", "version": "VERSION", "id": "ID", "type": "TYPE"}
_ALREADY_DELETED: Final = (40404, 40406)
_FOLDER: Final = UserPath(exists=True, file_okay=False)
_NUMBER: Final = click.IntRange(1, 2**31 - 1)


class Subject(ParamType[str]):
    """Parses the name of a schema registry's subject, which must not be empty."""

    name = "subject"

    def convert(self, value: Any, param: click.Parameter | None, ctx: click.Context | None) -> str:
        """Refuse an empty name, which would turn the request into one about all subjects."""
        if not str(value).strip():
            self.fail("it is empty: is a variable not set?", param, ctx)
        return str(value)


class Version(ParamType[int | None]):
    """Parses a schema's version, which is a number from 1, or `latest`."""

    name = "N|latest"

    def convert(self, value: Any, param: click.Parameter | None, ctx: click.Context | None) -> int:
        """Return the version's number, or 0 for `latest`."""
        return 0 if value == "latest" else int(_NUMBER.convert(value, param, ctx))


class Draft(NamedTuple):
    """The user wants to register or check the schema in `file` under `subject`."""

    subject: str
    file: Path
    type: str | None
    references: tuple[tuple[str, str], ...]
    normalize: bool

    def entry(self, client: RegistryClient) -> SchemaEntry:
        """Read the schema's file, and return the schema with its type and references, ready to send
        to the schema registry. For a `--reference` that names no version, query the registry for
        the latest version of the referenced subject."""
        kind, text = read_schema(self.file, self.type)
        references = []
        for name, chosen in self.references:
            if not chosen:
                raise Invalid(f"--reference {name}= names no subject")
            subject, version = subject_and_version(chosen)
            meant = names.to_ask(self.subject, subject)
            version = version or client.version(meant).version or 1
            references.append(SchemaImport(name, subject, version))
        return SchemaEntry(text, kind, references)


@click.group()
def schema() -> None:
    """Manage the schemas in quorate's schema registry, or any other with Confluent's API.

    The schemas of the topic `orders` are usually in the subjects `orders-value` and `orders-key`.
    """


def draft_options[Command: Callable[..., Any]](command: Command) -> Command:
    """Add the subject, the file and the options that describe it, passed on as `draft`."""
    options = [
        click.argument("subject", type=Subject()),
        click.argument("file", type=InputFile(stdin=True)),
        click.option(
            "--type",
            type=click.Choice(TYPES, case_sensitive=False),
            help="The file's format. [default: by its name and content]",
        ),
        click.option(
            "--reference",
            "-r",
            "references",
            type=Setting(),
            multiple=True,
            metavar="NAME=SUBJECT[:VERSION]",
            help="A registered schema that the file uses. NAME is Avro's full name of the type, "
            "Protobuf's import, or the $ref. May be repeated.",
        ),
        click.option(
            "--normalize", is_flag=True, help="Ignore differences in order that have no meaning."
        ),
    ]
    return passed_as(
        "draft", lambda given: Draft(*[given.pop(name) for name in Draft._fields]), options, command
    )


def _client(target: Target) -> RegistryClient:
    return RegistryClient(registry_of(target))


def _row(entry: SchemaEntry) -> dict[str, Any]:
    return {"subject": entry.subject, "version": entry.version, "id": entry.id, "type": entry.type}


@schema.command(
    "list",
    epilog=examples(
        "quorate schema list",
        "quorate schema list orders-value",
    ),
)
@click.argument("subject", type=Subject(), required=False)
@click.option("--prefix", default="", help="Only subjects that start with this.")
@click.option(
    "--deleted",
    is_flag=True,
    help="Include subjects and versions that are deleted, but not permanently.",
)
@output_option
@registry_target_options
def list_(subject: str | None, prefix: str, deleted: bool, output: str, target: Target) -> None:
    """List the subjects with their latest versions, or all versions of one subject."""
    client, progress, rows = _client(target), ProgressReporter("schemas"), []
    wanted: list[tuple[str, int | None]]
    live: set[tuple[str, int | None]]
    if subject is None:
        wanted = [(name, None) for name in client.subjects(prefix, deleted=deleted)]
        known = {(each.subject, None): _row(each) for each in client.latest_versions(prefix)}
        live = {(name, None) for name in client.subjects(prefix)} if deleted else set(wanted)
    else:
        wanted = [(subject, number) for number in client.versions(subject, deleted=deleted)]
        known, live = {}, {(subject, number) for number in _live_versions(client, subject)}
    for name, version in wanted:
        is_deleted = (name, version) not in live
        number = version or (max(client.versions(name, deleted=True)) if is_deleted else None)
        row = known.get((name, None)) or _row(client.version(name, number, deleted=is_deleted))
        rows.append(row | {"deleted": is_deleted})
        progress.look(len(rows))
    emit_rows(output, rows, COLUMNS | ({"deleted": "DELETED"} if deleted else {}))


def _live_versions(client: RegistryClient, subject: str) -> list[int]:
    try:
        return client.versions(subject)
    except RegistryRefused as error:
        if error.code != NO_SUBJECT:
            raise
        return []


@schema.command(
    epilog=examples(
        "quorate schema get orders-value > order.avsc",
        "quorate schema get --id 7",
    )
)
@click.argument("subject", type=Subject(), required=False)
@click.option("--version", type=Version(), help="The subject's version to print. [default: latest]")
@click.option("--id", "number", type=_NUMBER, help="The schema with this id, instead of a subject.")
@output_option
@registry_target_options
def get(
    subject: str | None, version: int | None, number: int | None, output: str, target: Target
) -> None:
    """Print a schema. Its id and its references go to stderr."""
    client = _client(target)
    if subject is not None and number is None:
        entry = client.version(subject, version, deleted=bool(version))
    elif number is not None and subject is None and version is None:
        entry = client.by_id(number)
    else:
        raise Invalid("choose the schema: give a subject, perhaps with --version, or --id")
    references = entry.references or []
    if output == "json":
        more = {"references": msgspec.to_builtins(references), "schema": entry.schema}
        emit_json(_row(entry) | more)
        return
    place = f"{entry.subject}, version {entry.version}, " if subject else ""
    note(f"{place}id {entry.id}, {entry.type}")
    for each in references:
        note(f"--reference {each.name}={each.subject}:{each.version}")
    text = entry.schema
    if entry.type != "PROTOBUF":
        with suppress(ValueError, RecursionError):
            text = json.dumps(json.loads(text), indent=2, ensure_ascii=False)
    emit_bytes(text.removesuffix("\n").encode(errors="backslashreplace") + b"\n")


@schema.command(
    epilog=examples(
        "quorate schema register orders-value order.avsc",
        "quorate schema register orders-value order.proto -r shop/address.proto=address",
    )
)
@draft_options
@output_option
@registry_target_options
def register(draft: Draft, output: str, target: Target) -> None:
    """Add the schema in FILE as a subject's next version, unless the subject has it already.

    Exits with 1, and prints the reasons, if it is not compatible.
    """
    client = _client(target)
    entry = draft.entry(client)
    number, version = _register(client, draft, entry, output)
    row = {"subject": draft.subject, "version": version, "id": number, "type": entry.type}
    emit_record(output, row)


def _register(
    client: RegistryClient, draft: Draft, entry: SchemaEntry, output: str
) -> tuple[int, int | None]:
    """Register a schema, and return its id and version. If it is incompatible, print why and
    raise."""
    try:
        return client.register(draft.subject, entry, normalize=draft.normalize)
    except RegistryRefused as error:
        if error.status == HTTPStatus.CONFLICT:
            verdict = client.check(draft.subject, entry, None, normalize=draft.normalize)
            if not verdict.is_compatible:
                _report(client, draft, entry, verdict.messages or [], output)
        raise


@schema.command(
    "register-tree",
    epilog="Example: quorate schema register-tree protos --subject shop/order.proto=orders-value",
)
@click.argument("folder", type=_FOLDER)
@click.option(
    "--subject",
    "subjects",
    type=Setting(),
    multiple=True,
    metavar="FILE=SUBJECT",
    help="Register this file of the folder under this subject too. May be repeated.",
)
@click.option(
    "--import-path",
    "-I",
    "import_paths",
    type=_FOLDER,
    multiple=True,
    help="Another folder in which imports are found. May be repeated.",
)
@click.option("--normalize", is_flag=True, help="Ignore differences in order that have no meaning.")
@click.option("--dry-run", is_flag=True, help="Only compile the files, and list them.")
@output_option
@registry_target_options
def register_tree(
    folder: Path,
    subjects: tuple[tuple[str, str], ...],
    import_paths: tuple[Path, ...],
    normalize: bool,
    dry_run: bool,
    output: str,
    target: Target,
) -> None:
    """Register all .proto files in FOLDER, each after its imports and with references to them.

    A file's subject is its path in the folder, as with Confluent's serializers. Nothing is
    registered unless all files compile. Unchanged files keep their versions, so run it again
    after a change or a failure.
    """
    tree = read_tree(folder, import_paths)
    for name, subject in subjects:
        if not subject.strip() or name not in [each.name for each in tree]:
            cause = f"the folder has no file {name}" if subject.strip() else "it names no subject"
            raise Invalid(f"--subject {name}={subject}: {cause}")
        if names.context_of(subject) != names.DEFAULT:
            text = "for a context, end the registry's URL with /contexts/NAME"
            raise Invalid(f"--subject {name}={subject}: {text}")
    client, rows = None if dry_run else _client(target), []
    versions: dict[str, int] = {}
    for file in tree:
        references = [SchemaImport(name, name, versions.get(name, 1)) for name in file.imports]
        for subject in (file.name, *(each for name, each in subjects if name == file.name)):
            number = version = None
            if client is not None:
                entry = SchemaEntry(file.text, "PROTOBUF", references)
                draft = Draft(subject, file.path, "PROTOBUF", (), normalize)
                number, version = _register(client, draft, entry, output)
                versions.setdefault(file.name, version or 1)
            rows.append({"file": file.name, "subject": subject, "version": version, "id": number})
    emit_rows(
        output, rows, {"file": "FILE", "subject": "SUBJECT", "version": "VERSION", "id": "ID"}
    )


@schema.command(
    "check-topic", epilog="Example: quorate schema check-topic --bootstrap old-kafka:9092"
)
@click.argument("topic", default="_schemas")
@output_option
@target_options
def check_topic(topic: str, output: str, target: Target) -> None:
    """Check whether quorate's registry can take over another registry's topic.

    It reads TOPIC (default: _schemas) from any Kafka cluster, changes nothing, and reports what
    quorate's registry would skip. Exits with 1 if it would skip a record that the other registry
    uses, or if a subject has a setting or a schema that quorate does not fully support.
    """
    try:
        state = connecting.run(target, review.read, topic, target.timeout_s)
        found = [each._asdict() for each in review.findings(state)]
    except RegistryRefusal as error:
        raise Failed(str(error)) from None
    except MissingLibrary as error:
        raise PreconditionFailed(str(error)) from None
    counts = {
        "subjects": len(state.subjects),
        "versions": sum(map(len, state.subjects.values())),
        "schemas": sum(len(each.schemas) for each in state.contexts.values()),
        "skipped_records": state.skipped,
    }
    if output == "json":
        emit_json({"topic": topic, **counts, "findings": found})
    else:
        emit_record(output, {"topic": topic, **counts})
        if found:
            emit_rows(
                output, found, {name: name.upper() for name in review.RegistryFinding._fields}
            )
    if any(each["kind"] != "ignored" for each in found):
        raise Failed(
            f"quorate's registry would skip, or not fully support, parts of the topic {topic}"
        )


@schema.command(epilog="Example: quorate schema check orders-value order.avsc")
@draft_options
@click.option(
    "--version",
    type=Version(),
    help="Compare only with this version. [default: the versions that the subject's compatibility "
    "level requires]",
)
@output_option
@registry_target_options
def check(draft: Draft, version: int | None, output: str, target: Target) -> None:
    """Check whether the schema in FILE could be registered. Nothing is changed.

    Exits with 1 if the schema is incompatible, and names each field that breaks compatibility, and
    which readers it breaks.
    """
    client = _client(target)
    entry, versions = draft.entry(client), _live_versions(client, draft.subject)
    version = max(versions, default=None) if version == 0 else version
    try:
        verdict = client.check(draft.subject, entry, version, normalize=draft.normalize)
        if not verdict.is_compatible:
            _report(client, draft, entry, verdict.messages or [], output)
    except RegistryRefused as error:
        if versions or version or error.code not in (NO_SUBJECT, NO_VERSION):
            raise
    level = client.deciding_config(draft.subject).get("compatibilityLevel")
    if output == "json":
        row: dict[str, Any] = {
            "subject": draft.subject,
            "level": level,
            "compatible": True,
            "reasons": [],
        }
        emit_json(row)
    else:
        echo(f"compatible with {draft.subject} ({level})")
    if not versions:
        note(f"quorate: warning: {draft.subject} has no versions, so nothing was compared")


def _report(
    client: RegistryClient, draft: Draft, entry: SchemaEntry, messages: list[str], output: str
) -> None:
    """Print why a schema is refused, and fail."""
    reasons = reasons_in(messages)
    level = client.deciding_config(draft.subject).get("compatibilityLevel")
    if output == "json":
        row = {"subject": draft.subject, "level": level, "compatible": False, "reasons": reasons}
        emit_json(row)
    elif reasons:
        echo(*reasons)
    with suppress(RegistryRefused):
        known = client.look_up(draft.subject, entry, normalize=draft.normalize).version
        raise Failed(
            f"{draft.file} is version {known} of {draft.subject} already, but is not compatible "
            f"with its other versions ({level}). Registering it would not make it the latest"
        )
    raise Failed(f"{draft.file} cannot be registered in {draft.subject} ({level})")


@schema.command(epilog="Example: quorate schema compatibility orders-value --set FULL_TRANSITIVE")
@click.argument("subject", type=Subject(), required=False)
@click.option(
    "--set",
    "level",
    type=click.Choice(LEVELS, case_sensitive=False),
    help="Set the compatibility level.",
)
@output_option
@registry_target_options
def compatibility(subject: str | None, level: str | None, output: str, target: Target) -> None:
    """Show or change a subject's compatibility level, or without SUBJECT the default level."""
    client = _client(target)
    if level is not None:
        client.set_level(subject, level)
    emit_record(output, {"subject": subject, "level": client.level(subject)})


@schema.command(epilog="Example: quorate schema delete orders-value --version 3")
@click.argument("subject", type=Subject())
@click.option("--version", type=Version(), help="Only this version. [default: all]")
@click.option(
    "--permanent",
    is_flag=True,
    help="Delete the schemas permanently. Records that were written with them can no longer be "
    "decoded.",
)
@dry_run_option("Only show the versions that would be deleted.")
@output_option
@registry_target_options
def delete(
    subject: str, version: int | None, permanent: bool, dry_run: bool, output: str, target: Target
) -> None:
    """Delete a subject, or one of its versions.

    Without --permanent, the deleted schemas can still be fetched by id.
    """
    client = _client(target)
    note(f"registry: {client.registry}")
    version = client.version(subject).version if version == 0 else version
    if dry_run:
        versions = client.versions(subject, deleted=permanent)
        if version is not None:
            client.version(subject, version, deleted=permanent)  # fails if there is none
            versions = [version]
        outcome = "would be deleted permanently" if permanent else "would be deleted"
        emit_record(output, {"subject": subject, "versions": versions, "outcome": outcome})
        return
    try:
        versions = client.delete(subject, version, permanent=False)
    except RegistryRefused as error:
        if error.code not in _ALREADY_DELETED:
            raise
        if not permanent:
            again = hint("quorate schema list --deleted", subject)
            raise Failed(f"this subject or version is already deleted; see {again}") from None
    if permanent:
        versions = client.delete(subject, version, permanent=True)
    outcome = "deleted permanently" if permanent else "deleted"
    emit_record(output, {"subject": subject, "versions": versions, "outcome": outcome})
