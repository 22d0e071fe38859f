"""A simulated process that loses power in the middle of a pass."""

from raftlog.testing.disk import PowerCut
from raftlog.testing.reactor import VirtualReactor
from raftlog.testing.simulation.process import SimProcess


def test_what_a_process_put_off_is_not_done_after_its_end() -> None:
    reactor = VirtualReactor(1)
    process = reactor.process("node", incarnation=1, kind=SimProcess)
    assert isinstance(process, SimProcess)
    process.pass_us, process.crashed = 0, process.crash
    done: list[str] = []

    def lose_power() -> None:
        process.call_soon(lambda: done.append("after the end"))
        raise PowerCut

    process.enter(lose_power)
    process.enter(lambda: None)
    assert done == []
