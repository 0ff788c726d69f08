"""The messages between the two processes of a worker: a kind, a length and so many bytes."""

import enum
import struct
from typing import IO

HEADER = struct.Struct("!BQ")


class Kind(enum.IntEnum):
    CALL = 1
    # The runner asks for an object by its hash, and gets a path.
    NEED = 2
    PATH = 3
    RAISED_ON_FULL_DISK = 4
    RETURNED = 5
    RAISED = 6
    RAISED_TO_RETRY = 7
    # These two come before a result, if the call has written files, and if the runner has child processes.
    FILE_ACCESSES = 8
    HAS_CHILDREN = 9
    # A result that goes to the caller begins with this, if the call has changed files.
    FILES = 10
    # It comes before a call, if the caller has made further files that the worker lacks.
    LEFT_OUT = 11


def write_frame(pipe: IO[bytes], kind: Kind, data: bytes | memoryview) -> None:
    pipe.write(HEADER.pack(kind, len(data)))
    pipe.write(data)
    pipe.flush()


def read_exactly(pipe: IO[bytes], length: int) -> bytes:
    data = b""
    while len(data) < length:
        piece = pipe.read(length - len(data))
        if not piece:
            raise EOFError
        data += piece
    return data


def read_header(pipe: IO[bytes]) -> tuple[Kind, int]:
    kind, length = HEADER.unpack(read_exactly(pipe, HEADER.size))
    return Kind(kind), length
