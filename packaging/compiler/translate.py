"""Translates modules to C with mypyc: `python translate.py GROUP MODULE...`, in a copy of the tree.

It writes the C files to `c/`, and to `sources.txt` the paths of all sources that were read.
Installed libraries are not read, so the result is the same in every environment. A warning of
mypyc is an error here: it says that the compiled code would behave differently.
"""

import ast
import gc
import os
import re
import shutil
import sys
from collections.abc import Iterable, Sequence
from functools import partial
from pathlib import Path
from typing import Final

import mypyc
from mypy import nodes
from mypy.build import BuildResult
from mypy.errors import CompileError
from mypy.main import process_options
from mypyc.codegen import emitmodule
from mypyc.errors import Errors
from mypyc.ir.ops import ERR_MAGIC, Value
from mypyc.ir.rtypes import object_rprimitive, tuple_rprimitive
from mypyc.irbuild.builder import IRBuilder
from mypyc.irbuild.specialize import specializers
from mypyc.options import CompilerOptions
from mypyc.primitives.registry import custom_op

PUBLIC: Final = (
    *("raftlog", "raftlog/host", "raftlog/engine", "raftlog/disk", "raftlog/wal"),
    *("raftlog/testing", "metadata"),
)
"""The packages whose `__all__` has the classes that programs may subclass."""

_TYPE_PARAMETERS: Final = r"(?:\[(?s:.*?)\](?=\(|:\s))?"
_BASES: Final = re.compile(rf"^ *class (\w+)(?>{_TYPE_PARAMETERS})\(([^)]*)\)", re.MULTILINE)
_CLASS: Final = re.compile(rf"\n\n\n((?:[@#].*\n)*class (\w+){_TYPE_PARAMETERS}(?:\(([^)]*)\))?)")
_READ_MARK: Final = re.compile(r"@only_reads(?=\n *def (\w+))")
_IMPORTS: Final = (
    "from __future__ import annotations; from typing import TYPE_CHECKING, runtime_checkable"
)
"""Without the first, mypyc would evaluate annotations while a module loads."""
_NEW_TUPLE: Final = custom_op(
    [object_rprimitive, object_rprimitive], tuple_rprimitive, "NEW_NAMED_TUPLE", ERR_MAGIC
)
_DEFINITIONS: Final = (
    "#define NEW_NAMED_TUPLE(type, args) PyTuple_Type.tp_new((PyTypeObject *)(type), args, NULL)\n"
)
_HAS_LOOKUPS: Final = sys.version_info < (3, 15)
"""`lookups.h` uses CPython's private API, so a later Python gets mypyc's C as it is."""
_NAME: Final = r"(?P<name>\b\w+) = CPyStatics\[\d+\];.*\n *\w+ = "
_LOOKUPS: Final = {
    "seen_attribute": rf"({_NAME})CPyObject_GetAttr\((?=\w+, (?P=name)\))",
    "seen_method": r"(= )PyObject_VectorcallMethod\(",
}
"""The functions of `lookups.h`, and the calls with a constant name that they replace."""
_TRACEBACK: Final = re.compile(
    r'CPy_AddTraceback\(("[^"]*"), ("[^"]*"), (-?\d+), (\w+___globals)\)'
)
_INCLUDES: Final = re.compile(r"(?:#include .*\n)*")


def subclassed(compiled: Sequence[Path]) -> set[str]:
    """Names of the classes that plain Python may subclass: the public ones, those that it does, and
    their bases. Two classes of the same name count as one."""
    names: set[str] = set()
    bases: dict[str, set[str]] = {}
    for path in Path().rglob("*.py"):
        text = path.read_text(encoding="utf-8")
        if path.name == "__init__.py" and path.parent.as_posix() in PUBLIC:
            names.update(re.findall(r'"(\w+)"', text))
        for name, listed in _BASES.findall(text):
            found = re.findall(r"\w+", re.sub(r"\[.*\]", "", listed))
            (bases.setdefault(name, set()) if path in compiled else names).update(found)
    while more := {base for name in names for base in bases.get(name, ())} - names:
        names |= more
    return names


def marked(text: str, names: set[str]) -> str:
    """The source with decorators that let plain Python subclass these classes. No line moves, so
    tracebacks have the right numbers."""

    def mark(found: re.Match[str]) -> str:
        head, name, bases = found[1], found[2], found[3] or ""
        if name not in names or re.search(r"NamedTuple|Enum|Flag", bases):
            return found[0]
        if "Protocol" in bases:  # with any other decorator, it stays an ordinary class
            return f"\n\n@runtime_checkable\n{head}"
        imported = "if TYPE_CHECKING: from mypy_extensions import mypyc_attr"
        return f"\n{imported}\n@mypyc_attr(allow_interpreted_subclasses=True)\n{head}"

    return _CLASS.sub(mark, text)


def with_imports(text: str) -> str:
    """The source with `_IMPORTS` on the last line of its docstring. No line moves."""
    lines = text.split("\n")
    docstring = ast.parse(text).body[0]
    lines[(docstring.end_lineno or 0) - 1] += f"; {_IMPORTS}"
    return "\n".join(lines)


def without_read_marks(text: str, module: str) -> str:
    """The source in which one call at the end replaces each `@only_reads`: mypyc would call a
    decorated method through Python. No line moves."""
    names = _READ_MARK.findall(text)
    call = f"from raftlog.only_reads import mark_reads; mark_reads{(module, *names)!r}\n"
    return _READ_MARK.sub("", text) + call if names else text


def _init_of(kind: ast.ClassDef) -> str:
    """The `__init__` that `dataclass` would generate, as one line."""
    parameters, statements = ["self"], []
    for line in kind.body:
        if isinstance(line, ast.AnnAssign):
            name, annotation = ast.unparse(line.target), ast.unparse(line.annotation)
            default, value = f" = {ast.unparse(line.value)}" if line.value else "", name
            if factory := re.fullmatch(r" = field\(default_factory=(\w+)\)", default):
                annotation, default = f"{annotation} | None", " = None"
                value = f"{factory[1]}() if {name} is None else {name}"
            parameters.append(f"{name}: {annotation}{default}")
            statements.append(f"self.{name} = {value}")
    return f"    def __init__({', '.join(parameters)}) -> None: {'; '.join(statements)}"


def with_inits(text: str) -> str:
    """The source with an `__init__` in each simple dataclass, on the empty line after its
    docstring. The generated one would be interpreted, and slower than in plain Python."""
    lines = text.split("\n")
    for kind in ast.parse(text).body:
        if isinstance(kind, ast.ClassDef) and not kind.bases and ast.get_docstring(kind):
            at, init = kind.body[0].end_lineno or 0, _init_of(kind)
            is_simple = not re.search(r"field\(|ClassVar|InitVar|KW_ONLY|: $", init)
            if (
                list(map(ast.unparse, kind.decorator_list)) == ["dataclass(slots=True)"]
                and is_simple
                and "init__" not in ast.unparse(kind)
                and not lines[at]
            ):
                lines[at] = init
    return "\n".join(lines)


def _defaults(info: nodes.TypeInfo) -> dict[str, nodes.Expression]:
    """The defaults of a named tuple's fields, as far as they are literals."""
    found = {}
    for line in info.defn.defs.body:
        if isinstance(line, nodes.AssignmentStmt) and isinstance(line.lvalues[0], nodes.NameExpr):
            value = line.rvalue
            is_word = isinstance(value, nodes.NameExpr) and value.name in ("None", "True", "False")
            if is_word or isinstance(value, nodes.IntExpr | nodes.StrExpr):
                found[line.lvalues[0].name] = value
    return found


def _new_named_tuple(
    info: nodes.TypeInfo, builder: IRBuilder, call: nodes.CallExpr, callee: nodes.RefExpr
) -> Value | None:
    """Make a named tuple without its `__new__`, which Python generates and interprets. Returns None
    for calls that are left to it."""
    fields = info.metadata["namedtuple"]["fields"]
    if any(kind not in (nodes.ARG_POS, nodes.ARG_NAMED) for kind in call.arg_kinds):
        return None
    given = {
        name or fields[at]: argument
        for at, (name, argument) in enumerate(zip(call.arg_names, call.args, strict=True))
    }
    given |= {name: value for name, value in _defaults(info).items() if name not in given}
    if given.keys() != set(fields):
        return None
    kind = builder.accept(callee)
    values = {name: builder.accept(argument) for name, argument in given.items()}
    items = builder.new_tuple([values[name] for name in fields], call.line)
    return builder.call_c(_NEW_TUPLE, [kind, builder.new_tuple([items], call.line)], call.line)


def _specialize_named_tuples(files: Iterable[nodes.MypyFile]) -> None:
    for file in files:
        for line in file.defs:
            if isinstance(line, nodes.ClassDef) and "namedtuple" in line.info.metadata:
                specializers[line.fullname, None] = [partial(_new_named_tuple, line.info)]


def with_memory(text: str) -> str:
    """The C source in which look-ups of names remember their results."""
    for function, pattern in _LOOKUPS.items():
        text = re.sub(pattern, rf"\1SEEN({function}, ", text)
    return text


def with_traceback_table(text: str) -> str:
    """Move the arguments of a module's calls of `CPy_AddTraceback` into a table.

    Almost every operation has such a call for the case that it fails. With one argument in place
    of four, the module compiles in a sixth less time.
    """
    first, includes = _TRACEBACK.search(text), _INCLUDES.match(text)
    if first is None or includes is None:
        return text
    file, module_globals = first[1], first[4]
    name = f"{module_globals}_traceback"
    rows: dict[str, int] = {}

    def shorten(call: re.Match[str]) -> str:
        if (call[1], call[4]) != (file, module_globals):
            return call[0]
        return f"{name}({rows.setdefault(f'{{{call[2]}, {call[3]}}}', len(rows))})"

    body = _TRACEBACK.sub(shorten, text[includes.end() :])
    return (
        f"{includes[0]}static __attribute__((cold, noinline)) void {name}(int row) {{\n"
        f"    static const struct {{ const char *name; int line; }} at[] = {{{', '.join(rows)}}};\n"
        f"    CPy_AddTraceback({file}, at[row].name, at[row].line, {module_globals});\n"
        f"}}\n{body}"
    )


def _check(
    paths: Sequence[Path], group: str, compiler: CompilerOptions
) -> tuple[BuildResult, emitmodule.Groups]:
    """Parse the modules, and infer their types. Of the others, only declarations are read."""
    flags = ["--config-file=", "--no-site-packages", "--ignore-missing-imports", "--no-incremental"]
    sources, options = process_options([*flags, *map(str, paths)], mypyc=True)
    options.export_types = options.preserve_asts = True
    for package in {path.parts[0] for path in Path().glob("*/__init__.py")}:
        options.per_module_options[f"{package}.*"] = {"ignore_errors": True, "preserve_asts": False}
    for source in sources:
        settings: dict[str, object] = {"mypyc": True, "ignore_errors": False, "preserve_asts": True}
        options.per_module_options[source.module] = settings
    groups: emitmodule.Groups = [(sources, group)]
    return emitmodule.parse_and_typecheck(sources, options, compiler, groups), groups


def translate(group: str, modules: Sequence[str]) -> list[str]:
    """Write the files. Returns the problems."""
    paths = [Path(f"{module.replace('.', '/')}.py") for module in modules]
    names = subclassed(paths)
    for path, module in zip(paths, modules, strict=True):
        text = without_read_marks(with_inits(path.read_text(encoding="utf-8")), module)
        path.write_text(with_imports(marked(text, names)), encoding="utf-8")
    compiler = CompilerOptions(multi_file=True, include_runtime_files=True, group_name=group)
    try:
        result, groups = _check(paths, group, compiler)
    except CompileError as error:
        return error.messages
    here = Path.cwd()
    ours = [file for file in result.files.values() if here in Path(file.path).resolve().parents]
    _specialize_named_tuples(ours)
    errors = Errors(result.manager.options)
    made, texts, _ = emitmodule.compile_modules_to_c(result, compiler, errors, groups)
    if problems := errors.new_messages():
        return problems
    shutil.copytree(Path(mypyc.__file__).with_name("lib-rt"), "c/runtime")
    for name, text in texts[0]:
        if name.startswith("__native"):
            text = with_traceback_table(with_memory(text) if _HAS_LOOKUPS else text)
        Path("c", name).write_text(text, encoding="utf-8")
    headers = sorted(each.get_header() for each in emitmodule.collect_source_dependencies(made))
    includes = "".join(f"#include <{header}>\n" for header in headers)  # mypyc's: in one file only
    lookups = '#include "lookups.h"\n' if _HAS_LOOKUPS else ""
    Path("c/definitions.h").write_text(includes + _DEFINITIONS + lookups)
    read = [Path(file.path).resolve() for file in ours]
    Path("sources.txt").write_text(
        "\n".join(sorted(path.relative_to(here).as_posix() for path in read if path.is_file()))
    )
    return []


if __name__ == "__main__":
    # Nearly all objects live until the end, so neither collecting nor freeing them is worth its
    # time.
    gc.disable()
    found = translate(sys.argv[1], sys.argv[2:])
    sys.stderr.writelines(f"{problem}\n" for problem in found)
    sys.stderr.flush()
    os._exit(bool(found))
