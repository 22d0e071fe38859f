"""Errors of the cluster's metadata. The type shows whose fault it was, the text what to do."""

from enum import StrEnum

from raftlog.errors import CorruptLog


class ErrorCode(StrEnum):
    """Why the controller refused a request: the names of Kafka's error codes."""

    BROKER_ID_NOT_REGISTERED = "BROKER_ID_NOT_REGISTERED"
    COORDINATOR_LOAD_IN_PROGRESS = "COORDINATOR_LOAD_IN_PROGRESS"
    DUPLICATE_BROKER_REGISTRATION = "DUPLICATE_BROKER_REGISTRATION"
    DUPLICATE_VOTER = "DUPLICATE_VOTER"
    INCONSISTENT_CLUSTER_ID = "INCONSISTENT_CLUSTER_ID"
    INVALID_CONFIG = "INVALID_CONFIG"
    INVALID_PARTITIONS = "INVALID_PARTITIONS"
    INVALID_REGISTRATION = "INVALID_REGISTRATION"
    INVALID_REPLICATION_FACTOR = "INVALID_REPLICATION_FACTOR"
    INVALID_REPLICA_ASSIGNMENT = "INVALID_REPLICA_ASSIGNMENT"
    INVALID_REQUEST = "INVALID_REQUEST"
    INVALID_TOPIC_EXCEPTION = "INVALID_TOPIC_EXCEPTION"
    NO_REASSIGNMENT_IN_PROGRESS = "NO_REASSIGNMENT_IN_PROGRESS"
    INVALID_UPDATE_VERSION = "INVALID_UPDATE_VERSION"
    POLICY_VIOLATION = "POLICY_VIOLATION"
    RESOURCE_NOT_FOUND = "RESOURCE_NOT_FOUND"
    STALE_BROKER_EPOCH = "STALE_BROKER_EPOCH"
    TOPIC_ALREADY_EXISTS = "TOPIC_ALREADY_EXISTS"
    UNACCEPTABLE_CREDENTIAL = "UNACCEPTABLE_CREDENTIAL"
    UNKNOWN_TOPIC_ID = "UNKNOWN_TOPIC_ID"
    UNKNOWN_TOPIC_OR_PARTITION = "UNKNOWN_TOPIC_OR_PARTITION"
    UNSUPPORTED_SASL_MECHANISM = "UNSUPPORTED_SASL_MECHANISM"
    UNSUPPORTED_VERSION = "UNSUPPORTED_VERSION"
    VOTER_NOT_FOUND = "VOTER_NOT_FOUND"


class MetadataError(Exception):
    """The controller refuses a request: the caller's fault. Nothing was changed."""

    def __init__(self, code: ErrorCode, message: str) -> None:
        """`message` names the field that is wrong, its value, and what is allowed."""
        super().__init__(f"{code.value}: {message}")
        self.code = code
        self.message = message


class RecordError(CorruptLog):
    """An entry or snapshot of the metadata log cannot be decoded, or a record cannot be encoded.
    None of the entry's records may be applied."""


class UnknownRecord(RecordError):
    """A record of a type or version that this release does not know: upgrade this broker."""


class ImageError(CorruptLog):
    """A well-formed record contradicts the image it is applied to: this replica must stop."""
