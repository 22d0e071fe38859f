"""Validate a request before its view is called, and define the security headers of responses."""

import hmac
from collections.abc import Mapping
from typing import Final
from urllib.parse import parse_qsl

from starlette.datastructures import QueryParams
from starlette.requests import Request

from cli.servers.console.routes import Route, ViewRefused
from cli.servers.console.visit import Visit

BODY_BYTES_MAX: Final = 4 * 1024 * 1024
FIELDS_MAX: Final = 20_000
NAME_BYTES_MAX: Final = 32_767
"""A string in Kafka's protocol cannot be longer than this."""
POLICY: Final = (
    "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; "
    "form-action 'self'; base-uri 'none'; frame-ancestors 'none'"
)
HEADERS: Final = [
    (b"content-security-policy", POLICY.encode()),
    (b"x-content-type-options", b"nosniff"),
    (b"referrer-policy", b"same-origin"),
    (b"cross-origin-opener-policy", b"same-origin"),
    (b"cross-origin-resource-policy", b"same-origin"),
]


def check_origin(request: Request) -> None:
    """Reject a request from another site, unless it follows a link. Another port is another
    site."""
    headers = request.headers
    site, origin = headers.get("sec-fetch-site"), headers.get("origin")
    if site is None:  # no browser, or HTTP beyond loopback
        is_own = origin is None or origin.partition("://")[2] == headers.get("host")
    else:
        is_own = site in ("same-origin", "none")
    is_link = request.method != "POST" and headers.get("sec-fetch-dest") == "document"
    if not is_own and not is_link:
        raise ViewRefused("This request comes from another site, so it is refused.", 403)


def is_https(request: Request) -> bool:
    """Return whether the browser uses HTTPS, to the console or to a proxy in front of it.

    The headers need not be trustworthy: a client that fakes one only restricts its own cookie.
    """
    headers = request.headers
    forwarded = headers.get("x-forwarded-proto", "").partition(",")[0].strip().lower()
    origin = headers.get("origin", "").partition(":")[0]
    return "https" in (request.scope["scheme"], forwarded, origin)


async def form_of(request: Request) -> QueryParams:
    """Parse the body of a POST request as a form. Raises ViewRefused if it has too many fields."""
    text = (await request.body()).decode(errors="replace")
    try:
        return QueryParams(parse_qsl(text, keep_blank_values=True, max_num_fields=FIELDS_MAX))
    except ValueError:
        raise ViewRefused(f"A form may have at most {FIELDS_MAX:,} fields.", 413) from None


def check_names(names: Mapping[str, str]) -> None:
    """Raise ViewRefused if a parameter of the URL's path is too long for Kafka's protocol."""
    if any(len(name.encode()) > NAME_BYTES_MAX for name in names.values()):
        raise ViewRefused(f"A name may have at most {NAME_BYTES_MAX:,} bytes.", 414)


def check_action(route: Route, visit: Visit, form: QueryParams, names: Mapping[str, str]) -> None:
    """Raise ViewRefused unless a submitted form may be executed.

    The form must have the session's CSRF token, and `--read-only` must allow the action. For a
    destructive action, the user must have typed the name of what it destroys.
    """
    if not hmac.compare_digest(form.get("token", "").encode(), visit.session.token.encode()):
        raise ViewRefused(
            "This form is out of date, or not from this console. Reload the page.", 403
        )
    if route.changes and visit.read_only:
        raise ViewRefused("This console is read-only.", 403)
    if route.confirm:
        name = names[route.confirm] if route.confirm in names else visit.text(route.confirm)
        # Nobody sees a space at a name's end, or can type a tab, and browsers change line ends.
        if form.get("confirm", "\0").split() != name.split():
            raise ViewRefused(f"Nothing was changed. To confirm, type “{name}”.")
