"""A server with credentials of its own lends them only to those who have its token."""

from base64 import b64encode
from contextlib import closing
from dataclasses import replace

import pytest

from cli.servers.registry import app, serving
from cli.servers.web.access_token import token_of
from cli.servers.web.listener import WebListener
from cli.servers.web.logins import Logins
from partitions.clients.tools.client_settings.registries import RegistrySettings
from partitions.clients.tools.errors import Invalid
from partitions.clients.tools.target import Target
from raftlog.addresses import Address
from tests.cli.servers.console.kit import opened
from tests.cli.servers.web.kit import call, logins_of, started
from tests.kits.mutants import caught

pytestmark = pytest.mark.usefixtures("quiet")
LISTENER = WebListener(Address("127.0.0.1", 0))
TOKEN = "a-token-of-some-length"
CERTIFICATE = {"security.protocol": "SSL", "ssl.certificate.pem": "..."}


def target(settings, url="", **registry):
    given = tuple((name.replace("_", "."), text) for name, text in registry.items())
    own = RegistrySettings((("", url),) if url else (), given)
    return Target((), 10.0, tuple(settings.items()), registry=own)


@pytest.mark.parametrize(
    ("given", "of_registry", "of_console"),
    [
        (target({}, "http://r.test"), False, False),
        (target({"security.protocol": "SSL"}, "https://r.test"), False, False),
        (target(CERTIFICATE | {"security.protocol": "SASL_SSL"}), False, False),
        (target(CERTIFICATE), True, True),
        (target({}, "http://a:b@r.test"), False, True),
        (target({}, basic_auth_user_info="a:b"), False, True),
        (target({}, bearer_auth_token="a"), False, True),
        (target({}, schema_registry_ssl_keystore_location="a.p12"), False, True),
        (target({"ssl.certificate.pem": "..."}, "https://r.test"), False, True),
    ],
)
def test_a_token_is_generated_if_there_is_something_to_lend(given, of_registry, of_console):
    assert bool(token_of(LISTENER, given)) == of_registry
    assert bool(token_of(LISTENER, given, uses_registry=True)) == of_console
    assert not token_of(replace(LISTENER, unsafe_no_authentication=True), given, uses_registry=True)


def test_a_token_file(tmp_path):
    listener = replace(LISTENER, token_file=tmp_path / "token")
    for text in (TOKEN, f"\ufeff {TOKEN}\r\n\r\n"):
        listener.token_file.write_text(text, encoding="utf-8")
        assert token_of(listener, target({})) == TOKEN
    with pytest.raises(Invalid, match="not for SASL"):
        token_of(listener, target({"security.protocol": "SASL_SSL"}))
    for text in ("", "\n", "short", f"{TOKEN}\n{TOKEN}", f"{TOKEN}é"):
        listener.token_file.write_text(text, encoding="utf-8")
        with pytest.raises(Invalid, match="16 to 256"):
            token_of(listener, target({}))


async def test_the_console_takes_the_token_from_its_link_its_form_or_a_header():
    async with opened(started(nodes=1)) as tab:
        tab.site.logins.access_token = TOKEN
        for path in ("/login", "/login/link", "/login/link?token=%C3%A9", "/topics", "/status"):
            await tab.get(path)
            assert not tab.cookie
        assert "earlier start" in (await tab.get("/login/link?token=old")).text
        assert (await tab.get("/topics?format=json")).status == 401
        assert (await tab.post("/topics", name="t")).status == 401
        assert (await tab.log_in("", "wrong")).status == 403
        assert (await tab.get("/topics", authorization=f"Bearer {TOKEN}")).status == 200
        other = tab.another()
        assert (await other.log_in("", TOKEN)).status == 200
        assert (await tab.get(f"/login/link?token={TOKEN}")).headers["location"] == "/"
        assert [(await each.get("/topics")).status for each in (tab, other)] == [200, 200]


@pytest.mark.parametrize(
    ("headers", "is_secure"),
    [
        ({"origin": "http://localhost"}, False),
        ({"origin": "https://localhost"}, True),
        ({"x_forwarded_proto": "HTTPS, http"}, True),
    ],
)
async def test_the_cookie_is_secure_behind_https(headers, is_secure):
    async with opened(started(nodes=1)) as tab:
        tab.site.logins.access_token = TOKEN
        body = f"token={tab.site.token}&password={TOKEN}"
        reply = await tab.request("POST", "/login", body, **headers)
        assert ("; Secure" in reply.headers["set-cookie"]) == is_secure


async def test_the_registry_takes_the_token_as_a_password_or_a_bearer_token():
    logins = logins_of(started(nodes=1))
    logins.access_token = TOKEN
    with closing(await serving.opened(logins, "_schemas")) as registry:
        api = app.RegistryApi(registry, logins)
        right, wrong = (b64encode(text.encode()).decode() for text in (f"a:{TOKEN}", f"{TOKEN}:a"))
        headers = ("", "Bearer", f"Basic {wrong}", f"Basic {right}", f"Bearer {TOKEN}")
        replies = [await call(api, "GET", "/subjects", {"authorization": x}) for x in headers]
        assert [each.status for each in replies] == [401, 401, 401, 200, 200]
        assert (await call(api, "GET", "/")).status == 200


@pytest.mark.guard
async def test_mutants_lend_the_credentials():
    with caught(token_of, "if is_needed", "if False"):
        test_a_token_is_generated_if_there_is_something_to_lend(target(CERTIFICATE), True, True)
    with caught(Logins._logged_in, "raise LoginRefused(_NEEDS_TOKEN)", "pass"):
        await test_the_registry_takes_the_token_as_a_password_or_a_bearer_token()
