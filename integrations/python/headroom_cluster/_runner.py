"""The process of a worker that makes the calls. What they import stays for the next ones."""

import faulthandler
import io
import os
import pickle
import sys
import traceback
from contextlib import suppress
from typing import IO

import cloudpickle

from ._errors import HeadroomError
from ._frames import Kind, read_exactly, read_header, write_frame
from ._pickling import WorkerFiles, unpack

PACKAGE = os.path.dirname(__file__)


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
        kind, text = read()
        if kind == Kind.MISSING:
            raise HeadroomError(f"the worker cannot get an argument: {text.decode()}")
        return open(text, "rb")

    WorkerFiles.sandbox = os.getcwd()
    WorkerFiles.open_object = open_object
    folder = os.path.abspath(folder)
    own_pid = os.getpid()
    faulthandler.enable()
    while True:
        _, data = read()
        sys.argv = [""]
        with suppress(OSError):
            os.chdir(folder)
        result = io.BytesIO()
        kind = _call(data, result)
        if os.getpid() != own_pid:
            os._exit(0)
        for stream in (sys.stdout, sys.stderr):
            with suppress(Exception):
                stream.flush()
        write_frame(answers, kind, result.getbuffer())
        del result


def _call(data: bytes, result: IO[bytes]) -> Kind:
    """Writes `(None, value)` for each input, or `(traceback, pickled exception)` for the first that fails."""
    retried: tuple[type[BaseException], ...] = ()
    try:
        function_reference, parts, shares_objects, retried = unpack(pickle.loads(data))
        function = None
        for part in parts:
            for arguments in unpack(part):
                if function is None or not shares_objects:
                    function = unpack(function_reference)
                result.write(cloudpickle.dumps((None, function(*arguments))))
    except BaseException as error:
        frames = error.__traceback__
        while frames and frames.tb_next and frames.tb_frame.f_code.co_filename.startswith(PACKAGE):
            frames = frames.tb_next
        text = "".join(traceback.format_exception(type(error), error, frames))
        try:
            pickled = cloudpickle.dumps(error)
        except Exception:
            pickled = b""
        result.write(pickle.dumps((text, pickled)))
        return Kind.RAISED_TO_RETRY if isinstance(error, retried) else Kind.RAISED
    return Kind.RETURNED
