"""Calls to the leading allocator. Each is repeated while the allocator restarts, or another one takes over."""

import http.client
import io
import json
import os
import ssl
import time
import weakref
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from typing import IO, Any
from urllib.parse import urlencode, urlsplit

from ._errors import ApiError, HeadroomError, Unreachable, warn

Json = dict[str, Any]

DEFAULT_PORT = 5050
CONNECT_TIMEOUT_S = 5
READ_TIMEOUT_S = 120
RETRY_PAUSE_S = 0.25
BLOCK_BYTES = 256 << 10
MAX_IDLE_CONNECTIONS = 4
MAX_IDLE_S = 5
# A wrong address should be reported soon, but a running `map` should survive a reboot of the allocator.
FIRST_CALL_TIMEOUT_S = 10
LATER_CALL_TIMEOUT_S = 600
WARN_AFTER_S = 30
# A standby's redirection, and what the allocator or a proxy answers while none leads.
TEMPORARY_STATUSES = (307, 502, 503, 504)


class _CannotWrite(Exception):
    """An error of the file that takes an answer. Unlike those of the network, it is no reason to ask again."""

    def __init__(self, error: OSError) -> None:
        self.error = error


@contextmanager
def _writing() -> Iterator[None]:
    try:
        yield
    except OSError as error:
        raise _CannotWrite(error) from None


class Transport:
    """`addresses` are `HOST:PORT`, separated by commas. Several threads may call at once."""

    def __init__(
        self,
        addresses: str,
        tls: ssl.SSLContext | None,
        headers: Mapping[str, str] | None = None,
        *,
        server_name: str | None = None,
        also_temporary: Sequence[int] = (),
    ) -> None:
        """`server_name` is what the certificate has to name, if that is not the address."""
        if addresses.startswith("zk://"):
            raise HeadroomError("this client does not ask ZooKeeper; name the allocators as HOST:PORT,HOST:PORT")
        self.addresses = addresses
        self._addresses = [address.strip().split("://")[-1].rstrip("/") for address in addresses.split(",")]
        self._leader = self._addresses[0]
        self._tls = tls
        self._server_name = server_name
        self._temporary = (*TEMPORARY_STATUSES, *also_temporary)
        self._headers = dict(headers or {})
        # Each with its address and process, and since when it is idle.
        self._idle: list[tuple[http.client.HTTPConnection, tuple[str, int], float]] = []
        weakref.finalize(self, _close_all, self._idle)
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
            except _CannotWrite as failure:
                raise failure.error from None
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
                if status not in self._temporary:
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
        connection = self._take_idle(address) or self._connect(address)
        try:
            try:
                connection.request(method, target, body, headers)
            except (ConnectionError, ssl.SSLEOFError):
                # The allocator refuses a file before all of it is sent, and its answer says why.
                pass
            answer = connection.getresponse()
            with _writing():
                into.seek(0)
                into.truncate()
            while block := answer.read(BLOCK_BYTES):
                with _writing():
                    into.write(block)
            if answer.length:
                raise http.client.IncompleteRead(b"", answer.length)
        except BaseException:
            connection.close()
            raise
        if answer.status == 200 and not answer.will_close and len(self._idle) < MAX_IDLE_CONNECTIONS:
            self._idle.append((connection, (address, os.getpid()), time.time()))
        else:
            connection.close()
        return answer.status, {name.lower(): value for name, value in answer.getheaders()}

    def _take_idle(self, address: str) -> http.client.HTTPConnection | None:
        with suppress(IndexError):
            while True:
                connection, owner, since = self._idle.pop()
                # The wall clock also runs while a laptop sleeps.
                if owner == (address, os.getpid()) and 0 <= time.time() - since < MAX_IDLE_S:
                    return connection
                connection.close()
        return None

    def _connect(self, address: str) -> http.client.HTTPConnection:
        parts = urlsplit(f"//{address}")
        host = parts.hostname or ""
        connection = http.client.HTTPConnection(host, parts.port or DEFAULT_PORT, CONNECT_TIMEOUT_S, None, BLOCK_BYTES)
        connection.connect()
        if self._tls:
            connection.sock = self._tls.wrap_socket(connection.sock, server_hostname=self._server_name or host)
        connection.sock.settimeout(READ_TIMEOUT_S)
        # It must never connect again by itself, which would be without TLS.
        connection.auto_open = 0
        return connection


def bearer(token: str | None) -> dict[str, str]:
    return {"Authorization": f"Bearer {token}"} if token else {}


def _close_all(idle: list[tuple[http.client.HTTPConnection, tuple[str, int], float]]) -> None:
    for connection, _, _ in idle:
        connection.close()


def _message(body: IO[bytes]) -> str:
    body.seek(0)
    text = body.read(4096).decode(errors="replace").strip()
    try:
        return str(json.loads(text)["error"])
    except (ValueError, KeyError, TypeError):
        return text
