"""Single sign-on, with a mock provider on loopback and a simulated broker."""

import html
import json
import re
import threading
from dataclasses import replace
from urllib.parse import parse_qsl, urlencode, urlsplit

import pytest
import structlog
import trio
from structlog.testing import capture_logs

from cli.exits import ExitCode
from cli.servers.console import sessions
from cli.servers.console.login import ATTEMPT_COOKIE
from cli.servers.console.oidc import flow, logouts, tokens
from cli.servers.console.oidc.errors import SignOnFailed
from cli.servers.console.oidc.provider import OpenIdProvider
from cli.servers.console.oidc.settings import OWN_PARAMETERS, ClientSecret, OidcSettings
from metadata.cluster.acls import AclOperation, AclResourceType
from metadata.input.files import InvalidFile
from partitions.clients.kafka import topics
from partitions.clients.tools import extras
from tests.cli.servers.console.kit import allow, opened
from tests.cli.servers.console.mock_provider import (
    AUDIENCE,
    CLIENT_ID,
    CLIENT_SECRET,
    LIFETIME_S,
    mock_provider,
    new_key,
)
from tests.cli.servers.web.kit import SECURE, call, started

ORIGIN, BASE = "https://tools.example", "/kafka"
REDIRECT_URL = f"{ORIGIN}{BASE}/oidc/callback"
DUE_S = LIFETIME_S / 2 + 1
EXPIRED_S = LIFETIME_S + 40
"""Also for the broker, which allows for 30 s of clock skew."""
LOGOUT_LINK = f'id="provider-logout" href="{ORIGIN}{BASE}/oidc/logout"'
FAILED = "single sign-on has failed"


class Scene:
    """A console behind a proxy that ends TLS, its provider, and all that browsers have got."""

    def __init__(self, tab, provider):
        self.tab, self.site, self.provider = tab, tab.site, provider
        self.replies = []
        self.give_broker_the_keys()

    def give_broker_the_keys(self):
        (keys,) = self.tab.cluster.brokers[1].broker.sessions.authentications.key_sets()
        keys.replace(json.dumps(self.provider.key_set()).encode())

    def reconfigure(self, **changes):
        """As after a restart of the console."""
        settings = replace(self.site.sign_on.provider.settings, **changes)
        self.site.sign_on = flow.SingleSignOn(OpenIdProvider(settings), self.site.logins)

    async def wait(self, seconds):
        await self.tab.wait(seconds)

    async def until_valid(self, refresh_tokens):
        """Wait until the provider has revoked all others."""
        with trio.fail_after(60):
            while set(self.provider.refresh_tokens) != refresh_tokens:
                await trio.lowlevel.checkpoint()

    def logged(self, event):
        return [line["reason"] for line in self.log if line["event"] == event]

    @property
    def refreshes(self):
        return sum(form.get("grant_type") == "refresh_token" for form in self.provider.forms)


class Visitor:
    """A browser without scripts."""

    def __init__(self, scene):
        self.scene, self.cookies = scene, {}

    async def request(self, address, body=None, **headers):
        headers["cookie"] = "; ".join(f"{name}={text}" for name, text in self.cookies.items())
        method, target = "POST" if body else "GET", address.removeprefix(ORIGIN)
        reply = await call(self.scene.tab.app, method, target, headers, (body or "").encode())
        if cookie := reply.headers.get("set-cookie"):
            self.cookies.update([cookie.partition(";")[0].split("=")])
        self.scene.replies.append(reply)
        return reply

    async def status(self, **headers):
        return (await self.request(f"{BASE}/topics", **headers)).status

    async def topics(self):
        page = await self.request(f"{BASE}/topics")
        assert page.status == 200
        return set(re.findall(f'href="{BASE}/topics/([\\w.]+)"', page.text))

    async def leave_for_provider(self, user="alice", **query):
        """The address to which the provider sends it back."""
        start = await self.request(f"{BASE}/oidc/start?{urlencode(query)}")
        return self.scene.provider.authorize(start.headers["location"], user)

    async def log_in(self, user="alice", **query):
        return await self.request(await self.leave_for_provider(user, **query))

    async def log_in_with_password(self, user):
        form = {"token": self.scene.site.token, "name": user, "password": f"{user}-secret"}
        await self.request(f"{BASE}/login", urlencode(form))

    async def form_token(self):
        page = await self.request(f"{BASE}/topics")
        return re.search(r'name="token" value="([^"]*)"', page.text)[1]

    async def log_out(self, token=None):
        form = {"token": token or await self.form_token()}
        return await self.request(f"{BASE}/logout", urlencode(form))

    async def log_out_of_provider(self):
        """The query that the provider gets. This redirect alone may contain a token."""
        reply = await self.request(f"{BASE}/oidc/logout")
        self.scene.replies.remove(reply)
        address, _, query = reply.headers["location"].partition("?")
        assert (address, reply.text) == (f"{self.scene.provider.issuer}/leave", "")
        return dict(parse_qsl(query))

    def copy(self):
        """Another browser with the same cookies."""
        other = Visitor(self.scene)
        other.cookies = dict(self.cookies)
        return other

    async def is_refused(self, reply, reason, status=403):
        assert (reply.status, "set-cookie" in reply.headers) == (status, False)
        assert reason in html.unescape(reply.text) and 'id="sign-on"' in reply.text
        assert reason in self.scene.logged(FAILED)[-1]
        return await self.status() == 303


def with_query(address, **changes):
    query = dict(parse_qsl(urlsplit(address).query)) | changes
    return f"{REDIRECT_URL}?{urlencode({k: v for k, v in query.items() if v is not None})}"


@pytest.fixture
def provider():
    with mock_provider() as running:
        yield running


@pytest.fixture
async def scene(provider, tmp_path, quiet):
    """After each test, no secret may be in anything that a browser has got, or in the log."""
    oauth = {"jwks.endpoint.url": f"{provider.issuer}/keys", "expected.issuer": provider.issuer}
    oauth |= {"expected.audience": AUDIENCE, "groups.claim.name": "groups"}
    settings = {f"sasl.oauthbearer.{name}": value for name, value in oauth.items()}
    settings["sasl.enabled.mechanisms"] = "PLAIN,OAUTHBEARER"
    (file := tmp_path / "secret").write_text(f"{CLIENT_SECRET}\n")
    oidc = OidcSettings(provider.issuer, CLIENT_ID, REDIRECT_URL, file)
    async with opened(started(SECURE | settings, nodes=1)) as tab:
        provider.now_s = lambda: tab.client.network.wall_ms() / 1000
        tab.site.base_path = BASE
        tab.site.sign_on = flow.SingleSignOn(OpenIdProvider(oidc), tab.site.logins)
        scene = Scene(tab, provider)
        structlog.configure(wrapper_class=structlog.make_filtering_bound_logger(0))  # see `quiet`
        with capture_logs() as scene.log:
            yield scene
    seen = repr(scene.replies) + repr(scene.log)
    assert not [secret for secret in (*provider.issued, CLIENT_SECRET) if secret in seen]


@pytest.fixture
def visitor(scene):
    return Visitor(scene)


# --- logging in


async def test_a_user_logs_in_behind_a_proxy_and_acts_with_the_own_token(scene, visitor):
    for name in ("alices", "bobs"):
        await topics.create(scene.tab.client, name, 1, 1)
        await allow(scene.tab.client, name[:-1], AclOperation.READ, AclResourceType.TOPIC, name)
    form = await visitor.request((await visitor.request(f"{BASE}/topics?q=s")).headers["location"])
    link = html.unescape(re.search(r'id="sign-on" href="([^"]*)"', form.text)[1])
    assert link.startswith(f"{ORIGIN}{BASE}/oidc/start?")
    start = await visitor.request(link)
    back = await visitor.request(scene.provider.authorize(start.headers["location"], "alice"))
    assert (back.status, back.headers["location"]) == (303, f"{BASE}/topics?q=s")
    for reply in (start, back):
        flags = set(reply.headers["set-cookie"].split("; "))
        assert flags >= {"HttpOnly", "Secure", "SameSite=lax", f"Path={BASE}"}
    other = Visitor(scene)
    await other.log_in("bob")
    assert (await visitor.topics(), await other.topics()) == ({"alices"}, {"bobs"})
    assert ">Alice</bdi>" in (await visitor.request(f"{BASE}/")).text


async def test_passwords_still_work(scene, visitor):
    assert 'name="password"' in (await visitor.request(f"{BASE}/login")).text
    await visitor.log_in_with_password("alice")
    assert await visitor.status() == 200


async def test_pages_show_the_brokers_name_for_the_user(scene, visitor):
    scene.provider.access_changes = {"sub": "<7f3a>"}
    await visitor.log_in()
    page = (await visitor.request(f"{BASE}/topics")).text
    assert ">Alice</bdi>" in page and ">User:&lt;7f3a&gt;</bdi>" in page
    refusal = await visitor.request(f"{BASE}/topics/secret")
    assert refusal.status == 403 and "The brokers know you as <bdi" in refusal.text


async def test_further_parameters_are_only_sent_if_they_are_given(scene, visitor):
    await visitor.leave_for_provider()
    parameters = ("prompt=login consent", "audience=https://kafka/?a=b&state=c")
    scene.reconfigure(scopes=("offline_access",), parameters=parameters)
    await visitor.leave_for_provider()
    plain, further = scene.provider.logins
    assert plain.keys() <= OWN_PARAMETERS
    assert {f"{name}={further[name]}" for name in further.keys() - plain} == set(parameters)


async def test_going_back_after_a_login_is_no_failure(scene, visitor):
    back = await visitor.leave_for_provider()
    await visitor.request(back)
    again = await visitor.request(back)
    assert (again.status, again.headers["location"]) == (303, f"{BASE}/")
    assert (await visitor.status(), scene.logged(FAILED)) == (200, [])


async def test_it_is_off_by_default(secure):
    assert "sign-on" not in (await secure.get("/login")).text
    assert [(await secure.get(f"/oidc/{x}")).status for x in ("start", "callback")] == [404, 404]


async def test_a_wrong_state_is_refused(scene, visitor, monkeypatch):
    monkeypatch.setattr(flow, "ATTEMPT_S", 10)
    back = await visitor.leave_for_provider()
    for state in ("wrong", "é", "", None):
        reply = await visitor.request(with_query(back, state=state))
        assert await visitor.is_refused(reply, "this login has expired")
    await scene.wait(flow.ATTEMPT_S + 1)
    assert await visitor.is_refused(await visitor.request(back), "this login has expired")
    assert scene.provider.forms == []


async def test_the_state_of_another_browser_is_refused(scene, visitor):
    for _ in ("without a cookie", "with its own"):
        back = await Visitor(scene).leave_for_provider("mallory")
        assert await visitor.is_refused(await visitor.request(back), "another browser")
        await visitor.leave_for_provider()
    assert scene.provider.forms == []


async def test_a_code_works_once(scene, visitor):
    back = await visitor.leave_for_provider()
    thief = Visitor(scene)
    thief.cookies[ATTEMPT_COOKIE] = visitor.cookies[ATTEMPT_COOKIE]
    assert (await visitor.request(back)).status == 303
    assert await thief.is_refused(await thief.request(back), "was used")
    assert len(scene.provider.forms) == 1, "the console itself has refused it"
    code = dict(parse_qsl(urlsplit(back).query))["code"]
    again = with_query(await thief.leave_for_provider("mallory"), code=code)
    assert await thief.is_refused(await thief.request(again), "invalid_grant")
    assert await visitor.status() == 200


async def test_a_stolen_code_lacks_its_verifier(scene, visitor):
    code = dict(parse_qsl(urlsplit(await Visitor(scene).leave_for_provider()).query))["code"]
    back = with_query(await visitor.leave_for_provider("mallory"), code=code)
    assert await visitor.is_refused(await visitor.request(back), "invalid_grant")


async def test_a_wrong_id_token_is_refused(scene, visitor):
    provider = scene.provider
    wrong = {
        "nonce": ["another", None],
        "iss": [f"{provider.issuer}/", provider.issuer[:-1], None],
        "aud": ["another", f"{CLIENT_ID}2", [AUDIENCE], None],
        "azp": ["another"],
        "sub": ["", None],
        "exp": [None],
    }
    for claim, values in wrong.items():
        for value in values:
            provider.id_changes = {claim: value}
            assert await visitor.is_refused(await visitor.log_in(), f"'{claim}'"), (claim, value)
    provider.id_changes = {"exp": int(provider.now_s()) - 120}
    assert await visitor.is_refused(await visitor.log_in(), "expired")
    provider.id_changes, provider.id_key = {}, new_key(provider.key.kid)
    assert await visitor.is_refused(await visitor.log_in(), "its signature is wrong")
    for token, reason in ((None, "no ID token"), ("a.b", "signed JWT"), ("e30.e30.", "signature")):
        provider.response_changes = {"id_token": token}
        assert await visitor.is_refused(await visitor.log_in(), reason)


async def test_the_redirect_of_another_issuer_is_refused(scene, visitor):
    for issuer in ("https://another.example", None):
        back = with_query(await visitor.leave_for_provider(), iss=issuer)
        assert await visitor.is_refused(await visitor.request(back), "another issuer")
    assert scene.provider.forms == []


async def test_an_access_token_for_another_audience_is_refused(scene, visitor):
    scene.provider.access_changes = {"aud": CLIENT_ID}
    assert await visitor.is_refused(await visitor.log_in(), "the brokers do not accept")
    scene.provider.response_changes = {"access_token": "opaque"}
    assert await visitor.is_refused(await visitor.log_in(), "an opaque one")


async def test_failed_logins_cannot_flood_the_log(scene, visitor, monkeypatch):
    monkeypatch.setattr(flow, "FAILURES_LOGGED_MAX", 2)
    scene.reconfigure()
    for count in (2, 4):
        for _ in range(3):
            await visitor.request(f"{BASE}/oidc/callback")
        assert len(scene.logged(FAILED)) == count
        await scene.wait(61)


async def test_a_foreign_return_address_is_not_followed(scene, visitor):
    scene.site.base_path = ""
    scene.reconfigure(redirect_url=f"{ORIGIN}/oidc/callback")
    foreign = ("https://evil.example", "//evil.example", "/\\evil.example", "/\t/evil.example")
    for address in (*foreign, "/a\r\nset-cookie: a=b", "/" + "a" * 3000):
        query = urlencode({"next": address, "redirect_uri": foreign[0]})
        start = await visitor.request(f"/oidc/start?{query}", host="evil.example")
        back = scene.provider.authorize(start.headers["location"], "alice")
        assert back.startswith(f"{ORIGIN}/oidc/callback?")
        assert (await visitor.request(f"{back}&{query}")).headers["location"] == "/"


async def test_what_the_provider_says_stays_text(scene, visitor):
    back = await visitor.leave_for_provider()
    denied = with_query(back, code=None, error="access_denied", error_description="<b>no</b>")
    reply = await visitor.request(denied)
    assert await visitor.is_refused(reply, "access_denied: <b>no</b>") and "<b>" not in reply.text
    scene.provider.id_changes = {"preferred_username": "<b>"}
    await visitor.log_in()
    assert "&lt;b&gt;</bdi>" in (await visitor.request(f"{BASE}/")).text


async def test_a_broken_provider_is_named_and_not_quoted(scene, visitor):
    for failure, reason, status in (
        ((503, b""), "HTTP status 503", 503),
        ((200, b"<html>"), "it is not JSON", 403),
        ((200, {"access_token": [CLIENT_SECRET]}), "access_token", 403),
        ((200, {"access_token": "a\1b"}), "access_token", 403),
        ((400, {"error": "invalid_client", "error_description": CLIENT_SECRET}), "_client", 403),
    ):
        back = await visitor.leave_for_provider()
        scene.provider.failure = failure
        assert await visitor.is_refused(await visitor.request(back), reason, status)
    scene.reconfigure()
    assert await visitor.is_refused(await visitor.request(f"{BASE}/oidc/start"), "status 400", 503)
    scene.provider.failure = None
    assert (await visitor.log_in()).status == 303


@pytest.mark.parametrize("method", ["client_secret_post", "none"])
async def test_other_kinds_of_clients(scene, visitor, method):
    scene.provider.discovery_changes = {"token_endpoint_auth_methods_supported": [method]}
    if method == "none":
        scene.reconfigure(client_secret_file=None)
    assert (await visitor.log_in()).status == 303


async def test_attempts_and_sessions_are_limited(scene, visitor, monkeypatch):
    monkeypatch.setattr(flow, "ATTEMPTS_MAX", 2)
    monkeypatch.setattr(sessions, "SESSIONS_MAX", 2)
    tabs = [await visitor.leave_for_provider() for _ in range(3)]
    assert [(await visitor.request(back)).status for back in tabs] == [403, 303, 303]
    others = [Visitor(scene) for _ in range(3)]
    for other, user in zip(others, ("bob", "alice", "alice"), strict=True):
        await other.log_in(user)
    assert [await each.status() for each in (visitor, *others)] == [303, 200, 200, 200]


# --- sessions


async def test_tokens_are_refreshed_once_for_all_tabs(scene, visitor):
    await visitor.log_in()
    assert (await visitor.status(), scene.refreshes) == (200, 0)
    statuses = []

    async def look():
        statuses.append(await visitor.status())

    for count, seconds in enumerate((DUE_S, EXPIRED_S, DUE_S), 1):
        await scene.wait(seconds)
        async with trio.open_nursery() as nursery:
            for _ in range(4):
                nursery.start_soon(look)
        assert (set(statuses), scene.refreshes) == ({200}, count)


async def test_a_refresh_repeats_the_scopes_that_were_granted(scene, visitor):
    scene.reconfigure(scopes=("api://kafka/access", "denied"))
    await visitor.log_in()
    for granted in ("openid api://kafka/access", None, ["openid"], None):
        scene.provider.response_changes = {"scope": granted}
        await scene.wait(DUE_S)
        assert await visitor.status() == 200
    assert [form["scope"] for form in scene.provider.forms[1:]] == [
        "openid profile api://kafka/access denied",
        "openid api://kafka/access",
        "openid api://kafka/access",
        "openid",
    ]


async def test_a_provider_may_refuse_scopes_in_a_refresh(scene, visitor):
    await visitor.log_in()
    provider, refusal = scene.provider, (400, {"error": "invalid_request"})
    provider.on_request = lambda: refusal if "scope" in provider.forms[-1] else None
    await scene.wait(EXPIRED_S)
    assert (await visitor.status(), scene.refreshes) == (200, 2)


async def test_a_refresh_keeps_a_scope_that_the_provider_does_not_name(scene, visitor):
    provider = scene.provider
    scene.reconfigure(scopes=("kafka",))
    provider.response_changes = {"scope": "openid profile"}
    await visitor.log_in()

    def narrow():
        provider.access_changes = {"aud": "account"} if "scope" in provider.forms[-1] else {}

    provider.on_request = narrow
    for refreshes in (2, 4):
        await scene.wait(DUE_S)
        assert (await visitor.status(), scene.refreshes) == (200, refreshes)


@pytest.mark.parametrize("is_refused", [True, False])
async def test_a_lost_claim_does_not_need_a_refresh_without_scopes(scene, visitor, is_refused):
    provider = scene.provider
    provider.response_changes, provider.access_changes = {"scope": "openid"}, {"groups": ["shop"]}
    await visitor.log_in()

    def require_scopes():
        has_scopes = "scope" in provider.forms[-1]
        provider.access_changes = {} if has_scopes else {"aud": "another", "groups": ["shop"]}
        return (400, {"error": "invalid_request"}) if is_refused and not has_scopes else None

    provider.on_request = require_scopes
    for refreshes in (2, 3):
        await scene.wait(DUE_S)
        assert (await visitor.status(), scene.refreshes) == (200, refreshes)


async def test_without_a_lifetime_the_token_tells_when_it_expires(scene, visitor):
    scene.provider.response_changes = {"expires_in": None}
    await visitor.log_in()
    assert (await visitor.status(), scene.refreshes) == (200, 0)
    await scene.wait(DUE_S)
    assert (await visitor.status(), scene.refreshes) == (200, 1)


async def test_a_refresh_outlasts_its_request(scene, visitor):
    await visitor.log_in()
    await scene.wait(EXPIRED_S)
    asked, go_on = threading.Event(), threading.Event()

    def hold():
        asked.set()
        go_on.wait(60)

    scene.provider.on_request = hold
    async with trio.open_nursery() as nursery:
        nursery.start_soon(visitor.status)
        assert await trio.to_thread.run_sync(asked.wait, 60)
        nursery.cancel_scope.cancel()
    go_on.set()
    assert (await visitor.status(), scene.refreshes) == (200, 1)


async def test_a_connection_refreshes_the_token_without_a_page(scene, visitor):
    await visitor.log_in()
    (account,) = scene.site.accounts.values()
    await scene.wait(EXPIRED_S)
    assert await account.reader.brokers()


async def test_changed_groups_take_effect_with_the_next_token(scene, visitor):
    await topics.create(scene.tab.client, "sales", 1, 1)
    await allow(scene.tab.client, "Group:shop", AclOperation.READ, AclResourceType.TOPIC, "sales")
    scene.provider.access_changes = {"groups": ["shop"]}
    await visitor.log_in()
    scene.provider.access_changes = {}
    await (other := Visitor(scene)).log_in()
    assert (await visitor.topics(), await other.topics()) == ({"sales"}, set())
    await scene.wait(DUE_S)
    assert await visitor.topics() == set()
    assert "sales" not in (await visitor.request(f"{BASE}/consensus")).text


async def test_a_session_ends_with_its_grant(scene, visitor):
    await visitor.log_in()
    scene.provider.refresh_tokens.clear()
    await scene.wait(DUE_S)
    assert [await visitor.status(), await visitor.status(), scene.refreshes] == [303, 303, 1]


async def test_another_oauth_error_ends_a_session_with_its_token(scene, visitor):
    await visitor.log_in()
    await (lucky := Visitor(scene)).log_in()
    scene.provider.failure = 400, {"error": "invalid_request"}
    await scene.wait(DUE_S)
    assert (await visitor.status(), await lucky.status()) == (200, 200)
    await scene.wait(DUE_S)
    assert await visitor.status() == 303
    scene.provider.failure = None
    assert (await visitor.status(), await lucky.status()) == (303, 200)


async def test_without_a_refresh_token_it_ends_with_the_access_token(scene, visitor):
    scene.provider.response_changes = {"refresh_token": None, "expires_in": str(LIFETIME_S)}
    await visitor.log_in()
    await scene.wait(DUE_S)
    assert await visitor.status() == 200
    await scene.wait(DUE_S)
    assert (await visitor.status(), scene.refreshes) == (303, 0)


async def test_polling_does_not_extend_a_session(scene, visitor, monkeypatch):
    monkeypatch.setattr(sessions, "IDLE_S", 1.5 * DUE_S)
    await visitor.log_in()
    for status in (200, 401):
        await scene.wait(DUE_S)
        assert (await visitor.status(**{"x-live": "1"}), scene.refreshes) == (status, 1)


@pytest.mark.parametrize(
    "failure",
    [
        (502, b"<html>"),
        (403, b"<html>"),
        (400, {"error": "temporarily_unavailable"}),
        (401, {"error": "invalid_client"}),
        (400, {"error": "unauthorized_client"}),
        (401, {"error": "access_denied"}),
    ],
)
async def test_a_session_outlasts_an_outage(scene, visitor, failure):
    await visitor.log_in()
    scene.provider.failure = failure
    await scene.wait(DUE_S)
    assert await visitor.status() == 200
    await scene.wait(EXPIRED_S)
    page = await visitor.request(f"{BASE}/topics")
    assert page.status == 503 and f"HTTP status {failure[0]}" in page.text
    assert f'id="log-in" href="{BASE}/login?next=%2Ftopics"' in page.text
    assert sum("cannot refresh" in line["event"] for line in scene.log) == 1
    scene.provider.failure = None
    assert await visitor.status() == 503, "the provider is not asked for each request"
    await scene.wait(tokens.PAUSE_S + 1)
    assert await visitor.status() == 200


async def test_a_session_outlasts_a_new_key_but_not_a_lasting_refusal(scene, visitor, monkeypatch):
    monkeypatch.setattr(flow, "REFUSED_S", 30)
    await visitor.log_in()
    scene.provider.key = new_key("second")
    await scene.wait(DUE_S)
    page = await visitor.request(f"{BASE}/topics")
    assert page.status == 503 and "do not accept your access token" in page.text
    assert 'id="log-in"' in page.text
    scene.give_broker_the_keys()
    await scene.wait(tokens.PAUSE_S + 1)
    assert await visitor.status() == 200
    assert (await Visitor(scene).log_in("bob")).status == 303
    scene.provider.access_changes = {"aud": "another"}
    for seconds, status in ((DUE_S, 503), (flow.REFUSED_S + 1, 303)):
        await scene.wait(seconds)
        assert await visitor.status() == status


async def test_logout_ends_one_session_and_revokes_its_token(scene, visitor):
    other = Visitor(scene)
    await other.log_in()
    kept = set(scene.provider.refresh_tokens)
    await visitor.log_in()
    left = await visitor.log_out()
    assert LOGOUT_LINK in (await visitor.request(left.headers["location"])).text
    assert (await visitor.status(), await other.status()) == (303, 200)
    assert len(scene.site.accounts) == 1
    await scene.until_valid(kept)


async def test_only_the_browser_that_has_left_gets_the_hint_for_the_provider(scene, visitor):
    await visitor.log_in()
    _, id_token, _ = scene.provider.issued
    without_hint = {"client_id": CLIENT_ID}
    assert await visitor.log_out_of_provider() == without_hint
    await visitor.log_out()
    stranger, reloaded = Visitor(scene), f"{BASE}/login?next=/topics"
    assert LOGOUT_LINK not in (await stranger.request(reloaded)).text
    assert LOGOUT_LINK in (await visitor.request(reloaded)).text
    assert await stranger.log_out_of_provider() == without_hint
    assert await visitor.log_out_of_provider() == without_hint | {"id_token_hint": id_token}
    assert await visitor.log_out_of_provider() == without_hint


async def test_a_hint_that_is_too_long_for_a_proxy_is_left_out(scene, visitor):
    scene.provider.id_changes = {"groups": [f"/company/department/team-{n}" for n in range(100)]}
    await visitor.log_in()
    await visitor.log_out()
    assert await visitor.log_out_of_provider() == {"client_id": CLIENT_ID}


def test_hints_are_limited(monkeypatch):
    monkeypatch.setattr(logouts, "HINTS_MAX", 2)
    hints = logouts.LogoutHints()
    for now_s, cookie in enumerate("abc"):
        hints.keep(cookie, f"of {cookie}", now_s)
    assert not hints.has("a", 2)
    assert [hints.take(cookie, logouts.HINT_S + 1) for cookie in "bc"] == ["", "of c"]


async def test_two_tabs_of_one_user_share_a_session(scene, visitor):
    await visitor.log_in()
    first_tab, former = await visitor.form_token(), visitor.copy()
    await visitor.log_in()
    assert (await visitor.form_token(), await former.status()) == (first_tab, 303)
    assert len(scene.provider.refresh_tokens) == 2, "some providers would revoke both together"
    assert (await visitor.log_out(first_tab)).status == 303
    assert await visitor.status() == 303
    await scene.until_valid(set())

    await visitor.log_in_with_password("alice")
    first_tab = await visitor.form_token()
    await visitor.log_in_with_password("alice")
    assert (await visitor.log_out(first_tab)).status == 303


async def test_the_login_of_another_user_ends_the_session(scene, visitor):
    await visitor.log_in()
    for log_in in (visitor.log_in, visitor.log_in_with_password):
        former_tab, former = await visitor.form_token(), visitor.copy()
        former_tokens = set(scene.provider.refresh_tokens)
        await log_in("nobody")
        assert (await former.status(), len(scene.site.accounts)) == (303, 1)
        assert (await visitor.log_out(former_tab)).status == 403
        await scene.until_valid(set(scene.provider.refresh_tokens) - former_tokens)


async def test_logout_works_during_an_outage(scene, visitor):
    await visitor.log_in()
    scene.provider.failure = 503, b""
    await scene.wait(EXPIRED_S)
    assert (await visitor.log_out()).status == 303
    scene.provider.failure = None
    assert await visitor.status() == 303


# --- the command


def test_wrong_options_fail_at_the_start(quorate, provider, monkeypatch, tmp_path):
    (empty := tmp_path / "empty").touch()
    good = {"issuer": provider.issuer, "client-id": CLIENT_ID, "redirect-url": REDIRECT_URL}
    monkeypatch.setattr("cli.logs.configure", lambda *_: None)

    def start(changes, protocol="SASL_PLAINTEXT"):
        options = [f"--oidc-{name}={value}" for name, value in (good | changes).items() if value]
        rest = ["-b", provider.issuer.removeprefix("http://"), f"-Xsecurity.protocol={protocol}"]
        return quorate("console", "--base-path", BASE, *options, *rest)

    for changes, reason in (
        ({"issuer": None, "client-id": None}, "needs --oidc-issuer and --oidc-client-id"),
        ({"redirect-url": f"{ORIGIN}/oidc/callback"}, f"must be {BASE}/oidc/callback"),
        ({"redirect-url": f"{REDIRECT_URL}?a=b"}, "must be an https:// URL"),
        ({"redirect-url": REDIRECT_URL.replace("https", "http")}, "needs TLS"),
        ({"client-secret-file": empty}, "expected a client secret"),
        ({"parameter": "consent"}, "must be NAME=VALUE"),
        ({"parameter": "state=known"}, "cannot set state"),
        ({"issuer": "file:///keys"}, "must be an https:// URL"),
        ({"issuer": f"{provider.issuer}/"}, f"the provider's issuer is '{provider.issuer}'"),
    ):
        result = start(changes)
        assert (result.code, reason in " ".join(result.err.split())) == (ExitCode.USAGE, True)
    assert "needs security.protocol" in start({}, "PLAINTEXT").err
    monkeypatch.setitem(extras.OIDC, "no_such_module", "its-package")
    assert "pip install its-package" in start({}).err


def test_a_provider_cannot_name_a_file_or_a_script(provider):
    for changes in ({"jwks_uri": "file:///keys"}, {"end_session_endpoint": "javascript:alert(1)"}):
        provider.discovery_changes = changes
        with pytest.raises(SignOnFailed, match="is no https:// URL"):
            OpenIdProvider(OidcSettings(provider.issuer, CLIENT_ID, REDIRECT_URL)).discover()


def test_the_client_secret_follows_its_file(tmp_path):
    (file := tmp_path / "secret").write_text("first\r\n", encoding="utf-8-sig")
    secret = ClientSecret(file)
    for text, current in (("", "first"), ("second\n", "second"), ("a\nb", "second")):
        file.write_text(text)
        assert secret.current() == current
    with pytest.raises(InvalidFile, match="one line"):
        ClientSecret(file)
