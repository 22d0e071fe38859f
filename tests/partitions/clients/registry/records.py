"""Records of the registry's topic."""

import json

from partitions.protocol.records import Record
from partitions.protocol.schemas.state import RegistryState


def record(kind: str, value: object, **key: object) -> Record:
    data = value if value is None or isinstance(value, bytes) else json.dumps(value).encode()
    return Record(key=json.dumps({"keytype": kind, **key, "magic": 0}).encode(), value=data)


def schema(subject: str, version: int, schema_id: int, **more: object) -> Record:
    value = {"subject": subject, "version": version, "id": schema_id, "schema": f'"{schema_id}"'}
    return record("SCHEMA", value | more, subject=subject, version=version)


def after(*applied: Record) -> RegistryState:
    state = RegistryState()
    for each in applied:
        state.apply(each)
    return state


def numbers(state: RegistryState, subject: str, **options: bool) -> list[int]:
    return [each.number for each in state.versions(subject, **options)]
