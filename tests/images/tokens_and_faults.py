"""The two servers of registries.sh that Debian's registry lacks. The argument is the only valid login, in base64."""

import base64
import json
import ssl
import subprocess
import sys
import threading
import time
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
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


class Faults(BaseHTTPRequestHandler):
    def do_GET(self) -> None:
        while has_fault("silent"):
            time.sleep(0.1)
        if has_fault("429"):
            return self.send_error(429)
        url = f"http://localhost:5000{self.path}"
        body = urlopen(Request(url, headers={"Accept": self.headers["Accept"]})).read()
        is_layer = not body.startswith(b"{")
        if is_layer and has_fault("redirect"):
            self.send_response(307)
            self.send_header("Location", url.replace("localhost", "allocator"))
            return self.end_headers()
        if has_fault("damaged layer" if is_layer else "damaged manifest"):
            # In gzip, this byte belongs to the time, which no checksum covers.
            body = body[:5] + b"X" + body[6:]
        self.send_response(200)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        if self.command == "GET":
            self.wfile.write(body[: len(body) // 2])
            while is_layer and has_fault("stall"):
                time.sleep(0.1)
            self.wfile.write(body[len(body) // 2 :])

    do_HEAD = do_GET


tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
tls.load_cert_chain("hub.pem", "key")
tokens = ThreadingHTTPServer(("", 5003), Tokens)
tokens.socket = tls.wrap_socket(tokens.socket, server_side=True)
threading.Thread(target=tokens.serve_forever, daemon=True).start()
ThreadingHTTPServer(("", 5002), Faults).serve_forever()
