"""A small S3 server on loopback, in memory, that can be slow, throttle, fail and give short pages.

It follows Amazon's API reference, and takes GCS's XML API too. It looks at the access key, and not
at signatures: `make interop` has a real server.
"""

import json
import os
import re
import ssl
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from hashlib import sha256
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import Any
from unittest.mock import patch
from urllib.parse import parse_qsl, unquote, urlsplit

import trustme

BUCKET, ACCESS_KEY, SECRET_KEY = "tiered", "AKIDOFTHETESTS", "secret/of+the/tests"
PART_BYTES_MIN = 5 * 1024 * 1024
PIECE_BYTES = 64 * 1024
DROP = (0, "")
"""As a fault: the connection is closed without a response."""
_MODIFIED = "2026-01-02T03:04:05.000Z"
_OF_CLOUDS = re.compile(r"(AWS|AZURE|GOOGLE|IDENTITY)_.*|SERVICE_ACCOUNT|.*_PROXY", re.IGNORECASE)


@contextmanager
def without_cloud_variables() -> Iterator[None]:
    """Nothing of the machine's own accounts or proxies reaches the library, or a broker."""
    kept = {name: value for name, value in os.environ.items() if not _OF_CLOUDS.fullmatch(name)}
    with patch.dict(os.environ, kept, clear=True):
        yield


class S3Server(ThreadingHTTPServer):
    """One bucket."""

    request_queue_size = 128

    def __init__(self, authority: Path | None = None) -> None:
        """With `authority` it speaks TLS, and writes the certificate to trust into that file."""
        super().__init__(("127.0.0.1", 0), _Handler)
        self.endpoint = f"{'https' if authority else 'http'}://127.0.0.1:{self.server_port}"
        self._authority = authority
        if authority is not None:
            issuer, context = trustme.CA(), ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
            issuer.cert_pem.write_to_path(authority)
            issuer.issue_cert("127.0.0.1").configure_cert(context)
            self.socket = context.wrap_socket(
                self.socket, server_side=True, do_handshake_on_connect=False
            )
        self.objects: dict[str, bytes] = {}
        self.uploads: dict[str, dict[int, bytes]] = {}
        """Those in parts that were neither completed nor aborted."""
        self.operations: list[str] = []
        self.signed_bytes = 0
        """Of the bodies that came with their SHA-256."""
        self.flips_bits = False
        """In the bodies of uploads, on their way. Only then is their SHA-256 checked."""
        self.is_locked = False
        """As with Object Lock, an upload needs a checksum in a header."""
        self.is_versioned = False
        """Responses name a version. Noncurrent ones are not kept."""
        self.retained: set[str] = set()
        """A retention policy keeps the objects with these keys."""
        self.on_piece: Callable[[], object] | None = None
        """It is called before each piece of a body is read or sent, and may block."""
        self.last_headers: Any = {}
        self.page_keys: Callable[[], int] = lambda: 1000
        self.delay_s = 0.0
        self.sent_bytes = 0
        self.sends_empty_ranges = False
        """As Azurite does, for one that begins at the end."""
        self.keeps_parts = True
        """Otherwise an object in parts is stored empty: for benchmarks that never read it."""
        self.fault: Callable[[str], tuple[int, str] | None] = lambda operation: None
        """The status and the code of the error for an operation. It may block."""

    def settings(self, scheme: str = "s3") -> dict[str, str]:
        """A broker's settings: fixed credentials, and this server."""
        account = {"gcs_base_url": self.endpoint, "disable_oauth": True}
        account |= dict.fromkeys(("client_email", "private_key", "private_key_id"), "")
        found = {
            "remote.log.storage.endpoint": self.endpoint,
            "remote.log.storage.access.key": ACCESS_KEY,
            "remote.log.storage.secret.key": json.dumps(account) if scheme == "gs" else SECRET_KEY,
        }
        if self._authority is not None:
            found["remote.log.storage.truststore.location"] = str(self._authority)
        return found

    def handle_error(self, request: Any, client_address: Any) -> None:
        """Clients that give up are part of the tests."""
        with suppress(ConnectionError, ssl.SSLError):
            raise  # noqa: PLE0704


@contextmanager
def serving(authority: Path | None = None) -> Iterator[S3Server]:
    with without_cloud_variables(), S3Server(authority) as server:
        thread = threading.Thread(target=server.serve_forever, args=(0.01,))
        thread.start()
        try:
            yield server
        finally:
            server.shutdown()
            thread.join()


def _xml(root: str, *inner: str, **fields: object) -> str:
    items = "".join(f"<{name}>{value}</{name}>" for name, value in fields.items())
    return f"<{root}>{items}{''.join(inner)}</{root}>"


class _Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True
    server: S3Server

    def log_message(self, format: str, *args: Any) -> None:
        pass

    def serve(self) -> None:
        url = urlsplit(self.path)
        bucket, _, self.key = unquote(url.path)[1:].partition("/")
        self.query = dict(parse_qsl(url.query, keep_blank_values=True))
        length = int(self.headers.get("Content-Length", 0))
        self.body = b"".join([self.rfile.read(end - at) for at, end in self._pieces(length)])
        if len(self.body) < length:
            raise ConnectionResetError
        self.server.last_headers = self.headers
        digest = self.headers.get("x-amz-content-sha256", "UNSIGNED-PAYLOAD")
        if digest != "UNSIGNED-PAYLOAD":
            self.server.signed_bytes += length
        if self.server.flips_bits and self.command == "PUT" and length:
            self.body = bytes([self.body[0] ^ 1]) + self.body[1:]
            if digest not in ("UNSIGNED-PAYLOAD", sha256(self.body).hexdigest()):
                self._error(400, "XAmzContentSHA256Mismatch")
                return
        self.source = self.headers.get("x-amz-copy-source") or self.headers["x-goog-copy-source"]
        operation = self._operation()
        self.server.operations.append(operation)
        time.sleep(self.server.delay_s)  # the distance to a real store
        signed = re.search(r"Credential=([^/]*)", self.headers.get("Authorization", ""))
        has_checksum = any(name.startswith("x-amz-checksum-") for name in self.headers)
        if (fault := self.server.fault(operation)) == DROP:
            self.close_connection = True
        elif fault is not None:
            self._error(*fault)
        elif signed and signed[1] != ACCESS_KEY:
            self._error(403, "InvalidAccessKeyId")
        elif bucket != BUCKET:
            self._error(404, "NoSuchBucket")
        elif self.server.is_locked and operation in ("put", "part") and not has_checksum:
            self._error(400, "MissingContentMD5")
        else:
            getattr(self, f"_{operation}")()

    do_GET = do_PUT = do_POST = do_DELETE = serve  # noqa: N815

    def _pieces(self, length: int) -> Iterator[tuple[int, int]]:
        pause = self.server.on_piece
        step = PIECE_BYTES if pause else length or 1
        for at in range(0, length, step):
            if pause:
                pause()
            yield at, min(length, at + step)

    def _operation(self) -> str:
        if "uploadId" in self.query:
            return {"PUT": "part", "POST": "complete", "DELETE": "abort"}[self.command]
        if self.command == "POST":
            return "begin" if "uploads" in self.query else "delete_many"
        if self.command == "GET":
            return "get" if self.key else "list"
        return "copy" if self.source else self.command.lower()

    def _reply(self, status: int, body: str | memoryview = "", span: str = "") -> None:
        data = body.encode() if isinstance(body, str) else body
        self.send_response(status)
        self.send_header("Content-Length", str(len(data)))
        self.send_header("ETag", '"1"')
        self.send_header("Last-Modified", "Fri, 02 Jan 2026 03:04:05 GMT")
        if self.server.is_versioned:
            self.send_header("x-amz-version-id", "1")
        if span:
            self.send_header("Content-Range", f"bytes {span}")
        self.end_headers()
        self.server.sent_bytes += len(data)
        for at, end in self._pieces(len(data)):
            self.wfile.write(data[at:end])

    def _error(self, status: int, code: str) -> None:
        """Amazon's errors repeat the key and the signature."""
        self._reply(status, _xml("Error", Code=code, Message=self.headers["Authorization"]))

    def _put(self) -> None:
        self.server.objects[self.key] = self.body
        self._reply(200)

    def _copy(self) -> None:
        data = self.server.objects.get(unquote(self.source).lstrip("/").partition("/")[2])
        if data is None:
            return self._error(404, "NoSuchKey")
        self.server.objects[self.key] = data
        return self._reply(200, _xml("CopyObjectResult", ETag="1"))

    def _get(self) -> None:
        data = self.server.objects.get(self.key)
        if data is None:
            return self._error(404, "NoSuchKey")
        first, last = map(int, re.findall(r"[0-9]+", self.headers["Range"]))
        if first >= len(data) + self.server.sends_empty_ranges:
            return self._error(416, "InvalidRange")
        last = min(last, len(data) - 1)
        return self._reply(206, memoryview(data)[first : last + 1], f"{first}-{last}/{len(data)}")

    def _delete(self) -> None:
        """Only GCS's client sends this, and there a missing object is an error."""
        if self.key in self.server.retained:
            return self._error(403, "RetentionPolicyNotMet")
        if self.server.objects.pop(self.key, None) is None:
            return self._error(404, "NoSuchKey")
        return self._reply(204)

    def _delete_many(self) -> None:
        keys = re.findall(r"<Key>(.*?)</Key>", self.body.decode())
        if len(keys) > 1000:
            return self._error(400, "MalformedXML")
        results = []
        for key in keys:
            if key in self.server.retained:
                results.append(_xml("Error", Key=key, Code="AccessDenied", Message="retained"))
            else:
                self.server.objects.pop(key, None)
                results.append(_xml("Deleted", Key=key))
        return self._reply(200, _xml("DeleteResult", *results))

    def _begin(self) -> None:
        upload = os.urandom(8).hex()
        self.server.uploads[upload] = {}
        self._reply(200, _xml("InitiateMultipartUploadResult", UploadId=upload))

    def _part(self) -> None:
        parts = self.server.uploads.get(self.query["uploadId"])
        if parts is None:
            return self._error(404, "NoSuchUpload")
        parts[int(self.query["partNumber"])] = self.body if self.server.keeps_parts else b""
        return self._reply(200)

    def _complete(self) -> None:
        numbers = re.findall(rb"<PartNumber>([0-9]+)", self.body)
        parts = [self.server.uploads[self.query["uploadId"]][int(each)] for each in numbers]
        if any(0 < len(part) < PART_BYTES_MIN for part in parts[:-1]):
            return self._error(400, "EntityTooSmall")
        self.server.objects[self.key] = b"".join(parts)
        del self.server.uploads[self.query["uploadId"]]
        return self._reply(200, _xml("CompleteMultipartUploadResult", ETag="1"))

    def _abort(self) -> None:
        self.server.uploads.pop(self.query["uploadId"], None)
        self._reply(204)

    def _list(self) -> None:
        prefix, sizes = self.query.get("prefix", ""), {}
        after = self.query.get("continuation-token", "t")[1:] or self.query.get("start-after", "")
        for key, data in self.server.objects.copy().items():
            if key.startswith(prefix):
                name, slash, _ = key[len(prefix) :].partition("/")
                is_folder = slash and "delimiter" in self.query
                sizes[f"{prefix}{name}/" if is_folder else key] = len(data)
        names = sorted(name for name in sizes if name > after)
        page = names[: self.server.page_keys()]
        items = [
            _xml("CommonPrefixes", Prefix=name)
            if name.endswith("/")
            else _xml("Contents", Key=name, Size=sizes[name], LastModified=_MODIFIED)
            for name in page
        ]
        if len(page) < len(names):
            items.append(_xml("NextContinuationToken", f"t{page[-1] if page else after}"))
        self._reply(200, _xml("ListBucketResult", *items))
