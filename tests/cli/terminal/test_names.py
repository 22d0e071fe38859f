"""Names that clients chose stay text: on a terminal, in JSON, and in commands to paste."""

import ast
import io
import json
import os
import random
import re
import subprocess
import sys
from pathlib import Path

import pytest

from cli.input.shells import _quoted
from cli.records.rendering import formatter, json_lines
from cli.terminal.output import echo, emit_bytes, emit_json, note, show_failure, tolerate_any_text
from metadata.input.text import hint, printable, shell_word
from partitions.clients.tools.errors import Failed
from tests.cli.records.kit import single

ROOT = Path(__file__).parents[3]
NAME = "a\x1b[2J\nb\x7f\x9b\u202e é"
SHOWN = r"a\x1b[2J\nb\x7f\x9b\u202e é"
WRITES = re.compile(
    r"click\.(echo|secho|echo_via_pager)\b|from click import|sys\.std(out|err)(\.buffer)?\.write"
    r"|(from|import) rich\b(?!`)|\bprint\(|click\.(confirm|prompt)\((?!\s*(printable|f?\"))"
)
MAY_WRITE = {
    "records/printing.py",
    "terminal/output.py",
    "commands/completion.py",
}


def test_commands_print_only_through_the_output_module():
    found = {
        str(path.relative_to(ROOT / "cli"))
        for path in (ROOT / "cli").rglob("*.py")
        if WRITES.search(path.read_text())
    }
    assert found == MAY_WRITE


def unquoted(source: str) -> list[str]:
    """Suggested commands with a value that is neither a number nor quoted."""

    def text(part) -> str:
        if isinstance(part, ast.Constant):
            return part.value
        is_number = part.format_spec is not None and ast.unparse(part.format_spec) == "f'd'"
        return "X" if is_number or ast.unparse(part.value).startswith("shell_word(") else "\0"

    strings = [each for each in ast.walk(ast.parse(source)) if isinstance(each, ast.JoinedStr)]
    texts = ["".join(map(text, each.values)) for each in strings]
    return [each for each in texts if re.search(r"(`|^ +)quorate [^`]*\0", each)]


def test_suggested_commands_quote_their_names():
    assert unquoted('f"see `quorate group " f"describe {name!r}`"')
    assert not unquoted('f"{name}: `quorate broker drain {node:d}` or {other}"')
    for package in ("cli", "jepsen", "metadata", "partitions", "raftlog"):
        for path in (ROOT / package).rglob("*.py"):
            source = path.read_text()
            assert not re.search("[` ]quorate ", source) or not unquoted(source), path


def odd_names(letters: str) -> list[str]:
    chance = random.Random(1)
    return ["".join(chance.choices(letters, k=chance.randrange(7))) for _ in range(300)]


def read_by_bash(words: list[str]) -> list[str]:
    line = "printf '%s\\0' " + " ".join(words)
    done = subprocess.run(["bash", "-c", line], capture_output=True, check=True)
    return os.fsdecode(done.stdout).split("\0")[:-1]


def test_a_shell_reads_a_quoted_name_as_it_was():
    names = odd_names("a1 '\"\\$`(*~=#!{,-é\n\x1b\u202e\udcfc")
    words = [shell_word(each) for each in names]
    assert all(each.isprintable() for each in words)
    assert read_by_bash(words) == names


@pytest.mark.parametrize("quote", ["", "'", '"'])
def test_bash_reads_a_completed_name_as_it_was(quote):
    names = list(filter(None, odd_names("a '\"\\$`(*~#!{,é")))
    line = f"quorate group describe 'x\"' {quote}"
    assert read_by_bash([quote + _quoted(each, line) + quote for each in names]) == names


def test_a_name_is_no_option():
    assert hint("quorate x", "a b", options="--yes") == "`quorate x 'a b' --yes`"
    assert hint("quorate x", "--all", 3, options="--yes") == "`quorate x --yes -- --all 3`"


def test_lines_and_errors_are_escaped(capsys):
    echo(NAME, NAME)
    note(NAME)
    show_failure(Failed(NAME))
    assert capsys.readouterr() == (f"{SHOWN}\n{SHOWN}\n", f"{SHOWN}\nquorate: {SHOWN}\n")
    assert printable(b"gr\xfc") == printable("gr\udcfc") == r"gr\xfc"


def test_usage_errors_are_escaped(quorate):
    assert SHOWN in quorate("storage", "random-id", NAME).err


@pytest.mark.parametrize("encoding", ["utf-8", "latin-1", "ascii"])
def test_json_is_exact_in_every_locale(encoding, monkeypatch):
    names, written = [NAME, "\udcfc", "日本\U000e0001"], io.BytesIO()
    monkeypatch.setattr(sys, "stdout", io.TextIOWrapper(written, encoding))
    tolerate_any_text()
    emit_json(names)
    assert json.loads(written.getvalue()) == names
    assert written.getvalue().decode().removesuffix("\n").isprintable()
    echo(*names)


def test_only_a_terminal_gets_escapes_in_records(capsysbinary, monkeypatch):
    data = NAME.encode() + b"\xfc"
    key, value = SHOWN + r"\xfc", SHOWN.replace(r"\n", "\n") + r"\xfc"
    shown = formatter(r"\x1b[1m%k %s", terminal=True).render(single(data, data))
    assert shown.decode() == f"\x1b[1m{key} {value}"
    record = single(None, NAME.encode(), [(NAME, None)])
    line = json_lines(terminal=True).render(record).decode().removesuffix("\n")
    assert line.isprintable() and json.loads(line) == json.loads(json_lines().render(record))
    emit_bytes(data)
    monkeypatch.setattr(sys.stdout, "isatty", lambda: True)
    emit_bytes(data)
    assert capsysbinary.readouterr().out == data + f"{value}\n".encode()
