"""Translates obstore's exceptions into `ObjectStoreError`s that contain no credentials.

The library's text has the request's URL, which may hold a signature, and the server's response,
which may repeat the access key. So only three things are taken from it: the HTTP status, the
store's error code, and which of a few known causes it names.
"""

import re
from http import HTTPStatus

from metadata.cluster.settings.tiering.url import BROKER_INPUTS, InputNames
from partitions.object_stores.seam import (
    ObjectMissing,
    ObjectStoreDenied,
    ObjectStoreError,
    ObjectStoreStalled,
    ObjectStoreUnavailable,
)

_STATUS = re.compile(r"(?:status code: |\(code: )([0-9]{3})")
_CODE = re.compile(
    r"(?:<Code>|\(code: )((?:IDP)?[A-Z][a-z][A-Za-z]{2,48}|XAmzContentSHA256Mismatch)[<)]"
)
_OF_CREDENTIALS = re.compile(
    r"token request|/latest/api/token|/latest/meta-data|/metadata/identity|/computeMetadata/"
)
_EMPTY_RANGE = re.compile(r'StartTooLarge|"bytes 0--1/0"')
_OF_CHECKSUMS = re.compile(r"content-?md5|x-amz-checksum|object lock", re.IGNORECASE)
_NO_OBJECT = re.compile(r"NoSuchKey|BlobNotFound|specified blob does not exist|\(code: 404\)")
"""Error texts that mean a missing object. The last is Azure's, for one missing key in a request
that deletes many."""
_RETAINED = re.compile(r"BlobImmutableDue|blob is immutable|RetentionPolicyNotMet|WORM protected")
_NO_BUCKET = ("NoSuchBucket", "ContainerNotFound")
_REGION = "the bucket is in another region: set {names.region}"
_MEANINGS = {
    "InvalidAccessKeyId": "the store does not know the access key",
    "SignatureDoesNotMatch": "the secret key is wrong",
    "AuthenticationFailed": "the credentials are wrong",
    "ExpiredToken": "the credentials have expired",
    "RequestTimeTooSkewed": "this {names.machine}'s clock is wrong",
    "AuthorizationHeaderMalformed": _REGION,
    "PermanentRedirect": _REGION,
    **dict.fromkeys(_NO_BUCKET, "the bucket does not exist"),
}
_CAUSES = (
    (
        ("certificate",),
        ObjectStoreUnavailable,
        "its certificate is not trusted: see {names.trust_store}",
    ),
    (
        ("invalidcontenttype",),
        ObjectStoreUnavailable,
        "it does not speak TLS: does the endpoint begin with http://?",
    ),
    (("dns error",), ObjectStoreUnavailable, "its name is unknown"),
    (("connection refused", "connectionrefused"), ObjectStoreUnavailable, "it refuses connections"),
    (("timedout", "timed out"), ObjectStoreStalled, "it does not respond in time"),
    (
        ("invalid list response",),
        ObjectStoreUnavailable,
        "its response is not a listing: is the endpoint right?",
    ),
)
"""Maps words in obstore's error text, for failures that have no code, to our error class and
message."""
_PASSING = (HTTPStatus.REQUEST_TIMEOUT, HTTPStatus.CONFLICT, HTTPStatus.TOO_MANY_REQUESTS)
_THROTTLED = ("SlowDown", "ServerBusy", "Throttling", "ThrottlingException", "RequestLimitExceeded")
_PASSING_CODES = ("RequestTimeout", "NoSuchUpload", "IDPCommunicationError", *_THROTTLED)


class ChecksumWanted(ObjectStoreDenied):
    """The bucket rejects uploads without a checksum header, as one with Object Lock does."""


class Unexplained404(ObjectStoreUnavailable):
    """The response was a 404 without the store's code for a missing object. Gateways send that
    while they have no route to the store."""


def missing(key: str) -> ObjectMissing:
    """Return the error for an object that the store does not have."""
    return ObjectMissing(f"the object {key} does not exist")


def _is_passing(status: int, code: str) -> bool:
    return status in _PASSING or status >= 500 or code in _PASSING_CODES


def _status_of(error: Exception) -> int:
    """Return the HTTP status in an exception of obstore, or 0 if it has none."""
    found = _STATUS.search(str(error))
    return int(found[1]) if found else 404 if isinstance(error, FileNotFoundError) else 0


def is_past_the_end(error: Exception) -> bool:
    """Return whether a read failed because its byte range begins at or after the object's end.

    For a range exactly at the end, Azurite (Azure's emulator) sends an empty range, which the
    client library obstore rejects.
    """
    is_refused = _status_of(error) == HTTPStatus.REQUESTED_RANGE_NOT_SATISFIABLE
    return is_refused or _EMPTY_RANGE.search(str(error)) is not None


def explained(
    error: Exception, server: str, key: str = "", names: InputNames = BROKER_INPUTS
) -> ObjectStoreError:
    """Translate an exception of obstore into our error. `server` names the store in the message,
    and `key` is the object that had to exist, if any."""
    text, status = str(error), _status_of(error)
    found = _CODE.search(text)
    code = found[1] if found else ""
    said = f"({' '.join(filter(None, [str(status or ''), code]))})"
    if _OF_CREDENTIALS.search(text):
        if _is_passing(status, code):
            return ObjectStoreUnavailable(f"the token service of {server} has failed {said}")
        return ObjectStoreDenied(
            f"there are no credentials for {server}: {names.no_key}, or the service that gives "
            "tokens does not give one"
        )
    if code in _MEANINGS:
        return ObjectStoreDenied(f"{_MEANINGS[code].format(names=names)}, says {server} {said}")
    if "redirect without LOCATION" in text:
        return ObjectStoreDenied(_REGION.format(names=names))
    if status == HTTPStatus.NOT_FOUND and key and _NO_OBJECT.search(text):
        return missing(key)
    if status == HTTPStatus.NOT_FOUND and (key or not code):
        return Unexplained404(
            f"{server} does not find the address {said}: are bucket and endpoint right, and does a "
            "gateway reach the store?"
        )
    if 400 <= status < 500 and _RETAINED.search(text):
        return ObjectStoreDenied(f"{server} has a retention policy or a hold on it {said}")
    if status == HTTPStatus.BAD_REQUEST and code != "BadDigest" and _OF_CHECKSUMS.search(text):
        advice = "set AWS_CHECKSUM_ALGORITHM to one that it knows"
        return ChecksumWanted(f"{server} wants another checksum of uploads {said}: {advice}")
    if status or code:
        return _of_response(status, code, server, said)
    return _without_response(text.lower(), server, names)


def _of_response(status: int, code: str, server: str, said: str) -> ObjectStoreError:
    if status in (HTTPStatus.UNAUTHORIZED, HTTPStatus.FORBIDDEN) or code == "AccessDenied":
        advice = "check the credentials, their permissions, and the bucket's name"
        return ObjectStoreDenied(f"{server} denies access {said}: {advice}")
    if code in ("BadDigest", "XAmzContentSHA256Mismatch"):
        return ObjectStoreUnavailable(f"{server} has got other bytes than were sent {said}")
    if status == HTTPStatus.TOO_MANY_REQUESTS or code in _THROTTLED:
        return ObjectStoreUnavailable(f"{server} throttles requests {said}")
    if status >= 300 and not _is_passing(status, code):
        return ObjectStoreDenied(
            f"{server} refuses the request {said}: are bucket and endpoint right?"
        )
    return ObjectStoreUnavailable(f"{server} has failed {said}")


def _without_response(text: str, server: str, names: InputNames) -> ObjectStoreError:
    for words, kind, cause in _CAUSES:
        if any(word in text for word in words):
            return kind(f"{server} cannot be used: {cause.format(names=names)}")
    return ObjectStoreUnavailable(f"{server} cannot be used: the connection has failed")
