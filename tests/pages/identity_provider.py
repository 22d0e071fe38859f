"""A mock of an identity provider, which gives every client a token."""

from tests.kits.live.waiting import wait_for
from tests.kits.pages.reader import SOON_S

PROVIDER = """
import base64, json, time
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from joserfc import jwk, jwt

KEY = jwk.RSAKey.generate_key(2048, {"kid": "1"})

class Provider(BaseHTTPRequestHandler):
    def do_GET(self):
        self.answer({"keys": [KEY.as_dict(private=False)]})

    def do_POST(self):
        self.rfile.read(int(self.headers["Content-Length"]))
        user = base64.b64decode(self.headers["Authorization"].split()[1]).decode().split(":")[0]
        claims = {"groups": ["/" + user.removesuffix("-app")], "aud": "kafka"}
        claims |= {"sub": user.encode().hex(), "preferred_username": f"service-account-{user}"}
        claims |= {"iss": "http://127.0.0.1:8000/realms/company", "exp": int(time.time()) + 3600}
        self.answer({"access_token": jwt.encode({"alg": "RS256", "kid": "1"}, claims, KEY)})

    def answer(self, document):
        self.send_response(200)
        self.send_header("Content-Type", "application/json")
        self.end_headers()
        self.wfile.write(json.dumps(document).encode())

server = ThreadingHTTPServer(("127.0.0.1", 8000), Provider)
print("listening", flush=True)
server.serve_forever()
"""


def start_provider(machine):
    machine.save("provider.py", PROVIDER)
    provider = machine.start("python provider.py")
    wait_for(lambda: "listening" in provider.output, SOON_S, "the provider")
