"""A small OpenID provider on loopback, whose responses a test can spoil."""

import hashlib
import json
import secrets
import threading
from base64 import b64encode, urlsafe_b64encode
from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from urllib.parse import parse_qsl, urlencode, urlsplit

from joserfc import jwt
from joserfc.jwk import ECKey

CLIENT_ID, CLIENT_SECRET, AUDIENCE = "console", "the-client-secret", "kafka"
LIFETIME_S = 40
INVALID_GRANT = 400, {"error": "invalid_grant"}


def new_key(name):
    return ECKey.generate_key("P-256", {"kid": name})


class MockProvider:
    """Codes and refresh tokens work once. The attributes that end in `_changes` replace fields of
    what it sends, and None removes one."""

    def __init__(self, issuer):
        self.issuer, self.key, self.id_key = issuer, new_key("first"), None
        self.now_s = lambda: 0
        self.discovery_changes, self.response_changes = {}, {}
        self.id_changes, self.access_changes = {}, {}
        self.failure = None
        """The status and the body of all responses."""
        self.on_request = lambda: None
        """Runs for each form, and may return the response."""
        self.codes, self.refresh_tokens = {}, {}
        self.issued, self.forms, self.logins = [], [], []

    def key_set(self):
        return {"keys": [self.key.as_dict(private=False)]}

    def authorize(self, url, user):
        """Where the browser is sent, once the user has logged in at `url`."""
        assert url.startswith(f"{self.issuer}/authorize?")
        asked, code = dict(parse_qsl(urlsplit(url).query)), secrets.token_urlsafe()
        assert (asked["response_type"], asked["code_challenge_method"]) == ("code", "S256")
        assert asked["client_id"] == CLIENT_ID and "openid" in asked["scope"].split()
        self.codes[code] = user, asked
        self.logins.append(asked)
        query = urlencode({"code": code, "state": asked["state"], "iss": self.issuer})
        return f"{asked['redirect_uri']}?{query}"

    def respond(self, path, authorization, form):
        if self.failure:
            return self.failure
        if path == "/.well-known/openid-configuration":
            return 200, self._discovery()
        if path == "/keys":
            return 200, self.key_set()
        self.forms.append(form | {"authorization": authorization})
        if response := self.on_request():
            return response
        if not self._is_client(authorization, form):
            return 401, {"error": "invalid_client"}
        if path == "/revoke":
            self.refresh_tokens.pop(form["token"], None)
            return 200, {}
        if form["grant_type"] == "refresh_token":
            user = self.refresh_tokens.pop(form["refresh_token"], None)
            return self._tokens(user, None) if user else INVALID_GRANT
        user, asked = self.codes.pop(form["code"], (None, None))
        digest = hashlib.sha256(form["code_verifier"].encode()).digest()
        proof = urlsafe_b64encode(digest).decode().rstrip("="), form["redirect_uri"]
        if not user or proof != (asked["code_challenge"], asked["redirect_uri"]):
            return INVALID_GRANT
        return self._tokens(user, asked["nonce"])

    def _is_client(self, authorization, form):
        (method,) = self._discovery()["token_endpoint_auth_methods_supported"]
        if method == "client_secret_basic":
            pair = b64encode(f"{CLIENT_ID}:{CLIENT_SECRET}".encode()).decode()
            return authorization == f"Basic {pair}"
        secret = CLIENT_SECRET if method == "client_secret_post" else None
        return (form.get("client_id"), form.get("client_secret")) == (CLIENT_ID, secret)

    def _discovery(self):
        paths = {"authorization": "authorize", "token": "token", "revocation": "revoke"}
        fields = {f"{name}_endpoint": f"{self.issuer}/{path}" for name, path in paths.items()}
        fields |= {"issuer": self.issuer, "jwks_uri": f"{self.issuer}/keys"}
        fields["end_session_endpoint"] = f"{self.issuer}/leave"
        fields["token_endpoint_auth_methods_supported"] = ["client_secret_basic"]
        fields["authorization_response_iss_parameter_supported"] = True
        return _changed(fields, self.discovery_changes)

    def _tokens(self, user, nonce):
        now_s = int(self.now_s())
        claims = {"iss": self.issuer, "sub": user, "iat": now_s, "exp": now_s + LIFETIME_S}
        access = _changed(claims | {"aud": AUDIENCE}, self.access_changes)
        about = {"aud": CLIENT_ID, "nonce": nonce, "preferred_username": user.title()}
        identity = _changed(claims | about, self.id_changes)
        tokens = {
            "access_token": _signed(access, self.key),
            "id_token": _signed(identity, self.id_key or self.key),
            "refresh_token": secrets.token_urlsafe(),
        }
        self.refresh_tokens[tokens["refresh_token"]] = user
        self.issued += tokens.values()
        rest = {"token_type": "Bearer", "expires_in": LIFETIME_S}
        return 200, _changed(tokens | rest, self.response_changes)


def _changed(fields, changes):
    return {name: value for name, value in (fields | changes).items() if value is not None}


def _signed(claims, key):
    return jwt.encode({"alg": "ES256", "kid": key.kid}, claims, key)


@contextmanager
def mock_provider():
    class Handler(BaseHTTPRequestHandler):
        def do_GET(self):
            form = self.rfile.read(int(self.headers.get("content-length", 0))).decode()
            authorization = self.headers.get("authorization")
            status, body = provider.respond(self.path, authorization, dict(parse_qsl(form)))
            self.send_response(status)
            self.end_headers()
            self.wfile.write(body if isinstance(body, bytes) else json.dumps(body).encode())

        def do_POST(self):
            self.do_GET()

        def log_message(self, *_):
            pass

    with ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server:
        provider = MockProvider(f"http://127.0.0.1:{server.server_port}")
        thread = threading.Thread(target=server.serve_forever, args=(0.01,))
        thread.start()
        try:
            yield provider
        finally:
            server.shutdown()
            thread.join()
