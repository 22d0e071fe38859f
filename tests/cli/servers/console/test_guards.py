"""What stands before every view: sessions, forged requests, confirmation and errors."""

from base64 import b64encode
from types import SimpleNamespace
from urllib.parse import urlencode

import pytest
from starlette.responses import Response

from cli.servers.console import sessions
from cli.servers.console.routes import ConsoleRoutes, Done, url
from cli.servers.console.views import table
from cli.servers.web.logins import CHECKED_S
from partitions.clients.kafka import topics
from partitions.testing.logs import quiet_logs
from tests.cli.servers.console.kit import opened
from tests.cli.servers.web.kit import PASSWORDS, SECURE, started

MARKUP = "<img src=x onerror=alert(1)>\"'"
routes = ConsoleRoutes()
destroyed: list[str] = []


@routes.page("/things/{name}", "error.html")
async def thing(visit, name):
    page = visit.paged(range(120))
    return {"title": name, "error": visit.state.get("note"), "status": 200, "rows": page}


@routes.action("/things/{name}/destroy", confirm="name")
async def destroy(visit, name):
    destroyed.append(name)
    return Done("It is gone.", "/")


@routes.action("/note", changes=False)
async def note(visit):
    visit.state["note"] = visit.text("note")
    return Done("", "/")


@routes.raw("/create/{name}")
async def create(visit, name):
    await topics.create(visit.client, name, 1, 1)
    return Response()


@pytest.fixture(scope="module")
def clusters():
    with quiet_logs():
        yield {"open": started(nodes=1), "secure": started(SECURE, nodes=1)}


@pytest.fixture
async def console(clusters):
    destroyed.clear()
    async with opened(clusters["open"], subjects=[routes, *table.ALL]) as tab:
        yield tab


@pytest.fixture
async def secure(clusters):
    async with opened(clusters["secure"], subjects=[routes, *table.ALL]) as tab:
        yield tab


async def test_any_name_has_an_address_and_stays_text(console) -> None:
    for name in ("a/b", "", ".", "..", "~", "~.", "%2F", "a b?c#d+", "{}", "é\n", MARKUP):
        address = url("/things/{}", name)
        assert address.rpartition("/")[2] not in ("", ".", "..")
        assert (await console.data(address))["title"] == name
    page = await console.get(f"{address}?{urlencode({MARKUP: MARKUP, 'pattern': 'x'})}")
    assert page.status == 200 and "<img src=x" not in page.text and "&lt;img src=x" in page.text
    assert (await console.get(url("/things/{}", "x" * 40_000))).status == 414


async def test_every_response_has_the_policy(console) -> None:
    statuses = {"/": 200, "/none": 404, "/static/console.js": 200, "/static/../app.py": 404}
    for path, status in statuses.items():
        reply = await console.get(path)
        policy = reply.headers["content-security-policy"]
        assert (reply.status, reply.headers["x-content-type-options"]) == (status, "nosniff")
        assert policy.startswith("default-src 'none'") and "unsafe" not in policy


async def test_lists_are_paged(console) -> None:
    rows = (await console.data("/things/a?page=9"))["rows"]
    assert (rows["rows"], rows["page"], rows["total"]) == (list(range(100, 120)), 3, 120)
    for wrong in ("0", "x", "9" * 5000, "١"):
        assert (await console.get(url("/things/a", page=wrong))).status == 400


async def test_forged_requests_change_nothing(console) -> None:
    path, right = "/things/a/destroy", urlencode({"token": await console.token(), "confirm": "a"})
    for body, headers in [
        ("confirm=a", {}),
        ("confirm=a&token=%C3%A9", {}),
        (right, {"origin": "http://localhost:81"}),
        (right, {"origin": "null"}),
        (right, {"sec_fetch_site": "same-site", "sec_fetch_dest": "document"}),
    ]:
        assert (await console.request("POST", path, body, **headers)).status == 403
    assert (await console.get(f"{path}?{right}")).status == 404
    assert destroyed == []
    assert (await console.request("POST", path, right, origin="http://localhost")).status == 303
    assert destroyed == ["a"]


async def test_other_sites_may_only_link(console) -> None:
    for kind, status in {"document": 200, "image": 403, "iframe": 403, "empty": 403}.items():
        reply = await console.get("/", sec_fetch_site="cross-site", sec_fetch_dest=kind)
        assert reply.status == status


async def test_destroying_takes_the_name(console) -> None:
    for fields in ({}, {"confirm": ""}, {"confirm": "A"}, {"confirm": "b", "name": "b"}):
        assert "type “a”" in (await console.post("/things/a/destroy", **fields)).json()["error"]
    assert destroyed == []


async def test_read_only_refuses_every_change(clusters) -> None:
    async with opened(clusters["open"], read_only=True, subjects=[routes, *table.ALL]) as console:
        changes = [r.path for s in (routes, *table.ALL) for r in s.all if r.changes]
        for path in changes:
            reply = await console.post(path.replace("{", "").replace("}", ""))
            assert reply.json() == {**reply.json(), "error": "This console is read-only."}
        assert (await console.post("/note", note="x")).status == 200


async def test_browsers_do_not_share_what_views_keep(console) -> None:
    await console.post("/note", note="mine")
    assert (await console.data("/things/a"))["error"] == "mine"
    assert (await console.another().data("/things/a"))["error"] is None


async def test_nothing_is_shown_without_a_login(secure) -> None:
    assert (await secure.log_in("admin", "guess")).status == 403
    for route in (route for subject in table.ALL for route in subject.all):
        path = route.path.replace("{", "").replace("}", "")
        reply = await secure.request(route.method, path, f"token={secure.site.token}")
        assert reply.status == (401 if route.method == "POST" else 303), path
    assert (await secure.get("/things/a?b=c")).headers["location"] == url(
        "/login", next="/things/a?b=c"
    )
    assert (await secure.get("/?format=json")).status == 401
    header = "Basic " + b64encode(f"admin:{PASSWORDS['admin']}".encode()).decode()
    assert (await secure.get("/?format=json", authorization=header)).status == 200
    assert secure.cookie == ""


async def test_a_login_only_leads_to_our_pages(secure) -> None:
    fields = {"name": "alice", "password": PASSWORDS["alice"]}
    for wanted in ("//other.example", "/\\other.example", "/\t/x", "http://other.example", "/a?b"):
        reply = await secure.another().post("/login", next=wanted, **fields)
        assert reply.json()["location"] == (wanted if wanted == "/a?b" else "/")
    assert "HttpOnly" in reply.headers["set-cookie"] and "SameSite" in reply.headers["set-cookie"]


async def test_users_act_as_themselves(secure) -> None:
    admin = secure.another()
    await secure.log_in("nobody")
    await admin.log_in("admin")
    refused = await secure.get("/create/t")
    assert refused.status == 403 and "AUTHORIZATION_FAILED" in refused.text
    assert (await admin.get("/create/t")).status == 200
    for token in (secure.site.token, await secure.token()):
        assert (await admin.post("/note", token=token)).status == 403


async def test_sessions_end(secure, monkeypatch) -> None:
    site, now_s = secure.site, secure.site.now_s()
    monkeypatch.setattr(site, "now_s", lambda: now_s)

    async def lasts(steps: int, **headers: str) -> bool:
        nonlocal now_s
        await secure.log_in("alice")
        for _ in range(steps):
            now_s += 0.9 * sessions.IDLE_S
            reply = await secure.get("/things/a", **headers)
        return reply.status == 200

    assert await lasts(3)
    assert not await lasts(2, x_live="1")
    assert not await lasts(int(sessions.LIFETIME_S / sessions.IDLE_S / 0.9) + 1)
    await secure.log_in("alice")
    assert (await secure.post("/logout")).status == 200
    assert (await secure.get("/things/a")).status == 303, "the cookie was sent again"
    assert site.accounts == {}


async def test_a_session_ends_with_its_password(secure) -> None:
    await secure.log_in("alice")
    (user,) = secure.site.accounts
    user.authenticator = user.network.security.authenticator._replace(password="former")
    user.network.security = user.network.security._replace(authenticator=user.authenticator)
    user.checked_s -= CHECKED_S + 1
    assert (await secure.get("/things/a")).status == 303


@pytest.mark.parametrize(
    ("guard", "mutant", "test"),
    [
        ("check_origin", lambda request: None, test_forged_requests_change_nothing),
        (
            "hmac",
            SimpleNamespace(compare_digest=lambda a, b: True),
            test_forged_requests_change_nothing,
        ),
        ("check_action", lambda *given: None, test_destroying_takes_the_name),
        ("HEADERS", [], test_every_response_has_the_policy),
    ],
)
async def test_a_missing_guard_is_noticed(console, monkeypatch, guard, mutant, test) -> None:
    monkeypatch.setattr(f"cli.servers.console.guards.{guard}", mutant)
    with pytest.raises((AssertionError, KeyError)):
        await test(console)
