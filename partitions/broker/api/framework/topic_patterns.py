r"""Matches clients' regular expressions against topic names (for subscriptions) or other ids.

As in RE2 there is no backtracking: an automaton reads each name once. Its states are built when a
name first needs them, and repetitions are counted instead of written out. The steps for building
states are limited, which bounds time and memory regardless of the broker's load.

The library google-re2 is no substitute. It refuses expressions that Kafka accepts, such as
`([a-z]{1,64}\.){1,20}`, and does not limit the time for compiling one.
"""

from collections.abc import Collection, Iterable, Iterator
from typing import Final, NamedTuple

from partitions.broker.api.framework.re2_syntax import (
    ALPHABET,
    WORD,
    Alternatives,
    Node,
    Repetition,
    Sequence,
    parse,
)
from partitions.protocol.errors import ErrorCode, KafkaError

PATTERN_CHARACTERS_MAX: Final = 8_000
"""A client's regular expression may have at most this many characters. A consumer group stores its
members' expressions in `__consumer_offsets`, and this length still fits, in UTF-8, into a string
field there."""
STEPS_MAX: Final = 50_000
"""Matching one regular expression against a list of names may take this many steps of work, plus
`STEPS_PER_TOPIC` for each name, before it is rejected. A step takes a few microseconds."""
STEPS_PER_TOPIC: Final = 10
ID_CHARACTERS_MAX: Final = 2_000_000
ALPHABET_MAX: Final = 256
"""A regular expression is matched against a list of ids, such as transactional ids, only if they
have at most `ID_CHARACTERS_MAX` characters in total, and `ALPHABET_MAX` distinct characters.
Otherwise the request is refused."""
_LOOKUPS_PER_STEP: Final = 8
_EDGE: Final = ""
"""A pseudo-character for the start or the end of a name."""
_MATCHED: Final = -1
"""The matcher numbers the positions within a regular expression. This number stands for the end of
the whole expression, where a match is complete."""


def matching(pattern: str, names: Collection[str]) -> list[str]:
    """Return the topic names that match the pattern as a whole. Raise KafkaError if the pattern is
    invalid or takes too long."""
    found = _matching("subscribed_topic_regex", pattern, names, ALPHABET)
    return [name for name in found if name is not None]


def matching_ids(field: str, pattern: str, ids: Collection[str]) -> Iterator[str | None]:
    """Yield the ids, which may contain any characters, that match the pattern as a whole. `field`
    names the request's field for error messages.

    None is yielded whenever an id was read without a result, so that the caller can let other work
    run.
    """
    alphabet, characters = set(ALPHABET), 0
    for each in ids:
        alphabet.update(each)
        characters += len(each)
        if characters > ID_CHARACTERS_MAX or len(alphabet) > ALPHABET_MAX:
            text = "there are too many ids for a pattern, or they have too many characters"
            raise KafkaError(ErrorCode.INVALID_REGULAR_EXPRESSION, f"{field}: {text}")
        yield None
    yield from _matching(field, pattern, ids, frozenset(alphabet))


def _matching(
    field: str, pattern: str, names: Collection[str], alphabet: frozenset[str]
) -> Iterator[str | None]:
    try:
        if len(pattern) > PATTERN_CHARACTERS_MAX:
            raise ValueError(f"the pattern has more than {PATTERN_CHARACTERS_MAX} characters")
        steps = STEPS_MAX + STEPS_PER_TOPIC * len(names)
        automaton = _Automaton(*parse(pattern, alphabet), steps, alphabet)
        for name in names:
            yield name if automaton.matches(name) else None
    except ValueError as error:
        reason = f"{field}: {error}"
        raise KafkaError(ErrorCode.INVALID_REGULAR_EXPRESSION, reason) from error


class _State(NamedTuple):
    """A state of the DFA: all positions in the expression that the input so far can lead to."""

    positions: frozenset[int]
    previous: str
    """The last character read, for assertions such as word boundaries. It only distinguishes a word
    character, any other character, and the start of the name."""
    following: dict[str, int]
    """The transitions found so far: the number of the next state, by character."""


class _Automaton:
    def __init__(
        self, expression: Node, sets: Iterable[frozenset[str]], steps: int, alphabet: frozenset[str]
    ) -> None:
        self._steps = steps
        self._alike = _representatives([WORD, *sets], alphabet)
        self._positions: list[tuple[Node, int, int]] = []
        """The NFA's states, by number. Each is a node of the syntax tree, how many of its items or
        repetitions are already matched, and the position that follows the node."""
        self._position_numbers: dict[tuple[Node, int, int], int] = {}
        self._moves: dict[tuple[int, str, str], list[int]] = {}
        start = frozenset([self._position(expression, 0, _MATCHED)])
        self._states = [_State(frozenset(), _EDGE, {}), _State(start, _EDGE, {})]
        """The DFA's states so far, by number. Nothing matches from 0, and 1 is the start."""
        self._state_numbers: dict[tuple[frozenset[int], str], int] = {}

    def matches(self, name: str) -> bool:
        states, number = self._states, 1
        for character in (*name, _EDGE):
            state = states[number]
            number = state.following.get(character, -1)
            if number < 0:
                number = state.following[character] = self._next(state, self._alike[character])
            if not number:
                return False
        return True

    def _next(self, state: _State, character: str) -> int:
        if character in state.following:
            return state.following[character]
        reached: set[int] = set()
        lookups = _LOOKUPS_PER_STEP
        for position in state.positions:
            key = (position, state.previous, character)
            moves = self._moves.get(key)
            if moves is None:
                moves = self._moves[key] = self._move(*key)
            reached.update(moves)
            lookups += 2 + len(moves)
        self._spend(lookups // _LOOKUPS_PER_STEP)
        number = 0
        if reached:
            found = (frozenset(reached), "a" if character in WORD else ".")
            number = self._state_numbers.setdefault(found, len(self._states))
            if number == len(self._states):
                self._states.append(_State(*found, {}))
        state.following[character] = number
        return number

    def _move(self, start: int, previous: str, character: str) -> list[int]:
        """Return the positions within the regular expression (NFA states) that are reached from the
        position `start` by reading `character`. `previous` is the character before it, for
        assertions such as word boundaries."""
        reached, seen, waiting = [], set(), [start]
        while waiting:
            position = waiting.pop()
            self._spend(1)
            if position in seen:
                continue
            seen.add(position)
            if position == _MATCHED:
                reached += [position] if character == _EDGE else []
                continue
            node, done, after = self._positions[position]
            if isinstance(node, frozenset):
                reached += [after] if character in node else []
            elif isinstance(node, str):
                waiting += [after] if _holds(node, previous, character) else []
            else:
                waiting += self._inside(node, done, after)
        return reached

    def _inside(
        self, node: Sequence | Alternatives | Repetition, done: int, after: int
    ) -> list[int]:
        """Return the epsilon transitions of a sequence, alternation or repetition in a regular
        expression: the positions (NFA states) reached from it without reading a character.

        `done` of the node's items or repetitions are already matched, and `after` is the position
        that follows the node.
        """
        if isinstance(node, Alternatives):
            return [self._position(item, 0, after) for item in node.items]
        if isinstance(node, Sequence):
            if done == len(node.items):
                return [after]
            return [self._position(node.items[done], 0, self._position(node, done + 1, after))]
        found = [after] if done >= node.least else []
        if done != node.most:
            count = min(done + 1, node.least) if node.most is None else done + 1
            found.append(self._position(node.item, 0, self._position(node, count, after)))
        return found

    def _position(self, node: Node, done: int, after: int) -> int:
        key = (node, done, after)
        number = self._position_numbers.setdefault(key, len(self._positions))
        if number == len(self._positions):
            self._positions.append(key)
        return number

    def _spend(self, steps: int) -> None:
        self._steps -= steps
        if self._steps < 0:
            raise ValueError(
                "matching the pattern takes too long: avoid large counts of repetitions"
            )


def _representatives(sets: list[frozenset[str]], alphabet: frozenset[str]) -> dict[str, str]:
    """Map each character of `alphabet` to one representative of all the characters that a regular
    expression cannot tell apart, because they belong to exactly the same of its character `sets`.
    The DFA then needs transitions only for the representatives."""
    first: dict[tuple[bool, ...], str] = {}
    found = {_EDGE: _EDGE}
    for character in sorted(alphabet):
        found[character] = first.setdefault(tuple([character in each for each in sets]), character)
    return found


def _holds(assertion: str, previous: str, character: str) -> bool:
    if assertion in "Az":
        return (previous if assertion == "A" else character) == _EDGE
    return ((previous in WORD) != (character in WORD)) == (assertion == "b")
