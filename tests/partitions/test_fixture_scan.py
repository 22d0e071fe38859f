"""The size of the cluster at `kafka_port` is predicted from the source of a project's tests."""

from types import SimpleNamespace

import pytest

from partitions.pytest_plugin.scan import FILE_BYTES_MAX, predicted_size

TEST = "\ndef test(kafka): pass\n"
MARKED = "@pytest.mark.bad_day" + TEST


@pytest.fixture
def predict(tmp_path, monkeypatch):
    def predict(name, source, arguments=(), testpaths=(), ignore=None):
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).write_bytes(source.encode())
        ini = {"python_files": ["test_*.py"], "norecursedirs": ["build"], "testpaths": testpaths}
        options = SimpleNamespace(file_or_dir=arguments, ignore=ignore, ignore_glob=None)
        config = SimpleNamespace(rootpath=tmp_path, getini=ini.get, known_args_namespace=options)
        return predicted_size(config)

    monkeypatch.chdir(tmp_path)
    (tmp_path / "unit").mkdir()
    (tmp_path / "env").mkdir()
    (tmp_path / "env" / "pyvenv.cfg").touch()
    return predict


@pytest.mark.parametrize(
    ("source", "size"),
    [
        (MARKED, 3),
        ("\ufeff" + MARKED.replace("\n", "\r\n"), 3),
        (MARKED + "@mark.bad_day(1)" + TEST, 1),
        ("pytestmark = [pytest.mark.nemesis(7)]", 3),
        ("pytest.param(1, marks=pytest.mark.nemesis(brokers=5))", 5),
        ("@mark.bad_day(brokers=config.size)" + TEST, 3),
        ("@mark.bad_day(brokers=0)" + TEST, 3),
        ("@mark.bad_day(5, secure=True)" + TEST + MARKED, 3),
        ("@mark.kafka_broker(settings={})\n" + MARKED, 0),
        ("pytestmark = [mark.kafka_broker(secure=True)]\n" + MARKED, 0),
        ("quorate.bad_day(5).nemesis('mark.nemesis')  # pytest.mark.bad_day", 0),
        (MARKED + "(", 0),
        pytest.param(MARKED + "#" * FILE_BYTES_MAX, 0, id="too-large"),
    ],
)
def test_the_marks_decide_the_size(predict, source, size):
    assert predict("test_a.py", source) == size


@pytest.mark.parametrize(
    ("name", "options", "size"),
    [
        ("a/conftest.py", {}, 3),
        ("conftest.py", {"arguments": ["unit"]}, 3),
        ("other.py", {}, 0),
        ("other.py", {"arguments": ["other.py::test"]}, 3),
        ("a/test_a.py", {"arguments": ["unit"]}, 0),
        ("a/test_a.py", {"arguments": ["value-of-an-option"]}, 3),
        ("a/test_a.py", {"testpaths": ["un*"]}, 0),
        ("a/test_a.py", {"ignore": ["a"]}, 0),
        ("build/test_a.py", {}, 0),
        ("env/lib/test_a.py", {}, 0),
    ],
)
def test_only_what_pytest_collects_is_read(predict, name, options, size):
    assert predict(name, MARKED, **options) == size
