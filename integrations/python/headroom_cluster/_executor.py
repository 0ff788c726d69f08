"""Runs Python functions as tasks, behind the interface of `concurrent.futures`."""

import atexit
import concurrent.futures
import dataclasses
import functools
import io
import os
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
from pathlib import Path
from typing import IO, Any, ParamSpec, TypeVar

import cloudpickle

from ._client import Client
from ._errors import ApiError, HeadroomError, JobFailed, RemoteTraceback, Unreachable, warn
from ._inputs import Inputs
from ._job import Job
from ._options import Options
from ._results import UploadDelayed
from ._worker import RESULT, STANDARD_LIBRARY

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
    All calls get the files of `options` as they were at the first call.
    """

    def __init__(
        self, options: Options | None = None, *, client: Client | None = None, python: Sequence[str] = ("python3",)
    ) -> None:
        self._client = client or Client()
        self._options = options or Options()
        is_lent = self._options.is_revocable() or (not self._options._is_guaranteed() and self._client._only_lends())
        if self._options.cpus is None and is_lent:
            self._options = dataclasses.replace(self._options, cpus=LENT_CPUS)
        self._python = [python] if isinstance(python, str) else list(python)
        self._lock = threading.Lock()
        self._inputs: Inputs | None = None
        self._directory: Path | None = None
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
        """Each task makes `chunksize` calls, which share their objects, as with `ProcessPoolExecutor`.

        By default the cluster's size decides, and each call has its own copies. `buffersize` has no effect.
        """
        if chunksize is not None and chunksize < 1:
            raise ValueError(f"chunksize must be at least 1, not {chunksize}")
        deadline = None if timeout is None else time.monotonic() + timeout
        calls = list(zip(*iterables, strict=False))
        if not calls:
            return iter(())
        size = chunksize or -(-len(calls) // self._task_count())
        split = [calls[at : at + size] for at in range(0, len(calls), size)]
        job, chunks = self._start(fn, split, shares_objects=chunksize is not None)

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
            if self._inputs:
                self._inputs.close()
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

    def _start(
        self, function: Callable[..., Any], chunks: Chunks, *, shares_objects: bool = False
    ) -> tuple[Job, deque[Future[Outcome]]]:
        futures: deque[Future[Outcome]] = deque(Future() for _ in chunks)
        with self._lock, tempfile.TemporaryFile() as bundle:
            if self._is_shut_down:
                raise RuntimeError("cannot schedule new futures after shutdown")
            _write_bundle(bundle, function, chunks, shares_objects)
            job = self._submit_bundle(bundle, len(chunks))
            self._live[job] = futures.copy()
            self._queue.put(job)
            if len(self._threads) < min(len(self._live), MAX_THREADS):
                self._threads.append(threading.Thread(target=self._collect_all, daemon=True))
                self._threads[-1].start()
        return job, futures

    def _submit_bundle(self, bundle: IO[bytes], task_count: int) -> Job:
        if self._inputs is None:
            self._inputs = self._client._snapshot(self._options)
            if self._options.directory is not None:
                self._directory = Path(self._options.directory).resolve()
        inputs = self._inputs
        version = f"{sys.version_info.major}.{sys.version_info.minor}"
        command = [*self._python, BUNDLE, version, *_import_order(self._directory)]

        def submit() -> Job:
            files = {BUNDLE: bundle}
            return self._client._submit(command, self._options, inputs, outputs=[RESULT], files=files, array=task_count)

        if inputs.is_sent():
            try:
                return submit()
            except ApiError as error:
                if error.status >= 500:
                    raise
            # The store drops files that no job has named for a while. Any other refusal comes again.
            inputs.mark_unsent()
        return submit()

    def _collect_all(self) -> None:
        while job := self._queue.get():
            futures = self._live[job]
            try:
                self._collect(job, futures)
            except Exception as error:
                # Nothing is wrong with the job. Once it is not among the live ones, nothing cancels it.
                del self._live[job]
                for future in futures:
                    _complete(future, ([], error))
            else:
                del self._live[job]

    def _collect(self, job: Job, futures: deque[Future[Outcome]]) -> None:
        for index in range(len(futures)):
            values, error = _wait_for_outcome(job, index, futures[0])
            _complete(futures.popleft(), (values, error))
            if error is not None:
                # The job stays, with its output.
                self._cancel(job)
                return
        # Otherwise arguments and results would fill this user's part of the store.
        with suppress(HeadroomError):
            job.wait()
            job.delete()

    def _cancel(self, job: Job) -> None:
        futures = self._live.get(job)
        if futures is None:
            return
        for future in futures.copy():
            future.cancel()
        with suppress(HeadroomError):
            job.cancel()

    def _cancel_all(self) -> None:
        for job in self._live.copy():
            self._cancel(job)


def _complete(future: Future[Outcome], outcome: Outcome) -> None:
    if future.set_running_or_notify_cancel():
        future.set_result(outcome)


def _import_order(directory: Path | None) -> list[str]:
    """The folders of the sandbox in the order of this process. They all come before the node's packages."""
    library = Path(os.__file__).parent.resolve()
    order = []
    for path in (Path(entry).resolve() for entry in sys.path):
        if path == library:
            order.append(STANDARD_LIBRARY)
        elif directory and path.is_relative_to(directory):
            order.append(path.relative_to(directory).as_posix())
    return list(dict.fromkeys([*order, STANDARD_LIBRARY, "."]))


def _write_bundle(file: IO[bytes], function: Callable[..., Any], chunks: Chunks, shares_objects: bool) -> None:
    with zipfile.ZipFile(file, "w") as bundle:
        bundle.writestr("__main__.py", resources.files("headroom_cluster").joinpath("_worker.py").read_bytes())
        # So the node needs no package, and has the same version of this one.
        for source in resources.files(cloudpickle).iterdir():
            if source.name.endswith(".py"):
                bundle.writestr(f"cloudpickle/{source.name}", source.read_bytes())
        bundle.writestr("function", cloudpickle.dumps(function))
        for index, chunk in enumerate(chunks):
            bundle.writestr(f"chunk-{index}", cloudpickle.dumps((shares_objects, chunk)))


def _wait_for_outcome(job: Job, index: int, future: Future[Outcome]) -> Outcome:
    """An error in the outcome is the task's. One that is raised is of this machine, or of the store."""
    while not future.cancelled():
        try:
            return _read_outcome(job, index)
        except JobFailed as error:
            return [], error
        except (Unreachable, UploadDelayed) as error:
            warn(f"{error}; still waiting for {job.name}, which goes on")
        except Exception as error:
            warn(f"cannot read the results of {job.name}, which goes on until `headroom kill {job.name}`: {error}")
            raise
    return [], concurrent.futures.CancelledError()


def _read_outcome(job: Job, index: int) -> Outcome:
    values: list[Any] = []
    with tempfile.TemporaryFile() as file:
        job.read_result(RESULT, file, index=index)
        file.seek(0)
        with tarfile.open(fileobj=file, mode="r:") as archive:
            # The node's file system may have made it a sparse file.
            result = archive.extractfile(RESULT) or io.BytesIO()
            try:
                for text, value in iter(lambda: pickle.load(result), None):
                    if text is not None:
                        return values, _remote_error(text, value)
                    values.append(value)
            except (EOFError, pickle.UnpicklingError):
                return values, HeadroomError(f"the process of {job.name}-{index} has exited in the middle of a call")
            except Exception as error:
                # The function has returned what this process cannot load.
                return values, error
    return values, None


def _remote_error(text: str, pickled: bytes) -> BaseException:
    try:
        error: BaseException = pickle.loads(pickled)
    except Exception:
        error = HeadroomError(f"the function has raised what cannot be pickled: {text.splitlines()[-1]}")
    error.__cause__ = RemoteTraceback(f"\n{text}")
    return error
