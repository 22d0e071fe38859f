"""The names that are also data: stored, sent to peers, printed for programs, or in users' files.

`walk` finds them in the source, `spellings.txt` has those that are pinned, and `lost` compares the
two. A line of that file is `KIND OWNER: SPELLING, ...`. Only the spellings are pinned. The owner,
a module or a class, says where they were, and may be moved or renamed. A spelling after a `?` was
found by the walk, but is no data.
"""

import ast
import pkgutil
import re
from collections.abc import Iterable, Iterator, Mapping
from importlib import import_module
from pathlib import Path
from typing import get_args

import msgspec

from tests.releases import PACKAGES, ROOT

Spellings = dict[tuple[str, str], set[str]]
"""By kind and owner."""

RECORD = ROOT / "tests/releases/spellings.txt"
KINDS = {
    "struct": "an encoded field",
    "fields": "a field that is stored, sent or printed by its name",
    "members": "a member of an enum that is printed by its name",
    "strings": "a key, file, route, label, value or operation",
    "events": "a documented event of the log, or one of its keys",
    "table": "a name that users type, or that is sent or printed",
}
TABLES = {
    "mutants": "jepsen.mutants:MUTANTS",
    "scenarios": "jepsen.simulated:SCENARIOS",
    "simulated-workloads": "jepsen.simulated:WORKLOADS",
    "simulated-faults": "jepsen.simulated.faults:FAULTS",
    "workloads": "jepsen.tools.analysis:NAMES",
    "faults": "jepsen.faults:FAULTS",
    "systems": "jepsen.systems:SYSTEMS",
    "presets": "jepsen.tools.presets:PRESETS",
    "raft-faults": "raftlog.testing.simulation.options:FAULTS",
    "raft-options": "raftlog.testing.simulation.overrides:NAMES",
    "loggers": "partitions.broker.loggers:NAMES",
    "store-errors": "metadata.store.errors:KINDS",
}
DUMPED = "dumped-records"
"""`log dump` prints the names of their classes."""
FULL_OF_DATA = {"apply", "dump", "ops", "metrics", "monitoring", "workloads", "histories"}
"""In modules and packages of these names, every short string counts."""
WITHOUT_DATA = re.compile(r"\.(testing|simulated|mutants|wire\.schemas)(\.|$)")
"""Their public names are in `TABLES`. Kafka's protocol has positions in place of names."""

_SHORT = re.compile(r"[\w/.][\w./:{}-]{0,60}( [\w-]+){0,4}")
_MODULE = re.compile(rf"({'|'.join(PACKAGES)})\.")
_TAKE_A_NAME = {"serve", "_serve", "listen", "contain", "run", "page", "action"}
"""Their first argument is an operation between nodes, the source of a fault, or a route."""
_LOG_METHODS = {"info", "warning", "error", "exception", "critical"}


def sources(root: Path = ROOT) -> Iterator[tuple[str, str]]:
    """The name and the text of each module."""
    for path in sorted(path for top in PACKAGES for path in (root / top).rglob("*.py")):
        name = ".".join(path.relative_to(root).with_suffix("").parts)
        yield name.removesuffix(".__init__"), path.read_text(encoding="utf-8")


def walk() -> Spellings:
    """All spellings of this tree, with the fields and events that nobody relies on."""
    found = {("table", name): set(pkgutil.resolve_name(at)) for name, at in TABLES.items()}
    rows = import_module("metadata.cluster.codec").ROWS
    sidecar = get_args(import_module("partitions.broker.storage.sidecar").Record)
    found["table", DUMPED] = {each.__name__ for each in (*sidecar, *(row.type for row in rows))}
    for module, text in sources():
        found |= of_source(module, text)
        if "msgspec" in text and re.search(r"^class .*Struct\b", text, re.MULTILINE):
            found |= of_structs(module, vars(import_module(module)).values())
    return found


def of_structs(module: str, things: Iterable[object]) -> Spellings:
    return {
        ("struct", f"{module}.{each.__name__}"): set(each.__struct_encode_fields__)
        for each in things
        if isinstance(each, type(msgspec.Struct))
        and each.__module__ == module
        and not each.__struct_config__.array_like
    }


def of_source(module: str, text: str) -> Spellings:
    tree = ast.parse(text)
    found: Spellings = {}
    classes = [node for node in tree.body if isinstance(node, ast.ClassDef)]
    for node in classes:
        owner = f"{module}.{node.name}"
        bases = {ast.unparse(each).rpartition(".")[2] for each in node.bases}
        if any(base.endswith("Enum") for base in bases):
            targets = [each.targets[0] for each in node.body if isinstance(each, ast.Assign)]
            found["members", owner] = {ast.unparse(each) for each in targets}
        elif "Struct" not in bases:
            targets = [each.target for each in node.body if isinstance(each, ast.AnnAssign)]
            found["fields", owner] = {ast.unparse(each) for each in targets}
    if not WITHOUT_DATA.search(module):
        strings = set(_constants(tree.body, *(node.body for node in classes)))
        events = found["events", module] = set()
        takes_all = bool(FULL_OF_DATA.intersection(module.split(".")))
        for node in _nodes(tree):
            strings.update(_texts([node]) if takes_all else (), _names(node))
            events.update(_events(node) if type(node) is ast.Call else ())
        short = {each for each in strings if _SHORT.fullmatch(each) and not _MODULE.match(each)}
        found["strings", module] = short
    return {key: spellings for key, spellings in found.items() if spellings}


def _nodes(tree: ast.AST) -> Iterator[ast.AST]:
    """`ast.walk`, but without docstrings, `__slots__`, `__all__` and the parts of f-strings."""
    waiting = [tree]
    while waiting:
        node = waiting.pop()
        kind = type(node)
        if kind is ast.Name or (kind is ast.Expr and type(node.value) is ast.Constant):
            continue
        if kind is ast.Assign and _is_dunder(node.targets[0]):
            continue
        yield node
        if kind is not ast.JoinedStr and kind is not ast.Constant:
            waiting.extend(ast.iter_child_nodes(node))


def _is_dunder(target: ast.AST) -> bool:
    return getattr(target, "id", "").startswith("__")


def _texts(nodes: Iterable[ast.AST | None]) -> list[str]:
    return [each.value for each in nodes if type(each) is ast.Constant and type(each.value) is str]


def _constants(*bodies: list[ast.stmt]) -> Iterator[str]:
    for body in bodies:
        for node in body:
            match node:
                case ast.Assign([target], value) | ast.AnnAssign(target, value=value):
                    if not _is_dunder(target):
                        yield from _texts(_items(value))


def _items(node: ast.AST | None) -> list[ast.AST | None]:
    """The leaves of nested tuples, lists and sets."""
    inner = [node.value] if isinstance(node, ast.Starred) else getattr(node, "elts", None)
    return [node] if inner is None else [leaf for each in inner for leaf in _items(each)]


def _names(node: ast.AST) -> list[str]:
    """The strings that this piece of syntax uses as names."""
    match node:
        case ast.Constant() | ast.Attribute():
            return []
        case ast.Call(function, arguments, keywords):
            called = getattr(function, "attr", None) or getattr(function, "id", None)
            if called in ("dict", "update"):
                return [each.arg for each in keywords if each.arg]
            if called in _TAKE_A_NAME:
                return _texts(arguments[:1])
            if _texts(arguments[1:3]) and ast.unparse(arguments[0]).endswith("reactor"):
                return _texts(arguments[1:3])  # of a background task, which labels its faults
        case ast.Dict(keys):
            return _texts(keys)
        case ast.Subscript(slice=key, ctx=ast.Store()) | ast.BinOp(op=ast.Div(), right=key):
            return _texts([key])
        case ast.For(iter=ast.Tuple(rows)):
            return _texts(row.elts[0] for row in rows if isinstance(row, ast.Tuple))
        case ast.JoinedStr([ast.Constant("duty " | "call " | "request " as prefix), _]):
            return [f"{prefix}NAME"]  # a value of the label `place`
    return []


def _events(call: ast.Call) -> Iterator[str]:
    if getattr(call.func, "attr", None) in _LOG_METHODS:
        for text in _texts(call.args[:1]):
            event = text.replace(",", "")
            yield event
            yield from (f"{event} {each.arg}=" for each in call.keywords if each.arg)


def read() -> Spellings:
    record: Spellings = {}
    for line in RECORD.read_text(encoding="utf-8").splitlines():
        head, _, spellings = line.partition(": ")
        kind, owner = head.split()
        record[kind, owner] = set(spellings.split(", "))
    return record


def write(record: Spellings) -> None:
    lines = [f"{' '.join(key)}: {', '.join(sorted(record[key]))}\n" for key in sorted(record)]
    RECORD.write_text("".join(lines), encoding="utf-8")


def unmarked(spellings: set[str]) -> set[str]:
    return {each.removeprefix("?") for each in spellings}


def successors(record: Spellings, now: Spellings) -> dict[tuple[str, str], tuple[str, str]]:
    """Where the owners are now. One that was moved or renamed is known by what it still has."""
    found = {key: key for key in record if key in now}
    unknown = sorted(now.keys() - record.keys())
    for key in sorted(record.keys() - now.keys()):
        (kind, owner), had = key, unmarked(record[key])
        likeness = {
            each: len(had & now[each]) / len(had | now[each]) + _shared_path(owner, each[1])
            for each in unknown
            if each[0] == kind and 2 * len(had & now[each]) >= len(had)
        }
        if likeness:
            found[key] = max(likeness, key=likeness.__getitem__)
    return found


def _shared_path(one: str, other: str) -> int:
    """1 if only the package or only the last name differs."""
    (package, _, name), (other_package, _, other_name) = one.rpartition("."), other.rpartition(".")
    return package == other_package or name == other_name


def lost(record: Spellings, now: Spellings) -> list[str]:
    """A sentence for each pinned spelling that is gone.

    A spelling may leave its owner for a string that is new, as when a constant is moved, or when a
    renamed field is printed under its former name. A key may become a pinned field in its module.
    """
    homes = successors(record, now)
    known: Spellings = {}
    for key, home in homes.items():
        known.setdefault(home, set()).update(unmarked(record[key]))
    new = {kind: set() for kind in KINDS}
    fields: dict[str, set[str]] = {}
    for (kind, owner), spellings in now.items():
        new[kind] |= spellings - known.get((kind, owner), set())
        if kind in ("fields", "struct") and (kind, owner) in known:
            fields.setdefault(owner.rpartition(".")[0], set()).update(spellings)
    elsewhere: Mapping[str, set[str]] = {
        **dict.fromkeys(("strings", "fields", "members"), new["strings"]),
        "events": new["events"],
    }
    sentences = []
    for (kind, owner), spellings in sorted(record.items()):
        home = homes.get((kind, owner), (kind, owner))
        gone = spellings - now.get(home, set()) - elsewhere.get(kind, set())
        if kind == "strings":
            gone -= fields.get(home[1], set())
        elif owner == DUMPED:
            gone -= new["strings"]
        sentences += [
            f"{each!r} is gone from {owner}: it is {KINDS[kind]}"
            for each in sorted(gone)
            if not each.startswith("?")
        ]
    return sentences
