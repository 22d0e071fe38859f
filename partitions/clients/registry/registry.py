"""Implements the schema registry's operations that need both the topic `_schemas` and parsed
schemas: registering a schema, looking one up, and checking compatibility.

For any other change, call `await registry.writer.write(decide)` with a function from the module
`changes`. For a read, query the state that `await registry.reader.current()` returns.
"""

from collections.abc import Callable
from functools import partial
from typing import Final, NamedTuple, Protocol
from weakref import WeakValueDictionary

from partitions.clients.kafka import NO_RETRY, Client
from partitions.clients.registry import changes, checks, writer
from partitions.clients.registry.changes import LATEST
from partitions.clients.registry.checks import Basis, SchemaDraft
from partitions.clients.registry.codes import NOT_CHANGED, Code, RegistryRefusal
from partitions.clients.registry.reader import Lock, RegistryReader
from partitions.protocol.schemas import names
from partitions.protocol.schemas.records import SchemaValue
from partitions.protocol.schemas.state import RegistryState, StoredSchema, SubjectVersion

TIMEOUT_S: Final = 5.0
"""Each request from the registry to a broker times out after this many seconds."""
ATTEMPTS_MIN: Final = 5
"""A registration whose subject keeps changing is tried this often, however long that takes."""
UNSUPPORTED_SETTINGS: Final = (
    "aliasForDeks",
    "defaultMetadata",
    "overrideMetadata",
    "defaultRuleSet",
    "overrideRuleSet",
    "validateFields",
)
"""Settings of Confluent's registry that this one lacks, but may find in a `_schemas` topic that it
takes over. A subject that has one accepts no new versions, because they would be stored without the
effect that its owners expect."""


class Host(Protocol):
    """The locks and worker threads that a registry gets from its event loop."""

    def lock(self) -> Lock:
        """Return a new async lock that admits its waiters in order."""

    async def blocking[T](self, work: Callable[[], T], *, is_check: bool = False) -> T:
        """Run `work` without blocking other requests, and return its result.

        `is_check` marks a compatibility check, which may be slow and must not hold up other work.
        """


class Registered(NamedTuple):
    """The result of registering a schema: its version in the subject, and the stored schema."""

    version: int
    schema: StoredSchema


class _Outdated(Exception):
    """The subject changed between the checks and the write, so the registration must start over."""


class RegistryInstance:
    """One running schema registry, without HTTP. Its operations raise RegistryRefusal on
    failure."""

    def __init__(
        self, connect: Callable[[], Client], host: Host, topic: str, tombstones_s: float
    ) -> None:
        """Create an instance on an existing topic (see `topic.prepare`).

        `connect` returns a new Kafka client. `tombstones_s` is how long the topic keeps tombstones.
        """
        reading, writing = self._clients = connect(), connect()
        reading.retry, writing.retry = NO_RETRY, writer.RETRY
        reading.timeout_s = writing.timeout_s = TIMEOUT_S
        self.reader = RegistryReader(reading, topic, host.lock(), tombstones_s)
        self.writer = writer.RegistryWriter(writing, self.reader, host.lock())
        self._host = host
        self._now_s = reading.network.now_s
        self._turns: WeakValueDictionary[str, Lock] = WeakValueDictionary()
        """Each subject has a lock that serializes its registrations, because concurrent ones would
        invalidate each other's compatibility checks."""

    def close(self) -> None:
        """Close this instance's connections to the brokers."""
        for client in self._clients:
            client.close()

    async def look_up(
        self,
        subject: str,
        draft: SchemaDraft,
        *,
        deleted: bool = False,
        current: RegistryState | None = None,
    ) -> SubjectVersion:
        """Return the version of a subject that has the schema `draft`, or raise RegistryRefusal.

        This first reads `_schemas` to its end. A caller that has just done so can pass the
        resulting state as `current`.
        """
        state = current or await self.reader.current()
        refusals = []
        for name in (subject, *state.elsewhere(subject)):
            try:
                among = changes.versions_of(state, name, deleted=deleted)
                if found := await self._find(state, Basis.of(state, name, draft), draft, among):
                    return found
                refusals.append(RegistryRefusal(Code.SCHEMA_NOT_FOUND, "Schema not found"))
            except RegistryRefusal as error:
                if error.code is Code.TIMEOUT:
                    raise
                refusals.append(error)
        raise refusals[0]

    async def check(self, subject: str, draft: SchemaDraft, number: int | None = None) -> list[str]:
        """Return the reasons why `draft` is incompatible with a subject, or an empty list.

        It is compared with version `number`, or by default with all that the compatibility level
        covers.
        """
        state = await self.reader.current()
        basis = Basis.of(state, subject, draft)
        earlier = basis.alive[-1:] if number == LATEST else basis.alive
        if number is not None and number != LATEST:
            earlier = [each for each in earlier if each.number == number]
            if not earlier:
                raise RegistryRefusal(Code.VERSION_NOT_FOUND, f"Version {number} not found.")

        def work() -> list[str]:
            new = checks.parse(state, basis, draft, is_new=True)
            return checks.incompatibilities(state, basis, draft, new, earlier)

        return await self._host.blocking(work, is_check=True)

    async def formatted(self, schema: StoredSchema, name: str) -> str:
        """Return a stored schema's text in the output format `name`, such as `resolved`."""
        return await self._host.blocking(partial(checks.formatted, self.reader.state, schema, name))

    async def before_change(self) -> RegistryState:
        """Read `_schemas` to its end, and return the registry's state, for a request that is going
        to make a change.

        If the read fails, raise a RegistryRefusal whose message tells the client that nothing was
        changed.
        """
        try:
            return await self.reader.current()
        except RegistryRefusal as error:
            raise RegistryRefusal(error.code, f"{NOT_CHANGED}. {error}") from error

    async def register(
        self, subject: str, given: SchemaDraft, current: RegistryState | None = None
    ) -> Registered:
        """Register a schema under a subject, or return the existing version that already has it.

        Parsing and compatibility checks are slow, so they run on a snapshot of the subject, without
        blocking other writes to `_schemas`. If the subject changes meanwhile, the registration
        starts over, until a deadline.
        """
        asked_s, attempts = self._now_s(), 0
        while self._now_s() < asked_s + writer.PATIENCE_S or attempts < ATTEMPTS_MIN:
            attempts += 1
            state, current = current or await self.before_change(), None
            draft = checks.with_latest_schema(state, subject, given)
            basis = Basis.of(state, subject, draft)
            among = _may_be_repeated(basis, draft)
            if not given.text:
                among = [each for each in among if each is basis.alive[-1]]
            if found := await self._find(state, basis, draft, among):
                return Registered(found.number, found.schema)
            _check_permitted(state, subject, basis, draft)
            turn = self._turns.setdefault(subject, self._host.lock())
            async with turn:
                if self._now_s() > self.writer.deadline_s(asked_s):
                    break
                # A draft without text has copied the latest schema, which may have been superseded
                # while this request waited for the lock.
                if not given.text and Basis.of(self.reader.state, subject, draft) != basis:
                    continue
                if done := await self._register(subject, draft, basis):
                    return done
        text = f"{NOT_CHANGED}. Others keep changing the subject {subject}; try again."
        raise RegistryRefusal(Code.TIMEOUT, text)

    async def _find(
        self, state: RegistryState, basis: Basis, draft: SchemaDraft, among: list[SubjectVersion]
    ) -> SubjectVersion | None:
        def work() -> SubjectVersion | None:
            try:
                new = checks.parse(state, basis, draft, is_new=False)
            except RegistryRefusal:
                if found := checks.find_text(basis, draft, among):
                    return found
                raise
            return checks.find(state, new, among, self._now_s)

        return await self._host.blocking(work) if among else None

    async def _register(
        self, subject: str, draft: SchemaDraft, searched: Basis
    ) -> Registered | None:
        """Make one attempt to register a schema: check it, and write it as the subject's new
        version.

        Return None if the subject changed between the checks and the write.
        """
        state = self.reader.state
        basis = Basis.of(state, subject, draft)
        if basis != searched:
            if found := await self._find(state, basis, draft, _may_be_repeated(basis, draft)):
                return Registered(found.number, found.schema)
            _check_permitted(state, subject, basis, draft)
        known = (
            list(state.context(basis.context).schemas.values()) if draft.type == "PROTOBUF" else []
        )
        work = partial(_checked, state, subject, basis, draft, known)
        value, spellings = await self._host.blocking(work, is_check=True)
        number = draft.version if draft.version > 0 else basis.next_version

        # The writer calls this with the state that its records will directly follow in the log. The
        # checks above only hold if the subject is unchanged in that state.
        def decide(state: RegistryState) -> writer.RegistryChange[SchemaValue]:
            if Basis.of(state, subject, draft) != basis:
                raise _Outdated
            return changes.register(state, subject, number, value, spellings)

        try:
            stored = await self.writer.write(decide)
        except _Outdated:
            return None
        return Registered(
            number, StoredSchema(stored, names.context_of(subject), stored.guid(), [])
        )


def _may_be_repeated(basis: Basis, draft: SchemaDraft) -> list[SubjectVersion]:
    """Return the subject's existing versions to compare a submitted schema with. If one of them has
    the same schema, the registration returns that version instead of creating a new one."""
    return [
        each
        for each in (basis.alive[-1:] if draft.version == LATEST else basis.alive)
        if draft.id in (-1, each.schema.id) and draft.version in (0, LATEST, each.number)
    ]


def _check_permitted(state: RegistryState, subject: str, basis: Basis, draft: SchemaDraft) -> None:
    changes.check_writable(state, subject)
    if (draft.id >= 0) != (basis.mode == "IMPORT"):
        needed = "import" if draft.id >= 0 else "read-write"
        raise RegistryRefusal(Code.NOT_PERMITTED, f"Subject {subject} is not in {needed} mode")
    if draft.id >= 0:
        return
    if draft.version > 0 and draft.version != basis.next_version:
        raise RegistryRefusal(Code.INVALID_SCHEMA, "Version is not one more than previous version")
    for name in UNSUPPORTED_SETTINGS:
        if basis.config.get(name):
            text = f"Subject {subject} has the setting {name}, which is not supported. Remove it."
            raise RegistryRefusal(Code.NOT_PERMITTED, text)
    for _, each in basis.referenced:
        if each.is_deleted:
            raise checks.no_reference(each.subject, each.number)


def _checked(
    state: RegistryState, subject: str, basis: Basis, draft: SchemaDraft, known: list[StoredSchema]
) -> tuple[SchemaValue, list[str]]:
    """Validate a schema that is to be registered, and check its compatibility with the subject's
    versions, or raise RegistryRefusal. An imported schema (one with a given id) is only parsed.

    Returns the record value to store, and the differently formatted texts under which the same
    schema may already be stored.
    """
    is_import = draft.id >= 0
    new = checks.parse(state, basis, draft, is_new=not is_import)
    if not is_import and (why := checks.incompatibilities(state, basis, draft, new, basis.alive)):
        text = (
            "Schema being registered is incompatible with an earlier schema for subject "
            f'"{subject}", details: [{", ".join(why)}]'
        )
        raise RegistryRefusal(Code.INCOMPATIBLE_SCHEMA, text)
    spellings = [*new.spellings, *checks.other_layouts(state, draft, new, known)]
    return checks.completed(basis, draft, new), spellings
