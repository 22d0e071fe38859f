"""No process of ours takes a short write to an unbuffered stream for a whole one."""

import os
import select
import signal
import subprocess
import sys

import pytest

from raftlog import launcher

SIZE = 1 << 20
PRINTER = f"""
import sys
from cli.terminal import output

def run():
    output.emit_bytes(b"b" * {SIZE}) if sys.argv[1] == "bytes" else output.echo("t" * {SIZE - 1})
    return 0

if __name__ == "__main__":
    run()
"""
COMMAND = "import cli.main, printer; cli.main.main = printer.run; cli.main.run_process()"


@pytest.mark.parametrize("kind", ["bytes", "text"])
@pytest.mark.parametrize("is_blocking", [True, False], ids=["a signal", "a non-blocking pipe"])
@pytest.mark.parametrize(
    "words",
    [[sys.executable, "-c", COMMAND], launcher.command("printer")],
    ids=["cli", "child"],
)
def test_all_output_arrives(tmp_path, words, is_blocking, kind) -> None:
    (tmp_path / "printer.py").write_text(PRINTER)
    environment = {**os.environ, "PYTHONUNBUFFERED": "1", "PYTHONPATH": str(tmp_path)}
    reading, writing = os.pipe()
    os.set_blocking(writing, is_blocking)
    with (
        subprocess.Popen([*words, kind], stdout=writing, env=environment) as process,
        open(reading, "rb") as output,
    ):
        os.close(writing)
        select.select([output], [], [])  # The write has begun, and the pipe cannot hold all of it.
        process.send_signal(signal.SIGSTOP)
        os.waitpid(process.pid, os.WUNTRACED)
        process.send_signal(signal.SIGCONT)
        assert len(output.read()) == SIZE
    assert process.returncode == 0
