"""On SIGQUIT (`kill -QUIT`) a server writes the stack of each thread to stderr and continues, as a
JVM does."""

import faulthandler
import signal


def write_on_request() -> None:
    """Install a SIGQUIT handler that dumps all threads' stacks, even while the event loop is
    blocked."""
    faulthandler.register(signal.SIGQUIT, all_threads=True)
