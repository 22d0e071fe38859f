import os

from jepsen.hosts.process_reaper import Reaper


def test_a_node_ends_with_its_run_though_that_is_killed_at_once() -> None:
    reaper = Reaper()
    node = reaper.start(["sleep", "600"])
    reaper.close()
    assert node.wait() == -9


def test_nodes_that_were_let_go_stay() -> None:
    reaper = Reaper()
    reader, writer = os.pipe()
    with os.fdopen(reader, "rb") as said, os.fdopen(writer, "wb") as log:
        node = reaper.start(["sh", "-c", "echo runs; exec sleep 600"], log)
        assert said.readline() == b"runs\n"
    reaper.keep([])
    reaper.close()
    assert node.poll() is None
    node.kill()
    assert node.wait() == -9
