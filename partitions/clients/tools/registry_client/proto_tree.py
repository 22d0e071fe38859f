"""Reads a folder of .proto files, and sorts them into an order in which they can be registered."""

from collections import deque
from collections.abc import Iterator, Sequence
from graphlib import CycleError, TopologicalSorter
from pathlib import Path, PurePosixPath
from typing import NamedTuple

from metadata.input.files import InvalidFile, read_text
from partitions.clients.registry import formats
from partitions.clients.tools.errors import Invalid, PreconditionFailed
from partitions.clients.tools.registry_client.files import SCHEMAS


class ProtoFile(NamedTuple):
    """A .proto file to register: one in the user's folder, or one that such a file imports."""

    name: str
    """The relative path, as an import statement spells it."""
    path: Path
    text: str
    imports: list[str]
    """Without Protobuf's well-known files, which every schema registry has."""


def read_tree(root: Path, import_paths: Sequence[Path]) -> list[ProtoFile]:
    """Return the .proto files under `root` and their imports, each after the files that it imports.

    Every file is compiled to validate it. Raises InvalidFile or Failed.
    """
    try:
        formats.require("PROTOBUF")
    except formats.MissingLibrary as error:
        raise PreconditionFailed(str(error)) from None
    found = _files(root, import_paths)
    if not found:
        raise Invalid(f"{root} has no .proto files")
    try:
        order = TopologicalSorter({name: found[name].imports for name in sorted(found)})
        ordered = [found[name] for name in order.static_order()]
    except CycleError as error:
        circle = error.args[1]
        raise InvalidFile(
            found[circle[0]].path, f"it imports itself: {' <- '.join(circle)}"
        ) from None
    needed: dict[str, dict[str, str]] = {}
    for file in ordered:
        texts = needed[file.name] = {}
        for name in file.imports:
            texts |= needed[name] | {name: found[name].text}
        try:
            formats.parse("PROTOBUF", file.text, texts)
        except formats.InvalidSchema as error:
            raise InvalidFile(file.path, str(error)) from None
    return ordered


def _files(root: Path, import_paths: Sequence[Path]) -> dict[str, ProtoFile]:
    from partitions.clients.registry.formats.protobuf import is_built_in
    from partitions.clients.registry.formats.protoc import ProtoSource

    own = {path.relative_to(root).as_posix(): path for path in _below(root)}
    waiting = [(name, path) for name, path in own.items() if not is_built_in(name)]
    found: dict[str, ProtoFile] = {}
    while waiting:
        name, path = waiting.pop()
        if name in found:
            continue
        text = read_text(path, SCHEMAS)
        try:
            imports = [
                each for each in dict.fromkeys(ProtoSource(text).imports) if not is_built_in(each)
            ]
        except formats.InvalidSchema as error:
            raise InvalidFile(path, str(error)) from None
        found[name] = ProtoFile(name, path, text, imports)
        waiting += [(each, _located(each, path, [root, *import_paths])) for each in imports]
    return found


def _below(root: Path) -> Iterator[Path]:
    """Yield the .proto files under `root`, except hidden ones.

    Symbolic links to folders are followed last, and each folder is visited once.
    """
    waiting, seen = deque([root]), set(root.resolve().parents)
    while waiting:
        folder = waiting.pop()
        if folder.resolve() in seen:
            continue
        seen.add(folder.resolve())
        try:
            paths = sorted(each for each in folder.iterdir() if not each.name.startswith("."))
        except OSError as error:
            raise InvalidFile(folder, str(error.strerror).lower()) from None
        for path in paths:
            if path.is_dir():
                (waiting.appendleft if path.is_symlink() else waiting.append)(path)
            elif path.suffix == ".proto":
                yield path


def _located(name: str, importer: Path, folders: Sequence[Path]) -> Path:
    relative = PurePosixPath(name)
    if relative.is_absolute() or ".." in relative.parts:
        raise InvalidFile(importer, f'the import "{name}" leaves the folder, which protoc forbids')
    for folder in folders:
        if (folder / relative).is_file():
            return folder / relative
    places = " or ".join(map(str, folders))
    raise InvalidFile(importer, f'the import "{name}" is not in {places}: give --import-path')
