"""Handlers name the types of their messages, so that mypy checks every field."""

import ast
import inspect
import re
from collections.abc import Iterator
from pathlib import Path
from typing import get_args

from partitions.broker import api

UNTYPED = re.compile(r"(?<!\[str, )\bAny\b")
"""The items of calls to the controller are mappings from names to anything."""
FOR_PEERS = {"leader_calls.py"}
"""Modules that serve other brokers' calls, which are CBOR without a schema."""


def annotations(text: str) -> Iterator[ast.expr]:
    """Of arguments, results and variables; and second names for a name."""
    for node in ast.walk(ast.parse(text)):
        match node:
            case ast.arg(annotation=ast.expr() as found) | ast.AnnAssign(annotation=found):
                yield found
            case (
                ast.FunctionDef(returns=ast.expr() as found) | ast.Assign(value=ast.Name() as found)
            ):
                yield found


def test_no_handler_has_any_for_a_message() -> None:
    """The families and the framework. The registry holds all APIs in one table, whose entries mypy
    checks one by one."""
    paths = sorted(Path(api.__file__).parent.glob("*/**/*.py"))
    assert paths
    offenders = [
        f"{path}:{each.lineno}"
        for path in paths
        if path.name not in FOR_PEERS and UNTYPED.search(text := path.read_text())
        for each in annotations(text)
        if UNTYPED.search(ast.unparse(each))
    ]
    assert not offenders, "\n".join(offenders)


def test_handlers_name_the_request_of_their_key() -> None:
    """mypy compares `refuse` with `handle`, but neither with the key."""
    for each in api.APIS:
        _, _, declared = inspect.signature(each.handle, eval_str=True).parameters.values()
        kinds = get_args(declared.annotation) or [declared.annotation]
        assert each.key in [getattr(kind, "API_KEY", None) for kind in kinds], each.key.name
