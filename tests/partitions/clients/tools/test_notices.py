"""Notices reach the program's callback, and nothing else."""

from partitions.clients.tools import notices


def report():
    notices.note("a warning")
    with notices.waiting("a wait", after_s=0) as timer:
        if timer.ident is not None:
            timer.join()


def test_the_program_chooses_what_it_is_told(capfd):
    told = []
    notices.send_to(told.append)
    report()
    notices.send_to(told.append, waits=False)
    report()
    notices.send_to(None)
    report()
    assert told == ["a warning", "quorate: a wait", "a warning"]
    assert capfd.readouterr() == ("", "")
