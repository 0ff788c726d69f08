"""Runs Python functions as tasks, behind the interface of `concurrent.futures`."""

import atexit
import concurrent.futures
import dataclasses
import functools
import pickle
import queue
import sys
import tarfile
import tempfile
import threading
import time
import zipfile
from collections import deque
from collections.abc import Callable, Iterable, Iterator, Sequence
from concurrent.futures import Future
from contextlib import suppress
from importlib import resources
from typing import IO, Any, ParamSpec, TypeVar

import cloudpickle

from ._client import Client
from ._errors import HeadroomError, RemoteTraceback
from ._job import Job
from ._options import Options
from ._worker import RESULT

P = ParamSpec("P")
T = TypeVar("T")
# The values of a chunk's calls, and the exception of the call after them.
Outcome = tuple[list[Any], BaseException | None]
Chunks = Sequence[Sequence[tuple[Any, ...]]]

BUNDLE = ".headroom-calls.zip"
# Each task starts an interpreter, so few are cheaper. Many spread better, and lose less to a preemption.
TASKS_PER_SLOT = 4
MIN_TASKS = 16
MAX_TASKS = 1000
# A node never lends all of its CPUs, so whole ones would leave a core idle. A lent task may use more than it requests.
LENT_CPUS = 0.5
# Further jobs run too, but their futures are completed only when a thread is free.
MAX_THREADS = 32


class Executor(concurrent.futures.Executor):
    """Each `submit` is one job, and each `map` one array.

    A preempted task starts again, so a function may run more than once. `python` starts the interpreter on a node,
    which must have the same minor version as this one: `["uv", "run", "python"]` takes the project's.
    """

    def __init__(
        self, options: Options | None = None, *, client: Client | None = None, python: Sequence[str] = ("python3",)
    ) -> None:
        self._client = client or Client()
        self._options = options or Options()
        if self._options.cpus is None and self._options.is_revocable():
            self._options = dataclasses.replace(self._options, cpus=LENT_CPUS)
        self._python = [python] if isinstance(python, str) else list(python)
        self._lock = threading.Lock()
        self._live: dict[Job, deque[Future[Outcome]]] = {}
        self._queue: queue.SimpleQueue[Job | None] = queue.SimpleQueue()
        self._threads: list[threading.Thread] = []
        self._is_shut_down = False
        # Nobody could read the results of jobs that outlive this process.
        atexit.register(self._cancel_all)

    def submit(self, fn: Callable[P, T], /, *args: P.args, **kwargs: P.kwargs) -> Future[T]:
        """Cancelling the future kills the task, also while it runs."""
        job, (chunk,) = self._start(functools.partial(fn, *args, **kwargs), [[()]])
        future: Future[T] = Future()

        def complete(done: Future[Outcome]) -> None:
            if done.cancelled():
                future.cancel()
            if future.set_running_or_notify_cancel():
                values, error = done.result()
                if error is None:
                    future.set_result(values[0])
                else:
                    future.set_exception(error)

        future.add_done_callback(lambda _: self._cancel(job) if future.cancelled() else None)
        chunk.add_done_callback(complete)
        return future

    def map(
        self,
        fn: Callable[..., T],
        *iterables: Iterable[Any],
        timeout: float | None = None,
        chunksize: int | None = None,
        buffersize: int | None = None,
    ) -> Iterator[T]:
        """Each task makes `chunksize` calls; by default the cluster's size decides. `buffersize` has no effect."""
        if chunksize is not None and chunksize < 1:
            raise ValueError(f"chunksize must be at least 1, not {chunksize}")
        deadline = None if timeout is None else time.monotonic() + timeout
        calls = list(zip(*iterables, strict=False))
        if not calls:
            return iter(())
        size = chunksize or -(-len(calls) // self._task_count())
        job, chunks = self._start(fn, [calls[at : at + size] for at in range(0, len(calls), size)])

        def in_order() -> Iterator[T]:
            try:
                while chunks:
                    values, error = chunks.popleft().result(deadline and deadline - time.monotonic())
                    yield from values
                    if error is not None:
                        raise error
            except BaseException:
                self._cancel(job)
                raise

        return in_order()

    def shutdown(self, wait: bool = True, *, cancel_futures: bool = False) -> None:
        with self._lock:
            self._is_shut_down = True
        if cancel_futures:
            self._cancel_all()
        for _ in self._threads:
            self._queue.put(None)
        if wait:
            for thread in self._threads:
                thread.join()
            atexit.unregister(self._cancel_all)

    def _task_count(self) -> int:
        slots = self._client.cpus() / (self._options.cpus or 1)
        return min(max(round(TASKS_PER_SLOT * slots), MIN_TASKS), MAX_TASKS)

    def _start(self, function: Callable[..., Any], chunks: Chunks) -> tuple[Job, deque[Future[Outcome]]]:
        command = [*self._python, BUNDLE, f"{sys.version_info.major}.{sys.version_info.minor}"]
        futures: deque[Future[Outcome]] = deque(Future() for _ in chunks)
        with self._lock, tempfile.TemporaryFile() as bundle:
            if self._is_shut_down:
                raise RuntimeError("cannot schedule new futures after shutdown")
            _write_bundle(bundle, function, chunks)
            job = self._client.submit(
                command, self._options, outputs=[RESULT], files={BUNDLE: bundle}, array=len(chunks)
            )
            self._live[job] = futures.copy()
            self._queue.put(job)
            if len(self._threads) < min(len(self._live), MAX_THREADS):
                self._threads.append(threading.Thread(target=self._collect_all, daemon=True))
                self._threads[-1].start()
        return job, futures

    def _collect_all(self) -> None:
        while job := self._queue.get():
            futures = self._live[job]
            for index in range(len(futures)):
                values, error = _read_outcome(job, index)
                future = futures.popleft()
                if future.set_running_or_notify_cancel():
                    future.set_result((values, error))
                if error is not None:
                    # The job stays, with its output.
                    self._cancel(job)
                    break
            else:
                # Otherwise arguments and results would fill this user's part of the store.
                with suppress(HeadroomError):
                    job.wait()
                    job.delete()
            del self._live[job]

    def _cancel(self, job: Job) -> None:
        for future in self._live.get(job, deque()).copy():
            future.cancel()
        with suppress(HeadroomError):
            job.cancel()

    def _cancel_all(self) -> None:
        for job in self._live.copy():
            self._cancel(job)


def _write_bundle(file: IO[bytes], function: Callable[..., Any], chunks: Chunks) -> None:
    with zipfile.ZipFile(file, "w") as bundle:
        bundle.writestr("__main__.py", resources.files("headroom_cluster").joinpath("_worker.py").read_bytes())
        # So the node needs no package, and has the same version of this one.
        for source in resources.files(cloudpickle).iterdir():
            if source.name.endswith(".py"):
                bundle.writestr(f"cloudpickle/{source.name}", source.read_bytes())
        bundle.writestr("function", cloudpickle.dumps(function))
        for index, chunk in enumerate(chunks):
            bundle.writestr(f"chunk-{index}", cloudpickle.dumps(chunk))


def _read_outcome(job: Job, index: int) -> Outcome:
    values: list[Any] = []
    try:
        with tempfile.TemporaryFile() as file:
            job.read_result(RESULT, file, index=index)
            file.seek(0)
            with tarfile.open(fileobj=file, mode="r:") as archive:
                file.seek(archive.getmember(RESULT).offset_data)
            for text, value in iter(lambda: pickle.load(file), None):
                if text is not None:
                    return values, _remote_error(text, value)
                values.append(value)
        return values, None
    except (EOFError, pickle.UnpicklingError):
        return values, HeadroomError(f"the process of {job.name}-{index} has exited in the middle of a call")
    except Exception as error:
        return values, error


def _remote_error(text: str, pickled: bytes) -> BaseException:
    try:
        error: BaseException = pickle.loads(pickled)
    except Exception:
        error = HeadroomError(f"the function has raised what cannot be pickled: {text.splitlines()[-1]}")
    error.__cause__ = RemoteTraceback(f"\n{text}")
    return error
