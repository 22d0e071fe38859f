"""Compares two interfaces, and what differs with the changelog's table of removals."""

import re
from collections.abc import Iterator
from functools import reduce
from operator import getitem

from tests.releases.interface import REQUIRED, Tree

Path = tuple[str, ...]
"""The keys that lead to something in an interface. The first one is its kind."""

JSON_FIELD = "JSON field"


def listed(changelog: str, version: str) -> set[str]:
    """What the table "Removed" of a release allows, spelled as `names_of` spells it.

    In "`a` and `b` of `X`", the first names are parts of the last, unless they have a dot.
    A parameter or flag that replaces another may be required.
    """
    (release,) = re.findall(rf"^## {re.escape(version)},.*?(?=^## |\Z)", changelog, re.M | re.S)
    table = release.partition("\n### Removed\n")[2].partition("\n#")[0]
    found = set()
    for gone, instead in re.findall(r"^\| (.*?) \| (.*) \|$", table, re.M):
        parts, _, rest = gone.partition(" of ")
        owners = _quoted(rest) if rest.startswith("`") else []
        prefix = f"{JSON_FIELD} " if JSON_FIELD in parts else ""
        for part in _quoted(parts):
            whole = [part] if "." in part or not owners else [f"{it} {part}" for it in owners]
            found |= {prefix + name for name in whole}
        for name in _quoted(instead):
            found |= {f"{REQUIRED} {word}" for word in re.findall(r"[\w-]+", name)}
    return found


def _quoted(text: str) -> list[str]:
    return re.findall("`(.+?)`", text)


def names_of(path: Path) -> set[str]:
    """The ways in which the table can name something. A property goes by its owner's names."""
    if path[-1] == REQUIRED:
        return {f"{REQUIRED} {path[-2]}"}
    kind, first, *parts = (key for key in path if not key.startswith("("))
    if kind == "python":
        words = [*first.split("."), *parts]
        ends = [words[at:] for at in range(len(words) - 1)]
        return {f"{'.'.join(end[:-1])}{joint}{end[-1]}" for end in ends for joint in ". "}
    words = first.split() if kind in ("command", JSON_FIELD) else [first]
    groups = [" ".join(words[: at + 1]) for at in range(len(words))]
    if kind == JSON_FIELD:
        return {" ".join(filter(None, (kind, it, *parts[-1:]))) for it in ("", *groups)} - {kind}
    if parts:
        return {" ".join([first, *parts][at:]) for at in range(len(parts) + 1)}
    return set(groups)


def broken(former: Tree, now: Tree, path: Path = ()) -> Iterator[Path]:
    """What is gone, without its parts, and what is newly required of programs."""
    for key, parts in former.items():
        if key in now:
            yield from broken(parts, now[key], (*path, key))
        elif key != REQUIRED:
            yield (*path, key)
    for key, parts in now.items():
        if REQUIRED in parts and REQUIRED not in former.get(key, ()):
            yield (*path, key, REQUIRED)


def disagreements(former: Tree, now: Tree, gone: set[str]) -> list[str]:
    """What has broken but is not in `gone`, and what is in `gone` but still works."""
    offered = {path: names_of(path) & gone for path in _paths(former) if len(path) > 1}
    found, used = [], set()
    for path in broken(former, now):
        names = names_of(path) & gone
        if path[-1].startswith("(position"):  # A listed parameter explains that the others move.
            function = path[:-1] if path[-1] == "(position *)" else path[:-2]
            for key, parts in reduce(getitem, function, former).items():
                names |= offered[*function, key] if "(keyword)" in parts else set()
        used |= names
        if not names:
            found.append(f"not in the table: {' > '.join(path)}")
    return sorted(found + [f"not gone: {name}" for name in set().union(*offered.values()) - used])


def _paths(tree: Tree, path: Path = ()) -> Iterator[Path]:
    for key, parts in tree.items():
        if not key.startswith("("):
            yield (*path, key)
        yield from _paths(parts, (*path, key))
