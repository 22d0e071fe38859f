"""Completion scripts for bash, zsh and fish, and the answers that they expect.

click's own scripts use the words as the shell splits them. bash also splits at `:` and `=`, so that
`-b host:9092` is three words; the scripts here pass on the line as it was typed, up to the cursor.
They add no space after a `name=` that still needs its value, and fish gets the whole description,
not only the text before its first comma.
"""

import os
import re
from typing import Any

from click.shell_completion import (
    BashComplete,
    CompletionItem,
    FishComplete,
    ShellComplete,
    ZshComplete,
    add_completion_class,
    split_arg_string,
)

_BASH = """\
%(complete_func)s() {
    local kind value
    COMPREPLY=()
    while IFS=, read -r kind value; do
        case $kind in
            plain) COMPREPLY+=("$value") ;;
            dir) compopt -o dirnames ;;
            file) compopt -o default ;;
        esac
    done <<< "$(COMP_WORDS="${COMP_LINE:0:COMP_POINT}" COMP_BREAKS="$COMP_WORDBREAKS" \\
        %(complete_var)s=bash_complete "$1" 2>/dev/null)"
    if [[ ${COMPREPLY[0]-} == *= ]]; then compopt -o nospace; fi
}
complete -o nosort -F %(complete_func)s %(prog_name)s
"""

_ZSH = """\
#compdef %(prog_name)s
%(complete_func)s() {
    local kind value about
    local -a plain described unfinished answer
    answer=("${(@f)$(COMP_WORDS="${(j: :)words[1,CURRENT-1]} $PREFIX" \\
        %(complete_var)s=zsh_complete ${~words[1]} 2>/dev/null)}")
    for kind value about in "${(@)answer}"; do
        case $kind in
            dir) compset -P '--*='; _path_files -/ ;;
            file) compset -P '--*='; _path_files -f ;;
            plain)
                if [[ $value == *= ]]; then unfinished+=("$value")
                elif [[ $about == _ ]]; then plain+=("$value")
                else described+=("$value:$about")
                fi ;;
        esac
    done
    (( $#described )) && _describe -V unsorted described
    (( $#plain )) && compadd -V unsorted -a plain
    (( $#unfinished )) && compadd -V unsorted -S '' -a unfinished
}
if [[ $zsh_eval_context[-1] == loadautofunc ]]; then
    %(complete_func)s "$@"
else
    (( $+functions[compdef] )) || { autoload -Uz compinit && compinit }
    compdef %(complete_func)s %(prog_name)s
fi
"""

_FISH = """\
function %(complete_func)s
    set -lx COMP_WORDS (commandline -cp | string collect)
    set -lx %(complete_var)s fish_complete
    for item in (%(prog_name)s 2>/dev/null)
        set -l parts (string split -m 1 , -- $item)
        switch $parts[1]
            case dir
                __fish_complete_directories $parts[2]
            case file
                __fish_complete_path $parts[2]
            case plain
                echo -- $parts[2]
        end
    end
end
complete --no-files --command %(prog_name)s --arguments "(%(complete_func)s)"
"""


class _OfLine(ShellComplete):
    """Completes the last word of a line that ends at the cursor."""

    def get_completion_args(self) -> tuple[list[str], str]:
        """Return the complete words of the line, and the partial word at the cursor."""
        # The letter preserves an empty last word, an open quote and a trailing backslash.
        *words, last = split_arg_string(os.environ["COMP_WORDS"] + "x")
        return words[1:], last[:-1]

    def get_completions(self, args: list[str], incomplete: str) -> list[CompletionItem[str]]:
        """Return the completions with any `--option=` prefix restored. click completes only the
        part after it, but the shells replace the whole word."""
        # A name with control characters could only be offered as another name.
        items = [x for x in super().get_completions(args, incomplete) if x.value.isprintable()]
        option, equals, _ = incomplete.partition("=")
        if equals and option.startswith("--"):
            for item in items:
                if item.type == "plain":
                    item.value = f"{option}={item.value}"
        return items


@add_completion_class
class Bash(_OfLine, BashComplete):
    """Completion for bash, which replaces only the text after the word's last `:` or `=`."""

    source_template = _BASH
    _kept = 0

    def get_completion_args(self) -> tuple[list[str], str]:
        """Split the command line into its complete words and the word to complete.

        bash replaces only the text after that word's last `:` or `=`, so the length of the part
        that it keeps is remembered.
        """
        args, incomplete = super().get_completion_args()
        cuts = [each for each in os.environ.get("COMP_BREAKS", "") if each in ":="]
        self._kept = 1 + max((incomplete.rfind(each) for each in cuts), default=-1)
        return args, incomplete

    def format_completion(self, item: CompletionItem[Any]) -> str:
        """Format one completion for bash, with shell quoting. The part up to the typed word's last
        `:` or `=` is removed, because bash replaces only the text after it."""
        value = item.value
        if item.type == "plain":
            value = _quoted(value[self._kept :], os.environ["COMP_WORDS"])
        return f"{item.type},{value}"


def _quoted(text: str, line: str) -> str:
    """Quote a completion for the end of `line`, where a quote may be open. bash inserts it
    verbatim."""
    quote = re.sub(r"""\\.|'[^']*'|"(?:\\.|[^"\\])*"|[^'"]""", "", line)[:1]
    if quote == "'":
        return text.replace("'", r"'\''")
    if quote == '"':
        return re.sub(r'[$`"\\]', r"\\\g<0>", text).replace("!", r'"\!"')
    return re.sub(r"[^\w@%+=:,./-]", r"\\\g<0>", text)


@add_completion_class
class Zsh(_OfLine, ZshComplete):
    """Completion for zsh, with our own script and click's output format."""

    source_template = _ZSH


@add_completion_class
class Fish(_OfLine, FishComplete):
    """Completion for fish, with our own script and click's output format."""

    source_template = _FISH
