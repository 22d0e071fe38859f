"""In CI, a skipped test fails, unless it needs something that no package can provide.

Otherwise a package that cannot be installed would leave CI green without its tests.
"""

import os

import pytest

ALLOWED = {
    "needs root": "a build server need not run as root",
    "only root": "the same",
    "this kernel cannot": "a container may forbid namespaces",
    "can be mounted here": "a container may forbid mounts, or lack loop devices",
    "need more file descriptors": "the hard limit is the machine's",
    "loopback has no ::1": "IPv6 may be turned off",
    "this machine lacks ::1": "the same",
    "keeps all pages in memory": "the temporary folder may be a tmpfs",
    "ptars has no build": "it refuses Python 3.15",
}
"""Words in the reason of a skip, and why CI accepts it."""


def _judged(report):
    if report.skipped and os.environ.get("CI") and not hasattr(report, "wasxfail"):
        reason = report.longrepr[2]
        if not any(words in reason for words in ALLOWED):
            report.outcome = "failed"
            report.longrepr = f"{reason}\nCI allows only the skips that tests/skips.py lists."
    return report


@pytest.hookimpl(wrapper=True, tryfirst=True)
def pytest_runtest_makereport():
    return _judged((yield))


@pytest.hookimpl(wrapper=True, tryfirst=True)
def pytest_make_collect_report():
    return _judged((yield))
