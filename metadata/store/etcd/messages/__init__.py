"""The message classes of etcd's API, built from the `.proto` files here.

`proto_files` parses the files. The names, numbers and types are etcd's. They are in a descriptor
pool of their own, because etcd's Python clients register messages of the same names in protobuf's
default pool. A message's fields are in `RangeRequest.DESCRIPTOR.fields_by_name`, for example.
"""

from typing import Any

from metadata.store.etcd.messages.proto_files import read_messages

globals().update(read_messages())


def __getattr__(name: str) -> Any:
    """Raise AttributeError. This exists so that type checkers accept the generated classes."""
    raise AttributeError(f"etcd's API has no message {name}")
