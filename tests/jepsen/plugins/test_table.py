import sys
from pathlib import Path

import pytest

from jepsen.clients.client import Unsuitable
from jepsen.plugins.table import PluginTable


def test_everybody_has_names(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    (tmp_path / "shop_of_a_test.py").write_text("class Service: kinds = 'theirs'")
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr("sys.path", ["/"])
    names: PluginTable[object] = PluginTable(ours=1)
    assert "ours" in names
    assert "others" not in names
    assert "shop_of_a_test:Service" in names
    assert vars(names["shop_of_a_test:Service"])["kinds"] == "theirs"
    assert list(names) == ["ours"]


@pytest.mark.parametrize("name", ["nowhere:Service", "json:Service"])
def test_what_is_wrong_with_a_name(name: str) -> None:
    with pytest.raises(Unsuitable, match=rf"{name}: .*(nowhere|Service)"):
        PluginTable[object]()[name]


@pytest.mark.parametrize("name", ["jepsen", "metadata", "click", "queue"])
def test_the_users_module_may_have_a_name_that_is_taken(name, tmp_path, monkeypatch):
    (tmp_path / f"{name}.py").write_text("from jepsen import plugins\nclass Service: pass")
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr("sys.path", list(sys.path))
    assert PluginTable()[f"{name}:Service"].__name__ == "Service"


@pytest.mark.parametrize(
    ("text", "said"),
    [
        ("class Service(:", r"SyntaxError: .*broken.py, line 1"),
        ("\nimport json\njson.loads('')", "broken.py:3 raised JSONDecodeError"),
        ("raise SystemExit(0)", "broken.py:1 raised SystemExit"),
        ("\0", "null bytes"),
    ],
)
def test_a_broken_file_is_a_sentence(text, said, tmp_path, monkeypatch):
    (tmp_path / "broken.py").write_text(text)
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr("sys.path", list(sys.path))
    with pytest.raises(Unsuitable, match=said):
        PluginTable()["broken:Service"]
