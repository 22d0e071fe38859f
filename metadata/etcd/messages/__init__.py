"""The messages of etcd's API, from the `.proto` files beside this one.

Their names, numbers and types are etcd's. They are in a descriptor pool of their own, because
etcd's Python clients register messages of the same names in protobuf's default pool.

`python -c "import metadata.etcd.messages as m; print(m.RangeRequest.DESCRIPTOR.fields_by_name)"`
"""

from __future__ import annotations

from typing import Any

from metadata.etcd.messages.proto_files import read_messages

globals().update(read_messages())


def __getattr__(name: str) -> Any:
    """Tells type checkers that the classes of messages are attributes."""
    raise AttributeError(f"etcd's API has no message {name}")
