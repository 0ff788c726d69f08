"""An executor's side of its queue. One thread sends calls and another takes their outcomes.

It keeps each call until it has the outcome, so it can fill the queue again after the allocator has lost that.
"""

import threading
import time
from collections import deque
from collections.abc import Callable, Sequence
from concurrent.futures import Future
from contextlib import suppress
from dataclasses import dataclass, field
from typing import Any, Generic, TypeVar

from ._destination import Destination, FilesLacked
from ._errors import ApiError, HeadroomError, JobFailed
from ._http import Json
from ._inputs import send
from ._job import Job
from ._reader import ObjectLost, Outcome, QueueReplaced, Reader
from ._shared_files import Revision
from ._spool import SpooledObject

T = TypeVar("T")

POLL_S = 20
QUIET_WAIT_S = 5
PAUSE_S = 0.5
MAX_REQUEST_CALLS = 1000
MAX_REQUEST_BYTES = 4 << 20
# For `attach`, the queue keeps the results of a map until the program has read all. Above this size they go earlier.
MAX_KEPT_BYTES = 256 << 20
MAX_KNOWN_URIS = 100_000
# How often a call runs again because it has lacked a file, or the store has lost an argument or its result.
MAX_REPEATS = 10
STORE_TIMEOUT_S = 600


class CallFuture(Future[T], Generic[T]):
    """Unlike other futures, it can be cancelled while it runs. That kills the call."""

    job: Job
    """The executor's job."""
    _is_running = False

    def running(self) -> bool:
        return self._is_running and not self.done()


@dataclass(eq=False)
class Call:
    data: str
    objects: frozenset[SpooledObject]
    subject: str
    """What messages call it."""
    is_single: bool
    """Its future gets its only value, and not an `Outcome`."""
    future: CallFuture[Any] = field(default_factory=CallFuture)
    id: int = 0
    batch: tuple[int, int] = (0, 0)
    repeats: int = 0
    submitted_ns: int = field(default_factory=time.time_ns)


@dataclass
class _Batch:
    """A map, or a single call."""

    open_count: int
    is_read: bool
    """The program has got its results, or wants none."""
    kept: list[int] = field(default_factory=list)
    """The calls whose results the queue keeps."""
    kept_bytes: int = 0


class Calls:
    def __init__(
        self, start_job: Callable[[], Job], destination: Destination, *, prints_output: bool, has_one_worker: bool
    ) -> None:
        self._has_one_worker = has_one_worker
        self._start_job = start_job
        self._destination = destination
        self._prints_output = prints_output
        self._reader = Reader(start_job(), destination, prints_output=prints_output)
        self._uris: dict[str, str] = {}
        self._revision = Revision()
        # That of the shared files, as far as the queue has it.
        self._sent_revision = 0
        self._store_refuses_since: float | None = None
        # It grows when outcomes are given up, whose workers may have files that never arrive. Each call has it.
        self._dropped_outcomes = 0
        # This guards the rest.
        self._changed = threading.Condition()
        self._last_id = 0
        self._open: dict[int, Call] = {}
        self._unsent: deque[Call] = deque()
        self._to_repeat: deque[Call] = deque()
        self._batches: dict[tuple[int, int], _Batch] = {}
        self._read_batches: deque[tuple[int, int]] = deque()
        self._releases: list[int] = []
        # `None`: the queue may have other calls than this object.
        self._epoch: str | None = None
        self._needs_revision = False
        self._completing = 0
        self._is_closing = False
        self._cancels_job = False
        self._is_over = False
        self._sender = threading.Thread(target=self._guard, args=[self._send_all], daemon=True)
        self._sender.start()
        threading.Thread(target=self._guard, args=[self._receive_all], daemon=True).start()

    @property
    def job(self) -> Job:
        return self._reader.job

    def add(self, calls: Sequence[Call]) -> bool:
        """Returns false if the job has finished."""
        with self._changed:
            if self._is_over:
                return False
            batch = (self._last_id + 1, len(calls))
            self._batches[batch] = _Batch(len(calls), is_read=calls[0].is_single)
            for call in calls:
                self._last_id += 1
                call.id = self._last_id
                call.batch = batch
                call.future.job = self.job
                call.future.add_done_callback(self._canceller(call.id))
                self._open[call.id] = call
            self._unsent += calls
            self._needs_revision = True
            self._changed.notify_all()
            return True

    def note_read(self, batch: tuple[int, int]) -> None:
        """The garbage collector may call this anywhere, so it leaves the work to the sender."""
        self._read_batches.append(batch)
        with self._changed:
            self._changed.notify_all()

    def close(self, *, cancels: bool = False) -> None:
        """The job finishes when all calls have."""
        with self._changed:
            self._is_closing = True
            doomed = list(self._open.values()) if cancels else []
            self._cancels_job |= bool(doomed)
            self._changed.notify_all()
        for call in doomed:
            call.future.cancel()

    def join(self, timeout_s: float | None) -> None:
        """Waits for all calls, and then for at most so long until the queue knows that."""
        with self._changed:
            self._changed.wait_for(lambda: not self._open and not self._completing)
        self._sender.join(timeout_s)

    def _canceller(self, call_id: int) -> Callable[[Future[Any]], None]:
        def on_done(future: Future[Any]) -> None:
            if future.cancelled() and self._take(call_id, size=None):
                self._dropped_outcomes += 1
                self._complete(future, None)

        return on_done

    def _take(self, call_id: int, size: int | None) -> Call | None:
        """Whoever gets the call has to complete its future. `size`: of a result that the queue should keep."""
        with self._changed:
            call = self._open.pop(call_id, None)
            if call is None:
                return None
            self._completing += 1
            batch = self._batches[call.batch]
            batch.open_count -= 1
            batch.kept_bytes += size or 0
            (self._releases if size is None else batch.kept).append(call_id)
            self._release_if_due(call.batch)
            return call

    def _release_if_due(self, key: tuple[int, int]) -> None:
        batch = self._batches[key]
        is_finished = batch.is_read and not batch.open_count
        if is_finished or batch.kept_bytes > MAX_KEPT_BYTES:
            self._releases += batch.kept
            batch.kept.clear()
        if is_finished:
            del self._batches[key]

    def _complete(self, future: Future[Any], outcome: Outcome | None, *, is_single: bool = False) -> None:
        try:
            if future.set_running_or_notify_cancel() and outcome:
                values, error = outcome
                if is_single and error is not None:
                    future.set_exception(error)
                else:
                    future.set_result(values[0] if is_single else outcome)
        finally:
            with self._changed:
                self._completing -= 1
                self._changed.notify_all()

    def _deliver(self, call_id: int, outcome: Outcome, size: int | None = None) -> None:
        call = self._take(call_id, size)
        if call is None:
            return
        self._complete(call.future, outcome, is_single=call.is_single)
        # A map ends with its first exception.
        if outcome[1] is not None and not self._is_over:
            for later in filter(None, map(self._open.get, range(call_id, sum(call.batch)))):
                later.future.cancel()

    def _end(self, error: BaseException) -> None:
        with self._changed:
            self._is_over = True
            self._changed.notify_all()
            call_ids = list(self._open)
        for call_id in call_ids:
            self._deliver(call_id, ([], error))

    def _guard(self, loop: Callable[[], None]) -> None:
        try:
            loop()
        except BaseException as error:
            name = self.job.name
            if isinstance(error, ApiError) and error.status == 404:
                error = self._reader.cancellation()
            elif self._open and not isinstance(error, JobFailed):
                problem = f"cannot follow {name}, which goes on until `headroom kill {name}`: {error}"
                self._reader.warn_once(f"{problem}; attach({name!r}) gets its results")
            self._end(error)

    def _is_finished(self) -> bool:
        return self._is_closing and not self._open

    def _has_work(self) -> bool:
        while self._read_batches:
            key = self._read_batches.popleft()
            if key in self._batches:
                self._batches[key].is_read = True
                self._release_if_due(key)
        has_changes = self._unsent or self._to_repeat or self._releases or self._has_files_to_share()
        return bool(self._is_over or self._is_finished() or has_changes or not self._epoch)

    def _has_files_to_share(self) -> bool:
        return bool(self._open) and self._destination.has_files_for_queued_calls

    def _send_all(self) -> None:
        while True:
            with self._changed:
                self._changed.wait_for(self._has_work)
                if self._is_over:
                    return
                if self._is_finished():
                    self._is_over = True
                    break
            if not self._send_next():
                time.sleep(PAUSE_S)
        with suppress(HeadroomError):
            if self._cancels_job:
                self.job.cancel()
        self._close_queue()

    def _close_queue(self) -> None:
        with suppress(HeadroomError):
            self.job._transport.json("POST", self._reader.path, body={"close": True})

    def _send_next(self) -> bool:
        """Returns false if the queue or the store takes nothing now."""
        with self._changed:
            source = self._to_repeat or self._unsent
            candidates = [source[at] for at in range(min(len(source), MAX_REQUEST_CALLS))]
            needs_revision = self._needs_revision or self._has_files_to_share()
            self._needs_revision = False
        are_repeats = source is self._to_repeat
        if needs_revision:
            self._destination.has_files_for_queued_calls = False
            self._revision = self._destination.shared.current_revision()
        # A call may be repeated because the store has lost an object of the files.
        files = self._upload_files(candidates) if are_repeats or self._revision.number > self._sent_revision else {}
        calls, is_store_full = ([], True) if files is None else self._next_calls(candidates)
        with self._changed:
            reader = self._reader
            update: Json = {"epoch": self._epoch or "", "release": self._releases, "calls": []}
            self._releases = []
            if self._epoch:
                update["repeats" if are_repeats else "calls"] = calls
                update["files"] = files or {}
            else:
                update["keep"] = [*self._open, *(it for batch in self._batches.values() for it in batch.kept)]
        answer = reader.patiently(lambda: reader.job._transport.json("POST", reader.path, body=update))
        with self._changed:
            if answer["phase"] != "open" or reader is not self._reader:
                return False
            if "keep" in update:
                self._epoch = answer["epoch"]
                self._sent_revision = 0
                self._unsent = deque(self._open.values())
            elif answer["epoch"] != self._epoch:
                self._epoch = None
            elif not answer["missing"] and "files" in update:
                self._sent_revision = update["files"].get("revision", self._sent_revision)
                if are_repeats:
                    self._drop_repeats({call["id"] for call in calls})
            while self._unsent and (self._unsent[0].id <= answer["last_id"] or self._unsent[0].id not in self._open):
                self._unsent.popleft()
            for uri in answer["missing"]:
                self._uris.pop(uri[-64:], None)
            is_queue_full = update["calls"] and calls[-1]["id"] > answer["last_id"] and not answer["missing"]
            if is_queue_full or is_store_full:
                for batch in self._batches.values():
                    self._releases += batch.kept
                    batch.kept.clear()
            return not (is_queue_full or is_store_full)

    def _drop_repeats(self, sent: set[int]) -> None:
        """A call that was lost once more since it was sent is there twice, and stays once."""
        while self._to_repeat and (self._to_repeat[0].id in sent or self._to_repeat[0].id not in self._open):
            sent.discard(self._to_repeat.popleft().id)

    def _upload_files(self, candidates: list[Call]) -> Json | None:
        """`None`: the store has no room for them now. If that lasts, these calls fail."""
        objects = self._revision.objects
        try:
            for spooled in objects:
                self._upload(spooled)
        except ApiError as error:
            problem = f"the files of earlier calls cannot be passed on to the workers: {error}"
            self._reader.warn_once(problem)
            self._store_refuses_since = self._store_refuses_since or time.monotonic()
            if time.monotonic() - self._store_refuses_since > STORE_TIMEOUT_S:
                for call in candidates:
                    self._deliver(call.id, ([], HeadroomError(problem)))
            return None
        self._store_refuses_since = None
        return {"revision": self._revision.number, "objects": [self._uris[it.sha256] for it in objects]}

    def _next_calls(self, candidates: list[Call]) -> tuple[list[Json], bool]:
        """Uploads their objects. Also returns whether the next one has to wait for room in the store."""
        calls: list[Json] = []
        request_bytes = 0
        if len(self._uris) > MAX_KNOWN_URIS:
            self._uris.clear()
        for call in candidates:
            if request_bytes > MAX_REQUEST_BYTES:
                break
            if call.id not in self._open:
                continue
            try:
                request_bytes += len(call.data) + sum(map(self._upload, call.objects))
            except ApiError as error:
                with self._changed:
                    is_first = next(iter(self._open), None) == call.id
                if not is_first:
                    return calls, True
                self._deliver(call.id, ([], error))
                continue
            uris = [self._uris[it.sha256] for it in call.objects]
            data = f"{self._dropped_outcomes} {call.data}"
            calls.append({"id": call.id, "batch": call.batch, "data": data, "objects": uris})
        return calls, False

    def _upload(self, spooled: SpooledObject) -> int:
        """Returns the bytes that it has cost."""
        if known := self._uris.get(spooled.sha256):
            return len(known)
        self._uris[spooled.sha256] = self._reader.patiently(lambda: send(self.job._transport, spooled.open()))
        return spooled.size

    def _receive_all(self) -> None:
        waiting_since = time.monotonic()
        running: list[int] = []
        while not self._is_over:
            news = self._reader.read(POLL_S if running or not self._open else QUIET_WAIT_S)
            for call_id in {*running, *news["running"]}:
                self._set_running(call_id, call_id in news["running"])
            running = news["running"]
            for outcome in news["outcomes"]:
                self._receive(outcome)
            if news["phase"] == "cancelled" and not (news["outcomes"] or news["unfinished"]):
                self._end(self._reader.cancellation())
                self._close_queue()
            elif news["phase"] == "closed":
                self._replace_job()
            elif self._epoch and news["epoch"] != self._epoch:
                self._forget_epoch()
            if running or news["outcomes"] or not self._open:
                waiting_since = time.monotonic()
            elif time.monotonic() - waiting_since >= QUIET_WAIT_S:
                self._explain_wait()

    def _set_running(self, call_id: int, is_running: bool) -> None:
        if call := self._open.get(call_id):
            call.future._is_running = is_running

    def _receive(self, outcome: Json) -> None:
        if call := self._open.get(outcome["id"]):
            try:
                self._deliver(
                    call.id, *self._reader.load(outcome, call.subject, call.submitted_ns, self._is_early(call))
                )
            except QueueReplaced:
                # The call stays open, and so is submitted again.
                pass
            except (ObjectLost, FilesLacked) as error:
                # A sole worker has gone on with later calls, whose files the repeated one must not find.
                if isinstance(error, ObjectLost) or self._has_one_worker:
                    self._dropped_outcomes += 1
                self._repeat(call, error)

    def _is_early(self, call: Call) -> bool:
        """Only the calls of a sole worker have an order."""
        if not self._has_one_worker:
            return False
        with self._changed:
            first = next(iter(self._open.values()), call)
        return first is not call and first.repeats > 0

    def _repeat(self, call: Call, error: HeadroomError) -> None:
        if call.repeats == MAX_REPEATS:
            self._deliver(call.id, ([], error))
            return
        with self._changed:
            call.repeats += 1
            self._to_repeat.append(call)
            self._needs_revision = True
            self._changed.notify_all()

    def _forget_epoch(self) -> None:
        self._dropped_outcomes += 1
        with self._changed:
            self._epoch = None
            self._changed.notify_all()

    def _replace_job(self) -> None:
        """The job of an executor finishes by itself if that is away and has no calls."""
        with self._changed:
            self._is_over |= not self._open
            self._changed.notify_all()
            if self._is_over:
                return
        reader = Reader(self._reader.patiently(self._start_job), self._destination, prints_output=self._prints_output)
        with self._changed:
            self._reader = reader
            for call in self._open.values():
                call.future.job = reader.job
            self._forget_epoch()

    def _explain_wait(self) -> None:
        with suppress(HeadroomError):
            if not self.job._has_warned and self.job.state() == "waiting":
                why = self.job._explain()
                # A new leader knows nothing of the calls until they are sent again.
                if why.is_waiting:
                    self.job._has_warned = True
                    self._reader.warn_once(why.text)
