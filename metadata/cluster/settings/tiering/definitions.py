"""The names, defaults and bounds of the settings of tiered storage."""

import re
from functools import lru_cache

from metadata.cluster.settings.definition import (
    INT64,
    ConfigDef,
    Parsed,
    Pattern,
    PermissionOn,
    Scope,
    SettingPermission,
    boolean,
    int32,
    int64,
    password,
    string,
)
from metadata.cluster.settings.tiering.url import plain_endpoint, plain_url

AS_RETENTION = -2
UPLOADS_MAX, READS_MAX = 16, 64
"""A broker runs at most this many uploads to, and reads from, the object store at the same time."""
ENABLE = "remote.storage.enable"
RESTORE_FROM = "remote.log.restore.from"
RESTORE_INTO = "remote.log.restore.into"
RESTORE_OFFSETS = "remote.log.restore.offsets"
URL = "remote.log.storage.url"
MOVED_FROM = "remote.log.storage.moved.from"
UPLOAD_AGE = "remote.log.storage.upload.max.age.ms"
SCRUB_RATE = "remote.log.storage.scrub.bytes.per.second"
TOPIC_FOLDER = r"[A-Za-z0-9_=+-][A-Za-z0-9._+-]{0,99}/[0-9a-f]{32}"
"""A topic's folder in the object store is named by the cluster's id and the topic's id."""
_URL = Parsed(plain_url, "a URL like s3://BUCKET/PATH")
_RANGE = re.compile(r"([0-9]{1,18})-([0-9]{1,18})")


@lru_cache(maxsize=16)
def restored_offsets(text: str) -> tuple[tuple[int, int], ...]:
    """Parse `remote.log.restore.offsets` into a (start, end) pair for each partition. Raises
    ValueError."""
    ranges = []
    if text:
        for each in text.split(","):
            found = _RANGE.fullmatch(each)
            if found is None or int(found[1]) > int(found[2]):
                raise ValueError
            ranges.append((int(found[1]), int(found[2])))
    return tuple(ranges)


def _offsets(text: str) -> str:
    restored_offsets(text)
    return text


_OF_TOPICS = (
    ConfigDef(
        "local.retention.bytes",
        int64(AS_RETENTION, low=AS_RETENTION),
        "Size of a tiered partition on each broker's disk, above which its oldest uploaded "
        "segments are deleted there; -2: as `retention.bytes`.",
        scope=Scope.BOTH,
        dynamic=True,
        synonym="log.local.retention.bytes",
    ),
    ConfigDef(
        "local.retention.ms",
        int64(AS_RETENTION, low=AS_RETENTION),
        "Age above which the uploaded segments of a tiered topic are deleted from the brokers' "
        "disks; -2: as `retention.ms`.",
        scope=Scope.BOTH,
        dynamic=True,
        synonym="log.local.retention.ms",
    ),
    ConfigDef(
        "remote.log.copy.disable",
        boolean(default=False),
        "If `true`, a tiered topic uploads no further segments. Those already in the object store "
        "can still be read.",
        scope=Scope.TOPIC,
        dynamic=True,
    ),
    ConfigDef(
        "remote.log.delete.on.disable",
        boolean(default=False),
        "Must be `true` for `remote.storage.enable` to be turned off, which deletes the records "
        "that are only in the store.",
        scope=Scope.TOPIC,
        dynamic=True,
        side_effects=True,
    ),
    ConfigDef(
        RESTORE_FROM,
        string(
            "",
            Pattern(
                f"({TOPIC_FOLDER})?", "a topic's folder, as `quorate topic restore --list` shows"
            ),
        ),
        "The folder below `remote.log.storage.url` whose records a new topic begins with "
        "(`quorate topic restore`). It can only be given when the topic is created, with the "
        "permission ALTER on the cluster.",
        scope=Scope.TOPIC,
        dynamic=True,
        kafka=False,
        # A restore gives access to the records of every topic in the object store.
        permissions=(SettingPermission(("ALTER",), PermissionOn.CLUSTER),),
        copied=False,
        read_only=True,
    ),
    ConfigDef(
        RESTORE_INTO,
        string("", Pattern("[a-zA-Z0-9._-]{0,249}", "a topic's name")),
        "The topic that `remote.log.restore.from` is meant for. It keeps a tool that copies the "
        "settings of a restored topic from restoring the records again.",
        scope=Scope.TOPIC,
        dynamic=True,
        kafka=False,
        copied=False,
        read_only=True,
    ),
    ConfigDef(
        RESTORE_OFFSETS,
        string("", Parsed(_offsets, "a list of START-END")),
        "The first offset and the end of what is restored, for each partition in order. It goes "
        "with `remote.log.restore.from`, and neither of them ever changes.",
        scope=Scope.TOPIC,
        dynamic=True,
        kafka=False,
        copied=False,
        read_only=True,
    ),
    ConfigDef(
        ENABLE,
        boolean(default=False),
        "Whether closed segments are uploaded to the [object store](../operate/tiered-storage.md). "
        "Not for compacted topics. From feature level 7 on.",
        scope=Scope.TOPIC,
        dynamic=True,
        side_effects=True,
    ),
)

_OF_THE_STORE = (
    ConfigDef(
        URL,
        string(None, _URL),
        "The object store of tiered topics: `s3://BUCKET/PATH`, `gs://BUCKET/PATH`, "
        "`az://CONTAINER/PATH`, or `file:///PATH` for a folder that all brokers share. It is a "
        "cluster-wide setting. If the cluster has none, the value in the controller's file is "
        "adopted with the first tiered topic. Setting it needs ALTER on the cluster.",
        dynamic=True,
        kafka=False,
        # Whoever chooses the object store can read the records of every tiered topic there.
        permissions=(SettingPermission(("ALTER",), PermissionOn.CLUSTER),),
        hides_refused=True,
        side_effects=True,
    ),
    ConfigDef(
        MOVED_FROM,
        string(None, _URL),
        "Confirms that you have copied all objects to a new object store, and names the former "
        "URL. While the store has data, `remote.log.storage.url` can only be changed together "
        "with this setting. Setting it needs ALTER on the cluster.",
        dynamic=True,
        kafka=False,
        permissions=(SettingPermission(("ALTER",), PermissionOn.CLUSTER),),
        hides_refused=True,
        side_effects=True,
    ),
    ConfigDef(
        "remote.log.storage.endpoint",
        string(None, Parsed(plain_endpoint, "an address like https://HOST:PORT")),
        "The address of the object store's server, for MinIO, Ceph or an emulator. Not set: the "
        "cloud provider's own.",
        kafka=False,
        hides_refused=True,
        side_effects=True,
    ),
    ConfigDef(
        "remote.log.storage.region",
        string(None, Pattern(r"[A-Za-z0-9_-]{0,64}", "the name of a region")),
        "The region of an S3 bucket. Not set: `AWS_REGION`, then `AWS_DEFAULT_REGION`, or else "
        "`us-east-1`.",
        kafka=False,
    ),
    ConfigDef(
        "remote.log.storage.access.key",
        password(Pattern(r"[!-~]{0,256}", "up to 256 characters of ASCII, without spaces")),
        "The id of the access key for S3, or the name of Azure's storage account.",
        kafka=False,
    ),
    ConfigDef(
        "remote.log.storage.secret.key",
        password(Pattern(r"[\s!-~]*", "text of ASCII")),
        "The secret access key for S3, the JSON of a service account's key for GCS, or the key of "
        "Azure's storage account. Not set: the cloud's usual variables, or the machine's role.",
        kafka=False,
    ),
    ConfigDef(
        "remote.log.storage.truststore.location",
        string(None, Pattern(r"[^\x00-\x1f]{0,4096}", "a path")),
        "A PEM file with CA certificates that verify the object store, in addition to the "
        "system's. Not set: for S3, `AWS_CA_BUNDLE`.",
        kafka=False,
    ),
    ConfigDef(
        "remote.log.storage.request.timeout.ms",
        int32(30_000, low=100, high=600_000),
        "Time limit of a request to the store, with its retries. Progress of a transfer renews it.",
        kafka=False,
    ),
)

_OF_BROKERS = (
    ConfigDef(
        UPLOAD_AGE,
        int64(3_600_000, low=-1),
        "The active segment of a tiered topic is closed and uploaded once its first record was "
        "written this long ago; -1: no limit. Changing it while brokers run needs feature level "
        "8.",
        dynamic=True,
        kafka=False,
    ),
    ConfigDef(
        SCRUB_RATE,
        int64(1024 * 1024, low=0),
        "The rate at which a broker reads the objects of the partitions that it leads, to find "
        "damage; 0: it only lists them. Changing it while brokers run needs feature level 8.",
        dynamic=True,
        kafka=False,
    ),
    ConfigDef(
        "remote.log.manager.copier.thread.pool.size",
        int32(4, low=1, high=2**31 - 1),
        "Segments that a broker uploads at the same time; more than 16 count as 16. Each takes up "
        "to 32 MiB of memory.",
        dynamic=True,
        kafka_note="Kafka's default is 10.",
    ),
    ConfigDef(
        "remote.log.manager.copy.max.bytes.per.second",
        int64(INT64, low=1),
        "Bytes per second that a broker uploads, for all partitions together.",
        dynamic=True,
    ),
    ConfigDef(
        "remote.log.manager.task.interval.ms",
        int64(30_000, low=1),
        "How often a leader looks for segments to upload, and for objects to remove.",
        dynamic=True,
    ),
    ConfigDef(
        "remote.log.reader.cache.bytes",
        int64(128 * 1024 * 1024, low=1024 * 1024),
        "Memory for caching data that a broker has read from the object store, including "
        "read-ahead.",
        dynamic=True,
        kafka=False,
    ),
    ConfigDef(
        "remote.log.reader.threads",
        int32(16, low=1, high=2**31 - 1),
        "Reads from the store that a broker does at the same time for consumers; more than 64 "
        "count as 64. Up to 4 more repeat reads that have stalled.",
        dynamic=True,
        kafka_note="Kafka's default is 10.",
    ),
)

TIERING: tuple[ConfigDef, ...] = _OF_TOPICS + _OF_THE_STORE + _OF_BROKERS
