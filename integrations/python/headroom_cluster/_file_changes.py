"""What a call has done to the files of its working directory, as it travels to the caller and on to other workers."""

import enum
import json
import os
import re
import stat
from collections.abc import Iterable
from contextlib import suppress
from dataclasses import asdict, dataclass, field
from pathlib import Path
from typing import IO, Any

from ._errors import HeadroomError
from ._frames import Kind, read_exactly, read_header, write_frame

COPY_BYTES = 1 << 20
# The version of a file that a worker has got with the project.
SENT_VERSION = "sent"
# These libraries keep logs or a cache there, which are made for processes that do not know of each other.
LIBRARY_FOLDER = re.compile(r"(^|/)(catboost_info|joblib|lightning_logs)(/|$)")
# The caller passes on so many bytes of the calls' files, and the second amount once a call has lacked one.
MAX_UNASKED_BYTES = 100 << 20
MAX_SHARED_BYTES = 4 << 30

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
    WITHHOLD = 6
    """The caller has a version of the file that it does not pass on."""
    LEAVE_OUT = 7
    """The caller has made this file, or this folder with files, which no worker gets."""
    SET_FOLDER_MODE = 8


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
    REMOVED = 6
    """The call has tried to remove a missing file, or a folder with all that it holds."""


@dataclass(frozen=True)
class Accesses:
    """What the Python code of a call has done. Paths are relative to the sandbox."""

    by_path: dict[str, int] = field(default_factory=dict)
    has_started_program: bool = False
    has_locked: bool = False

    def paths(self, access: Access) -> list[str]:
        return [path for path, it in self.by_path.items() if it == access]


@dataclass(frozen=True)
class Change:
    path: str
    """In a manifest it is relative to the folder in which calls start, and otherwise to the sandbox."""
    action: Action
    access: Access = Access.MODIFIED
    old_version: str | None = None
    """`None`: the worker had no such file."""
    new_version: str = ""
    size_bytes: int = 0
    new_mode: int | None = None
    link_target: str = ""
    is_other_file: bool = False
    """It has taken the place of the old one, which was not changed itself."""
    withheld_bytes: int = 0
    modified_ns: int | None = None
    parent_modified_ns: int | None = None
    """Set if the change may have added or removed a name in a folder below the sandbox."""

    @staticmethod
    def of_json(fields: dict[str, Any]) -> "Change":
        return Change(**{**fields, "action": Action(fields["action"]), "access": Access(fields["access"])})


@dataclass(frozen=True)
class Reads:
    """What a call has depended on."""

    paths: list[str]
    listed_patterns: list[str]
    has_started_program: bool
    has_raised: bool
    revision: int
    """Of the shared files that its worker had."""


@dataclass(frozen=True)
class Searches:
    """Where a call would have met files that were not sent, if its caller has any there."""

    trees: list[str] = field(default_factory=list)
    """What it has removed or listed, with all that is below."""
    patterns: list[str] = field(default_factory=list)
    """As for `Access.LISTED`."""

    def __bool__(self) -> bool:
        return bool(self.trees or self.patterns)


@dataclass(frozen=True)
class Manifest:
    """It comes before a call's values. The contents of the written files follow it, in its order."""

    changes: list[Change]
    problem: str = ""
    """Why the files cannot be sent."""
    lacks_files: bool = False
    """The call has to run again, with the files that the caller has withheld."""
    worker: str = ""
    sequence: int = 0
    """The worker counts its manifests that have changes."""
    searches: Searches = field(default_factory=Searches)
    reads: Reads | None = None
    """Only the sole worker of an executor reports these, since its calls depend on all that were queued before."""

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
        changes = list(map(Change.of_json, fields["changes"]))
        reads = fields["reads"] and Reads(**fields["reads"])
        return Manifest(**{**fields, "changes": changes, "reads": reads, "searches": Searches(**fields["searches"])})


@dataclass(frozen=True)
class Index:
    """It describes a segment of the shared files. Another object has the contents of the written ones, in its order."""

    changes: list[Change]
    received: dict[str, tuple[int, int]]
    """For each worker, the highest sequence that the caller has received, and how many it has."""
    is_at_limit: bool
    """The caller will not pass on what it withholds."""

    def encode(self) -> bytes:
        return json.dumps({**vars(self), "changes": list(map(vars, self.changes))}).encode()

    @staticmethod
    def decode(data: bytes) -> "Index":
        fields = json.loads(data)
        return Index(**{**fields, "changes": list(map(Change.of_json, fields["changes"]))})


def copy_content(change: Change, source: IO[bytes], target: IO[bytes]) -> None:
    left_bytes = change.size_bytes
    while left_bytes:
        data = source.read(min(left_bytes, COPY_BYTES))
        if not data:
            raise HeadroomError(f"{change.path} has shrunk after its call; finish writing it before the call returns")
        left_bytes -= target.write(data)


def write_file(change: Change, content: IO[bytes], path: Path) -> None:
    """Or a link."""
    path.parent.mkdir(parents=True, exist_ok=True)
    if change.action == Action.LINK:
        path.unlink(missing_ok=True)
        path.symlink_to(change.link_target)
        return
    old_mode = None
    if path.exists() and (change.is_other_file or path.stat().st_nlink > 1 or not os.access(path, os.W_OK)):
        # Another link may be a backup, and a new file may have got the old one's inode.
        old_mode = path.stat().st_mode
        path.unlink()
    if path.exists():
        # In place, because a process may have the file open or mapped.
        with path.open("r+b") as file:
            copy_content(change, content, file)
            file.truncate()
        if change.new_mode is not None:
            path.chmod(change.new_mode & 0o777)
    else:
        mode = (old_mode or 0o666 if change.new_mode is None else change.new_mode) & 0o777
        with open(path, "xb", opener=lambda name, flags: os.open(name, flags, mode)) as new_file:
            copy_content(change, content, new_file)
    _set_time(path, change.modified_ns)


def set_folder_times(applied: Iterable[tuple[Change, Path]]) -> None:
    """It comes after all changes, since each can alter them."""
    times: dict[Path, int] = {}
    for change, path in applied:
        if change.action == Action.MAKE_FOLDER and change.modified_ns is not None:
            times[path] = max(change.modified_ns, times.get(path, 0))
        if change.parent_modified_ns is not None:
            times[path.parent] = max(change.parent_modified_ns, times.get(path.parent, 0))
    for folder, modified_ns in times.items():
        _set_time(folder, modified_ns)


def is_behind_link(path: Path) -> bool:
    return any(map(os.path.islink, path.parents))


def parent_time(name: str, path: Path) -> int | None:
    """`name` is the file's path in the sandbox."""
    with suppress(OSError):
        status = path.parent.lstat()
        return status.st_mtime_ns if "/" in name and stat.S_ISDIR(status.st_mode) else None
    return None


def _set_time(path: Path, modified_ns: int | None) -> None:
    # Only its owner may, and others may be allowed to write it.
    with suppress(PermissionError):
        if modified_ns is not None:
            os.utime(path, ns=(modified_ns, modified_ns))
