import ast
import re
from pathlib import Path

from jepsen import checkers
from jepsen.checkers.transactions.isolation import MODELS
from jepsen.reports.glossary import MEANINGS

NAME = re.compile(r"G\d[a-c]?|[a-z]+(-[a-z]+)+")
WORD = re.compile(r"[a-z]+")
OTHER_WORDS = {"never-read", "disk-error", "disk-full", *MODELS}
"""Words with a hyphen in checkers that name no anomaly."""


def _is(pattern, node):
    return isinstance(node, ast.Constant) and pattern.fullmatch(str(node.value))


def names_in(source):
    """Words with a hyphen, and single words that are yielded or reported with a description."""
    for node in ast.walk(ast.parse(source)):
        if _is(NAME, node):
            yield node.value
        elif isinstance(node, ast.Yield) and isinstance(node.value, ast.Tuple | ast.Call):
            parts = getattr(node.value, "elts", None) or node.value.args
            yield from (part.value for part in parts[:1] if _is(WORD, part))
        elif isinstance(node, ast.Assign) and ast.unparse(node.targets[0]) == "anomalies":
            yield from (key.value for key in getattr(node.value, "keys", ()) if _is(WORD, key))


def test_every_anomaly_of_the_checkers_has_a_meaning():
    files = Path(checkers.__file__).parent.rglob("*.py")
    names = {name for file in files for name in names_in(file.read_text(encoding="utf-8"))}
    assert {"lost-write", "duplicate", "internal", "G1a"} <= names
    assert names.union(*MODELS.values()) - OTHER_WORDS - MEANINGS.keys() == set()
