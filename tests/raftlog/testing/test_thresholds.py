"""A tiny value of a threshold reaches all code that uses it."""

import ast
from importlib import import_module

import pytest

from partitions.broker.replicas.draining import hand_over
from raftlog.engine.network import links
from raftlog.testing.thresholds import declared, replaced, sources

PACKAGES = ("raftlog", "metadata", "partitions")


def test_a_value_is_replaced_in_its_copies_too_and_comes_back() -> None:
    (many,) = [each for each in declared(*PACKAGES) if each.name == "MANY_GROUPS"]
    usual = links.MANY_GROUPS
    with pytest.raises(KeyError, match=r"\(1, 1\)"), replaced({many: 1}):
        raise KeyError((links.MANY_GROUPS, hand_over.MANY_GROUPS))
    assert (usual, usual) == (links.MANY_GROUPS, hand_over.MANY_GROUPS)


def test_every_declaration_is_found_and_has_smaller_values() -> None:
    users = [text for _, text in sources(*PACKAGES) if "raftlog.thresholds import" in text]
    assert len(declared(*PACKAGES)) == sum(text.count("= threshold(") for text in users)
    for each in declared(*PACKAGES):
        assert max(each.tiny) < getattr(import_module(each.module), each.name), str(each)


def read_at_import(node: ast.AST) -> set[str]:
    if isinstance(node, ast.Name):
        return {node.id} if isinstance(node.ctx, ast.Load) else set()
    is_function = isinstance(node, ast.FunctionDef | ast.AsyncFunctionDef | ast.Lambda)
    below = [node.args] if is_function else ast.iter_child_nodes(node)
    return set().union(*map(read_at_import, below))


def test_no_default_argument_or_constant_keeps_the_usual_value() -> None:
    texts = dict(sources(*PACKAGES))
    uses = [(m, each.name) for each in declared(*PACKAGES) for m in (each.module, *each.importers)]
    early = {module: read_at_import(ast.parse(texts[module])) for module in dict(uses)}
    assert [(module, name) for module, name in uses if name in early[module]] == []
