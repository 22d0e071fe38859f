"""Lists, damages and dumps the files of a data directory."""

import json
from pathlib import Path
from typing import Any

from raftlog.disk.properties import LOCK_NAME
from tests.kits.cli.runner import Runner


def dump(quorate: Runner, *arguments: str) -> tuple[int, list[dict[str, Any]]]:
    result = quorate("log", "dump", *arguments, "-o", "json")
    return result.code, [json.loads(line) for line in result.out.splitlines()]


def damaged(lines: list[dict[str, Any]]) -> list[tuple[str, int | None]]:
    return [(Path(each["file"]).name, each["at"]) for each in lines if each["damage"]]


def flip(path: Path, at: int) -> None:
    content = bytearray(path.read_bytes())
    content[at] ^= 1
    path.write_bytes(content)


def files(data: Path) -> dict[str, bytes]:
    return {
        str(path.relative_to(data)): path.read_bytes()
        for path in data.rglob("*")
        if path.is_file() and path.name != LOCK_NAME
    }
