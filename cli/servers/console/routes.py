"""Declare the console's views and their result types, and build the URLs of pages."""

from collections.abc import Awaitable, Callable, Mapping
from dataclasses import dataclass, field
from typing import Any, Final, NamedTuple
from urllib.parse import quote, unquote, urlencode

from starlette.responses import Response

Data = Mapping[str, Any]
"""A page's view returns this mapping, which becomes the template's variables or the JSON body."""
_MARKER: Final = "~"
"""A prefix that protects a path segment that browsers would remove: an empty one, `.` or `..`."""


class Done(NamedTuple):
    """A successful action returns a message for the user, and the page to redirect to."""

    message: str
    location: str


class ViewRefused(Exception):
    """A view raises this to fail its request with a message for the user and an HTTP status."""

    def __init__(self, sentence: str, status: int = 400) -> None:
        super().__init__(sentence)
        self.status = status
        self.page: Data | None = None
        """If this is set, the error is shown on the requested page itself: that page's template is
        rendered with this data, and with the message in the variable `error`."""


class Route(NamedTuple):
    """A route maps an HTTP method and a URL path of the console to the function that handles it
    (`view`).

    The class `ConsoleRoutes`, whose decorators create routes, documents the other fields.
    """

    path: str
    view: Callable[..., Awaitable[Data | Done | Response]]
    method: str = "GET"
    template: str = ""
    confirm: str = ""
    changes: bool = False
    when_down: bool = False
    is_public: bool = False
    is_local: bool = False


@dataclass
class ConsoleRoutes:
    """One module's HTTP handlers (views), which register themselves with its decorators.

    A handler is called with the request (a `Visit`) and the parameters in the URL's path.

    With the option `when_down`, a handler is called even while no broker responds. With
    `is_public`, it needs no login. With `is_local`, it needs a session, but neither the brokers nor
    the identity provider are asked about that.
    """

    all: list[Route] = field(default_factory=list)

    def page[Page: Callable[..., Awaitable[Data]]](
        self, path: str, template: str, *, when_down: bool = False, is_public: bool = False
    ) -> Callable[[Page], Page]:
        """Register a GET view whose data fills a template, or is sent as JSON."""

        def add(view: Page) -> Page:
            self.all.append(Route(path, view, "GET", template, "", False, when_down, is_public))
            return view

        return add

    def action[Action: Callable[..., Awaitable[Done]]](
        self,
        path: str,
        *,
        confirm: str = "",
        changes: bool = True,
        when_down: bool = False,
        is_public: bool = False,
        is_local: bool = False,
    ) -> Callable[[Action], Action]:
        """Register a POST view that handles a form.

        `confirm` names a path parameter or form field whose value the user must type. `--read-only`
        allows the action only if `changes` is false.
        """

        def add(view: Action) -> Action:
            route = Route(path, view, "POST", "", confirm, changes, when_down, is_public, is_local)
            self.all.append(route)
            return view

        return add

    def raw[Raw: Callable[..., Awaitable[Response]]](
        self, path: str, template: str = "", *, is_public: bool = False
    ) -> Callable[[Raw], Raw]:
        """Register a GET view that builds its own response, such as a download. `template` is for
        `ViewRefused.page`."""

        def add(view: Raw) -> Raw:
            self.all.append(Route(path, view, template=template, is_public=is_public))
            return view

        return add


def url(pattern: str, /, *names: object, **query: object) -> str:
    """Build a URL, with one of `names` escaped in place of each `{}` in the pattern.

    Values that are None or empty are left out of the query, and a list repeats its parameter.
    """
    path = pattern.format(*map(_segment, names)) if names else pattern
    given = {name: value for name, value in query.items() if value is not None and value != ""}
    text = urlencode(given, doseq=True, errors="replace")
    return f"{path}?{text}" if text else path


def name_in(segment: str) -> str:
    """Decode a path segment that `url` has escaped, and return the original name."""
    return unquote(segment).removeprefix(_MARKER)


def _segment(name: object) -> str:
    text = str(name)
    is_marked = text in ("", ".", "..") or text.startswith(_MARKER)
    return quote(_MARKER + text if is_marked else text, safe="", errors="replace")
