import sys

import pytest

from tests.kits.pages.blocks import DOCS, files
from tests.kits.pages.cluster import DESK
from tests.kits.pages.reader import reading
from tests.kits.programs.sshd import Keys

pytestmark = [pytest.mark.live, pytest.mark.soak]


def test_other_machines(site):
    """The machines have neither the user's files, nor the Python of the tests."""
    desk = site.machine(DESK)
    keys = Keys(desk.home, hosts=())
    for number in 1, 2, 3:
        hide = f"mount -t tmpfs tmpfs {desk.home}; mount -t tmpfs tmpfs {sys.prefix}"
        site.machine(number).run(f"{keys.script()}\n{hide}")
    for name, text in files(DOCS / "jepsen/own-service.md").items():
        desk.save(name, text)
    with reading("jepsen/ssh.md", desk) as page:
        page.own = {f"n{number}.example": f"broker{number}.example" for number in (1, 2, 3)}
