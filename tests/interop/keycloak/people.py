"""Two people take turns at one browser. The only argument is a folder for its profile."""

import json
import re
import sys
from pathlib import Path
from typing import Any
from urllib.parse import urlencode
from urllib.request import ProxyHandler, Request, build_opener

from tests.interop.keycloak.server import ADMIN, HOST, PASSWORD
from tests.kits.browser import PATIENCE_S, Browser, chromium

CONSOLE = "https://console.example.com:8443"


def administer(method: str, path: str, body: object = None) -> Any:
    """What Keycloak's API for the realm responds."""
    opener = build_opener(ProxyHandler({}))
    login = {"grant_type": "password", "client_id": "admin-cli"}
    form = urlencode(login | {"username": ADMIN, "password": PASSWORD}).encode()
    url = f"https://{HOST}/realms/master/protocol/openid-connect/token"
    with opener.open(url, form, PATIENCE_S) as response:
        token = json.load(response)["access_token"]
    headers = {"Authorization": f"Bearer {token}", "Content-Type": "application/json"}
    data = None if body is None else json.dumps(body).encode()
    request = Request(f"https://{HOST}/admin/realms/company/{path}", data, headers, method=method)
    with opener.open(request, timeout=PATIENCE_S) as response:
        return json.loads(response.read() or "null")


def id_of(search: str) -> str:
    (found,) = administer("GET", search)
    return found["id"]


def add_user(name: str, team: str) -> str:
    """The new user's id."""
    profile = {"firstName": name, "lastName": "Example", "email": f"{name}@example.com"}
    login = {"username": name, "credentials": [{"type": "password", "value": f"of-{name}"}]}
    administer("POST", "users", profile | login | {"enabled": True, "groups": [team]})
    return id_of(f"users?username={name}")


def teams_shown(browser: Browser) -> set[str]:
    return set(re.findall(r"(\w+)\.orders", browser.text("main")))


def sign_in(browser: Browser, name: str) -> None:
    """Keycloak has to ask for the password, so no earlier user may be left there."""
    browser.open(f"{CONSOLE}/topics")
    browser.click("#sign-on")
    browser.type("#username", name)
    browser.type("#password", f"of-{name}")
    browser.click("#kc-login")
    browser.wait_for(f"User:{name}", ".user")


def sign_out(browser: Browser, user_id: str) -> None:
    browser.click(".user button")
    browser.click("#provider-logout")
    browser.wait_for("You are logged out", "#kc-page-title")
    assert administer("GET", f"users/{user_id}/sessions") == []


def main(profile: Path) -> None:
    alice, bob = add_user("alice", "payments"), add_user("bob", "search")
    with chromium(profile) as browser:
        sign_in(browser, "alice")
        assert teams_shown(browser) == {"payments"}, browser.text()
        browser("back")  # Keycloak's page redirects to the console again
        browser.wait_for("Overview", "h1")
        sign_out(browser, alice)

        sign_in(browser, "bob")
        assert teams_shown(browser) == {"search"}, browser.text()

        # A second login must leave a session that can be refreshed. Tokens of five minutes, the
        # default, would take too long to show that.
        lifetime = {"attributes": {"access.token.lifespan": "10"}}
        administer("PUT", f"clients/{id_of('clients?clientId=console')}", lifetime)
        browser.open(f"{CONSOLE}/oidc/start?next=/topics")
        browser.wait_for("User:bob", ".user")
        administer("PUT", f"users/{bob}/groups/{id_of('groups?search=payments')}")
        browser.until(lambda: teams_shown(browser) == {"payments", "search"}, "the second team")
        sign_out(browser, bob)


if __name__ == "__main__":
    main(Path(sys.argv[1]))
