"""What `--help` prints for each command: a whole summary, and examples that can be pasted."""

import re
import shlex
import subprocess
from collections.abc import Iterator

import click
import pytest
from click.testing import CliRunner

from cli.main import cli
from tests.cli.commands import ALL

SHOWN = [each for each in ALL if not each.definition.hidden]
GROUPS = sorted({each.name.rpartition(" ")[0] for each in SHOWN} - {""})
BY_WORDS = {tuple(each.name.split()): each.definition for each in SHOWN}


def context_of(name: str) -> click.Context:
    context = click.Context(cli, info_name="quorate")
    for word in name.split():
        context = click.Context(context.command.get_command(context, word), context, word)
    return context


def help_of(name: str) -> str:
    """What a command's `--help` prints on a narrow terminal."""
    result = CliRunner().invoke(cli, [*name.split(), "--help"], terminal_width=60, obj={})
    assert result.exit_code == 0, result.output
    return result.stdout


def example_lines(name: str) -> list[str]:
    """The lines of the help's examples, without the comments."""
    _, examples = re.split(r"^  Examples?:", help_of(name), flags=re.MULTILINE)
    lines = [line.strip() for line in examples.strip().partition("\n\n")[0].splitlines()]
    return [line for line in lines if not line.startswith("#")]


def calls(line: str) -> Iterator[list[str]]:
    """The arguments of each `quorate` in a line for the shell."""
    lexer = shlex.shlex(line.replace("$(", "SUBSTITUTED ("), posix=True, punctuation_chars=True)
    lexer.whitespace_split = True
    words: list[str] = []
    for word in (*lexer, ";"):
        if word.strip(lexer.punctuation_chars) or not word:
            words.append(word)
            continue
        if "quorate" in words:
            yield words[words.index("quorate") + 1 :]
        words = []


@pytest.mark.parametrize("name", GROUPS)
def test_no_summary_is_cut_off(name):
    listed = " ".join(help_of(name).partition("\nCommands:\n")[2].split())
    for word, command in context_of(name).command.commands.items():
        if not command.hidden:
            sentence = re.match(r".*?\.(?= |$)", " ".join(command.help.split()))[0]
            assert f"{word} {sentence}".replace(" ", "") in listed.replace(" ", "")


@pytest.mark.parametrize("name", [each.name for each in SHOWN])
def test_each_line_of_the_examples_is_a_whole_command(name):
    lines = example_lines(name)
    assert any(f"quorate {name}" in line for line in lines)
    for line in lines:
        assert "  " not in line, "text after a command needs a line of its own"
        assert list(calls(line)), line
        for words in calls(line):
            (count,) = [n for n in (1, 2, 3) if n <= len(words) and tuple(words[:n]) in BY_WORDS]
            context = context_of(" ".join(words[:count]))
            _, unused, _ = context.command.make_parser(context).parse_args(words[count:])
            assert not unused, line


def test_the_shell_can_parse_the_examples():
    script = "\n".join(line for each in SHOWN for line in example_lines(each.name))
    subprocess.run(["bash", "-n"], input=script, text=True, check=True, timeout=60)


def test_no_option_prints_the_largest_number_of_64_bits():
    assert [x.name for x in SHOWN if str(2**63 - 1) in help_of(x.name)] == []


def test_an_offset_beyond_64_bits_is_still_refused():
    (before,) = [each for each in BY_WORDS["topic", "trim"].params if each.name == "before"]
    assert before.type.convert(str(2**63 - 1), before, None) == 2**63 - 1
    with pytest.raises(click.BadParameter, match="64-bit"):
        before.type.convert(str(2**63), before, None)
