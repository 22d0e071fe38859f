"""Run only what was written for etcd, and print what became of it on each system."""

import argparse

from tests.interop.__main__ import installed, show, table
from tests.interop.etcd import etcdctl, parts
from tests.interop.etcd.servers import SYSTEMS, Etcd, running


def main() -> None:
    """Print what passes."""
    parser = argparse.ArgumentParser(prog="python -m tests.interop.etcd", description=__doc__)
    parser.add_argument("--only", default="", help="what has this in its name")
    parser.add_argument(
        "--on", choices=[each.__name__ for each in SYSTEMS], help="one system instead of both"
    )
    parser.add_argument("--record", action="store_true", help="write etcd's answers to etcdctl.txt")
    given = parser.parse_args()
    if given.record:
        with running(Etcd) as servers:
            etcdctl.record(servers)
        return
    systems = [each for each in SYSTEMS if given.on in (None, each.__name__)]
    wanted = installed(parts.PARTS, given.only)
    for called, results in table(systems, parts.run(wanted, systems)):
        show(called, results, verbose=True)


if __name__ == "__main__":
    main()
