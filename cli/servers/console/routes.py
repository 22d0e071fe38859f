"""How views are declared, what they return, and the addresses of pages."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Mapping
from dataclasses import dataclass, field
from typing import Any, Final, NamedTuple, TypeVar
from urllib.parse import quote, unquote, urlencode

from starlette.responses import Response

Data = Mapping[str, Any]
"""The variables of a template, and the page's JSON."""
_MARKER: Final = "~"
"""Before a name in a path that browsers would remove: an empty one, `.` and `..`."""


class Done(NamedTuple):
    """The result of an action: a sentence, and the page to go to."""

    message: str
    location: str


class ViewRefused(Exception):
    """Ends a view with a sentence for the user."""

    def __init__(self, sentence: str, status: int = 400) -> None:
        super().__init__(sentence)
        self.status = status
        self.page: Data | None = None
        """With this data, the view's own template shows the sentence, as `error`."""


Page = TypeVar("Page", bound=Callable[..., Awaitable[Data]])
Action = TypeVar("Action", bound=Callable[..., Awaitable[Done]])
Raw = TypeVar("Raw", bound=Callable[..., Awaitable[Response]])


class Route(NamedTuple):
    """A view at its address."""

    path: str
    view: Callable[..., Awaitable[Data | Done | Response]]
    method: str = "GET"
    template: str = ""
    confirm: str = ""
    changes: bool = False
    when_down: bool = False
    is_public: bool = False


@dataclass
class ConsoleRoutes:
    """The views of one subject. A view gets the visit, and the parameters of its path by name.

    `when_down`: it is also called while no broker responds. `is_public`: also without a login.
    """

    all: list[Route] = field(default_factory=list)

    def page(
        self, path: str, template: str, *, when_down: bool = False, is_public: bool = False
    ) -> Callable[[Page], Page]:
        """A view whose data fills a template, or is sent as JSON."""

        def add(view: Page) -> Page:
            self.all.append(Route(path, view, "GET", template, "", False, when_down, is_public))
            return view

        return add

    def action(
        self,
        path: str,
        *,
        confirm: str = "",
        changes: bool = True,
        when_down: bool = False,
        is_public: bool = False,
    ) -> Callable[[Action], Action]:
        """The view of a form. The user has to type the parameter or field that `confirm` names.
        Unless it `changes` the cluster, `--read-only` allows it."""

        def add(view: Action) -> Action:
            self.all.append(Route(path, view, "POST", "", confirm, changes, when_down, is_public))
            return view

        return add

    def raw(self, path: str) -> Callable[[Raw], Raw]:
        """A view that makes its own response, such as a download."""

        def add(view: Raw) -> Raw:
            self.all.append(Route(path, view))
            return view

        return add


def url(pattern: str, /, *names: object, **query: object) -> str:
    """The address with `names` in place of each `{}`. Values that are None or empty are left out
    of the query, and a list repeats its name."""
    path = pattern.format(*map(_segment, names)) if names else pattern
    given = {name: value for name, value in query.items() if value is not None and value != ""}
    text = urlencode(given, doseq=True, errors="replace")
    return f"{path}?{text}" if text else path


def name_in(segment: str) -> str:
    """The name that `url` has put into a path."""
    return unquote(segment).removeprefix(_MARKER)


def _segment(name: object) -> str:
    text = str(name)
    is_marked = text in ("", ".", "..") or text.startswith(_MARKER)
    return quote(_MARKER + text if is_marked else text, safe="", errors="replace")
