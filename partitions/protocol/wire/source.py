"""Builds the source of a function: its lines, its globals, and unique local names."""

from collections.abc import Callable
from contextlib import contextmanager
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from collections.abc import Iterator


class FunctionSource:
    """Collects the source text of one generated function, whose globals are `scope`."""

    def __init__(self, scope: dict[str, Any]) -> None:
        self._lines: list[str] = []
        self._depth = 0
        self._names = 0
        self._shared: dict[object, str] = {}
        self.scope = dict(scope)

    def add(self, line: str) -> None:
        """Append a line to the Python function that is being generated, at the current
        indentation."""
        self._lines.append("  " * self._depth + line)

    @contextmanager
    def block(self, line: str) -> Iterator[None]:
        """Append `line`, such as an `if` or a `for`, to the Python function that is being
        generated, and indent the lines added inside this `with` block."""
        self.add(line)
        self._depth += 1
        yield
        self._depth -= 1

    def fresh(self, prefix: str) -> str:
        """Return a new, unique variable name that starts with `prefix`."""
        self._names += 1
        return f"{prefix}{self._names}"

    def constant(self, key: object, prefix: str, make: Callable[[], object]) -> str:
        """Return the name of a global of the generated function. `make` creates its value once per
        `key`."""
        name = self._shared.get(key)
        if name is None:
            name = self._shared[key] = self.fresh(prefix)
            self.scope[name] = make()
        return name

    def compile(self, name: str, title: str) -> Callable[..., Any]:
        """Compile the Python source collected so far, and return the function `name` that it
        defines. `title` is its file name in tracebacks."""
        text = "\n".join(self._lines)
        exec(compile(text, f"<{title}>", "exec"), self.scope)
        function: Callable[..., Any] = self.scope[name]
        return function
