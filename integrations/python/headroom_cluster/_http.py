"""Calls to the leading allocator. Each is repeated while the allocator restarts, or another one takes over."""

import http.client
import io
import json
import shutil
import ssl
import time
from collections.abc import Mapping
from contextlib import closing
from typing import IO, Any
from urllib.parse import urlencode, urlsplit

from ._errors import ApiError, HeadroomError, Unreachable, warn

Json = dict[str, Any]

DEFAULT_PORT = 5050
CONNECT_TIMEOUT_S = 5
READ_TIMEOUT_S = 120
RETRY_PAUSE_S = 0.25
# A wrong address should be reported soon, but a running `map` should survive a reboot of the allocator.
FIRST_CALL_TIMEOUT_S = 10
LATER_CALL_TIMEOUT_S = 600
WARN_AFTER_S = 30
# A standby's redirection, and what the allocator or a proxy answers while none leads.
TEMPORARY_STATUSES = (307, 502, 503, 504)


class Transport:
    """`addresses` are `HOST:PORT`, separated by commas. Several threads may call at once."""

    def __init__(self, addresses: str, tls: ssl.SSLContext | None, token: str | None = None) -> None:
        if addresses.startswith("zk://"):
            raise HeadroomError("this client does not ask ZooKeeper; name the allocators as HOST:PORT,HOST:PORT")
        self._addresses = [address.strip().split("://")[-1].rstrip("/") for address in addresses.split(",")]
        self._leader = self._addresses[0]
        self._tls = tls
        self._headers = {"Authorization": f"Bearer {token}"} if token else {}
        self._has_connected = False

    def json(self, method: str, path: str, query: Json | None = None, body: Json | IO[bytes] | None = None) -> Json:
        answer = io.BytesIO()
        self.call(method, path, answer, query, body)
        decoded: Json = json.loads(answer.getvalue())
        return decoded

    def call(
        self, method: str, path: str, into: IO[bytes], query: Json | None = None, body: Json | IO[bytes] | None = None
    ) -> Mapping[str, str]:
        """Writes the answer's body to `into`, and returns its headers in lower case."""
        target = f"{path}?{urlencode(query)}" if query else path
        failed_at = None
        has_warned = False
        tries = 0
        while True:
            address = self._leader
            location = None
            try:
                status, headers = self._send(address, method, target, body, into)
            except ssl.SSLCertVerificationError as error:
                problem = f"{address} is not the cluster that you trust: {error.verify_message}"
                # Later, it is most likely the login page of another network. Nothing was sent to it.
                if not self._has_connected:
                    raise HeadroomError(problem) from None
            except (OSError, http.client.HTTPException) as error:
                problem = str(error)
            else:
                if status == 200:
                    self._has_connected = True
                    return headers
                problem = _message(into) or f"it answers {status}"
                if status not in TEMPORARY_STATUSES:
                    raise ApiError(status, problem)
                location = urlsplit(headers.get("location", "")).netloc
            failed_at = failed_at or time.monotonic()
            failing_s = time.monotonic() - failed_at
            message = f"the allocator at {address} is not available: {problem}"
            if failing_s > (LATER_CALL_TIMEOUT_S if self._has_connected else FIRST_CALL_TIMEOUT_S):
                raise Unreachable(message)
            if failing_s > WARN_AFTER_S and not has_warned:
                has_warned = True
                warn(f"{message}; trying again")
            tries += 1
            self._leader = location or self._addresses[tries % len(self._addresses)]
            time.sleep(RETRY_PAUSE_S)

    def _send(
        self, address: str, method: str, target: str, body: Json | IO[bytes] | None, into: IO[bytes]
    ) -> tuple[int, dict[str, str]]:
        headers = dict(self._headers)
        if isinstance(body, dict):
            body = io.BytesIO(json.dumps(body).encode())
            headers["Content-Type"] = "application/json"
        elif body is not None:
            headers["Content-Type"] = "application/octet-stream"
        if body is not None:
            headers["Content-Length"] = str(body.seek(0, io.SEEK_END))
            body.seek(0)
        with closing(self._connect(address)) as connection:
            try:
                connection.request(method, target, body, headers)
            except (ConnectionError, ssl.SSLEOFError):
                # The allocator refuses a file before all of it is sent, and its answer says why.
                pass
            answer = connection.getresponse()
            into.seek(0)
            into.truncate()
            shutil.copyfileobj(answer, into)
            if answer.length:
                raise http.client.IncompleteRead(b"", answer.length)
            return answer.status, {name.lower(): value for name, value in answer.getheaders()}

    def _connect(self, address: str) -> http.client.HTTPConnection:
        parts = urlsplit(f"//{address}")
        place = (parts.hostname or "", parts.port or DEFAULT_PORT)
        if self._tls is None:
            connection = http.client.HTTPConnection(*place, timeout=CONNECT_TIMEOUT_S)
        else:
            connection = http.client.HTTPSConnection(*place, timeout=CONNECT_TIMEOUT_S, context=self._tls)
        connection.connect()
        connection.sock.settimeout(READ_TIMEOUT_S)
        return connection


def _message(body: IO[bytes]) -> str:
    body.seek(0)
    text = body.read(4096).decode(errors="replace").strip()
    try:
        return str(json.loads(text)["error"])
    except (ValueError, KeyError, TypeError):
        return text
