"""Takes a container's list of users to the controller.

The entry point writes the list to a file of the data directory, with credentials in place of
passwords. The broker reports it once in each run, as soon as it is registered.
"""

from collections.abc import Callable
from typing import Final

import cbor2

from metadata.cluster.codec import ENTRY_BYTES_MAX, decode_frame
from metadata.cluster.errors import RecordError
from metadata.cluster.listed_users import UserList
from metadata.cluster.quorum.client import ControllerClient
from metadata.cluster.quorum.controller_operations import FOLLOW_USER_LIST, USER_LIST, WARNINGS
from metadata.rpc import UNSUPPORTED, RpcAnswer
from raftlog.boundary import PeriodicTask
from raftlog.cbor_schema import SchemaError
from raftlog.disk.fs import replace_file
from raftlog.logs import get_logger
from raftlog.seams import FileSystem, Reactor

log = get_logger()

FILE_NAME: Final = "listed-users"
TIMEOUT_US: Final = 5_000_000
RETRY_US: Final = 2_000_000


def write_user_list(fs: FileSystem, users: UserList) -> None:
    """Replace the file, atomically and durably."""
    replace_file(fs, FILE_NAME, cbor2.dumps(USER_LIST.pack(users)))


def read_user_list(fs: FileSystem) -> UserList | None:
    """Return the file's list, or None if it is missing or damaged. A container's next start writes
    it anew."""
    if not fs.exists(FILE_NAME):
        return None
    file = fs.open(FILE_NAME)
    try:
        data = file.pread(ENTRY_BYTES_MAX, 0)
        found: UserList = USER_LIST.unpack(decode_frame(data, ENTRY_BYTES_MAX))
    except RecordError, SchemaError:
        log.warning("a damaged file is ignored", file=FILE_NAME)
        return None
    finally:
        file.close()
    return found


class UserListReport:
    """Reports a broker's list until the controller has followed it."""

    def __init__(
        self, reactor: Reactor, client: ControllerClient, node: int, users: UserList | None
    ) -> None:
        self._client = client
        self._node = node
        self._users = users
        self._reporting = PeriodicTask(reactor, "user list", self._report)
        self._has_begun = self._has_warned = False
        self.was_tried = users is None
        """Whether the first attempt has ended. Clients wait for that, so that a removed user gets
        no last login, but not for a controller of an earlier release."""
        self.on_tried: Callable[[], None] = lambda: None

    def begin(self) -> None:
        """Send the list, unless that has been done."""
        if not self._has_begun and self._users is not None:
            self._has_begun = True
            self._reporting.after(0)

    def _report(self) -> None:
        self._client.call(
            FOLLOW_USER_LIST,
            [self._node, USER_LIST.pack(self._users)],
            self._reporting.later(self._answered),
            timeout_us=TIMEOUT_US,
            answer=WARNINGS,
        )

    def _answered(self, answer: RpcAnswer) -> None:
        if answer.error is None:
            index, warnings = answer.value
            for warning in warnings:
                log.warning(warning)
            self._client.when_covered(index, lambda is_covered: self._tried())
            return
        if not self._has_warned and self._users and self._users.users:
            self._has_warned = True
            is_old = answer.error == UNSUPPORTED
            reason = "the controller runs an earlier release" if is_old else answer.message
            log.warning("SCRAM does not follow KAFKA_CLIENT_USERS yet", reason=reason)
        self._reporting.after(RETRY_US)
        self._tried()

    def _tried(self) -> None:
        self.was_tried = True
        self.on_tried()
