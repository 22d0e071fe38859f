"""Runs the authentication checks that block, which are LDAP and Kerberos, in threads."""

from functools import partial
from typing import Final, NoReturn

import trio

from partitions.broker.security.sasl.authentications import Authentications
from partitions.broker.security.sasl.exchange import (
    Authenticated,
    BlockingCheck,
    Done,
    NotReady,
    SaslFailed,
)
from raftlog.host.threads import in_thread
from raftlog.seams import Reactor

THREADS_MAX: Final = 16
CHECK_S: Final = 10.0
"""An authentication check times out after this long, including the wait for a thread. Each
connection has at most one check running."""


async def run_checks(authentications: Authentications, reactor: Reactor) -> NoReturn:
    """Run the broker's blocking authentication checks in threads, until cancelled."""
    threads = trio.CapacityLimiter(THREADS_MAX)

    async def run(check: BlockingCheck, done: Done) -> None:
        result: bytes | Authenticated | SaslFailed | NotReady
        result = NotReady(f"the authentication could not be checked within {CHECK_S:g} s")
        with trio.move_on_after(CHECK_S):
            try:
                found = await in_thread(partial(_result, check), threads)
            except OSError as error:
                result = NotReady(f"the authentication could not be checked: {error.strerror}")
            else:
                if isinstance(found, bytes | Authenticated | SaslFailed | NotReady):
                    result = found
                else:
                    result = authentications.not_checked(found)
        reactor.call_soon(partial(done, result))

    async with trio.open_nursery() as nursery:
        authentications.run_blocking = lambda check, done: nursery.start_soon(run, check, done)
        await trio.sleep_forever()


def _result(check: BlockingCheck) -> bytes | Authenticated | Exception:
    try:
        return check.run()
    except Exception as error:
        return error
