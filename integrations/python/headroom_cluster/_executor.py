"""Runs Python functions on the workers of one job, behind the interface of `concurrent.futures`."""

import atexit
import base64
import concurrent.futures
import functools
import os
import pickle
import threading
import time
import weakref
from collections import deque
from collections.abc import Callable, Iterable, Iterator, Sequence
from types import TracebackType
from typing import Any, ParamSpec, TypeVar

from ._calls import Call, CallFuture, Calls
from ._client import Client
from ._job import Job
from ._map_chunks import MapChunks, Part
from ._options import Options
from ._pickling import Packed, Packer, Row, apply
from ._reader import Outcome
from ._spool import Spool
from ._workers import DEFAULT_PYTHON, Workers

P = ParamSpec("P")
T = TypeVar("T")

WEEK_S = 7 * 86400
CLOSE_TIMEOUT_S = 10

# Each with the process that has made it, and not a fork of that.
_unclosed: weakref.WeakKeyDictionary[Calls, int] = weakref.WeakKeyDictionary()


@atexit.register
def _close_all() -> None:
    own = [calls for calls, pid in list(_unclosed.items()) if pid == os.getpid()]
    for calls in own:
        calls.close(cancels=True)
    for calls in own:
        calls.join(CLOSE_TIMEOUT_S)


class Executor(concurrent.futures.Executor):
    """A pool of workers, which start when there are calls and leave after a minute without.

    Unless `options` say otherwise, they get the project of the working directory, with the packages of its `uv.lock` or
    `requirements.txt`. All calls get its files as they were at the first one. A call starts again after a preemption,
    so a function may run more than once. The files that a call writes below its working directory arrive here before
    its future is done, and calls that are submitted after that find them.

    `max_workers` is by default one for each CPU of the cluster. `python` starts the interpreter on a node, which must
    have the same minor version as this one. `name` is the job's, for `attach`. `retry_on` has the exceptions that use
    the `retries` of the options, as crashes do. With `output`, what the calls print appears here. The job is cancelled
    when no process has followed it for `away_s` seconds.
    """

    def __init__(
        self,
        options: Options | int | None = None,
        *,
        client: Client | None = None,
        python: Sequence[str] = tuple(DEFAULT_PYTHON),
        max_workers: int | None = None,
        name: str | None = None,
        retry_on: type[BaseException] | Sequence[type[BaseException]] = (),
        output: bool = True,
        away_s: float = WEEK_S,
    ) -> None:
        if isinstance(options, int):
            max_workers = options
            options = None
        if not isinstance(options, Options | None):
            raise TypeError(f"the first argument is Options(...) or a number of workers, not {options!r}")
        if max_workers is not None and max_workers < 1:
            raise ValueError("max_workers must be greater than 0")
        if away_s < 60:
            raise ValueError(f"away_s must be at least 60, not {away_s}")
        options = options or Options()
        python = [python] if isinstance(python, str) else python
        self._workers = Workers(client or Client(), options, python=python, count=max_workers, name=name, away_s=away_s)
        self._max_time_s = float(options.max_time_s or "inf")
        self._retried = (retry_on,) if isinstance(retry_on, type) else tuple(retry_on)
        self._prints_output = output
        self._spool = Spool()
        self._lock = threading.RLock()
        self._calls: Calls | None = None
        self._is_shut_down = False

    @property
    def job(self) -> Job | None:
        """`None` before the first call."""
        return self._calls.job if self._calls else None

    @property
    def _max_workers(self) -> int:
        """Dask reads this."""
        return self._workers.count

    def submit(self, fn: Callable[P, T], /, *args: P.args, **kwargs: P.kwargs) -> CallFuture[T]:
        """Cancelling the future kills the call, also while it runs."""
        call = self._single_call(self._packer(), (fn, *args, *kwargs.values()), tuple(kwargs))
        self._add([call])
        return call.future

    def map(
        self,
        fn: Callable[..., T],
        *iterables: Iterable[Any],
        timeout: float | None = None,
        chunksize: int | None = None,
        buffersize: int | None = None,
    ) -> Iterator[T]:
        """`chunksize` calls share their objects, as with `ProcessPoolExecutor`.

        It is not needed for speed. Without it, each call has its own copies. `buffersize` has no effect.
        """
        if chunksize is not None and chunksize < 1:
            raise ValueError(f"chunksize must be at least 1, not {chunksize}")
        deadline = None if timeout is None else time.monotonic() + timeout
        packer = self._packer()
        chunks = MapChunks(packer, fn, iterables, chunksize)
        calls = []
        for first, count, parts in chunks:
            last = first + count - 1
            subject = f"input {first} of the map" if first == last else f"one of the map's inputs {first} to {last}"
            data, objects = self._describe(packer, chunks.function, parts, count, shares_objects=bool(chunksize))
            calls.append(Call(data, objects, subject, is_single=False))
        if not calls:
            return iter(())
        on_read = functools.partial(self._add(calls).note_read, calls[0].batch)
        values = _in_order(deque(call.future for call in calls), deadline, on_read)
        weakref.finalize(values, on_read)
        return values

    def shutdown(self, wait: bool = True, *, cancel_futures: bool = False) -> None:
        with self._lock:
            self._is_shut_down = True
        if self._calls is None:
            return
        self._calls.close(cancels=cancel_futures)
        try:
            if wait:
                # A job whose queue is not closed would wait for this executor for `away_s`.
                self._calls.join(CLOSE_TIMEOUT_S if cancel_futures else None)
        except KeyboardInterrupt:
            self._calls.close(cancels=True)
            raise

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, frames: TracebackType | None
    ) -> None:
        self.shutdown(cancel_futures=isinstance(error, KeyboardInterrupt))

    def _packer(self) -> Packer:
        with self._lock:
            self._check_open()
            return Packer(self._spool, self._workers.inputs.directory)

    def _check_open(self) -> None:
        if self._is_shut_down:
            raise RuntimeError("cannot schedule new futures after shutdown")

    def _single_call(self, packer: Packer, row: Row, names: tuple[str, ...] = ()) -> Call:
        """`row`: a function and its arguments, the last of which have these names."""
        function = packer.pack(functools.partial(apply, names) if names else None)
        parts = [Part.of(packer.pack_rows([row]), has_function=not names)]
        return Call(*self._describe(packer, function, parts, 1), "the call", is_single=True)

    def _describe(
        self, packer: Packer, function: Packed, parts: list[Part], count: int, *, shares_objects: bool = False
    ) -> tuple[str, frozenset[Any]]:
        """The time limit and the pickle that a worker gets, and the objects that those need."""
        rows = [(part.reference, part.has_function) for part in parts]
        whole = packer.pack((function.reference, rows, shares_objects, self._retried))
        data = f"{self._max_time_s * count:g} {base64.b64encode(pickle.dumps(whole.reference)).decode()}"
        return data, whole.objects.union(function.objects, *(part.objects for part in parts))

    def _add(self, calls: list[Call]) -> Calls:
        with self._lock:
            self._check_open()
            while not (self._calls and self._calls.add(calls)):
                self._calls = Calls(
                    self._workers.start,
                    self._workers.destination,
                    prints_output=self._prints_output,
                    has_one_worker=self._workers.count == 1,
                )
                _unclosed[self._calls] = os.getpid()
                weakref.finalize(self, self._calls.close).atexit = False
            return self._calls


def _in_order(
    futures: deque[CallFuture[Outcome]], deadline: float | None, on_read: Callable[[], None]
) -> Iterator[Any]:
    try:
        while futures:
            values, error = futures[0].result(deadline and deadline - time.monotonic())
            futures.popleft()
            # A value that was yielded is no longer referred to.
            values.reverse()
            while values:
                yield values.pop()
            if error is not None:
                raise error
    finally:
        for future in futures:
            future.cancel()
        on_read()
