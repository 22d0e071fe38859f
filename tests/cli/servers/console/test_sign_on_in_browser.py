"""Single sign-on in Chromium, with a real provider, a real broker, and ACLs for groups."""

import json
import re
import subprocess
from contextlib import contextmanager
from pathlib import Path

import pytest
from confluent_kafka import admin

from jepsen.systems.kafka_jars import MissingTool
from raftlog import free_ports
from tests.kits.browser import PATIENCE_S, chromium
from tests.kits.cli.console_process import serving
from tests.kits.live.sasl_broker import sasl_broker
from tests.kits.live.server_process import stop
from tests.kits.live.waiting import wait_for
from tests.kits.programs import npm

pytestmark = [pytest.mark.live, pytest.mark.soak]

TEAMS = {"alice": ["payments"], "bob": ["search"]}
SECRET = "a secret: with +, / and %20"
LIFETIME_S = 10
"""Of access tokens, so that several are refreshed during the test."""
JWT = re.compile(r"eyJ[\w-]+\.eyJ")


@contextmanager
def real_provider(root, port, redirect_url):
    """Its process and its log. For a browser, its `localhost` is another site than 127.0.0.1."""
    try:
        folder = npm.install("oidc-provider", "9.16.1")
    except MissingTool as missing:
        pytest.skip(str(missing))
    client = {"client_id": "console", "client_secret": SECRET, "redirect_uris": [redirect_url]}
    options = {"folder": str(folder), "port": port, "client": client, "lifetimeS": LIFETIME_S}
    options["groupsFile"] = str(root / "groups.json")
    words = ["node", Path(__file__).with_name("real_provider.mjs"), json.dumps(options)]
    log = root / "provider.log"
    with log.open("wb") as file, subprocess.Popen(words, stdout=file, stderr=file) as process:
        try:
            wait_for(lambda: process.poll() or "listens" in log.read_text(), PATIENCE_S, "node")
            assert process.poll() is None, log.read_text()
            yield process, log
        finally:
            stop(process, PATIENCE_S)


@contextmanager
def broker_of_teams(root, issuer):
    oauth = {"jwks.endpoint.url": f"{issuer}/jwks", "expected.issuer": issuer}
    oauth |= {"expected.audience": "kafka", "groups.claim.name": "groups"}
    settings = [
        "sasl.enabled.mechanisms=OAUTHBEARER,SCRAM-SHA-256",
        "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        "super.users=User:ANONYMOUS",  # of the open listener
        *(f"sasl.oauthbearer.{name}={value}" for name, value in oauth.items()),
    ]
    with sasl_broker(root, *settings) as broker:
        client = admin.AdminClient({"bootstrap.servers": broker.open})
        for (team,) in TEAMS.values():
            names = admin.ResourceType.TOPIC, f"{team}.", admin.ResourcePatternType.PREFIXED
            may_read = admin.AclOperation.READ, admin.AclPermissionType.ALLOW
            acl = admin.AclBinding(*names, f"Group:{team}", "*", *may_read)
            topic = admin.NewTopic(f"{team}.events", 1)
            for future in (client.create_acls([acl]) | client.create_topics([topic])).values():
                future.result(PATIENCE_S)
        del client
        wait_for(lambda: "keys of OAUTHBEARER fetched" in broker.log.read_text(), 60, "keys")
        yield broker


def log_in(browser, url, user):
    browser.open(f"{url}/topics")
    browser.click("#sign-on")
    browser.type("[name=login]", user)
    browser.type("[name=password]", "any")
    browser.click("[type=submit]")
    browser.wait_for("Authorize")
    browser.click("[type=submit]")
    browser.wait_for(user, ".user")
    assert browser.script("return location.href") == f"{url}/topics"


def topics_of(browser):
    return set(re.findall(r"\w+\.events", browser.text("main")))


def test_two_users_see_the_topics_of_their_teams(tmp_path, browser, capfd):
    provider_port, port = free_ports.pick(2)
    issuer = f"http://localhost:{provider_port}"
    redirect_url = f"http://127.0.0.1:{port}/kafka/oidc/callback"
    (groups := tmp_path / "groups.json").write_text(json.dumps(TEAMS))
    (secret := tmp_path / "secret").write_text(f"{SECRET}\n")
    options = [f"--listen={port}", "--base-path=/kafka", "-Xsecurity.protocol=SASL_PLAINTEXT"]
    options += [f"--oidc-issuer={issuer}", "--oidc-client-id=console", "--oidc-scope=kafka"]
    options += [f"--oidc-client-secret-file={secret}", f"--oidc-redirect-url={redirect_url}"]
    options += ["--oidc-scope=offline_access", "--oidc-parameter=prompt=consent"]
    with (
        real_provider(tmp_path, provider_port, redirect_url) as (provider, provider_log),
        broker_of_teams(tmp_path, issuer) as broker,
        serving("-b", broker.closed, *options) as url,
        chromium(tmp_path / "bob") as bobs,
    ):
        log_in(browser, url, "alice")
        log_in(bobs, url, "bob")
        assert (topics_of(browser), topics_of(bobs)) == ({"payments.events"}, {"search.events"})
        readable = "[document.cookie, {...localStorage}, {...sessionStorage}]"
        assert browser.script(f"return {readable}") == ["", {}, {}]
        cookies = browser("goog/cdp/execute", cmd="Network.getCookies", params={})
        assert not JWT.search(f"{cookies}{browser.script('return document.body.outerHTML')}")

        # The open page follows a change of teams, with the next token.
        (moved := tmp_path / "moved.json").write_text(json.dumps(TEAMS | {"alice": ["search"]}))
        moved.replace(groups)
        browser.until(lambda: topics_of(browser) == {"search.events"}, "the new team's topics")

        # A tab whose session another tab has replaced gets the forms of the new one.
        form_token = "return document.querySelector('.user [name=token]').value"
        former = bobs.script(form_token)
        first_tab = bobs("goog/cdp/execute", cmd="Target.getTargetInfo", params={})["targetInfo"]
        session_cookie = {"name": f"quorate-{port}", "url": f"{url}/"}
        bobs("window", handle=bobs("window/new", type="tab")["handle"])
        bobs("goog/cdp/execute", cmd="Network.deleteCookies", params=session_cookie)
        bobs.open(f"{url}/oidc/start")
        bobs.click("[type=submit]")
        bobs.wait_for("User:bob", ".user")
        bobs("window", handle=first_tab["targetId"])
        bobs.until(lambda: bobs.script(form_token) != former, "the new session's forms")

        assert "revoked" not in provider_log.read_text()
        browser.click(".user button")
        wait_for(lambda: "revoked" in provider_log.read_text(), PATIENCE_S, "the revocation")
        browser.click("#provider-logout")
        browser.click("[name=logout]")
        browser.wait_for("Sign-out Success")
        browser.open(f"{url}/topics")
        browser.click("#sign-on")
        browser.wait_for("Sign-in")
        bobs.open(f"{url}/topics")
        assert topics_of(bobs) == {"search.events"}

        # During an outage, the open page links to the login.
        provider.terminate()
        bobs.wait_for("cannot be refreshed", "#trouble")
        bobs.click("#trouble a")
        bobs.wait_for("single sign-on", "#sign-on")
    logs = capfd.readouterr().err + broker.log.read_text()
    assert "Traceback" not in logs and SECRET not in logs and not JWT.search(logs)
