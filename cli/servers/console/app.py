"""The console's ASGI application authenticates a request, calls its view and renders the result."""

from collections.abc import Collection, Sequence
from functools import partial
from http import HTTPStatus
from typing import Final

from starlette import routing
from starlette.exceptions import HTTPException
from starlette.requests import Request
from starlette.responses import PlainTextResponse, RedirectResponse, Response
from starlette.staticfiles import StaticFiles
from starlette.types import Message, Receive, Scope, Send

from cli.servers.console import guards, login
from cli.servers.console.health import DOWN
from cli.servers.console.oidc.flow import TokenUnusable
from cli.servers.console.rendering import FOLDER, Templates, as_json
from cli.servers.console.routes import ConsoleRoutes, Data, Done, Route, ViewRefused, name_in, url
from cli.servers.console.sessions import BrowserSession
from cli.servers.console.site import Site
from cli.servers.console.views import table
from cli.servers.console.visit import Visit
from cli.servers.web.logins import LoginRefused
from partitions.clients.kafka import ClientError
from partitions.clients.tools.admin.connecting import failure, told
from partitions.clients.tools.errors import (
    AuthenticationFailed,
    ClusterUnavailable,
    Denied,
    Failed,
    NotFound,
    TimedOut,
    Unreachable,
)
from partitions.clients.tools.words import sentence
from partitions.protocol.errors import ErrorCode

LIVE: Final = "x-live"
"""A page sends this header when it polls for updates. Polling does not keep a session alive."""
_STATUSES: Final = (
    (Denied, 403),
    (NotFound, 404),
    (AuthenticationFailed | ClusterUnavailable | Unreachable | TimedOut, 503),
)
_TITLES: Final = {
    403: "Not allowed",
    404: "Not found",
    501: "Not in this cluster",
    503: "Not available now",
}


class Console:
    """The ASGI application that routes each request to one of the console's views."""

    def __init__(self, site: Site, subjects: Sequence[ConsoleRoutes] = table.ALL) -> None:
        self._site = site
        routes = [route for subject in (login.routes, *subjects) for route in subject.all]
        self._templates = Templates({route.path for route in routes})
        routes.append(Route("/{rest:path}", _nothing, when_down=True))
        self._router = routing.Router(
            [
                routing.Mount("/static", StaticFiles(directory=FOLDER / "static")),
                *(
                    routing.Route(r.path, partial(self._serve, r), methods=[r.method])
                    for r in routes
                ),
            ],
            redirect_slashes=False,
        )

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        """Route one request, and add the security and caching headers to its response."""
        base, path = self._site.base_path, scope["path"]
        is_own = not base or path == base or path.startswith(f"{base}/")
        scope = {**scope, "path": path.removeprefix(base) or "/"}
        kept = b"no-cache" if scope["path"].startswith("/static/") else b"no-store"

        async def protected(message: Message) -> None:
            if message["type"] == "http.response.start":
                message["headers"] = [
                    *message["headers"],
                    *guards.HEADERS,
                    (b"cache-control", kept),
                ]
            await send(message)

        try:
            if not is_own:
                text = f"The console is at {base}/. A proxy has to pass the path on as it is.\n"
                raise HTTPException(404, text)
            await self._router(scope, receive, protected)
        except HTTPException as error:  # of a static file, or of a foreign path
            await PlainTextResponse(error.detail, error.status_code)(scope, receive, protected)

    async def _serve(self, route: Route, request: Request) -> Response:
        site = self._site
        visit = Visit(site, site.session(site.logins.anonymous), request.query_params)
        try:
            guards.check_origin(request)
            form = await guards.form_of(request) if route.method == "POST" else None
            cookie = request.cookies.get(_cookie(request), "")
            session = await self._session(request, route, cookie)
            visit = Visit(site, session, request.query_params, form, request.cookies, cookie)
            if not route.is_local:
                await site.check(session)
            names = {name: name_in(text) for name, text in request.path_params.items()}
            guards.check_names(names)
            if form is not None:
                guards.check_action(route, visit, form, names)
            response = self._response(request, visit, route, await _called(route, visit, names))
        except LoginRefused as error:
            return self._to_login(request, str(error))
        except (ViewRefused, ClientError, Failed) as error:
            status, text = _explained(error, request.path_params.values())
            title = _TITLES.get(status, "That did not work")
            data = {"error": text, "status": status, "title": title}
            if isinstance(error, TokenUnusable):
                data["login_url"] = _login_url(request)
            if isinstance(error, ViewRefused) and error.page is not None:
                return self._page(request, visit, route.template, {**error.page, **data}, status)
            return self._page(request, visit, "error.html", data, status)
        self._keep(request, visit.session, response)
        return response

    # --- sessions

    async def _session(self, request: Request, route: Route, cookie: str) -> BrowserSession:
        """Return the cookie's session, or a new one for the Authorization header that programs
        send.

        Raises LoginRefused if the credentials are missing or wrong.
        """
        site, logins = self._site, self._site.logins
        if route.is_public:
            return site.session(logins.anonymous)
        session = site.sessions.find(cookie, site.now_s())
        if session is None:
            return site.session(await logins.of_header(request.headers.get("authorization")))
        if LIVE not in request.headers:
            session.used_s = site.now_s()
        return session

    def _keep(self, request: Request, session: BrowserSession, response: Response) -> None:
        # A session gets a cookie only after a login, or once a view has stored something in it.
        if not session.cookie and (self._site.is_login(session) or session.state):
            self._site.sessions.keep(session)
            sign_on = self._site.sign_on if session.oidc else None
            is_tls = guards.is_https(request) or (sign_on is not None and sign_on.is_tls)
            name, path = _cookie(request), self._site.base_path or "/"
            response.set_cookie(name, session.cookie, path=path, secure=is_tls, httponly=True)

    def _to_login(self, request: Request, reason: str) -> Response:
        if _wants_json(request) or request.method == "POST" or LIVE in request.headers:
            return _json({"error": reason, "status": 401}, 401)
        has_ended = _cookie(request) in request.cookies
        return RedirectResponse(self._site.base_path + _login_url(request, has_ended), 303)

    # --- responses

    def _response(
        self, request: Request, visit: Visit, route: Route, result: Data | Done | Response
    ) -> Response:
        if isinstance(result, Response):
            return result
        if not isinstance(result, Done):
            return self._page(request, visit, route.template, result)
        result = result._replace(location=self._site.base_path + result.location)
        if _wants_json(request):
            return _json(result._asdict())
        return RedirectResponse(result.location, HTTPStatus.SEE_OTHER)

    def _page(
        self, request: Request, visit: Visit, template: str, data: Data, status: int = 200
    ) -> Response:
        if _wants_json(request):
            return _json(data, status)
        page = self._templates.html(template, data, visit, request.scope["path"])
        return Response(page, status, media_type="text/html")


async def _called(route: Route, visit: Visit, names: dict[str, str]) -> Data | Done | Response:
    if route.is_public or route.is_local:
        return await route.view(visit, **names)
    if (await visit.health()).verdict == DOWN:
        # A changed password also makes every broker fail, and should lead to the login page.
        await visit.site.check(visit.session)
        if not route.when_down:
            raise ViewRefused("No broker responds.", 503)
    try:
        return await route.view(visit, **names)
    finally:
        # Even an action that failed may have changed the cluster, so the cache is always cleared.
        if route.method == "POST" and visit.user in visit.site.accounts:
            visit.account.forget()


async def _nothing(visit: Visit, rest: str) -> Data:
    raise ViewRefused("There is no page at this address.", 404)


def _cookie(request: Request) -> str:
    """Return the name of the console's session cookie.

    The name includes the port, because browsers share cookies between all ports of a host, and two
    consoles would otherwise overwrite each other's.
    """
    return f"quorate-{request.scope['server'][1]}"


def _login_url(request: Request, has_ended: bool = False) -> str:
    """Return the address of the login page, which leads back to a page that the user has opened."""
    query = request.scope["query_string"].decode("latin-1")
    back = request.scope["path"] + (f"?{query}" if query else "")
    is_opened = request.method != "POST" and LIVE not in request.headers
    wanted = back if is_opened and back != "/" else None
    return url("/login", next=wanted, ended=1 if has_ended else None)


def _wants_json(request: Request) -> bool:
    accepted = request.headers.get("accept", "")
    return request.query_params.get("format") == "json" or accepted.startswith("application/json")


def _json(data: Data, status: int = 200) -> Response:
    return Response(as_json(data), status, media_type="application/json")


def _explained(
    error: ViewRefused | ClientError | Failed, names: Collection[str]
) -> tuple[int, str]:
    """Return the HTTP status and message for an error, without the advice meant for terminals.
    `names` are those in the page's address."""
    if isinstance(error, ViewRefused):
        return error.status, str(error)
    failed = failure(error) if isinstance(error, ClientError) else error
    status = next((status for kind, status in _STATUSES if isinstance(failed, kind)), 400)
    cause = error if isinstance(error, ClientError) else error.__cause__
    if not isinstance(cause, ClientError):
        return status, sentence(failed.reason, names)
    where = f" ({cause.address})" if cause.address and status == 503 else ""
    still = "; it may still be applied" if cause.unknown else ""
    status = 501 if cause.code is ErrorCode.UNSUPPORTED_VERSION else status
    return status, sentence(f"{told(cause)}{where}{still}", names)
