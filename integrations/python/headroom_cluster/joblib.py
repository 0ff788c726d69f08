"""Importing this module registers the backend `headroom` with joblib, on which scikit-learn runs its fits.

    with joblib.parallel_config("headroom"):
        search.fit(X, y)

`parallel_config("headroom", executor=executor)` uses that executor. Otherwise all calls share one with the defaults,
which is replaced when the project has changed since the last call of `Parallel`.
With `constant_arguments=True`, a large argument is read once for each call of `Parallel`, and later changes are missed.
"""

import copy
import functools
import math
import queue
import sys
import threading
from collections import deque
from collections.abc import Callable, Iterator
from concurrent.futures import Future, InvalidStateError
from contextlib import suppress
from typing import Any

from joblib.parallel import AutoBatchingMixin, BatchedCalls, Parallel, ParallelBackendBase, register_parallel_backend

from ._calls import Call
from ._executor import Executor
from ._pickling import Deferred, Packer, apply_to_copies
from ._project import project_state

# A function with its positional and keyword arguments.
Item = tuple[Callable[..., Any], tuple[Any, ...], dict[str, Any]]


class _DefaultExecutor:
    """With joblib's own backend, calls read the files as they are now. An executor sends them only once."""

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._executor: Executor | None = None
        self._state: object = None

    def get(self) -> Executor:
        return self._executor or self.refresh()

    def refresh(self) -> Executor:
        """An executor that is replaced finishes its calls, and then its job."""
        with self._lock:
            try:
                state: object = (project_state(), list(sys.path))
            except OSError:
                # A file has vanished meanwhile, or the new executor reports it.
                state = object()
            if self._executor is None or state != self._state:
                earlier = self._executor
                self._executor = Executor()
                if earlier and earlier.job:
                    self._executor._workers.earlier_files = earlier._workers.destination.shared
                self._state = state
            return self._executor


_default_executor = _DefaultExecutor()


def _fail(error: BaseException) -> None:
    raise error


class _PackedItems:
    """joblib takes several items before it submits the first, and a generator may refill an argument meanwhile."""

    def __init__(self, items: Iterator[Item], pack: Callable[[Item], Item]) -> None:
        self._items = items
        self._pack = pack

    def __iter__(self) -> Iterator[Item]:
        return self

    def __next__(self) -> Item:
        try:
            item = next(self._items)
        except Exception:
            raise
        except BaseException as error:
            # joblib lets it end this thread. As the outcome of a batch, it reaches the caller.
            return _fail, (error,), {}
        try:
            return self._pack(item)
        except Exception:
            # `submit` tries again, and can report the error.
            return item


class _Dispatcher:
    """Takes the place of `Parallel.dispatch_one_batch`, since a backend has no other way to see items as they come."""

    def __init__(self, parallel: Parallel, pack: Callable[[Item], Item]) -> None:
        self._parallel = parallel
        self._pack = pack
        self._call_id = None

    def __call__(self, items: Iterator[Item]) -> object:
        parallel = self._parallel
        if (call_id := getattr(parallel, "_call_id", None)) != self._call_id:
            self._call_id = call_id
            # joblib would add the batches that an aborted call has left to the results of this one.
            parallel._ready_batches = queue.Queue()
        packed = items if isinstance(items, _PackedItems) else _PackedItems(items, self._pack)
        # joblib knows this iterator by its identity, and makes its last batches smaller.
        if items is getattr(parallel, "_original_iterator", None):
            parallel._original_iterator = packed
        return type(parallel).dispatch_one_batch(parallel, packed)


def _in_own_thread(callback: Callable[[Future[Any]], None], future: Future[Any]) -> None:
    """joblib's callback runs the user's generator, which may wait for other calls."""
    threading.Thread(target=callback, args=[future], name="headroom-joblib", daemon=True).start()


class Backend(AutoBatchingMixin, ParallelBackendBase):  # type: ignore[misc]
    supports_retrieve_callback = True
    default_n_jobs = -1

    def __init__(
        self, executor: Executor | None = None, *, constant_arguments: bool = False, **settings: object
    ) -> None:
        super().__init__(**settings)
        self._named_executor = executor
        self._constant_arguments = constant_arguments
        self._lock = threading.Lock()
        self._packer: Packer | None = None
        self._max_sent = math.inf
        self._sent: set[Future[Any]] = set()
        self._held: deque[Call] = deque()

    @property
    def _executor(self) -> Executor:
        return self._named_executor or _default_executor.get()

    def configure(self, n_jobs: int | None = None, parallel: object = None, **settings: object) -> int:
        count: int = super().configure(n_jobs, parallel, **settings)
        # joblib submits more than `n_jobs` batches, and expects the size of a pool to hold them back.
        self._max_sent = count if count < self._executor._max_workers else math.inf
        if isinstance(parallel, Parallel):
            parallel.dispatch_one_batch = _Dispatcher(parallel, self._pack)
        return count

    def effective_n_jobs(self, n_jobs: int | None) -> int:
        if n_jobs == 0:
            raise ValueError("n_jobs must not be 0")
        if n_jobs is not None and n_jobs > 0:
            return n_jobs
        # With 1, joblib would make the calls in this process.
        return max(self._executor._max_workers + 1 + (n_jobs or -1), 2)

    def start_call(self) -> None:
        """The data may have changed since the last call of `Parallel`."""
        self._packer = None
        if self._named_executor is None:
            _default_executor.refresh()

    def stop_call(self) -> None:
        with self._lock:
            self._packer = None

    def _current_packer(self) -> Packer:
        self._packer = self._packer or self._executor._packer()
        # With joblib's other backends, the caller sees what a call writes to a `numpy.memmap`.
        self._packer.protects_mapped_arrays = True
        return self._packer

    def _pack(self, item: Item) -> Item:
        """joblib makes batches by the speed of calls, so the calls of one must not see each other's changes."""
        function, args, kwargs = item
        if function is apply_to_copies:
            return item
        if function is _fail:
            _fail(*args)
        with self._lock:
            packer = self._current_packer()
            if not self._constant_arguments:
                packer.known.next_call()
            rows = packer.pack_rows([(function, *args, *kwargs.values())])
        return apply_to_copies, (tuple(kwargs), Deferred(rows)), {}

    def submit(self, func: BatchedCalls, callback: Callable[[Future[Any]], None] | None = None) -> Future[Any]:
        future: Future[Any] = Future()
        try:
            batch = copy.copy(func)
            batch.items = [self._pack(item) for item in func.items]
            with self._lock:
                call = self._executor._single_call(self._current_packer(), (batch,))
                self._held.append(call)
                future = call.future
        except BaseException as error:
            # joblib also calls this from a callback, where an exception would leave it waiting for ever.
            future.set_exception(error)
        if callback:
            future.add_done_callback(functools.partial(_in_own_thread, callback))
        self._send_held()
        return future

    def _send_held(self, finished: Future[Any] | None = None) -> None:
        # After a failure, joblib cancels the rest.
        has_failed = finished and (finished.cancelled() or finished.exception())
        while True:
            with self._lock:
                self._sent -= {finished}
                if has_failed or not self._held or len(self._sent) >= self._max_sent:
                    return
                call = self._held.popleft()
                self._sent.add(call.future)
            call.future.add_done_callback(self._send_held)
            try:
                self._executor._add([call])
            except Exception as error:
                with suppress(InvalidStateError):
                    call.future.set_exception(error)

    # Its name before joblib 1.5.
    apply_async = submit

    def retrieve_result_callback(self, future: Future[object]) -> object:
        return future.result()

    def abort_everything(self, ensure_ready: bool = True) -> None:
        with self._lock:
            futures = [*self._sent, *(call.future for call in self._held)]
            self._held.clear()
        for future in futures:
            future.cancel()

    def terminate(self) -> None:
        self.reset_batch_stats()


register_parallel_backend("headroom", Backend)
