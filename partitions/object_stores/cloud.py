"""The object store backend for `s3://`, `gs://` and `az://`, built on the library obstore.

The library reads the clouds' usual environment variables, signs requests, and pages through
listings. It retries with backoff after 408, 429 and 5xx, after an error inside a response of 200,
and after a broken connection. It aborts a multipart upload that fails. Parts that a killed process
or a stalled upload leaves are only removed by a lifecycle rule of the bucket.

S3 verifies each upload against its SHA-256 or another checksum. The library sends none to GCS and
Azure, so there an upload is read back. A bucket with Object Lock also requires the checksum in a
header that not all stores support, so that header is only sent once the bucket has demanded it.
"""

import os
import time
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from datetime import timedelta
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING
from urllib.parse import urlsplit

from crc32c import crc32c
from obstore.exceptions import BaseError
from obstore.store import AzureStore, GCSStore, S3Store

from metadata.cluster.settings.tiering.url import (
    BROKER_INPUTS,
    InputNames,
    ObjectStoreUrl,
    plain_endpoint,
)
from metadata.input import files
from partitions.object_stores.cloud_errors import (
    ChecksumWanted,
    Unexplained404,
    explained,
    is_past_the_end,
    missing,
)
from partitions.object_stores.seam import (
    PAGE_OBJECTS_MAX,
    PART_BYTES,
    ObjectInfo,
    ObjectListing,
    ObjectMissing,
    ObjectStoreDenied,
    ObjectStoreStalled,
    ObjectStoreUnavailable,
    is_key,
)
from partitions.object_stores.uploads import send_watched
from raftlog.backoff import Backoff

if TYPE_CHECKING:
    from obstore.store import (
        AzureConfig,
        ClientConfig,
        GCSConfig,
        RetryConfig,
        S3Config,
        S3Credential,
    )

PARTS_AT_ONCE = 2
RETRIES = 4
"""The library obstore retries a failed request this many times. With backoff that takes at most 3
s, so a check of the object store's availability reports the real error instead of timing out."""
SMALL_BYTES = 16 * 1024
"""An upload of up to this size is sent at once on any network, so it is not watched for stalls."""
PROGRESS_BYTES = 32 * 1024
"""A download reports its progress in steps of this size. It is small, because many downloads may
share a narrow link, and each has to show within seconds that it has not stalled."""
_NEVER = timedelta(days=365)
COPY_TIMEOUT = timedelta(minutes=10)
COPY_PAUSES_S = 0.1, 5.0
"""The first and the longest pause between two polls of a pending copy in Azure."""
_NAMES = {"s3": "S3", "gs": "GCS", "az": "Azure"}
_ENDPOINT_VARIABLES = {
    "s3": ("AWS_ENDPOINT_URL_S3", "AWS_ENDPOINT_URL", "AWS_ENDPOINT"),
    "gs": ("GOOGLE_BASE_URL",),
    "az": ("AZURE_STORAGE_ENDPOINT", "AZURE_ENDPOINT"),
}
Store = S3Store | GCSStore | AzureStore


class Cloud:
    """Implements `ObjectStoreBackend` for a bucket in S3, GCS or Azure."""

    def __init__(
        self,
        url: ObjectStoreUrl,
        given: Mapping[str, str],
        timeout_ms: int,
        names: InputNames = BROKER_INPUTS,
    ) -> None:
        """Create the clients, without sending a request. `given` has the settings
        `remote.log.storage.*`, keyed by their names without that prefix."""
        endpoint = given["endpoint"] or _endpoint_of_environment(url.scheme)
        self._server = endpoint or _NAMES[url.scheme]
        self._start = f"{url.path}/" if url.path else ""
        timeout = timedelta(milliseconds=timeout_ms)
        self._scheme = url.scheme
        self._names = names
        self._timeout = timeout
        self._ports = _ports_of(endpoint)
        self._connect = partial(_connect, url, given, names, endpoint)
        self._store = self._connect(timeout, timeout / 3)
        self._downloader = self._connect(_NEVER, timeout / 3)
        copy_timeout = max(timeout, COPY_TIMEOUT)
        self._copier = self._connect(copy_timeout, copy_timeout)
        self._connect_writers("")

    def _connect_writers(self, checksum: str) -> None:
        self._writer = self._connect(2 * self._timeout, self._timeout / 2, checksum)
        self._uploader = self._connect(_NEVER, _NEVER, checksum)
        self._checksum = checksum

    def put(
        self,
        key: str,
        size: int,
        parts: Iterator[bytes],
        goes_on: Callable[[], None] = lambda: None,
    ) -> None:
        """Upload an object in one request, or in parts of equal size, as Cloudflare R2 requires. In
        GCS and Azure it is then read back and verified."""
        sent: list[tuple[int, int]] = []

        def noted(part: bytes) -> bytes:
            sent.append((len(part), crc32c(part)))
            return part

        content: Iterable[bytes] = parts if self._scheme == "s3" else map(noted, parts)
        if size <= PART_BYTES:
            content = [*content]  # It may have to be sent again.
        may_add_checksum = self._scheme == "s3" and not self._checksum
        try:
            self._upload(key, size, content, goes_on)
        except ChecksumWanted as error:
            if not may_add_checksum:
                raise
            self._connect_writers("sha256")
            if size > PART_BYTES:
                text = f"{self._server} wants a checksum of uploads, which the next attempt has"
                raise ObjectStoreUnavailable(text) from error
            self._upload(key, size, content, goes_on)
        for number, (length, checksum) in enumerate(sent):
            goes_on()
            try:
                is_last = number == len(sent) - 1
                data = self.get(key, number * PART_BYTES, length + is_last, goes_on)
            except ObjectMissing:
                raise ObjectStoreUnavailable(
                    f"{self._server} does not have {key} after its upload"
                ) from None
            if (len(data), crc32c(data)) != (length, checksum):
                raise ObjectStoreUnavailable(
                    f"{self._server} has other bytes of {key} than were sent"
                )

    def _upload(
        self, key: str, size: int, parts: Iterable[bytes], goes_on: Callable[[], None]
    ) -> None:
        """Send an object, and raise ObjectStoreStalled if that makes no progress.

        The last attempt waits longer, because a proxy may have accepted the bytes and still be
        forwarding them.
        """
        path, is_multipart = self._start + key, size > PART_BYTES
        with self._errors():
            if size <= SMALL_BYTES:
                self._writer.put(path, b"".join(parts), use_multipart=False)
                return
            send = partial(
                self._uploader.put_async,
                path,
                use_multipart=is_multipart,
                chunk_size=PART_BYTES,
                max_concurrency=PARTS_AT_ONCE,
            )
            for timeouts in (2.0,) if is_multipart else (0.5, 1.5):
                silence_s = timeouts * self._timeout.total_seconds()
                if send_watched(
                    send, parts, ports=self._ports, silence_s=silence_s, goes_on=goes_on
                ):
                    return
        raise ObjectStoreStalled(
            f"an upload to {self._server} made no progress for {silence_s:g} s"
        )

    def get(
        self, key: str, position: int, length: int, goes_on: Callable[[], None] | None = None
    ) -> bytes:
        """Read a byte range of an object. Stores reject a range that begins at the object's end, as
        any range of an empty object does, and that gives empty bytes."""
        with self._errors(key):
            try:
                if goes_on is not None and length > SMALL_BYTES:
                    return self._download(key, position, length, goes_on)
                data = self._store.get_range(self._start + key, start=position, length=length or 1)
            except BaseError as error:
                if not is_past_the_end(error):
                    raise
                return b""
        return data.to_bytes()[:length]

    def _download(self, key: str, position: int, length: int, goes_on: Callable[[], None]) -> bytes:
        wanted = position, position + length
        parts = []
        response = self._downloader.get(self._start + key, options={"range": wanted})
        for part in response.stream(min_chunk_size=PROGRESS_BYTES):
            parts.append(part)
            goes_on()
        return b"".join(parts)

    def copy(self, source: str, key: str) -> None:
        """Copy an object on the server. S3 supports that up to 5 GB, which is more than a
        segment."""
        with self._errors(source):
            self._copier.copy(self._start + source, self._start + key)
        if self._scheme == "az":
            self._await_copy(source, key)

    def _await_copy(self, source: str, key: str) -> None:
        """Poll until the object `key`, which Azure is copying from `source`, has the same size as
        `source`.

        Azure may respond while the copy is pending, and the client library obstore does not report
        that. The new object is empty until the copy has finished, and stays empty if it fails.
        """
        give_up_s = time.monotonic() + COPY_TIMEOUT.total_seconds()
        backoff = Backoff(*COPY_PAUSES_S)
        with self._errors(source):
            size = self._store.head(self._start + source)["size"]
        while True:
            with self._errors():
                if self._store.head(self._start + key)["size"] == size:
                    return
            if time.monotonic() >= give_up_s:
                raise ObjectStoreUnavailable(
                    f"{self._server} has not finished the copy of {source}"
                )
            time.sleep(backoff.next())

    def list(self, folder: str, after: str) -> ObjectListing:
        """Return one page of the objects below `folder` after the key `after`.

        That usually takes one request, so a page is a little shorter than the server's: GCS counts
        `after` itself, and one more object has to show that others follow. Responses may also have
        few objects or none, and then several are requested.
        """
        offset, size = self._start + after if after else None, PAGE_OBJECTS_MAX - 1
        found: list[ObjectInfo] = []
        more = False
        with self._errors():
            for chunk in self._store.list(self._start + folder, offset=offset, chunk_size=size):
                for each in chunk:
                    key = each["path"].removeprefix(self._start)
                    if is_key(key) and key > after and key != folder:
                        modified_ms = int(each["last_modified"].timestamp() * 1000)
                        found.append(ObjectInfo(key, each["size"], modified_ms))
                if more := len(found) > (size if len(chunk) < size else max(1, size // 2)):
                    break
        found.sort()
        return ObjectListing(tuple(found[: min(size, len(found) - more)]), more)

    def folders(self, folder: str) -> tuple[str, ...]:
        """Return the names of the folders directly in `folder`, sorted. That also works with a
        server that ignores the delimiter and lists all objects."""
        path = (self._start + folder).rstrip("/")
        with self._errors():
            found = self._store.list_with_delimiter(path or None)
        names = {prefix.rpartition("/")[2] for prefix in found["common_prefixes"]}
        below = [each["path"][len(path) :].lstrip("/") for each in found["objects"]]
        names |= {rest.partition("/")[0] for rest in below if "/" in rest}
        return tuple(sorted(filter(is_key, names)))

    def delete(self, keys: Sequence[str]) -> None:
        """Delete objects in one request if possible.

        With GCS and Azure, the client library obstore stops at an object that is missing or under
        retention, so then each key is deleted singly. S3 continues by itself.
        """
        if not keys:
            return
        try:
            with self._errors(keys[0]):
                self._store.delete([self._start + key for key in keys])
        except (ObjectMissing, ObjectStoreDenied) as error:
            if isinstance(error, ObjectStoreDenied) and (self._scheme == "s3" or not keys[1:]):
                raise
            self._delete_each(keys)

    def _delete_each(self, keys: Sequence[str]) -> None:
        refusal = None
        for key in keys:
            try:
                with suppress(ObjectMissing), self._errors(key):
                    self._store.delete(self._start + key)
            except ObjectStoreDenied as error:
                refusal = refusal or error
        if refusal:
            raise refusal

    def is_versioned(self, key: str) -> bool | None:
        """Return whether the bucket keeps versions of this object. GCS gives None, because its
        objects have generations even without versioning."""
        if self._scheme == "gs":
            return None
        with self._errors(key):
            meta = self._store.get(self._start + key, options={"range": (0, 1)}).meta
        return meta["version"] is not None

    @contextmanager
    def _errors(self, key: str = "") -> Iterator[None]:
        try:
            yield
        except (BaseError, OSError, ValueError) as error:
            found = explained(error, self._server, key, self._names)
            if isinstance(found, Unexplained404) and key and self._is_unlisted(key):
                found = missing(key)
            raise found from None

    def _is_unlisted(self, key: str) -> bool:
        """Return whether a listing confirms that the object does not exist.

        Not every store gives its 404 an error code, and a gateway that cannot reach the store also
        sends 404. But such a gateway cannot send a listing.
        """
        page = self.list(key.rpartition("/")[0], key[:-1])
        keys = [each.key for each in page.objects]
        return key not in keys and (not page.more or keys[-1] > key)


def _variable(name: str) -> str:
    """Return an environment variable without surrounding whitespace. The client library obstore
    would send a trailing newline to the server, or panic at it."""
    value = os.environ.get(name, "").strip()
    if not value.isprintable():
        raise ObjectStoreDenied(
            f"{name} has a line break, or another character that is not printable"
        )
    return value


def _endpoint_of_environment(scheme: str) -> str:
    for variable in _ENDPOINT_VARIABLES[scheme]:
        try:
            if endpoint := plain_endpoint(os.environ.get(variable, "").strip()):
                return endpoint
        except ValueError:
            raise ObjectStoreDenied(
                f"{variable} is not an address like https://HOST:PORT"
            ) from None
    return ""


def _ports_of(endpoint: str) -> set[int]:
    """Return the TCP ports to which the object store's client may connect: those of the store and
    of proxies."""
    proxies = [v for k, v in os.environ.items() if k.lower().endswith(("_proxy", "_proxy_url"))]
    ports = {80, 443}
    for address in (endpoint, *proxies):
        with suppress(ValueError):
            ports.add(urlsplit(address if "//" in address else f"//{address}").port or 443)
    return ports


def _connect(
    url: ObjectStoreUrl,
    given: Mapping[str, str],
    names: InputNames,
    endpoint: str,
    timeout: timedelta,
    silence: timedelta,
    checksum: str = "",
) -> Store:
    """Create a client of the library obstore for S3, GCS or Azure, without sending a request. The
    client retries a request if it has received nothing for the duration `silence`."""
    client: ClientConfig = {
        "allow_http": endpoint.startswith("http://"),
        "timeout": timeout,
        "read_timeout": silence,
        "user_agent": "quorate",
    }
    of_aws = _variable("AWS_CA_BUNDLE") if url.scheme == "s3" else None
    if trusted := given["truststore.location"] or of_aws:
        client["root_certificate"] = _authorities(trusted)
    pauses = timedelta(milliseconds=100), timedelta(seconds=1)
    retry: RetryConfig = {
        "max_retries": RETRIES,
        "retry_timeout": min(timeout, timedelta(minutes=3)),
        "backoff": {"init_backoff": pauses[0], "max_backoff": pauses[1], "base": 3},
    }
    try:
        if url.scheme == "s3":
            s3, own = _s3(given, endpoint), _s3_credentials(given)
            if checksum:
                s3["checksum_algorithm"] = checksum
            return S3Store(
                url.bucket,
                config=s3,
                client_options=client,
                retry_config=retry,
                credential_provider=own,
            )
        if url.scheme == "gs":
            gcs = _gcs(given, endpoint)
            return GCSStore(url.bucket, config=gcs, client_options=client, retry_config=retry)
        azure = _azure(given, endpoint)
        return AzureStore(url.bucket, config=azure, client_options=client, retry_config=retry)
    except BaseError, OSError, ValueError:
        # The library's text may quote a key.
        raise ObjectStoreDenied(_UNUSABLE[url.scheme].format(names=names)) from None


_UNUSABLE = {
    "s3": "the credentials are incomplete: S3 needs {names.s3_keys}",
    "gs": "the credentials are unreadable: GCS needs the JSON of one service account's key, in "
    "{names.gcs_key}",
    "az": "the credentials are incomplete: Azure needs the account's name in "
    "{names.azure_account}, and its key is Base64",
}


def _authorities(path: str) -> str:
    try:
        text = files.read_text(Path(path), files.CERTIFICATES)
    except files.InvalidFile as error:
        raise ObjectStoreDenied(
            f"the object store's CA certificates cannot be read: {error}"
        ) from None
    if "-----BEGIN CERTIFICATE-----" not in text:
        raise ObjectStoreDenied(f"the object store's CA file {path} has no PEM certificate")
    return text


def _s3(given: Mapping[str, str], endpoint: str) -> S3Config:
    """Return obstore's configuration for S3.

    S3 verifies uploads by the SHA-256 in the signature. If an operator turns that off to save CPU
    time, a cheaper checksum is sent, which not all stores support.
    """
    config: S3Config = {}
    is_unsigned = _variable("AWS_UNSIGNED_PAYLOAD").lower() in ("1", "true", "on", "yes", "y")
    if is_unsigned and not _variable("AWS_CHECKSUM_ALGORITHM"):
        config["checksum_algorithm"] = "crc64nvme"
    if endpoint:
        config["aws_endpoint_url_s3"] = endpoint  # of all names, this one takes precedence
    if region := given["region"] or _variable("AWS_REGION") or _variable("AWS_DEFAULT_REGION"):
        config["region"] = region
    if given["access.key"] or given["secret.key"]:
        return config
    if key := _variable("AWS_ACCESS_KEY_ID"):
        config["access_key_id"] = key
    if secret := _variable("AWS_SECRET_ACCESS_KEY"):
        config["secret_access_key"] = secret
    if token := _variable("AWS_SESSION_TOKEN"):
        config["session_token"] = token
    return config


def _s3_credentials(given: Mapping[str, str]) -> Callable[[], S3Credential] | None:
    """Return a provider of the S3 access keys in the settings `given`, or None if there are none.

    If the keys were passed as plain options, the client library obstore would combine them with a
    session token from the environment.
    """
    key, secret = given["access.key"], given["secret.key"]
    if bool(key) != bool(secret):
        raise ObjectStoreDenied(_UNUSABLE["s3"])
    own: S3Credential = {
        "access_key_id": key,
        "secret_access_key": secret,
        "token": None,
        "expires_at": None,
    }
    return (lambda: own) if key else None


def _gcs(given: Mapping[str, str], endpoint: str) -> GCSConfig:
    config: GCSConfig = {}
    if endpoint:
        config["base_url"] = endpoint
    if given["secret.key"]:
        config["service_account_key"] = given["secret.key"]
    elif path := _variable("GOOGLE_APPLICATION_CREDENTIALS"):
        config["application_credentials"] = path
    return config


def _azure(given: Mapping[str, str], endpoint: str) -> AzureConfig:
    config: AzureConfig = {}
    if endpoint:
        config["endpoint"] = endpoint
    if name := given["access.key"] or _variable("AZURE_STORAGE_ACCOUNT_NAME"):
        config["account_name"] = name
    if key := given["secret.key"] or _variable("AZURE_STORAGE_ACCOUNT_KEY"):
        config["account_key"] = key
    if given["secret.key"] and _variable("AZURE_STORAGE_TOKEN"):
        raise ObjectStoreDenied(
            "AZURE_STORAGE_TOKEN would be used in place of remote.log.storage.secret.key: unset it"
        )
    if not given["secret.key"] and (token := _variable("AZURE_STORAGE_SAS_TOKEN")):
        config["sas_key"] = token
    return config
