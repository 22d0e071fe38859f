"""The views that log a user in and out."""

from __future__ import annotations

import re
from typing import Final

from starlette.responses import RedirectResponse, Response

from cli.servers.console.oidc.errors import ProviderUnavailable, SignOnFailed
from cli.servers.console.oidc.flow import ATTEMPT_S, SingleSignOn
from cli.servers.console.oidc.settings import CALLBACK_PATH, START_PATH
from cli.servers.console.routes import ConsoleRoutes, Data, Done, ViewRefused, url
from cli.servers.console.sessions import secret
from cli.servers.console.visit import Visit
from cli.servers.web.logins import TOKENS, LoginRefused
from partitions.client import ClientError

routes = ConsoleRoutes()
_OWN_PAGE = re.compile(r"/(?![/\\])[!-~]*")
ATTEMPT_COOKIE: Final = "quorate-oidc"
"""This cookie ties a login at the identity provider to the browser that began it."""
NEXT_CHARACTERS_MAX: Final = 2048
"""A longer address is not kept during single sign-on, which then leads to the overview."""


@routes.page("/login", "login.html", is_public=True)
async def form(visit: Visit) -> Data:
    """Show the form for the user's Kafka credentials, and the link to single sign-on.

    It never redirects to the provider, which would at once log in a user who has just logged out.
    """
    logins, sign_on = visit.site.logins, visit.site.sign_on
    data = {
        "required": logins.required,
        "mechanism": logins.mechanism,
        "takes_token": logins.mechanism == TOKENS,
    }
    if sign_on is None:
        return data
    # The link names the host to which the provider returns, because the cookie must be set there.
    start = sign_on.provider.settings.console_url + url(START_PATH, next=visit.text("next"))
    logout = sign_on.provider.logout_url() if visit.flag("left") else None
    return {**data, "sign_on_url": start, "provider_logout_url": logout}


@routes.action("/login", changes=False, is_public=True)
async def log_in(visit: Visit) -> Done:
    """Start a new session, and redirect to the page in `next` if that belongs to the console."""
    site = visit.site
    if not site.logins.required:
        raise ViewRefused("This cluster has no authentication.")
    try:
        user = await site.logins.log_in(visit.text("name"), visit.text("password"))
    except LoginRefused as error:
        raise ViewRefused(str(error), 403) from error
    visit.session = site.session(user, secret())
    site.account(user)
    return Done("", _next_page(visit))


@routes.raw(START_PATH, "login.html", is_public=True)
async def begin_sign_on(visit: Visit) -> Response:
    """Send the browser to the identity provider.

    A link leads here, because the policy `form-action 'self'` would block a form's redirect.
    """
    sign_on, wanted = _sign_on(visit), _next_page(visit)
    cookie = visit.cookies.get(ATTEMPT_COOKIE, "")
    if not re.fullmatch(r"[A-Za-z0-9_-]{43}", cookie):  # all tabs share one
        cookie = secret()
    try:
        location = await sign_on.begin(cookie, wanted if len(wanted) < NEXT_CHARACTERS_MAX else "/")
    except SignOnFailed as error:
        raise await _on_form(visit, str(error), 503) from error
    response, path = RedirectResponse(location, 303), visit.site.base_path or "/"
    response.set_cookie(
        ATTEMPT_COOKIE, cookie, int(ATTEMPT_S), path=path, secure=sign_on.is_tls, httponly=True
    )
    return response


@routes.raw(CALLBACK_PATH, "login.html", is_public=True)
async def finish_sign_on(visit: Visit) -> Response:
    """Start a session for the user whom the identity provider has sent back."""
    site, cookie = visit.site, visit.cookies.get(ATTEMPT_COOKIE, "")
    try:
        login, next_page = await _sign_on(visit).finish(cookie, visit.query)
    except SignOnFailed as error:
        status = 503 if isinstance(error, ProviderUnavailable) else 403
        raise await _on_form(visit, str(error), status) from error
    except ClientError as error:
        raise await _on_form(visit, f"the brokers cannot check your token: {error}", 503) from error
    visit.session = site.session(login.user, secret())
    visit.session.oidc = login
    site.account(login.user)
    return RedirectResponse(site.base_path + next_page, 303)


@routes.action("/logout", changes=False, is_local=True)
async def log_out(visit: Visit) -> Done:
    """End the browser's session, and close the user's connections if no other session is left."""
    site = visit.site
    site.sessions.end(visit.session)
    if visit.user not in site.sessions.users(site.now_s()) and site.logins.required:
        site.leave(visit.user)
    if site.sign_on is None or visit.session.oidc is None:
        return Done("You are logged out.", "/login")
    await site.sign_on.revoke(visit.session.oidc)
    return Done("You are logged out.", url("/login", left=1))


def _next_page(visit: Visit) -> str:
    wanted = visit.text("next")
    return wanted if _OWN_PAGE.fullmatch(wanted) else "/"


def _sign_on(visit: Visit) -> SingleSignOn:
    if visit.site.sign_on is None:
        raise ViewRefused("There is no page at this address.", 404)
    return visit.site.sign_on


async def _on_form(visit: Visit, reason: str, status: int) -> ViewRefused:
    """Return an error for the login page. The usual error page would reload, and so repeat the
    request."""
    refusal = ViewRefused(f"Single sign-on has failed: {reason.rstrip('.')}.", status)
    refusal.page = await form(visit)
    return refusal
