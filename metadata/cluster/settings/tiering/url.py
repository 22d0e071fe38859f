"""Parses the URL and the endpoint of the cluster's object store.

Neither may hold credentials, because clients can read both settings. Errors never quote an invalid
value, which may contain a secret.
"""

import re
from typing import NamedTuple
from urllib.parse import unquote

SCHEMES = ("s3", "gs", "az", "file")
PATH_CHARACTERS_MAX = 200
_BUCKET = re.compile(r"[A-Za-z0-9][A-Za-z0-9._-]{0,221}")
_PART = re.compile(r"[A-Za-z0-9._=+-]+")
_ENDPOINT = re.compile(
    r"https?://([A-Za-z0-9._-]{1,253}|\[[0-9A-Fa-f:.]{2,45}\])(:[0-9]{1,5})?(/[\w./-]{0,200})?",
    re.ASCII,
)
_ESCAPES = {ord(each): f"%{ord(each):X}" for each in "%?#"}


class InputNames(NamedTuple):
    """What error messages call the inputs that configure an object store. The defaults are a
    broker's settings; a command that has options of its own names those."""

    endpoint: str = "remote.log.storage.endpoint"
    region: str = "remote.log.storage.region"
    trust_store: str = "remote.log.storage.truststore.location"
    credentials: str = (
        "remote.log.storage.access.key and remote.log.storage.secret.key, or in the brokers' "
        "environment"
    )
    s3_keys: str = (
        "remote.log.storage.access.key and remote.log.storage.secret.key, or AWS_ACCESS_KEY_ID and "
        "AWS_SECRET_ACCESS_KEY"
    )
    gcs_key: str = "remote.log.storage.secret.key or in the file GOOGLE_APPLICATION_CREDENTIALS"
    azure_account: str = "remote.log.storage.access.key or AZURE_STORAGE_ACCOUNT_NAME"
    no_key: str = "the broker's settings and environment have no key"
    machine: str = "broker"


BROKER_INPUTS = InputNames()


class ObjectStoreUrl(NamedTuple):
    """Where a cluster keeps its objects."""

    scheme: str
    bucket: str
    """Azure calls it a container. Empty for a `file://` URL."""
    path: str
    """The path inside the bucket, without a `/` at either end, or a folder's absolute path."""

    def __str__(self) -> str:
        if self.scheme == "file":
            return re.sub(" $", "%20", f"file://{self.path.translate(_ESCAPES)}")
        return f"{self.scheme}://{self.bucket}/{self.path}".rstrip("/")


def parse_url(text: str, names: InputNames = BROKER_INPUTS) -> ObjectStoreUrl:
    """Parse an object store's URL. Raises ValueError with a reason that never quotes the text."""
    scheme, found, rest = text.strip().partition("://")
    scheme = scheme.lower()
    if scheme in ("http", "https"):
        raise ValueError(
            "the URL must name a bucket, not an HTTP server: "
            f"put the address of a server in {names.endpoint}"
        )
    if not found or scheme not in SCHEMES:
        raise ValueError("the URL must begin with s3://, gs://, az:// or file://")
    if "?" in rest or "#" in rest or ("@" in rest and not rest.startswith("/")):
        raise ValueError(
            f"the URL must have no user and no parameters; put credentials in {names.credentials}"
        )
    bucket, _, path = rest.partition("/")
    if scheme == "file":
        path = unquote(path, errors="surrogateescape")
    parts = [part for part in path.split("/") if part]
    if {".", ".."} & set(parts):
        raise ValueError("the URL's path must have no parts `.` and `..`")
    if scheme == "file":
        if bucket or not parts or not path.isprintable():
            raise ValueError("a folder is given by its absolute path, as in file:///mnt/tiered")
        return ObjectStoreUrl(scheme, "", "/" + "/".join(parts))
    if not _BUCKET.fullmatch(bucket):
        raise ValueError(
            "after its scheme, the URL must begin with the name of a bucket; "
            f"put a server and its port in {names.endpoint}"
        )
    if len(path) > PATH_CHARACTERS_MAX or not all(map(_PART.fullmatch, parts)):
        raise ValueError(
            "the URL's path may only have the characters a-z A-Z 0-9 . _ = + - /, "
            f"and at most {PATH_CHARACTERS_MAX} of them"
        )
    return ObjectStoreUrl(scheme, bucket, "/".join(parts))


def plain_url(text: str) -> str | None:
    """Return the canonical spelling of an object store's URL, or None for an empty text."""
    return str(parse_url(text)) if text else None


def plain_endpoint(text: str) -> str | None:
    """Validate the address of an object store's server, and return it without a trailing `/`.
    Return None for an empty text."""
    if "@" in text or "?" in text:
        raise ValueError(
            "the endpoint must have no user and no parameters; "
            f"put credentials in {BROKER_INPUTS.credentials}"
        )
    if text and not _ENDPOINT.fullmatch(text):
        raise ValueError
    return text.rstrip("/") or None
