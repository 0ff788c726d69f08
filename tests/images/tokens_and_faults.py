"""The servers of registries.sh that Debian's registry lacks. The argument is the only valid login, in base64."""

import base64
import json
import ssl
import subprocess
import sys
import threading
import time
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from urllib.error import HTTPError
from urllib.parse import parse_qs, urlsplit
from urllib.request import Request, urlopen


def encode(data: bytes) -> bytes:
    return base64.urlsafe_b64encode(data).rstrip(b"=")


class Tokens(BaseHTTPRequestHandler):
    """Everybody may pull what is in `library`."""

    def do_GET(self) -> None:
        query = parse_qs(urlsplit(self.path).query)
        kind, name, action = query["scope"][0].split(":")
        is_allowed = name.startswith("library/") or self.headers["Authorization"] == f"Basic {sys.argv[1]}"
        access = [{"type": kind, "name": name, "actions": [action] if is_allowed else []}]
        header = {"alg": "RS256", "x5c": ["".join(Path("hub.pem").read_text().splitlines()[1:-1])]}
        claims = {"iss": "hub", "aud": query["service"][0], "exp": int(time.time()) + 300, "access": access}
        signed = b".".join(encode(json.dumps(part).encode()) for part in (header, claims))
        signature = subprocess.check_output(["openssl", "dgst", "-sha256", "-sign", "key"], input=signed)
        body = json.dumps({"token": (signed + b"." + encode(signature)).decode()}).encode()
        self.send_response(200)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)


def has_fault(name: str) -> bool:
    return Path("fault").read_text().strip() == name


def has_fault_once(name: str) -> bool:
    if not has_fault(name):
        return False
    Path("fault").write_text("")
    return True


class Faults(BaseHTTPRequestHandler):
    """Notes each request in `requests.log`."""

    def answer(self, status: int, *headers: tuple[str, str], body: bytes = b"") -> None:
        self.send_response(status)
        for header in (*headers, ("Content-Length", str(len(body)))):
            self.send_header(*header)
        self.end_headers()
        if self.command == "GET":
            self.wfile.write(body)

    def refuses(self) -> bool:
        has_token = self.headers["Authorization"] == "Bearer granted"
        if self.path.startswith("/token"):
            self.answer(200, body=b'{"token": "granted"}')
        elif has_fault("429"):
            self.answer(429)
        elif has_fault("429 for hours"):
            self.answer(429, ("Retry-After", "21600"), ("RateLimit-Limit", "100;w=21600"))
        elif has_fault("503"):
            self.answer(503)
        elif has_fault("412"):
            self.answer(412, body=b'{"errors": [{"code": "DENIED", "message": "it has not been scanned"}]}')
        elif has_fault("no HEAD") and self.command == "HEAD":
            self.answer(405)
        elif has_fault("schema 1"):
            self.answer(200, ("Docker-Content-Digest", "sha256:" + "1" * 64), body=b'{"schemaVersion": 1}')
        elif has_fault("signed URLs") and not has_token:
            challenges = ['Basic realm="files"', 'Bearer realm="http://allocator:5002/token"']
            self.answer(401, *(("WWW-Authenticate", challenge) for challenge in challenges))
        elif has_fault("signed URLs") and "/blobs/" in self.path:
            self.answer(307, ("Location", f"http://allocator:5004{self.path}"))
        else:
            return False
        return True

    def do_GET(self) -> None:
        with Path("requests.log").open("a") as log:
            print(self.client_address[0], self.command, self.path, self.headers["Range"], file=log)
        while has_fault("silent"):
            time.sleep(0.1)
        if has_fault_once("slow once"):
            time.sleep(9)
        if self.refuses():
            return None
        url = f"http://localhost:5000{self.path}"
        try:
            body = urlopen(Request(url, headers={"Accept": self.headers["Accept"]})).read()
        except HTTPError as error:
            return self.answer(error.code)
        is_layer = not body.startswith(b"{")
        if is_layer and has_fault("redirect"):
            return self.answer(307, ("Location", url.replace("localhost", "allocator")))
        if is_layer and has_fault_once("500 once"):
            return self.answer(500)
        if has_fault("damaged layer" if is_layer else "damaged manifest"):
            # In gzip, this byte belongs to the time, which no checksum covers.
            body = body[:5] + b"X" + body[6:]
        has_range = self.headers["Range"] and has_fault("short connections")
        body = body[int(self.headers["Range"].removeprefix("bytes=").rstrip("-")) :] if has_range else body
        self.send_response(206 if has_range else 200)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        if self.command == "GET":
            self.send_body(body, is_layer)
        return None

    def send_body(self, body: bytes, is_layer: bool) -> None:
        if has_fault("short connections"):
            self.wfile.write(body[: 200 << 10])
            return
        self.wfile.write(body[: len(body) // 2])
        while is_layer and has_fault("stall"):
            time.sleep(0.1)
        if not (is_layer and has_fault_once("break once")):
            self.wfile.write(body[len(body) // 2 :])

    do_HEAD = do_GET


class SignedUrls(Faults):
    """As S3 does, it refuses a request that has a token too."""

    def refuses(self) -> bool:
        if self.headers["Authorization"]:
            self.answer(400)
        return bool(self.headers["Authorization"])


tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
tls.load_cert_chain("hub.pem", "key")
tokens = ThreadingHTTPServer(("", 5003), Tokens)
tokens.socket = tls.wrap_socket(tokens.socket, server_side=True)
threading.Thread(target=tokens.serve_forever, daemon=True).start()
threading.Thread(target=ThreadingHTTPServer(("", 5004), SignedUrls).serve_forever, daemon=True).start()
ThreadingHTTPServer(("", 5002), Faults).serve_forever()
