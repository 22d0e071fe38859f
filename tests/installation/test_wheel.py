"""The wheel in a new environment. `make interop ONLY=install` has the other ways to install."""

import sys
import sysconfig
import venv
import zipfile
from pathlib import Path

import pytest
from hatchling.builders.sdist import SdistBuilder
from hatchling.builders.wheel import WheelBuilder

from raftlog import __version__, launcher
from tests.installation.wheels import build, run
from tests.kits import project
from tests.kits.live.cluster import ROOT
from tests.kits.project import LIBRARIES, OURS, STANDARD

SITE = "lib/python{}.{}/site-packages".format(*sys.version_info)
WHOSE = f"print(*[hasattr(__import__(name), 'OWN') for name in {OURS}])"
LATE_FINDER = """
from importlib.machinery import PathFinder
class Editable:
    def find_spec(name, path=None, target=None):
        return PathFinder.find_spec(name, [{folder!r}])
sys.meta_path.append(Editable)
"""
WORK = f"""
import os
from raftlog import launcher
def users():
    return [name for name in {(*OURS, *STANDARD, "click")} if hasattr(__import__(name), "OWN")]
if __name__ == "__main__":
    with launcher.pool(1) as pool:
        of_worker = pool.apply(users)
    print(users(), of_worker, os.environ["PYTHONPATH"])
"""


@pytest.fixture(scope="module")
def wheel(tmp_path_factory):
    return build(tmp_path_factory.mktemp("wheel"), "standard")


@pytest.fixture(scope="module")
def installed(tmp_path_factory, wheel):
    """The libraries are those of this environment, without their plugins."""
    folder = tmp_path_factory.mktemp("environment")
    venv.create(folder, symlinks=True)
    pip = [sys.executable, "-m", "pip", "--python", folder / "bin/python", "install"]
    run(*pip, "--no-deps", "--no-index", "--no-compile", wheel)
    for each in Path(sysconfig.get_path("purelib")).iterdir():
        points = each / "entry_points.txt"
        is_plugin = points.exists() and "[pytest11]" in points.read_text()
        if "quorate" not in each.name and each.suffix != ".pth" and not is_plugin:
            (folder / SITE / each.name).symlink_to(each)
    return folder


def test_an_editable_installation_names_no_missing_folder(tmp_path):
    """Python 3.15 would warn of it at every start."""
    with zipfile.ZipFile(build(tmp_path, "editable")) as archive:
        texts = [archive.read(name).decode() for name in archive.namelist() if ".pth" in name]
    lines = [line for text in texts for line in text.splitlines()]
    folders = [line for line in lines if not line.startswith(("#", "import "))]
    assert folders and all(Path(tmp_path, each).is_dir() for each in folders)


@pytest.fixture(scope="module", params=["wheel", "editable"])
def python(request, tmp_path_factory):
    if request.param == "wheel":
        return request.getfixturevalue("installed") / "bin/python"
    folder = tmp_path_factory.mktemp("editable")
    venv.create(folder, symlinks=True)
    with zipfile.ZipFile(build(folder, "editable")) as archive:
        archive.extractall(folder / SITE)
    return folder / "bin/python"


def test_the_wheel_has_no_file_that_could_be_a_users(wheel):
    with zipfile.ZipFile(wheel) as archive:
        files = [name for name in archive.namelist() if ".dist-info/" not in name]
    files = [name for name in files if not name.startswith("quorate/")]
    assert {"/".join(name.split("/")[:2]) for name in files} == {
        "quorate.pth",
        "quorate.start",
        *(f"_quorate/{name}" for name in ("__init__.py", *OURS)),
    }


def test_the_sdist_has_every_file_of_the_wheel():
    wheel, sdist = (
        {file.path for file in builder(str(ROOT)).recurse_included_files()}
        for builder in (WheelBuilder, SdistBuilder)
    )
    assert wheel - sdist == set()


def test_the_names_are_ours_where_the_user_has_only_folders_of_data(python, tmp_path):
    for name in OURS:
        (tmp_path / name).mkdir()
        (tmp_path / name / "data.csv").touch()
    program = f"for name in {OURS}: assert __import__(name).__doc__"
    run(python, "-c", program, cwd=tmp_path)


@pytest.mark.parametrize(
    "install", ["sys.path.insert(0, {folder!r})", "sys.path.append({folder!r})", LATE_FINDER]
)
def test_the_users_modules_are_not_hidden(python, tmp_path, install):
    install = install.format(folder=str(project.write(tmp_path, OURS)))
    assert run(python, "-c", f"import sys\n{install}\n{WHOSE}").split() == ["True"] * len(OURS)


def test_the_users_package_without_init_is_not_hidden(python, tmp_path):
    (tmp_path / "cli").mkdir()
    (tmp_path / "cli/tool.py").touch()
    run(python, "-c", "import cli.tool", cwd=tmp_path)


def test_python_m_runs_the_command(installed):
    assert run(installed / "bin/python", "-m", "cli.main", "--version").startswith("quorate ")


def test_the_command_ignores_the_users_modules(installed, tmp_path):
    project.write(tmp_path, OURS + LIBRARIES + STANDARD)
    assert run(installed / "bin/quorate", "storage", "random-id", cwd=tmp_path, PYTHONPATH=".")


def test_subprocesses_and_pools_ignore_the_users_modules(tmp_path):
    (project.write(tmp_path, OURS + LIBRARIES + STANDARD) / "work.py").write_text(WORK)
    assert run(*launcher.command("work"), cwd=tmp_path, PYTHONPATH=".") == "[] [] .\n"


@pytest.mark.live
def test_the_fixture_works_beside_the_users_modules(installed, tmp_path):
    pytest = [installed / "bin/python", "-m", "pytest", "-Werror", "-k", "test_broker"]
    assert "1 passed" in run(*pytest, cwd=project.write(tmp_path), PYTHONPATH=".")


def test_the_plugin_may_also_be_named(installed, tmp_path):
    (tmp_path / "conftest.py").write_text('pytest_plugins = ["partitions.pytest_plugin"]')
    markers = run(installed / "bin/python", "-m", "pytest", "--markers", cwd=tmp_path)
    assert markers.count("mark.bad_day") == 1


def test_the_users_generated_modules_and_resources_are_not_hidden(python, tmp_path):
    for file in ("cli/commands/v1/orders_pb2.py", "metadata/a.json", "metadata/more/b.json"):
        (tmp_path / file).parent.mkdir(parents=True)
        (tmp_path / file).write_text("{}")
    program = """
import cli.commands.v1.orders_pb2
from importlib.resources import files
print((files("metadata") / "a.json").read_text(), (files("metadata.more") / "b.json").read_text())
"""
    assert run(python, "-c", program, cwd=tmp_path) == "{} {}\n"


def test_import_quorate_leads_lazily_to_the_same_objects(installed):
    program = f"""
import sys, quorate
assert not set({OURS + LIBRARIES}) & set(sys.modules)
from quorate.store.blocking import connect
import jepsen.adapter, metadata, partitions.testbroker, raftlog
assert quorate.store is metadata and connect.__module__ == "metadata.blocking"
assert quorate.suite is jepsen.adapter and quorate.__version__ == raftlog.__version__
assert quorate.kafka_broker is quorate.testbroker.kafka_broker is partitions.testbroker.kafka_broker
"""
    run(installed / "bin/python", "-Werror", "-c", program)


def test_import_quorate_beside_the_users_modules_works_or_names_the_file(installed, tmp_path):
    program = """
import quorate
print(quorate.__version__, quorate.kafka_broker.__name__)
try:
    from quorate import store
except ImportError as error:
    print(error)
"""
    said = run(installed / "bin/python", "-c", program, cwd=project.write(tmp_path, OURS))
    assert said.startswith(f"{__version__} kafka_broker")
    assert f"your {tmp_path}/metadata/__init__.py hides: rename" in said


def test_import_quorate_works_in_the_root_of_a_checkout(installed):
    run(installed / "bin/python", "-c", "from quorate.store import blocking", cwd=ROOT)
