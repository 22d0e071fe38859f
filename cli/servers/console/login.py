"""The views that log a user in and out."""

import re
from typing import Final

import trio
from starlette.responses import RedirectResponse, Response

from cli.servers.console.oidc.errors import ProviderUnavailable, SignOnFailed, UnknownAttempt
from cli.servers.console.oidc.flow import ATTEMPT_S, OidcLogin, SingleSignOn
from cli.servers.console.oidc.settings import CALLBACK_PATH, LOGOUT_PATH, START_PATH
from cli.servers.console.principals import principal_of
from cli.servers.console.routes import ConsoleRoutes, Data, Done, ViewRefused, url
from cli.servers.console.sessions import BrowserSession, secret
from cli.servers.console.site import Site
from cli.servers.console.views import forms
from cli.servers.console.visit import Visit
from cli.servers.web.logins import TOKENS, LoginRefused, WebUser
from partitions.clients.kafka import ClientError

routes = ConsoleRoutes()
LINK_PATH: Final = "/login/link"
ATTEMPT_COOKIE: Final = "quorate-oidc"
"""This cookie ties a login at the identity provider to the browser that began it."""
NEXT_CHARACTERS_MAX: Final = 2048
"""A longer address is not kept during single sign-on, which then leads to the overview."""
PRINCIPAL_S: Final = 3.0
"""A login waits at most this long to learn the brokers' name for the user."""


@routes.page("/login", "login.html", is_public=True)
async def form(visit: Visit) -> Data:
    """Show the form for the user's Kafka credentials, and the link to single sign-on.

    It never redirects to the provider, which would at once log in a user who has just logged out.
    """
    logins, sign_on = visit.site.logins, visit.site.sign_on
    data = {
        "required": logins.required or bool(logins.access_token),
        "has_link": bool(logins.access_token),
        "mechanism": logins.mechanism,
        "takes_token": _takes_token(visit),
        "has_ended": visit.flag("ended"),
    }
    if sign_on is None:
        return data
    # The link names the host to which the provider returns, because the cookie must be set there.
    console_url = sign_on.provider.settings.console_url
    start = console_url + url(START_PATH, next=visit.text("next"))
    # A page that finds its session ended also comes here, and then without `left`.
    has_left = visit.flag("left") or sign_on.hints.has(visit.session_cookie, visit.site.now_s())
    logout = console_url + LOGOUT_PATH if has_left and sign_on.provider.logout_url() else None
    return {**data, "sign_on_url": start, "provider_logout_url": logout}


@routes.action("/login", changes=False, is_public=True)
async def log_in(visit: Visit) -> Done:
    """Start a session, and redirect to the page in `next` if that belongs to the console."""
    site = visit.site
    if not (site.logins.required or site.logins.access_token):
        raise ViewRefused("This cluster has no authentication.")
    await _start_session(visit, await _user_of_form(visit))
    return Done("", forms.next_page(visit))


async def _user_of_form(visit: Visit) -> WebUser:
    logins, password, reason = visit.site.logins, visit.text("password"), ""
    for name in forms.pasted_names(visit, "name"):
        try:
            return await logins.log_in(name, password.strip() if _takes_token(visit) else password)
        except LoginRefused as error:
            reason = str(error)
    if logins.access_token:
        reason = "This token is wrong, or from an earlier start of the console."
    raise ViewRefused(reason, 403)


def _takes_token(visit: Visit) -> bool:
    return visit.site.logins.mechanism == TOKENS or bool(visit.site.logins.access_token)


@routes.raw(LINK_PATH, "login.html", is_public=True)
async def follow_link(visit: Visit) -> Response:
    """Start a session for the token in the link that the console has printed."""
    site = visit.site
    if not site.logins.access_token:
        raise ViewRefused("There is no page at this address.", 404)
    try:
        user = await site.logins.log_in("", visit.text("token").strip())
    except LoginRefused as error:
        refusal = ViewRefused("The token in this link is wrong, or from an earlier start.", 403)
        refusal.page = await form(visit)
        raise refusal from error
    await _start_session(visit, user)
    return RedirectResponse(f"{site.base_path}/", 303)


@routes.raw(START_PATH, "login.html", is_public=True)
async def begin_sign_on(visit: Visit) -> Response:
    """Send the browser to the identity provider.

    A link leads here, because the policy `form-action 'self'` would block a form's redirect.
    """
    sign_on, wanted = _sign_on(visit), forms.next_page(visit)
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
    except UnknownAttempt as error:
        # After a login, the browser's Back button leads to the provider, which redirects again.
        if _browser_session(visit) is not None:
            return RedirectResponse(f"{site.base_path}/", 303)
        raise await _on_form(visit, str(error), 403) from error
    except SignOnFailed as error:
        status = 503 if isinstance(error, ProviderUnavailable) else 403
        raise await _on_form(visit, str(error), status) from error
    except ClientError as error:
        raise await _on_form(visit, f"the brokers cannot check your token: {error}", 503) from error
    await _start_session(visit, login.user, login)
    return RedirectResponse(site.base_path + next_page, 303)


@routes.action("/logout", changes=False, is_local=True)
async def log_out(visit: Visit) -> Done:
    """End the browser's session."""
    site, session = visit.site, visit.session
    location = "/login"
    if site.sign_on is not None and session.oidc is not None:
        site.sign_on.hints.keep(session.cookie, session.oidc.tokens.id_token, site.now_s())
        location = url("/login", left=1)
    await _end_session(site, session)
    return Done("You are logged out.", location)


@routes.raw(LOGOUT_PATH, is_public=True)
async def log_out_of_provider(visit: Visit) -> Response:
    """Send a browser that has logged out to the identity provider, to end its session there too."""
    sign_on = _sign_on(visit)
    id_token = sign_on.hints.take(visit.session_cookie, visit.site.now_s())
    location = sign_on.provider.logout_url(id_token)
    return RedirectResponse(location or f"{visit.site.base_path}/login", 303)


async def _start_session(visit: Visit, user: WebUser, login: OidcLogin | None = None) -> None:
    """Replace the browser's session with one for this user.

    If it was the same user's, the forms in the browser's other tabs go on working.
    """
    site = visit.site
    session = site.session(user, secret())
    session.oidc = login
    if user.authenticator is not None and user.authenticator.mechanism == TOKENS:
        with trio.move_on_after(user.with_login(PRINCIPAL_S)):
            session.principal = await principal_of(site.account(user).reader)
    previous = _browser_session(visit)
    if previous is not None and previous.owner == session.owner:
        session.token, session.state = previous.token, dict(previous.state)
        if login is not None and previous.oidc is not None:
            login.take_over(previous.oidc)
        site.sessions.end(previous)
    elif previous is not None:
        await _end_session(site, previous)
    visit.session = session
    site.account(user)


async def _end_session(site: Site, session: BrowserSession) -> None:
    """Also revoke its tokens, and close the user's connections if no other session is left."""
    site.sessions.end(session)
    if session.user not in site.sessions.users(site.now_s()) and site.logins.required:
        site.leave(session.user)
    if site.sign_on is not None and session.oidc is not None:
        await site.sign_on.revoke(session.oidc)


def _browser_session(visit: Visit) -> BrowserSession | None:
    """Return the session of the browser's earlier login, which public pages do not run in."""
    site = visit.site
    session = site.sessions.find(visit.session_cookie, site.now_s())
    return session if session is not None and site.is_login(session) else None


def _sign_on(visit: Visit) -> SingleSignOn:
    if visit.site.sign_on is None:
        raise ViewRefused("There is no page at this address.", 404)
    return visit.site.sign_on


async def _on_form(visit: Visit, reason: str, status: int) -> ViewRefused:
    """Log a failed sign-on, and return its error for the login page. The usual error page would
    reload, and so repeat the request."""
    _sign_on(visit).log_failure(reason)
    refusal = ViewRefused(f"Single sign-on has failed: {reason.rstrip('.')}.", status)
    refusal.page = await form(visit)
    return refusal
