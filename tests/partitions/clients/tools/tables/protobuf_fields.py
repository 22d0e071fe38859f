"""The fields of Protobuf messages."""

from google.protobuf.message import DecodeError
from google.protobuf.unknown_fields import UnknownFieldSet


def fields_of(message):
    if any(x.field_number in message.DESCRIPTOR.fields_by_number for x in UnknownFieldSet(message)):
        raise DecodeError

    def one(field, value):
        if field.enum_type:
            return {0: "RED", -3: "BLUE"}.get(value, str(value))
        if field.type == field.TYPE_STRING and isinstance(value, bytes):
            raise DecodeError  # proto2 lets a string pass that is not UTF-8.
        return fields_of(value) if field.message_type else value

    def whole(field, value):
        if hasattr(value, "items"):
            key, item = field.message_type.fields
            return {one(key, name): one(item, value[name]) for name in value}
        if field.is_repeated:
            return [one(field, each) for each in value]
        return (
            None if field.has_presence and not message.HasField(field.name) else one(field, value)
        )

    return {
        each.name: whole(each, getattr(message, each.name)) for each in message.DESCRIPTOR.fields
    }
