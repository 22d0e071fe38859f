"""Hold the files of a debug bundle within their size limits, and write them as an archive."""

import io
import json
import os
import re
import tarfile
from collections.abc import Iterable
from pathlib import Path
from typing import Any, NamedTuple

ITEM_BYTES_MAX = 8 << 20
"""A file in the archive is truncated to this size. The manifest records its original size."""
MEMBERS_MAX = 5_000
MISSING_MAX = 1_000
PART_CHARACTERS_MAX = 100
MODE = 0o600
"""Only its owner can read the bundle."""

_UNSAFE = re.compile(r"[^A-Za-z0-9._-]")


class BundleFile(NamedTuple):
    """One file of the archive, held in memory."""

    name: str
    data: bytes
    of_bytes: int
    """The size before truncation."""

    def row(self) -> dict[str, Any]:
        """Return the file's entry in the manifest."""
        return {"name": self.name, "bytes": len(self.data), "of_bytes": self.of_bytes}


class BundleContents:
    """A debug bundle's files in memory, with a list of what is missing and why."""

    def __init__(self, limit_bytes: int) -> None:
        """`limit_bytes` bounds the size of all files together, before compression."""
        self.members: list[BundleFile] = []
        self.missing: list[dict[str, str]] = []
        self._left = limit_bytes
        self._limit = limit_bytes
        self._names: set[str] = set()

    def add(self, name: str, data: bytes, of_bytes: int | None = None) -> None:
        """Add a file to the debug bundle, or list it as missing if the bundle is full.

        `of_bytes` is the file's original size, if `data` is only a part of it.
        """
        whole = len(data) if of_bytes is None else of_bytes
        data = data[:ITEM_BYTES_MAX]
        if len(data) > self._left or len(self.members) >= MEMBERS_MAX:
            self.miss(name, f"left out: the bundle's limit of {self._limit} bytes is reached")
            return
        self._left -= len(data)
        self.members.append(BundleFile(self._unused(safe_name(name)), data, whole))

    def add_json(self, name: str, document: Any) -> None:
        """Add a document with one row per line, so that a truncated one remains readable."""
        self.add(name, text_of(document).encode(errors="replace") + b"\n")

    def miss(self, what: str, why: str) -> None:
        """Note in the manifest that something is missing."""
        if len(self.missing) < MISSING_MAX:
            self.missing.append({"what": what, "why": why})

    def _unused(self, name: str) -> str:
        stem, count, unused = name, 1, name
        while unused in self._names:
            count += 1
            unused = f"{stem}-{count}"
        self._names.add(unused)
        return unused


def text_of(document: Any) -> str:
    """Serialize a document as JSON, with one line for each top-level key and for each row of a
    list."""
    if isinstance(document, list) and document:
        return "[\n" + ",\n".join(map(_dumps, document)) + "\n]"
    if isinstance(document, dict) and document:
        parts = (f"{_dumps(str(key))}: {_part(value)}" for key, value in document.items())
        return "{\n" + ",\n".join(parts) + "\n}"
    return _dumps(document)


def _part(value: Any) -> str:
    rows = isinstance(value, list) and bool(value) and isinstance(value[0], dict | list)
    return text_of(value) if rows else _dumps(value)


def _dumps(value: Any) -> str:
    return json.dumps(value, ensure_ascii=False, default=str)


def safe_name(name: str) -> str:
    """Sanitize a name into a relative path that cannot escape the directory it is unpacked in."""
    parts = (_UNSAFE.sub("_", part).lstrip(".") for part in name.split("/"))
    return "/".join(part[:PART_CHARACTERS_MAX] for part in parts if part) or "_"


def write(path: Path, root: str, members: Iterable[BundleFile], made_s: int) -> int:
    """Write a tar.gz archive and return its size. Raises FileExistsError instead of overwriting.

    `root` is the directory of all members, and `made_s` their time in seconds since 1970. After an
    error the incomplete file is removed.
    """
    file = os.fdopen(os.open(path, os.O_WRONLY | os.O_CREAT | os.O_EXCL, MODE), "wb")
    try:
        with file:
            with tarfile.open(fileobj=file, mode="w:gz", compresslevel=6) as archive:
                for member in members:
                    about = tarfile.TarInfo(f"{safe_name(root)}/{member.name}")
                    about.size, about.mtime, about.mode = len(member.data), made_s, MODE
                    archive.addfile(about, io.BytesIO(member.data))
            file.flush()
            return file.tell()
    except BaseException:
        path.unlink(missing_ok=True)
        raise
