"""Decides whether a regular expression of JSON Schema matches only texts that others match too.

All are run side by side as automata, on one character of each kind that they tell apart. Texts have
no line breaks. An expression with a lookaround, a word boundary, a back reference or a flag is not
understood.
"""

import math
import re
from collections.abc import Callable, Collection, Iterable
from typing import Final, NamedTuple

from partitions.clients.registry.formats.limits import Budget

STEPS_MAX: Final = 200_000
_TOKEN: Final = re.compile(
    r"(?P<atom>\[(?!\^?\])(?:\\.|[^\[\]\\])++\]|\\[pP]\{[\w=]+\}|\\x\w\w|\\u\w{4}|\\[dDsSwWtnr_\W]"
    r"|[^\\\[(){|^$*+?])"
    r"|(?:(?P<sign>[*+?])|\{(?P<low>[0-9]{1,6})(?P<high>,[0-9]{0,6})?\})\??(?!\+)"
    r"|\((?:\?:|\?<\w+>|(?![?*]))|[)|^$]"
)
_SIGNS: Final = {"*": (0, math.inf), "+": (1, math.inf), "?": (0, 1)}
_LETTERS: Final = "\xa0\xe9\xc9\u0663\u4e2d\u20ac\U0001f600" + "".join(map(chr, range(128)))


class _Group(NamedTuple):
    branches: tuple[_Rest, ...]
    low: int = 1
    high: float = 1


type _Rest = tuple[str | _Group, ...]
"""What remains to be matched. A string is an anchor, or an expression for one character."""
_ANY: Final = r"[\s\S]"
_ANYTHING: Final = _Group(((_ANY,),), 0, math.inf)


class _Undecided(Exception):
    pass


def is_covered(
    pattern: str, others: Collection[str], matches: Callable[[str, str], bool], budget: Budget
) -> bool:
    """Return whether one of the `others` is sure to match each text that `pattern` matches."""
    try:
        return bool(others) and _Comparison(matches, budget).is_covered(pattern, others)
    except _Undecided, RecursionError:
        return False


class _Comparison:
    def __init__(self, matches: Callable[[str, str], bool], budget: Budget) -> None:
        self._matches, self._budget = matches, budget
        self._atoms, self._steps = {_ANY}, 0

    def is_covered(self, pattern: str, others: Collection[str]) -> bool:
        first = frozenset([self._parsed(pattern)]), frozenset(map(self._parsed, others))
        kinds, seen, waiting = self._kinds(), set(), [(first, True)]
        while waiting:
            pair, is_start = waiting.pop()
            ours, theirs = (() in self._unfolded(each, is_start, is_end=True) for each in pair)
            if ours and not theirs:
                return False
            unfolded = [self._unfolded(each, is_start, is_end=False) for each in pair]
            if not unfolded[0] or () in unfolded[1]:
                continue
            for kind in kinds:
                self._step()
                own, other = (frozenset(x[1:] for x in y if x and x[0] in kind) for y in unfolded)
                if (own, other) not in seen:
                    seen.add((own, other))
                    waiting.append(((own, other), False))
        return True

    def _parsed(self, pattern: str) -> _Rest:
        groups: list[list[list[str | _Group]]] = [[[]]]
        position = 0
        while token := _TOKEN.match(pattern, position):
            self._step()
            position, text, items = token.end(), token[0], groups[-1][-1]
            if token["atom"] or text in "^$":
                items.append(text)
                self._atoms.update([text] if token["atom"] else [])
            elif text == "|":
                groups[-1].append([])
            elif text[0] == "(":
                groups.append([[]])
            elif text == ")" and len(groups) > 1:
                closed = _Group(tuple(map(tuple, groups.pop())))
                groups[-1][-1].append(closed)
            elif text == ")" or not items:
                raise _Undecided
            else:
                items.append(_Group(((items.pop(),),), *_counts(token)))
        if position < len(pattern) or len(groups) > 1:
            raise _Undecided
        return _ANYTHING, _Group(tuple(map(tuple, groups[0]))), _ANYTHING

    def _kinds(self) -> set[frozenset[str]]:
        """Return each set of expressions that some character matches."""
        text = "".join(self._atoms)
        escaped = re.findall(r"(?:(?<=\\u)[0-9a-f]{2}|(?<=\\x))[0-9a-f]{2}", text, re.IGNORECASE)
        codes = {*map(ord, text), *(int(each, 16) for each in escaped)}
        near = {chr(code + step) for code in codes for step in (-1, 0, 1) if 0 < code < 0x10FFFF}
        kinds = set()
        for letter in near.union(_LETTERS).difference("\n\r"):
            self._step(len(self._atoms))
            kinds.add(frozenset(atom for atom in self._atoms if self._matches(atom, letter)))
        return kinds

    def _unfolded(self, rests: Iterable[_Rest], is_start: bool, *, is_end: bool) -> set[_Rest]:
        """Return the rests that follow without a character, and are empty or begin with one."""
        found, seen, waiting = set[_Rest](), set[_Rest](), list(rests)
        while waiting:
            self._step()
            if (rest := waiting.pop()) in seen:
                continue
            seen.add(rest)
            if rest and isinstance(group := rest[0], _Group):
                again = _Group(group.branches, max(group.low - 1, 0), group.high - 1)
                after = (again, *rest[1:]) if again.high else rest[1:]
                waiting += [branch + after for branch in group.branches if group.high > 0]
                waiting += [] if group.low else [rest[1:]]
            elif not rest or rest[0] not in ("^", "$"):
                found.add(rest)
            elif is_start if rest[0] == "^" else is_end:
                waiting.append(rest[1:])
        return found

    def _step(self, count: int = 1) -> None:
        self._budget.step()
        self._steps += count
        if self._steps > STEPS_MAX:
            raise _Undecided


def _counts(token: re.Match[str]) -> tuple[int, float]:
    if token["sign"]:
        return _SIGNS[token["sign"]]
    low, high = int(token["low"]), token["high"]
    return low, low if high is None else int(high[1:]) if high[1:] else math.inf
