"""Consoles for simulated brokers, and for real ones with a browser."""

import pytest

from tests.cli.servers.console.kit import opened, running_dev
from tests.cli.servers.web.kit import SECURE, started
from tests.kits.browser import chromium


@pytest.fixture
async def console(request, quiet):
    """For three simulated brokers. An indirect parameter gives further settings."""
    async with opened(started(getattr(request, "param", None))) as tab:
        yield tab


@pytest.fixture
async def secure(quiet):
    """For one broker with logins. Nobody is logged in."""
    async with opened(started(SECURE, nodes=1)) as tab:
        yield tab


@pytest.fixture(scope="module")
def dev(tmp_path_factory):
    """Three real brokers. A test leaves them all running."""
    with running_dev(tmp_path_factory.mktemp("dev")) as running:
        yield running


@pytest.fixture(scope="module")
def one_browser(tmp_path_factory):
    with chromium(tmp_path_factory.mktemp("browser")) as running:
        yield running


@pytest.fixture
def browser(one_browser):
    """The test fails if a script has failed, or the security policy has blocked anything."""
    one_browser.look()
    yield one_browser
    errors = one_browser.errors()
    one_browser.forget()
    assert errors == []
