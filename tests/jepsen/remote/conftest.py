import pytest

from tests.kits.programs.sshd import open_cluster


@pytest.fixture
def home(tmp_path, monkeypatch):
    """Of a user without keys, an agent or a configuration."""
    home = tmp_path / "home of 'me' $x"
    (home / "store/system/run").mkdir(parents=True)
    monkeypatch.setenv("HOME", str(home))
    monkeypatch.delenv("SSH_AUTH_SOCK", raising=False)
    return home


@pytest.fixture
def machine(home):
    with open_cluster(home, 1) as opened:
        yield opened


@pytest.fixture
def pair(home):
    with open_cluster(home, 2) as opened:
        yield opened
