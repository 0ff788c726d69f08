"""The process of a worker that makes the calls. What they import stays for the next ones."""

import faulthandler
import io
import json
import operator
import os
import pickle
import shutil
import sys
import traceback
from contextlib import suppress
from pkgutil import get_data
from typing import IO, Any

import cloudpickle

from . import _file_access, _left_out
from ._errors import HeadroomError, is_disk_full
from ._file_access import FileAccesses
from ._frames import Kind, read_exactly, read_header, write_frame
from ._left_out import LeftOutFiles
from ._pickling import WorkerFiles, unpack

PACKAGE = os.path.dirname(__file__)
# In this package, as the workers get it.
LEFT_OUT_FILE = "left_out.json"
# Not every library passes ENOSPC on, so with less free space than this, any exception may be the disk's.
FULL_DISK_BYTES = 1 << 20
# With more free space than this, ENOSPC is of another file system, or the call writes too much.
LOW_DISK_BYTES = 1 << 30


def run(from_relay: int, to_relay: int, *, folder: str) -> None:
    """`folder`: where each call starts."""
    for descriptor in (from_relay, to_relay):
        os.set_inheritable(descriptor, False)
    orders = open(from_relay, "rb")
    answers = open(to_relay, "wb")

    def read() -> tuple[Kind, bytes]:
        try:
            kind, length = read_header(orders)
            return kind, read_exactly(orders, length)
        except EOFError:
            # Threads that a call has left must not keep this process.
            os._exit(0)

    def open_object(sha256: str) -> IO[bytes]:
        write_frame(answers, Kind.NEED, sha256.encode())
        _, path = read()
        return open(path, "rb")

    WorkerFiles.sandbox = os.getcwd()
    WorkerFiles.open_object = open_object
    folder = os.path.abspath(folder)
    own_pid = os.getpid()
    faulthandler.enable()
    left_out = LeftOutFiles(WorkerFiles.sandbox, json.loads(get_data("headroom_cluster", LEFT_OUT_FILE) or b""))
    accesses = FileAccesses(WorkerFiles.sandbox)
    accesses.watch_existence_checks()
    _audit(left_out, accesses)
    while True:
        kind, data = read()
        if kind == Kind.LEFT_OUT:
            left_out.update(json.loads(data))
            continue
        sys.argv = [""]
        for descriptor, name in ((1, "stdout"), (2, "stderr")):
            if getattr(getattr(sys, name), "closed", False):
                setattr(sys, name, open(descriptor, "w", buffering=1, errors="backslashreplace", closefd=False))
        # An earlier call may have removed it. No call may start in another one.
        try:
            os.chdir(folder)
        except FileNotFoundError:
            os.makedirs(folder, exist_ok=True)
            os.chdir(folder)
        result = io.BytesIO()
        kind = _call(data, result)
        if os.getpid() != own_pid:
            os._exit(0)
        for stream in (sys.stdout, sys.stderr):
            with suppress(Exception):
                stream.flush()
        if used := accesses.take():
            write_frame(answers, Kind.FILE_ACCESSES, json.dumps(vars(used)).encode())
        if _has_children():
            write_frame(answers, Kind.HAS_CHILDREN, b"")
        write_frame(answers, kind, result.getbuffer())
        del result


def _has_children() -> bool:
    """The relay would need longer to find that out than an empty call takes."""
    if sys.platform == "linux":
        with suppress(ChildProcessError):
            os.waitid(os.P_ALL, 0, os.WEXITED | os.WNOHANG | os.WNOWAIT)
            return True
    return False


def _audit(left_out: LeftOutFiles, accesses: FileAccesses) -> None:
    """One hook serves both, since each hook slows every audited operation."""
    events = _left_out.EVENTS | _file_access.EVENTS

    def on_event(event: str, arguments: tuple[Any, ...]) -> None:
        if event not in events:
            return
        if event not in _left_out.EVENTS:
            accesses.on_event(event, arguments, sys._getframe().f_back)
            if event == "os.mkdir" or event == "open" and arguments[2] & os.O_CREAT:
                left_out.make_parent(arguments[0])
        elif listing := left_out.check(event, arguments, sys._getframe().f_back):
            accesses.note_listing(listing)

    sys.addaudithook(on_event)


def _call(data: bytes, result: IO[bytes]) -> Kind:
    """Writes `(None, value)` for each input, or `(traceback, pickled exception)` for the first that fails."""
    retried: tuple[type[BaseException], ...] = ()
    try:
        function_reference, parts, shares_objects, retried = unpack(pickle.loads(data))
        function = None
        for rows, has_function in parts:
            for arguments in unpack(rows):
                if has_function:
                    function, *arguments = arguments
                elif function is None or not shares_objects:
                    function = unpack(function_reference)
                result.write(cloudpickle.dumps((None, function(*arguments))))
    except BaseException as error:
        frames = error.__traceback__
        while frames and frames.tb_next and frames.tb_frame.f_code.co_filename.startswith(PACKAGE):
            frames = frames.tb_next
        text = "".join(traceback.format_exception(type(error), error, frames))
        result.write(pickle.dumps((text, _pickle_error(error))))
        if _is_caused_by_full_disk(error):
            return Kind.RAISED_ON_FULL_DISK
        return Kind.RAISED_TO_RETRY if isinstance(error, retried) else Kind.RAISED
    return Kind.RETURNED


def _is_caused_by_full_disk(error: BaseException) -> bool:
    with suppress(OSError):
        free_bytes = shutil.disk_usage(WorkerFiles.sandbox).free
        return free_bytes < (LOW_DISK_BYTES if is_disk_full(error) else FULL_DISK_BYTES)
    return False


def _pickle_error(error: BaseException) -> bytes:
    readable = b""
    for candidate in (error, _WithoutInit(error)):
        with suppress(Exception):
            pickled: bytes = cloudpickle.dumps(candidate)
            copy = pickle.loads(pickled)
            readable = readable or pickled
            if str(copy) == str(error):
                return pickled
    summary = traceback.format_exception_only(type(error), error)[-1].strip()
    return readable or pickle.dumps(HeadroomError(f"the function has raised what cannot be pickled: {summary}"))


class _WithoutInit:
    """For an exception whose `__init__` takes other arguments than it passes on, which Python unpickles wrongly."""

    def __init__(self, error: BaseException) -> None:
        self._error = error

    def __reduce__(self) -> tuple[object, ...]:
        kind = type(self._error)
        return operator.methodcaller("__new__", kind, *self._error.args), (kind,), vars(self._error)
