"""The views that log a user in and out."""

from __future__ import annotations

import re

from cli.servers.console.routes import ConsoleRoutes, Data, Done, ViewRefused
from cli.servers.console.sessions import secret
from cli.servers.console.visit import Visit
from cli.servers.web.logins import TOKENS, LoginRefused

routes = ConsoleRoutes()
_OWN_PAGE = re.compile(r"/(?![/\\])[!-~]*")


@routes.page("/login", "login.html", is_public=True)
async def form(visit: Visit) -> Data:
    """Show the form for the user's Kafka credentials."""
    logins = visit.site.logins
    return {
        "required": logins.required,
        "mechanism": logins.mechanism,
        "takes_token": logins.mechanism == TOKENS,
    }


@routes.action("/login", changes=False, is_public=True)
async def log_in(visit: Visit) -> Done:
    """Start a new session, and redirect to the page in `next` if that belongs to the console."""
    site, wanted = visit.site, visit.text("next")
    if not site.logins.required:
        raise ViewRefused("This cluster has no authentication.")
    try:
        user = await site.logins.log_in(visit.text("name"), visit.text("password"))
    except LoginRefused as error:
        raise ViewRefused(str(error), 403) from error
    visit.session = site.session(user, secret())
    site.account(user)
    return Done("", wanted if _OWN_PAGE.fullmatch(wanted) else "/")


@routes.action("/logout", changes=False, when_down=True)
async def log_out(visit: Visit) -> Done:
    """End the browser's session, and close the user's connections if no other session is left."""
    site = visit.site
    site.sessions.end(visit.session)
    if visit.user not in site.sessions.users(site.now_s()) and site.logins.required:
        site.leave(visit.user)
    return Done("You are logged out.", "/login")
