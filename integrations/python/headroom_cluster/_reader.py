"""Reads the queue of an executor's job: prints the output of its calls, and turns their outcomes into values."""

import base64
import errno
import io
import linecache
import pickle
import re
import sys
import tempfile
from collections.abc import Callable
from contextlib import suppress
from http import HTTPStatus
from typing import IO, Any, TypeVar
from urllib.error import URLError

from ._classes import ResultUnpickler
from ._destination import Destination
from ._errors import ApiError, HeadroomError, JobFailed, RemoteTraceback, Unreachable, warn
from ._http import Json
from ._job import MAX_QUOTED_CHARS, Job

T = TypeVar("T")
# The values of a call's inputs, and the exception of the input after them.
Outcome = tuple[list[Any], BaseException | None]

CANCELLED = 143
# Python's, if it cannot open its script. That happens if an image's entrypoint is Python too.
USAGE_ERROR = 2
MAX_WARNINGS = 100
FRAME_WITHOUT_LINE = re.compile(r'^  File "(.+)", line (\d+), in .+\n(?!    )', re.MULTILINE)
HINTS = {
    ModuleNotFoundError: "Name the package in requirements.txt or uv.lock, or send its folder; see `Options`.",
    FileNotFoundError: "A project is sent without hidden and ignored files; Options(upload=['PATH:PATH']) adds one.",
    pickle.PicklingError: "A process pool inside a call needs its function in a module, not in the main script.",
}
ISOLATION_HINTS: dict[int | None, str] = {
    errno.ENOENT: 'A lent task sees only system files of its node, and those in `readable_paths = ["PATH"]`',
    errno.EROFS: 'A lent task can write only to its own folders, and to those in `writable_paths = ["PATH"]`',
    errno.EPERM: "A lent task reaches only those services of its node that are in `allowed_host_ports = [PORT]`",
}


class QueueReplaced(HeadroomError):
    """Another allocator has taken over since an outcome was read."""


class ObjectLost(HeadroomError):
    """The store has lost an argument or the result of a call."""


class Reader:
    def __init__(self, job: Job, destination: Destination, *, prints_output: bool) -> None:
        self.job = job
        self.path = f"/v1/pools/{job.number}"
        self._destination = destination
        self._prints_output = prints_output
        self._cursors: Json = {}
        self._warnings: set[str] = set()
        self._start_failures: dict[str, JobFailed] = {}

    def patiently(self, call: Callable[[], T]) -> T:
        while True:
            try:
                return call()
            except Unreachable as error:
                with suppress(Warning):
                    warn(f"{error}; still waiting for {self.job.name}, which goes on")

    def warn_once(self, message: str) -> None:
        if message not in self._warnings and len(self._warnings) < MAX_WARNINGS:
            self._warnings.add(message)
            # A filter may turn it into an exception, which nobody would catch in this thread.
            with suppress(Warning):
                warn(message)

    def read(self, wait_s: float, *, with_batches: bool = False) -> Json:
        """Waits for what is new."""
        query = {**self._cursors, "wait_ms": round(wait_s * 1000), "with_batches": str(with_batches).lower()}
        news = self.patiently(lambda: self.job._transport.json("GET", self.path, query))
        self._cursors = {name: news[name] for name in ("epoch", "version")}
        self._cursors.update(outcomes=news["outcomes_cursor"], output=news["output_cursor"])
        for piece in [{"stream": "skipped"}] * news["has_skipped_output"] + news["output"]:
            self._show(piece)
        return news

    def _show(self, piece: Json) -> None:
        if piece["stream"] == "warning":
            self.warn_once(piece["text"])
        elif self._prints_output and piece["stream"] == "skipped":
            self.warn_once(f"a part of the output is left out; `headroom job logs {self.job.name}` has it")
        elif self._prints_output:
            stream = sys.stdout if piece["stream"] == "stdout" else sys.stderr
            # It may be closed or absent, or lack a character.
            with suppress(Exception):
                encoding = getattr(stream, "encoding", None) or "utf-8"
                stream.write(piece["text"].encode(encoding, "replace").decode(encoding))
                stream.flush()

    def cancellation(self) -> JobFailed:
        return JobFailed(CANCELLED, f"{self.job.name} was cancelled")

    def load(self, outcome: Json, subject: str, submitted_ns: int, is_early: bool = False) -> tuple[Outcome, int]:
        """Also writes the call's files, and returns its size.

        `subject` names the call. Other errors than the two above and `FilesLacked` are of this machine.
        """
        if outcome["ending"] == "cancelled":
            return ([], self.cancellation()), 0
        if outcome["ending"] == "failed":
            if outcome["failure"].get("interruption") == "argument_lost":
                raise ObjectLost(f"the store has lost an argument or a file of {subject}")
            return ([], self._failure(outcome["failure"], subject)), 0
        if not outcome.get("objects"):
            return self._unpack(io.BytesIO(base64.b64decode(outcome["data"])), submitted_ns, is_early), len(
                outcome["data"]
            )
        with tempfile.TemporaryFile() as file:
            query = {"uri": outcome["objects"][0]}
            try:
                self.patiently(lambda: self.job._transport.call("GET", f"{self.path}/object", file, query))
            except ApiError as error:
                if error.status == HTTPStatus.GONE:
                    raise ObjectLost(f"the store has lost the result of {subject}") from None
                if error.status not in (404, 500):
                    raise
                news = self.patiently(lambda: self.job._transport.json("GET", self.path))
                if news["epoch"] != self._cursors["epoch"]:
                    raise QueueReplaced(f"the result of {subject} was lost with an allocator") from None
                return ([], HeadroomError(f"the result of {subject} is lost: {error}")), 0
            size = file.tell()
            file.seek(0)
            return self._unpack(file, submitted_ns, is_early), size

    def _unpack(self, file: IO[bytes], submitted_ns: int, is_early: bool) -> Outcome:
        problem = self._destination.receive(file, submitted_ns, is_early=is_early)
        values, error = _unpickle(file)
        if problem is None:
            return values, error
        problem.__context__ = error
        return [], problem

    def _failure(self, failure: Json, subject: str) -> JobFailed:
        if known := self._start_failures.get(failure["message"] + failure["start_id"]):
            return known
        what = "no worker can start" if failure["is_of_start"] else f"{subject} has failed"
        if failure.get("interruption"):
            what += " after too many interruptions, of which this was the last"
        message = f"{what}: {failure['message']}"
        if failure["start_id"]:
            query = {"task": failure["task_id"], "start_id": failure["start_id"], "file": "stderr"}
            with suppress(HeadroomError):
                message += self._memory_advice(failure)
            with suppress(HeadroomError):
                message += "\n" + self.job._read_log(query)[-MAX_QUOTED_CHARS:]
        if failure["is_of_start"] and failure["exit_code"] == USAGE_ERROR:
            message += "\nIf the image has an entrypoint, set Options(no_entrypoint=True)."
        error = JobFailed(failure["exit_code"], message.rstrip())
        if failure["is_of_start"]:
            self._start_failures = {failure["message"] + failure["start_id"]: error}
        return error

    def _memory_advice(self, failure: Json) -> str:
        """Explains a peak above the size in the options."""
        task = self.job._transport.json("GET", self.job._path, {"task": failure["task_id"]})["task"]
        sizes_mib = []
        for attempt in task["attempts"]:
            if attempt.get("exit_cause") != "EXIT_CAUSE_MEMORY_LIMIT":
                continue
            sizes_mib.append(attempt["resources"]["memory_mib"])
            if attempt["start_id"] == failure["start_id"]:
                advice = "\nAsk for more with Options(memory_mib=...)."
                if sizes_mib[-1] > sizes_mib[0]:
                    advice += (
                        f" This worker had a limit of {sizes_mib[-1]:g} MiB: it had run out of {sizes_mib[0]:g} MiB "
                        "before, and gets twice as much after each such failure."
                    )
                return advice
        return ""


def _unpickle(file: IO[bytes]) -> Outcome:
    values: list[Any] = []
    start = file.tell()
    end = file.seek(0, io.SEEK_END)
    file.seek(start)
    while file.tell() < end:
        try:
            text, value = ResultUnpickler(file).load()
        except Exception as error:
            # The function has returned what this process cannot load.
            return values, error
        if text is not None:
            return values, _remote_error(text, value)
        values.append(value)
    return values, None


def _remote_error(text: str, pickled: bytes) -> BaseException:
    try:
        error: BaseException = ResultUnpickler(io.BytesIO(pickled)).load()
    except Exception as load_error:
        error = HeadroomError(f"the function has raised an exception that this process cannot load: {load_error}")

    def with_source(frame: re.Match[str]) -> str:
        line = linecache.getline(frame[1], int(frame[2])).strip()
        return frame[0] + (f"    {line}\n" if line else "")

    hints = [f"{hint}\n" for kind, hint in HINTS.items() if isinstance(error, kind)]
    cause = error.reason if isinstance(error, URLError) else error
    if isinstance(cause, OSError) and cause.errno in ISOLATION_HINTS:
        is_of_node = ".connect(" in text if cause.errno == errno.EPERM else str(cause.filename).startswith("/")
        hints += [f"{ISOLATION_HINTS[cause.errno]} in agent.toml.\n"] if is_of_node else []
    error.__cause__ = RemoteTraceback("".join(["\n", FRAME_WITHOUT_LINE.sub(with_source, text), *hints]))
    return error
