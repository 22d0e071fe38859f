"""`make quorum` runs its command at once, and compiles beside it."""

import os
import signal
import subprocess
import sys
from contextlib import contextmanager

import pytest

from raftlog.launcher import compiled
from tests.installation.small_tree import build, python, tree  # noqa: F401
from tests.kits.live.cluster import ROOT, exists
from tests.kits.live.waiting import wait_for

PATIENCE_S = 240
SCRIPT = "packaging/compiler/meanwhile.py"
ENDLESS = """
import os, signal, tempfile
tempfile.mkstemp()
with open(os.environ["PID_FILE"], "w") as file:
    print(os.getpid(), file=file)
signal.pause()
"""
"""In place of the translator."""


@pytest.fixture
def checkout(tree, monkeypatch):  # noqa: F811
    """The lowest priority might get no turn beside other tests, so it is only noted."""
    if build(tree, "--probe").returncode:
        pytest.skip("there is no C compiler, or Python's headers are missing")
    script = tree / SCRIPT
    text = script.read_text()
    assert text.count("\n    lower_priority()\n") == 1
    script.write_text(text.replace("\n    lower_priority()\n", "\n    Path('lowered').touch()\n"))
    (tree / "tmp").mkdir()
    monkeypatch.setenv("TMPDIR", str(tree / "tmp"))
    monkeypatch.setenv("PID_FILE", str(tree / "pid"))
    monkeypatch.setenv("CFLAGS", "-O0")
    monkeypatch.delenv(compiled.VARIABLE, raising=False)
    return tree


@contextmanager
def serving(checkout):
    """`cat` stands for the cluster."""
    with subprocess.Popen(
        [sys.executable, SCRIPT, "/bin/cat"],
        cwd=checkout,
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
        stderr=subprocess.PIPE,
        text=True,
        start_new_session=True,
    ) as process:
        print("serves", file=process.stdin, flush=True)
        assert process.stdout.readline() == "serves\n"
        yield process


@pytest.mark.parametrize("how", ["Ctrl-C", "kill -9", "exit"])
def test_the_build_ends_with_the_command_and_leaves_nothing(checkout, how):
    (checkout / "packaging/compiler/translate.py").write_text(ENDLESS)
    pid = checkout / "pid"
    with serving(checkout) as process:
        compiler = int(wait_for(lambda: pid.exists() and pid.read_text(), PATIENCE_S, "a build"))
        assert "by another `make quorum`" in python(checkout, SCRIPT, "/bin/echo").stderr
        if how == "Ctrl-C":
            os.killpg(process.pid, signal.SIGINT)
        elif how == "kill -9":
            process.kill()
        (line,) = process.communicate(timeout=PATIENCE_S)[1].splitlines()
    assert "plain Python" in line and "next start" in line
    wait_for(lambda: not exists(compiler), PATIENCE_S, "the compiler's end")
    assert (checkout / "lowered").exists()
    assert os.listdir(checkout / "build/compiled") == ["meanwhile.lock"]
    assert os.listdir(checkout / "tmp") == []


def test_the_priority_is_the_lowest():
    program = "import os, meanwhile; meanwhile.lower_priority(); print(os.nice(0), flush=True)"
    with subprocess.Popen(
        [sys.executable, "-B", "-c", f"{program}; os._exit(0)"],
        cwd=ROOT / "packaging/compiler",
        stdout=subprocess.PIPE,
        start_new_session=True,
    ) as process:
        assert process.stdout.readline() == b"19\n"


def test_without_a_compiler_the_command_runs_unless_the_build_is_demanded(tree):  # noqa: F811
    done = python(tree, SCRIPT, "/bin/sh", "-c", "exit 7", CC="no-such-cc")
    (line,) = done.stderr.splitlines()
    assert done.returncode == 7 and "no C compiler" in line
    done = python(tree, SCRIPT, "/bin/echo", "serves", CC="no-such-cc", QUORATE_COMPILED="1")
    assert (done.returncode, done.stdout) == (1, "")


@pytest.mark.guard
def test_the_next_start_uses_the_build(checkout):
    with serving(checkout) as process:
        process.stderr.readline()
        assert "is compiled: the next start" in process.stderr.readline()
    done = python(checkout, SCRIPT, sys.executable, "program.py")
    assert (done.stdout.split()[:2], done.stderr) == (["True", "True"], "")


@pytest.mark.soak
@pytest.mark.parametrize(
    ("options", "extras"), [("--tiered", "console"), ("--registry-port 0", "console,registry")]
)
def test_make_installs_what_the_options_need_and_no_compiler(tmp_path, options, extras):
    command = ["make", "--dry-run", "quorum", f"VENV={tmp_path}/new", f"ARGS={options}"]
    lines = subprocess.check_output(command, cwd=ROOT, text=True).splitlines()
    (install,) = [line for line in lines if "pip install" in line]
    assert install.startswith("QUORATE_COMPILED=0 ") and install.endswith(f"'.[{extras}]'")


@pytest.mark.parametrize(("options", "given"), [("", "--data-dir .quorum"), ("-n 1", "-n 1")])
def test_make_keeps_the_data_unless_it_gets_options(options, given):
    def commands(*targets):
        return subprocess.check_output(["make", "--dry-run", *targets], cwd=ROOT, text=True)

    started = commands("--no-print-directory", "quorum", f"ARGS={options}")
    assert started.endswith(f"/quorate dev {given}\n")
    assert ("rm -r .quorum" in started) == (not options)
    assert ".quorum" not in commands("clean")
    assert "/.quorum/" in (ROOT / ".gitignore").read_text().split()
