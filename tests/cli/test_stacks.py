import subprocess
import sys

SERVER = """
import os, signal
from cli.stacks import write_on_request

def stands_still():
    os.kill(os.getpid(), signal.SIGQUIT)

write_on_request()
stands_still()
print("goes on")
"""


def test_a_server_writes_its_stacks_and_goes_on() -> None:
    done = subprocess.run([sys.executable, "-c", SERVER], capture_output=True, check=True)
    assert b"in stands_still" in done.stderr
    assert done.stdout == b"goes on\n"
