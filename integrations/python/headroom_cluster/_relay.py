"""The main process of a worker. It takes calls from the queue, and reports their results and output.

The calls run in a child, so that none can block this. If that dies, this process dies in the same way. Its node then
names the cause, and the queue blames the call that it has reported last.
"""

import base64
import io
import os
import signal
import sys
import tempfile
import threading
import time
import traceback
from collections import deque
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass, field
from typing import IO, NoReturn, TypeVar

from . import _sign_in
from ._child import Child, MemoryKills
from ._errors import ApiError, HeadroomError, Unreachable
from ._frames import Kind
from ._http import Json, Transport

T = TypeVar("T")

IDLE_TIMEOUT_S = 60
# Guaranteed resources are not preempted, so other users get their turn when a worker leaves.
GUARANTEED_LIFETIME_S = 600
POLL_S = 20
# It takes as many calls as need about this time, and gives the rest back when one takes longer than a heartbeat.
BATCH_S = 0.4
FLUSH_S = 0.4
HEARTBEAT_S = 1.0
MAX_OUTPUT_CHARS = 256 << 10
MAX_REPORT_BYTES = 4 << 20
MAX_GIVEN_BACK = 10_000
MAX_CACHED_OBJECTS = 256
MAX_CACHED_BYTES = 4 << 30
UPLOAD_TIMEOUT_S = 600
UPLOAD_PAUSE_S = 5
TIMED_OUT = 124


@dataclass
class Result:
    outcome: Json
    data: bytes | IO[bytes] = b""
    since: float = field(default_factory=time.monotonic)
    next_upload: float = 0


def failed(call_id: int, message: str, exit_code: int = 1) -> Result:
    failure = {"message": message, "exit_code": exit_code}
    return Result({"id": call_id, "ending": "failed", "may_retry": True, "failure": failure})


def patiently(call: Callable[[], T]) -> T:
    """The node kills this task when its job is gone."""
    while True:
        with suppress(Unreachable):
            return call()


class Relay:
    def __init__(self, command: list[str], settings: Json) -> None:
        self._command = command
        self._settings = settings
        self._path = f"/v1/workers/{os.environ['HEADROOM_JOB']}"
        self._transport = patiently(lambda: _connect(settings["addresses"]))
        # Without a name, they vanish however this process exits.
        self._objects: dict[str, IO[bytes]] = {}
        self._memory_kills = MemoryKills()
        self._child: Child | None = None
        self._given_back: deque[int] = deque(maxlen=MAX_GIVEN_BACK)
        # This guards the rest, which both threads use.
        self._changed = threading.Condition()
        self._waiting: deque[Json] = deque()
        self._running: int | None = None
        self._started = 0.0
        self._is_cancelled = False
        self._results: dict[int, Result] = {}
        self._output: list[Json] = []
        self._output_chars = 0
        self._max_calls = 1
        self._exit_code: int | None = None

    def run(self) -> NoReturn:
        if problem := os.environ.get("HEADROOM_REQUIREMENTS_PROBLEM"):
            self._say("warning", f"the calls run without the project's packages, because a node {problem}")
        elif self._settings["needs_environment"] and "VIRTUAL_ENV" not in os.environ:
            sys.exit("this node's agent is older than 0.13, and cannot install requirements")
        threading.Thread(target=self._run_calls, daemon=True).start()
        began = last_report = last_call = time.monotonic()
        while True:
            with self._changed:
                self._changed.wait_for(lambda: self._is_idle() or self._exit_code is not None, FLUSH_S)
                exit_code = self._exit_code
                is_idle = self._is_idle()
                has_news = bool(self._results or self._output)
            now = time.monotonic()
            if not (is_idle or has_news or exit_code is not None or now - last_report >= HEARTBEAT_S):
                continue
            is_old = not self._settings["is_lent"] and now - began > GUARANTEED_LIFETIME_S
            leaves = is_idle and (is_old or now - last_call > IDLE_TIMEOUT_S and not has_news)
            orders = self._report(takes_calls=is_idle and not leaves and exit_code is None)
            last_report = time.monotonic()
            if orders["calls"] or not is_idle:
                last_call = last_report
            if orders["must_exit"] or (leaves or exit_code is not None) and not self._results:
                _exit(exit_code or 0)
            if self._results and is_idle:
                time.sleep(FLUSH_S)

    def _is_idle(self) -> bool:
        return self._running is None and not self._waiting

    def _report(self, *, takes_calls: bool) -> Json:
        with self._changed:
            if self._exit_code is not None or self._running and time.monotonic() - self._started > HEARTBEAT_S:
                self._waiting.clear()
            holding = {call["id"] for call in self._waiting} | {self._running or 0} - {0}
            results = dict(self._results)
            output = self._output
            self._output = []
            self._output_chars = 0
        outcomes = []
        report_bytes = 0
        for result in results.values():
            if report_bytes < MAX_REPORT_BYTES and (outcome := self._outcome_of(result)):
                outcomes.append(outcome)
                report_bytes += len(outcome.get("data", ""))
            else:
                holding.add(result.outcome["id"])
        takes_calls = takes_calls and not holding
        report = {"holding": list(holding), "outcomes": outcomes, "output": output}
        request = {
            "index": int(os.environ["HEADROOM_INDEX"]),
            "attempt": int(os.environ["HEADROOM_ATTEMPT"]),
            "wait_ms": POLL_S * 1000 if takes_calls else 0,
            "report": {**report, "max_calls": self._max_calls if takes_calls else 0},
        }
        try:
            orders = patiently(lambda: self._transport.json("POST", self._path, body=request))
        except ApiError as error:
            # The job has finished.
            if error.status == 403:
                _exit(0)
            raise
        with self._changed:
            for call_id in orders["refused"]:
                result = results[call_id]
                result.data = io.BytesIO(result.data) if isinstance(result.data, bytes) else result.data
            for call_id in {it["id"] for it in outcomes}.difference(orders["refused"]).union(orders["cancelled"]):
                self._results.pop(call_id, None)
            self._is_cancelled |= self._running in orders["cancelled"]
            self._waiting = deque(it for it in self._waiting if it["id"] not in orders["cancelled"])
            self._waiting += orders["calls"]
            self._changed.notify_all()
        return orders

    def _outcome_of(self, result: Result) -> Json | None:
        """`None`: the store has no room for it now."""
        if isinstance(data := result.data, bytes):
            return {**result.outcome, "data": base64.b64encode(data).decode()}
        if time.monotonic() < result.next_upload:
            return None
        try:
            stored = patiently(lambda: self._transport.json("POST", f"{self._path}/object", body=data))
        except ApiError as error:
            if time.monotonic() - result.since > UPLOAD_TIMEOUT_S:
                return failed(result.outcome["id"], f"its result cannot be stored: {error}"[:200]).outcome
            if not result.next_upload:
                self._say("warning", f"a result waits for room in the store: {error}")
            result.next_upload = time.monotonic() + UPLOAD_PAUSE_S
            return None
        return {**result.outcome, "objects": [stored["uri"]]}

    def _say(self, stream: str, text: str) -> None:
        with self._changed:
            was_full = self._output_chars > MAX_OUTPUT_CHARS
            self._output_chars += len(text)
            if stream != "warning" and self._output_chars > MAX_OUTPUT_CHARS:
                if not was_full:
                    self._output.append({"stream": "skipped", "text": ""})
            elif self._output and self._output[-1]["stream"] == stream != "warning":
                self._output[-1]["text"] += text
            elif text:
                self._output.append({"stream": stream, "text": text})

    def _run_calls(self) -> None:
        try:
            while True:
                self._run_batch()
        except EOFError:
            exit_code = self._child.await_exit() if self._child else 1
            if exit_code >= 0:
                print("the process has exited in the middle of a call", file=sys.stderr, flush=True)
        except BaseException:
            traceback.print_exc()
            exit_code = 1
        with self._changed:
            self._exit_code = exit_code or 1
            self._changed.notify_all()

    def _run_batch(self) -> None:
        self._child = self._child or Child(self._command, self._say)
        with self._changed:
            has_calls = self._changed.wait_for(lambda: self._waiting, FLUSH_S)
        # A thread that a call has left may print, or end the process.
        if self._child.copy_output(0):
            self._child.kill()
            self._child = None
        began = time.monotonic()
        count = 0
        while has_calls and (call := self._next_call()):
            self._child = self._child or Child(self._command, self._say)
            result = self._run_call(self._child, call)
            count += 1
            with self._changed:
                if result:
                    self._results[call["id"]] = result
                self._running = None
                if not self._waiting:
                    self._max_calls = max(min(int(BATCH_S * count / (time.monotonic() - began)), 4 * count), 1)
                    self._changed.notify_all()
                    return

    def _next_call(self) -> Json | None:
        with self._changed:
            if not self._waiting:
                return None
            call = self._waiting.popleft()
            self._running = call["id"]
            self._started = time.monotonic()
            self._is_cancelled = False
            return call

    def _run_call(self, child: Child, call: Json) -> Result | None:
        """`None`: it was cancelled, or is given back to the queue."""
        limit_s, _, data = call["data"].partition(" ")
        child.send(Kind.CALL, base64.b64decode(data))
        while not self._is_cancelled and time.monotonic() - self._started < float(limit_s):
            kind, answer = child.receive(FLUSH_S) or (None, b"")
            if kind == Kind.NEED and isinstance(answer, bytes):
                provided, text = self._provide(answer.decode(), call["objects"])
                if provided == Kind.MISSING and call["id"] not in self._given_back:
                    # A new leader knows the call only when the executor has submitted it again.
                    self._given_back.append(call["id"])
                    self._is_cancelled = True
                else:
                    child.send(provided, text)
            elif kind:
                if self._memory_kills.has_new():
                    self._say("warning", "the kernel has killed a process that a call had started, for lack of memory")
                ending = "returned" if kind == Kind.RETURNED else "raised"
                return Result({"id": call["id"], "ending": ending, "may_retry": kind == Kind.RAISED_TO_RETRY}, answer)
        child.kill()
        self._child = None
        return None if self._is_cancelled else failed(call["id"], f"it has exceeded its {limit_s} s", TIMED_OUT)

    def _provide(self, sha256: str, uris: list[str]) -> tuple[Kind, bytes]:
        file = self._objects.pop(sha256, None)
        if file is None:
            self._trim_objects()
            query = {"uri": next(uri for uri in uris if uri.endswith(sha256))}
            file = into = tempfile.TemporaryFile(dir=".")
            try:
                patiently(lambda: self._transport.call("GET", f"{self._path}/object", into, query))
            except HeadroomError as error:
                file.close()
                return Kind.MISSING, str(error).encode()
            file.flush()
        self._objects[sha256] = file
        return Kind.PATH, f"/proc/{os.getpid()}/fd/{file.fileno()}".encode()

    def _trim_objects(self) -> None:
        """The objects that were used last stay."""
        kept_bytes = 0
        for count, (sha256, file) in enumerate(reversed(list(self._objects.items()))):
            if count >= MAX_CACHED_OBJECTS or kept_bytes > MAX_CACHED_BYTES:
                self._objects.pop(sha256).close()
            else:
                kept_bytes += file.tell()


def _connect(addresses_of_client: str) -> Transport:
    ticket = os.environ["HEADROOM_WORKER_TICKET"]
    of_node = os.environ.get("HEADROOM_JOB_ADDRESS", "zk://")
    # Either may know an allocator that the other has not heard of yet.
    known = addresses_of_client if of_node.startswith("zk://") else f"{of_node},{addresses_of_client}"
    addresses = ",".join(dict.fromkeys(it.split("://")[-1] for it in known.split(",")))
    # A standby does not know the ticket.
    return _sign_in.pinned(addresses, ticket.partition(".")[0], {"X-Worker-Ticket": ticket}, also_temporary=(401,))


def _exit(code: int) -> NoReturn:
    """A negative code is a signal."""
    if code < 0 and sys.platform != "win32":
        import resource

        resource.setrlimit(resource.RLIMIT_CORE, (0, 0))
        with suppress(OSError):
            signal.signal(-code, signal.SIG_DFL)
        os.kill(os.getpid(), -code)
    os._exit(abs(code))
