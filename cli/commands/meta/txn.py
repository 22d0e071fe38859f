"""`quorate meta txn` makes several changes in one transaction, if its conditions hold.

A transaction is lines of words, quoted as in a shell. The first word is the kind of line:

    if   value|version|created|modified KEY =|!=|<|> OPERAND
    then put KEY VALUE [LEASE] | get KEY | del KEY
    else put KEY VALUE [LEASE] | get KEY | del KEY
"""

import io
import os
import re
from collections.abc import Iterable
from typing import TYPE_CHECKING, Any

import click

from cli.commands.meta.connecting import ask
from cli.commands.meta.keys import document
from cli.exits import ExitCode
from cli.shared_options import StoreTarget, members_options, output_option
from cli.terminal.output import echo, emit_json, emit_record
from metadata.input import files
from metadata.input.text import printable
from partitions.clients.tools.errors import Invalid

if TYPE_CHECKING:
    from metadata import TxnResult
    from metadata.store.operations import Compare, Operation

_QUOTED = re.compile(r"""'([^']*+)'|"((?:[^"\\]++|\\.)*+)"|\\(.)""", re.DOTALL)
_WORD = re.compile(
    r"""((?>[^ \t\r\n'"\\]++|'[^']*+'|"(?>[^"\\]++|\\.)*+"|\\.)++)[ \t\r\n]*+""", re.DOTALL
)
_FORM = "write `if version KEY = 0`, `then put KEY VALUE` or `else get KEY`"


@click.command(
    epilog="Example: quorate meta txn 'if version leader = 0' 'then put leader me' "
    "'else get leader'"
)
@click.argument("lines", type=click.UNPROCESSED, nargs=-1)
@output_option
@members_options
@click.pass_context
def txn(ctx: click.Context, lines: tuple[str, ...], output: str, members: StoreTarget) -> None:
    """Change keys together, in one revision, if all conditions hold.

    Each argument is a line. Without arguments, lines are read from standard input:

    \b
      if   value|version|created|modified KEY =|!=|<|> OPERAND
      then put KEY VALUE [LEASE] | get KEY | del KEY
      else put KEY VALUE [LEASE] | get KEY | del KEY

    A key that does not exist has version 0. Words are quoted as in a shell. Exits with 1 when a
    condition did not hold and the `else` lines were applied instead.
    """
    conditions, then, otherwise = parse(lines or standard_input())
    result = ask(members, lambda store: store.txn(conditions, then, otherwise))
    emit(result, output)
    if not result.succeeded:
        ctx.exit(ExitCode.FAILED)


def standard_input() -> list[str]:
    """Read the transaction's lines from standard input, keeping bytes that are not valid text."""
    data = io.BytesIO(files.read_bytes("-", files.TRANSACTION))
    data.name = "-"
    return [os.fsdecode(line) for line in files.lines(data, files.TRANSACTION, binary=True)]


def parse(lines: Iterable[str]) -> tuple[list[Compare], list[Operation], list[Operation]]:
    """Parse the lines into conditions, `then` operations and `else` operations.

    Raises Invalid with the number of the first line that cannot be parsed.
    """
    parts: dict[str, list[Any]] = {"if": [], "then": [], "else": []}
    for number, line in enumerate(lines, 1):
        try:
            words = _words(line)
            if words:
                make = _condition if words[0] == "if" else _operation
                parts[words[0]].append(make(*map(os.fsencode, words[1:])))
        except ValueError, KeyError, TypeError:
            text = f"line {number}: not a line of a transaction: {printable(line[:200])}; {_FORM}"
            raise Invalid(text) from None
    return parts["if"], parts["then"], parts["else"]


def _words(line: str) -> list[str]:
    """Split a line into words like `shlex.split`, but in time linear in the length of a word."""
    words, position = [], 0
    line = line.lstrip(" \t\r\n")
    while position < len(line):
        word = _WORD.match(line, position)
        if word is None:
            raise ValueError("a quote is not closed")
        words.append(_QUOTED.sub(_unquoted, word[1]))
        position = word.end()
    return words


def _unquoted(part: re.Match[str]) -> str:
    single, double, escaped = part.groups()
    return single or escaped or re.sub(r'\\([\\"])', r"\1", double or "")


def _condition(field: bytes, key: bytes, relation: bytes, operand: bytes) -> Compare:
    import metadata

    make = {
        b"value": metadata.value,
        b"version": metadata.version,
        b"created": metadata.created,
        b"modified": metadata.modified,
    }[field]
    left: Any = make(key)
    right = operand if field == b"value" else int(operand)
    compared = {b"=": left == right, b"!=": left != right, b"<": left < right, b">": left > right}
    return compared[relation]  # type: ignore[no-any-return]


def _operation(kind: bytes, key: bytes, *value: bytes) -> Operation:
    import metadata

    make: Any = {b"put": metadata.put, b"get": metadata.get, b"del": metadata.delete}[kind]
    return make(key, *value[:1], *map(int, value[1:]))  # type: ignore[no-any-return]


def emit(result: TxnResult, output: str) -> None:
    """Print the results of reads and the number of deleted keys; nothing for a put."""
    results: list[Any] = [
        [document(found) for found in each] if isinstance(each, list) else each
        for each in result.results
    ]
    if output == "json":
        head = {"succeeded": result.succeeded, "revision": result.revision}
        emit_json({**head, "results": results})
        return
    emit_record(output, {"succeeded": result.succeeded, "revision": result.revision})
    for each in result.results:
        if isinstance(each, list):
            for found in each:
                echo(f"{printable(found.key)} = {printable(found.value)}")
        elif each is not None:
            echo(f"{each} deleted")
