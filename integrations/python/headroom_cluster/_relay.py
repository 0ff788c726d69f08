"""The main process of a worker. It takes calls from the queue, and reports their results and output.

The calls run in a child, so that none can block this. If that dies, this process dies in the same way. Its node then
names the cause, and the queue blames the call that it has reported last.

If this process cannot go on itself, for example on a full disk, it gives its calls back and exits with `WORKER_ERROR`.
No call is blamed then, and its next start prefers another node.
"""

import base64
import enum
import errno
import io
import json
import os
import signal
import socket
import sys
import tempfile
import threading
import time
import traceback
from collections import deque
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass, field
from http import HTTPStatus
from pathlib import Path
from typing import IO, NoReturn, TypeVar

from . import _sign_in
from ._call_files import NO_ACCESSES, CallFiles, Refusal
from ._child import SIGKILL, Child, MemoryKills
from ._errors import ApiError, Unreachable, is_disk_full
from ._file_changes import Accesses, Manifest
from ._frames import Kind
from ._http import Json, Transport
from ._processes import Process, adopt_orphans, reap_orphans
from ._sandbox import separate_home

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
MAX_CACHED_OBJECTS = 256
MAX_CACHED_BYTES = 4 << 30
UPLOAD_TIMEOUT_S = 600
UPLOAD_PAUSE_S = 5
# After an interruption, so that a worker does not take the same call again at once.
INTERRUPTION_PAUSE_S = 3
# A poll of a call that takes longer means that the worker was frozen, which does not count for the call's time limit.
MAX_POLL_S = 2.0
MAX_MESSAGE_CHARS = 200
MAX_NAMED_REQUIREMENTS = 5
# As in the queue, crates/jobs/src/calls.rs.
WORKER_ERROR = 75
TIMED_OUT = 124
INTERRUPTED = 125


class Interruption(enum.Enum):
    """Why a call has not finished although nothing is wrong with it."""

    WORKER_ERROR = "worker_error"
    DISK_FULL = "disk_full"
    TRANSFER_FAILED = "transfer_failed"
    ARGUMENT_LOST = "argument_lost"


class _MemoryKill(Exception):
    """The kernel has killed a process that a call had started, so its result may be incomplete."""


@dataclass
class Result:
    outcome: Json
    data: bytes | IO[bytes] = b""
    since: float = field(default_factory=time.monotonic)
    next_upload: float = 0
    worker_exit_code: int | None = None
    """The worker takes no further call, and exits with this."""


def failed(call_id: int, message: str, exit_code: int) -> Result:
    failure = {"message": message[:MAX_MESSAGE_CHARS], "exit_code": exit_code}
    return Result({"id": call_id, "ending": "failed", "may_retry": True, "failure": failure})


def interrupted(call_id: int, cause: Interruption, message: str) -> Result:
    result = failed(call_id, message, INTERRUPTED)
    result.outcome["failure"]["interruption"] = cause.value
    if cause in (Interruption.WORKER_ERROR, Interruption.DISK_FULL):
        result.worker_exit_code = WORKER_ERROR
    print(f"a call is interrupted: {message}", file=sys.stderr, flush=True)
    return result


def refused(call_id: int, manifest: Manifest) -> Result:
    data = io.BytesIO()
    manifest.write(data)
    return Result({"id": call_id, "ending": "raised", "may_retry": False}, data.getvalue())


def patiently(call: Callable[[], T]) -> T:
    """The node kills this task when its job is gone."""
    while True:
        with suppress(Unreachable):
            return call()


class Relay:
    def __init__(self, command: list[str], settings: Json, own_folder: str) -> None:
        self._own_folder = Path(own_folder)
        self._command = command
        self._settings = settings
        self._path = f"/v1/workers/{os.environ['HEADROOM_JOB']}"
        self._transport = patiently(lambda: _connect(settings["addresses"]))
        # Without a name, they vanish however this process exits.
        self._objects: dict[str, IO[bytes]] = {}
        self._memory_kills = MemoryKills()
        self._child: Child | None = None
        self._files: CallFiles
        # This guards the rest, which both threads use.
        self._changed = threading.Condition()
        self._waiting: deque[Json] = deque()
        self._shared_files: Json = {"revision": 0, "objects": []}
        self._running: int | None = None
        self._started = 0.0
        self._is_cancelled = False
        self._results: dict[int, Result] = {}
        self._output: list[Json] = []
        self._output_chars = 0
        self._max_calls = 1
        self._exit_code: int | None = None

    def run(self) -> NoReturn:
        if self._settings["requirements"]:
            _check_packages(Path(self._settings["requirements"]))
        try:
            threading.Thread(target=self._run_calls, daemon=True).start()
            exit_code = self._report_until_done()
        except Exception:
            traceback.print_exc()
            exit_code = WORKER_ERROR
        if exit_code == WORKER_ERROR:
            time.sleep(INTERRUPTION_PAUSE_S)
        _exit(exit_code)

    def _report_until_done(self) -> int:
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
                return exit_code or 0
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
            self._shared_files = orders.get("files", self._shared_files)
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
                message = f"its result cannot be stored: {error}"
                return interrupted(result.outcome["id"], Interruption.TRANSFER_FAILED, message).outcome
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
            adopt_orphans()
            separate_home(self._own_folder / "home")
            self._files = CallFiles(self._settings, self._download, self._mapped_files)
            while self._exit_code is None:
                self._run_batch()
            return
        except EOFError:
            exit_code = self._child.await_exit() if self._child else 1
            if exit_code >= 0:
                print(f"the process has exited with {exit_code} in the middle of a call", file=sys.stderr, flush=True)
            if exit_code == WORKER_ERROR:
                exit_code = 1
        except _MemoryKill:
            print("the kernel has killed a process of a call for lack of memory", file=sys.stderr, flush=True)
            # The node knows whose limit it was.
            exit_code = -SIGKILL
        except BaseException:
            traceback.print_exc()
            exit_code = WORKER_ERROR
        with self._changed:
            self._exit_code = exit_code or 1
            self._changed.notify_all()

    def _run_batch(self) -> None:
        self._child = self._child or Child(self._command, self._say)
        with self._changed:
            has_calls = self._changed.wait_for(lambda: self._waiting, FLUSH_S)
        # A thread that a call has left may print, or end the process.
        if self._child.copy_output(0):
            self._kill_child()
        began = time.monotonic()
        count = 0
        while has_calls and (call := self._next_call()):
            result = self._run_call(call)
            count += 1
            with self._changed:
                if result:
                    self._results[call["id"]] = result
                self._running = None
                if result and result.worker_exit_code is not None:
                    self._exit_code = result.worker_exit_code
                elif self._files.needs_new_sandbox:
                    self._exit_code = 0
                if self._exit_code is not None:
                    self._waiting.clear()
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

    def _run_call(self, call: Json) -> Result | None:
        """`None`: it was cancelled, or is left to another worker."""
        dropped_outcomes, limit_s, data = call["data"].split(" ")
        try:
            self._files.prepare(call["id"], self._shared_files, int(dropped_outcomes))
            if self._files.needs_new_sandbox:
                return None
            self._child = self._child or Child(self._command, self._say)
            self._child.tell_left_out(self._files.left_out_log)
            return self._follow_call(self._child, call, limit_s, base64.b64decode(data))
        except Refusal as refusal:
            self._abandon_call()
            return refused(call["id"], refusal.manifest)
        except OSError as error:
            cause = Interruption.DISK_FULL if is_disk_full(error) else Interruption.WORKER_ERROR
            self._kill_child()
            return interrupted(call["id"], cause, f"its worker on {socket.gethostname()} cannot go on: {error}")
        except ApiError as error:
            self._abandon_call()
            message = f"its worker cannot get an argument or a file: {error}"
            if error.status == HTTPStatus.GONE:
                return interrupted(call["id"], Interruption.ARGUMENT_LOST, message)
            # A new leader knows the call only when the executor has submitted it again.
            time.sleep(INTERRUPTION_PAUSE_S)
            return interrupted(call["id"], Interruption.TRANSFER_FAILED, message)

    def _follow_call(self, child: Child, call: Json, limit_s: str, data: bytes) -> Result | None:
        child.send(Kind.CALL, data)
        used_s = 0.0
        accesses = NO_ACCESSES
        has_children = False
        while not self._is_cancelled and used_s < float(limit_s):
            polled = time.monotonic()
            try:
                kind, answer = child.receive(FLUSH_S) or (None, b"")
            finally:
                # The runner may have crashed because of what it has read.
                self._files.check_reads()
            used_s += min(time.monotonic() - polled, MAX_POLL_S)
            if kind is None:
                continue
            if kind == Kind.NEED and isinstance(answer, bytes):
                child.send(Kind.PATH, self._provide(answer.decode(), call["objects"]))
            elif kind == Kind.FILE_ACCESSES:
                accesses = Accesses(**json.loads(_whole(answer)))
            elif kind == Kind.HAS_CHILDREN:
                has_children = True
            else:
                leftovers = child.await_leftovers() if has_children or reap_orphans() else []
                if self._memory_kills.has_new():
                    self._kill_child()
                    raise _MemoryKill
                if kind == Kind.RAISED_ON_FULL_DISK:
                    raise OSError(errno.ENOSPC, "the call has raised an exception while the node's disk was full")
                return self._finish_call(call["id"], kind, answer, accesses, leftovers)
        self._abandon_call()
        return None if self._is_cancelled else failed(call["id"], f"it has exceeded its {limit_s} s", TIMED_OUT)

    def _finish_call(
        self, call_id: int, kind: Kind, values: bytes | IO[bytes], accesses: Accesses, leftovers: list[Process]
    ) -> Result:
        unfinished = self._kill_leftovers(leftovers)
        ending = "returned" if kind == Kind.RETURNED else "raised"
        outcome = {"id": call_id, "ending": ending, "may_retry": kind == Kind.RAISED_TO_RETRY}
        return Result(outcome, self._files.pack(call_id, kind, values, accesses, unfinished))

    def _mapped_files(self) -> set[str]:
        return self._child.mapped_files() if self._child else set()

    def _kill_leftovers(self, leftovers: list[Process]) -> dict[str, str]:
        """Returns the files that they were writing, with their commands."""
        if not leftovers:
            return {}
        unfinished = {path: it.command[:MAX_MESSAGE_CHARS] for it in leftovers for path in it.written_files()}
        command = leftovers[0].command[:MAX_MESSAGE_CHARS]
        self._say("warning", f"a call has left `{command}` running, which was killed; wait for it in the call")
        # A module may have kept a handle of one for later calls.
        self._kill_child()
        return unfinished

    def _abandon_call(self) -> None:
        self._kill_child()
        self._files.abandon()

    def _kill_child(self) -> None:
        if self._child:
            self._child.kill()
            self._child = None
        # Those are not the next call's.
        self._memory_kills.has_new()

    def _provide(self, sha256: str, uris: list[str]) -> bytes:
        """Returns the path of the object."""
        file = self._objects.pop(sha256, None)
        if file is None:
            self._trim_objects()
            file = self._download(next(uri for uri in uris if uri.endswith(sha256)))
        self._objects[sha256] = file
        return f"/proc/{os.getpid()}/fd/{file.fileno()}".encode()

    def _download(self, uri: str) -> IO[bytes]:
        file = tempfile.TemporaryFile(dir=".")
        patiently(lambda: self._transport.call("GET", f"{self._path}/object", file, {"uri": uri}))
        file.flush()
        return file

    def _trim_objects(self) -> None:
        """The objects that were used last stay."""
        kept_bytes = 0
        for count, (sha256, file) in enumerate(reversed(list(self._objects.items()))):
            if count >= MAX_CACHED_OBJECTS or kept_bytes > MAX_CACHED_BYTES:
                self._objects.pop(sha256).close()
            else:
                kept_bytes += file.tell()


def _whole(message: bytes | IO[bytes]) -> bytes:
    if isinstance(message, bytes):
        return message
    with message:
        message.seek(0)
        return message.read()


def _check_packages(requirements: Path) -> None:
    """Exits unless the node has built the environment, or has all that it would have."""
    problem = os.environ.get("HEADROOM_REQUIREMENTS_PROBLEM")
    if not problem and "VIRTUAL_ENV" in os.environ:
        return
    # Its imports would slow down every start.
    from ._requirements import unmet_requirements

    problem = problem or "this node has not installed the requirements"
    unmet = unmet_requirements(requirements)
    if unmet:
        sys.exit(
            f"{problem}\nThe packages of the node do not suffice: {'; '.join(unmet[:MAX_NAMED_REQUIREMENTS])}.\n"
            "To run with them all the same, use Options(directory='.', requirements=False)."
        )
    print(f"{problem}\nThe packages of the node satisfy {requirements}.", file=sys.stderr, flush=True)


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
