"""What a call has done to the files of its working directory, as it travels in front of the call's values."""

import enum
import json
import os
from dataclasses import asdict, dataclass, field
from typing import IO

from ._errors import HeadroomError
from ._frames import Kind, read_exactly, read_header, write_frame

COPY_BYTES = 1 << 20
# The version of a file that a worker has got with the project.
SENT_VERSION = "sent"

# It differs after each write to a file.
Stamp = tuple[int, int, int, int]


def stamp_of(status: os.stat_result) -> Stamp:
    return status.st_ino, status.st_size, status.st_mtime_ns, status.st_ctime_ns


class Action(enum.IntEnum):
    WRITE = 1
    LINK = 2
    REMOVE = 3
    MAKE_FOLDER = 4
    REMOVE_FOLDER = 5


class Access(enum.IntEnum):
    """How far a file's new content may depend on its old one."""

    REPLACED = 1
    """The call has not looked at the old file."""
    REWRITTEN = 2
    """The call has read the file or asked whether it exists, and has then written all of it."""
    MODIFIED = 3
    """The call has appended to the file or changed a part of it, or it is not known what it has done."""
    READ = 4
    """The call has read the file or has missed it, and has not written it."""
    LISTED = 5
    """The call has listed a folder. The last step of the path is a pattern for the names that it has looked for."""


@dataclass(frozen=True)
class Change:
    path: str
    """Relative to the folder in which calls start."""
    action: Action
    access: Access = Access.MODIFIED
    old_version: str | None = None
    """`None`: the worker had no such file."""
    new_version: str = ""
    size_bytes: int = 0
    new_mode: int | None = None
    link_target: str = ""


@dataclass(frozen=True)
class Manifest:
    """The contents of the written files follow it, in its order."""

    changes: list[Change]
    problem: str = ""
    """Why the files cannot be sent."""
    worker: str = ""
    read_paths: list[str] = field(default_factory=list)
    listed_patterns: list[str] = field(default_factory=list)

    def write(self, file: IO[bytes]) -> None:
        write_frame(file, Kind.FILES, json.dumps(asdict(self)).encode())

    @staticmethod
    def read(file: IO[bytes]) -> "Manifest | None":
        """`None`: the call has used no file, so its result begins with a pickle."""
        first = file.read(1)
        file.seek(0)
        if first != bytes([Kind.FILES]):
            return None
        fields = json.loads(read_exactly(file, read_header(file)[1]))
        changes = [
            Change(**{**it, "action": Action(it["action"]), "access": Access(it["access"])}) for it in fields["changes"]
        ]
        return Manifest(**{**fields, "changes": changes})


def copy_content(change: Change, source: IO[bytes], target: IO[bytes]) -> None:
    left_bytes = change.size_bytes
    while left_bytes:
        data = source.read(min(left_bytes, COPY_BYTES))
        if not data:
            raise HeadroomError(f"{change.path} has shrunk after its call; finish writing it before the call returns")
        left_bytes -= target.write(data)
