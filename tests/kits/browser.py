"""A real browser for tests: Chromium, driven by ChromeDriver (Debian's chromium-driver)."""

import json
import os
import shutil
from base64 import b64decode
from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager, suppress
from http.client import HTTPConnection
from pathlib import Path
from typing import Any

import pytest

from raftlog import free_ports
from tests.kits.live.server_process import server_process
from tests.kits.live.waiting import wait_for

PATIENCE_S = 120.0
ENTER, TAB, ESCAPE = "\ue007", "\ue004", "\ue00c"
FLAGS = [
    *("--headless", "--disable-gpu", "--disable-quic", "--no-first-run", "--disable-sync"),
    *("--disable-background-networking", "--disable-component-update", "--window-size=1200,900"),
]
SKIPPED = "NOT RUN: the tests in a browser need chromium and chromedriver on the PATH"


class DriverError(Exception):
    """A command has failed, perhaps only because the page was changing."""


class Browser:
    """One tab. Elements are named by selectors of CSS, and waited for."""

    def __init__(self, send: Callable[..., Any]) -> None:
        self._send = send

    def __call__(self, path: str, **body: Any) -> Any:
        """Any command of WebDriver that is a POST."""
        return self._send(f"/{path}", body)

    def open(self, url: str) -> None:
        self("url", url=url)

    def script(self, text: str, *arguments: Any) -> Any:
        """The result of a function's body; of a promise, when it is resolved."""
        return self("execute/sync", script=text, args=arguments)

    def until(self, look: Callable[[], Any], what: str) -> Any:
        """The first result that is true. A failure shows the page."""

        def attempt() -> Any:
            with suppress(DriverError):
                return look()
            return None

        try:
            return wait_for(attempt, PATIENCE_S, what)
        except AssertionError as error:
            error.add_note(self.text())
            raise

    def text(self, selector: str = "body") -> str:
        """What is visible of the first such element; empty if there is none."""
        return self.script("return document.querySelector(arguments[0])?.innerText ?? ''", selector)

    def wait_for(self, text: str, selector: str = "body") -> None:
        self.until(lambda: text in self.text(selector), f"{text!r} in {selector}")

    def click(self, selector: str) -> None:
        self.until(lambda: self._on(selector, "click"), f"a click on {selector}")

    def type(self, selector: str, text: str) -> None:
        """Replace the text of a field."""
        self.until(lambda: self._on(selector, "clear"), f"the field {selector}")
        self._on(selector, "value", text=text)

    def press(self, *keys: str) -> None:
        """Wherever the focus is."""
        actions = [{"type": kind, "value": key} for key in keys for kind in ("keyDown", "keyUp")]
        self("actions", actions=[{"type": "key", "id": "keyboard", "actions": actions}])

    def _on(self, selector: str, command: str, **body: Any) -> bool:
        (element,) = self("element", using="css selector", value=selector).values()
        self(f"element/{element}/{command}", **body)
        return True

    def look(self, *, dark: bool = False, width: int = 1280, height: int = 900) -> None:
        """Set the screen."""
        scheme = {"name": "prefers-color-scheme", "value": "dark" if dark else "light"}
        self._devtools("Emulation.setEmulatedMedia", features=[scheme])
        size = {"width": width, "height": height, "deviceScaleFactor": 1, "mobile": False}
        self._devtools("Emulation.setDeviceMetricsOverride", **size)

    def in_zone(self, name: str) -> None:
        """Set the time zone, until `forget`."""
        self._devtools("Emulation.setTimezoneOverride", timezoneId=name)

    def screenshot(self, path: Path | str) -> None:
        """Of the screen, as PNG."""
        Path(path).write_bytes(b64decode(self._devtools("Page.captureScreenshot")["data"]))

    def errors(self) -> list[str]:
        """Errors of scripts and violations of the security policy, since the last call."""
        return [e["message"] for e in self("se/log", type="browser") if e["source"] != "network"]

    def forget(self) -> None:
        """Leave the page, and remove all cookies."""
        self.open("about:blank")
        self._devtools("Network.clearBrowserCookies")
        self.in_zone("")

    def _devtools(self, command: str, **parameters: Any) -> Any:
        return self("goog/cdp/execute", cmd=command, params=parameters)


@contextmanager
def chromium(profile: Path) -> Iterator[Browser]:
    """A new browser. Without one, the test is skipped, and pytest's summary says so."""
    if not (shutil.which("chromium") and shutil.which("chromedriver")):
        pytest.skip(SKIPPED)
    # With port 0, it would choose one for IPv6, and exit if that is taken for IPv4.
    (port,) = free_ports.pick(1)

    def send(path: str, body: Any = None, method: str = "POST") -> Any:
        with closing(HTTPConnection("127.0.0.1", port, timeout=PATIENCE_S)) as connection:
            connection.request(method, f"/session{path}", json.dumps(body or {}))
            with connection.getresponse() as response:
                status, value = response.status, json.load(response)["value"]
        if status != 200:
            raise DriverError(value["message"])
        return value

    flags = [*FLAGS, f"--user-data-dir={profile}"]
    flags += ["--no-sandbox"] if os.geteuid() == 0 else []
    options = {
        "goog:chromeOptions": {"binary": shutil.which("chromium"), "args": flags},
        "goog:loggingPrefs": {"browser": "SEVERE"},
    }
    with server_process(["chromedriver", f"--port={port}"], "successfully on port", PATIENCE_S):
        session = send("", {"capabilities": {"alwaysMatch": options}})["sessionId"]
        try:
            yield Browser(lambda path, body: send(f"/{session}{path}", body))
        finally:
            send(f"/{session}", method="DELETE")
