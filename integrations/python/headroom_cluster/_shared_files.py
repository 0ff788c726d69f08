"""Passes the files that calls have changed on to all workers, so that later calls find them as the caller has them.

They travel in segments, of which a worker downloads those that are new to it. Each segment is less than half as large
as the one before, so there are few, and a file is sent again only a few times. `_catch_up.py` is the worker's side.
"""

import enum
import mmap
import os
import posixpath
import stat
import tempfile
from collections import deque
from collections.abc import Iterable
from contextlib import suppress
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import IO

from ._caller_watch import CallerWatch
from ._file_changes import (
    COPY_BYTES,
    MAX_SHARED_BYTES,
    MAX_UNASKED_BYTES,
    Action,
    Change,
    Index,
    Reads,
    Stamp,
    is_behind_link,
    parent_time,
    stamp_of,
)
from ._file_versions import Versions, folder_lock, is_edit, note_edit
from ._folder import is_reported
from ._path_table import PathTable
from ._spool import Spool, SpooledObject

# Further files are not passed on.
MAX_FILES = 200_000
# What a file weighs besides its content.
ENTRY_BYTES = 256
# The caller's new paths are found in so many of its folders, those near the top first.
MAX_WATCHED_FOLDERS = 2_000


class _Origin(enum.Enum):
    CALL = enum.auto()
    EMPTY_FOLDER = enum.auto()
    """The caller has made it."""
    LEFT_OUT = enum.auto()
    """The caller has made this file, or this folder with files, which no worker gets."""


@dataclass
class _File:
    """Or a folder, a link, or the absence of one."""

    source: Path | None
    """`None`: it is the caller's own, which no worker may get."""
    workers: set[str] = field(default_factory=set)
    """Those that have its last change without a revision."""
    revision: int | None = None
    """The first that has its last change."""
    stamp: Stamp | None = None
    shared_bytes: int = 0
    is_withheld: bool = False
    origin: _Origin = _Origin.CALL


@dataclass(frozen=True)
class _Segment:
    paths: set[str]
    workers: set[str]
    weight_bytes: int
    objects: tuple[SpooledObject, SpooledObject]


@dataclass(frozen=True)
class Revision:
    number: int = 0
    objects: tuple[SpooledObject, ...] = ()
    """The index and the contents of each segment, the oldest first."""


class SharedFiles:
    """Paths are relative to the sandbox. Its methods need `folder_lock`, which only `current_revision` takes."""

    def __init__(self, versions: Versions) -> None:
        self._versions = versions
        self._spool = Spool()
        self._files: PathTable[_File] = PathTable()
        self._received: dict[str, tuple[int, int]] = {}
        self._max_bytes = MAX_UNASKED_BYTES
        self._shared_bytes = 0
        self._segments: list[_Segment] = []
        self._revision = Revision()
        # What the next revision adds.
        self._is_outdated = False
        self._new_paths: set[str] = set()
        self._new_workers: set[str] = set()
        self._watch = CallerWatch(versions.root)
        # Those that each worker starts with. Empty: new paths are not looked for.
        self._sent_paths: set[str] = set()
        # The last change of a file that was sent, whose old content a program would read without an error.
        self._last_of_sent: str | None = None

    def watch_for_new_paths(self, start_folder: str) -> None:
        """From now on, the workers also learn what the caller adds: calls may write to its folders, or search them."""
        self._watch.add("" if start_folder == "." else start_folder)
        self._sent_paths = set(self._watch.folders)
        self._note_new_paths(self._watch.all_entries(), is_first=True)

    def _note_new_paths(self, paths: Iterable[str], *, is_first: bool = False) -> None:
        waiting = deque(paths)
        while waiting:
            path = waiting.popleft()
            known = self._files.values.get(path)
            if path in self._sent_paths or known and known.source and known.origin != _Origin.LEFT_OUT:
                continue
            source = self._versions.root / path
            if self._versions.was_sent(source):
                self._sent_paths.add(path)
            elif not _is_users(source):
                continue
            elif not _has_files(source):
                self._note_new_path(path, _Origin.EMPTY_FOLDER)
            else:
                # The workers start with a list of the files that were there at the first call.
                if (not is_first or source.is_dir()) and not (known and known.source):
                    self._note_new_path(path, _Origin.LEFT_OUT)
                continue
            if len(self._watch.folders) < MAX_WATCHED_FOLDERS and source.is_dir() and not source.is_symlink():
                self._watch.add(path)
                waiting += self._watch.entries(path)

    def _note_new_path(self, path: str, origin: _Origin) -> None:
        if file := self._renew(path, origin):
            file.source = self._versions.root / path

    def inherit(self, earlier: "SharedFiles") -> None:
        """Takes over the files of an earlier executor that were not sent."""
        if earlier._versions.root != self._versions.root:
            return
        for path, file in earlier._files.values.items():
            if (
                file.origin == _Origin.CALL
                and file.source
                and not self._versions.was_sent(file.source)
                and _status(file.source)
            ):
                self.note_change(path, file.source, worker="")

    def note_received(self, worker: str, sequence: int) -> None:
        last, count = self._received.get(worker, (0, 0))
        self._received[worker] = (max(last, sequence), count + 1)
        self._new_workers.add(worker)
        self._is_outdated = True

    def note_change(self, path: str, source: Path, worker: str) -> None:
        if file := self._renew(path):
            file.source = source
            file.workers = {worker}
            if self._versions.was_sent(source):
                self._last_of_sent = path

    def note_equal(self, path: str, source: Path, worker: str) -> None:
        if file := self._renew(path):
            file.source = source
            file.workers.add(worker)

    def note_refusal(self, path: str, worker: str) -> None:
        """The worker has to take its change back."""
        known = self._files.values.get(path)
        if file := self._renew(path, known.origin if known else _Origin.CALL):
            file.workers.discard(worker)
            if self._versions.was_sent(self._versions.root / path):
                file.source = file.source or self._versions.root / path

    def _renew(self, path: str, origin: _Origin = _Origin.CALL) -> _File | None:
        if path not in self._files.values:
            if len(self._files.values) >= MAX_FILES:
                return None
            self._files.put(path, _File(None))
        self._new_paths.add(path)
        file = self._files.values[path]
        file.revision = None
        file.origin = origin
        return file

    def is_on_workers(self, path: str) -> bool:
        """Whether they have got it with the project, or from a call."""
        file = self._files.values.get(path)
        if file and file.source:
            return file.origin != _Origin.LEFT_OUT
        return self._versions.was_sent(self._versions.root / path)

    def was_changed_by_another(self, path: str, worker: str) -> bool:
        file = self._files.values.get(path)
        return file is not None and bool(file.workers) and worker not in file.workers

    def lacked_by(self, worker: str, reads: Reads) -> str | None:
        """A file that the call may have needed, and whose last change its worker did not have."""
        paths: Iterable[str] = reads.paths
        if reads.has_raised:
            paths = self._files.values
        elif reads.has_started_program and self._last_of_sent:
            paths = [*paths, self._last_of_sent]
        for path in self._files.used(paths, reads.listed_patterns):
            file = self._files.values[path]
            if (
                file.origin == _Origin.CALL
                and worker not in file.workers
                and (file.revision is None or file.revision > reads.revision)
            ):
                return path
        return None

    def stop_withholding(self) -> None:
        if self._max_bytes < MAX_SHARED_BYTES:
            self._max_bytes = MAX_SHARED_BYTES
            self._new_paths.update(path for path, file in self._files.values.items() if file.is_withheld)
            self._is_outdated = True

    def current_revision(self) -> Revision:
        with folder_lock:
            self._note_edits()
            if self._is_outdated or self._new_paths:
                self._is_outdated = False
                self._add_segment()
            return self._revision

    def _note_edits(self) -> None:
        files = self._files.values
        changed = self._watch.take_changed()
        for path in files if changed is None else filter(files.__contains__, changed):
            if files[path].stamp != _stamp(_status(files[path].source), files[path].origin):
                self._new_paths.add(path)
        if self._sent_paths:
            self._note_new_paths(self._watch.all_entries() if changed is None else changed)

    def _add_segment(self) -> None:
        number = self._revision.number + 1
        paths = self._new_paths
        workers = self._new_workers
        self._new_paths = set()
        self._new_workers = set()
        weight_bytes = ENTRY_BYTES * (1 + len(workers)) + self._allot(paths, number)
        while self._segments and self._segments[-1].weight_bytes <= 2 * weight_bytes:
            older = self._segments.pop()
            weight_bytes += sum(ENTRY_BYTES + self._files.values[path].shared_bytes for path in older.paths - paths)
            weight_bytes += ENTRY_BYTES * len(older.workers - workers)
            paths |= older.paths
            workers |= older.workers
        with tempfile.TemporaryFile() as contents:
            changes = [self._with_parent_time(self._pack(path, contents)) for path in sorted(paths)]
            received = {worker: self._received[worker] for worker in workers}
            index = Index(changes, received, self._max_bytes == MAX_SHARED_BYTES)
            objects = (self._spool.add(memoryview(index.encode())), self._spool_file(contents))
        self._segments.append(_Segment(paths, workers, weight_bytes, objects))
        self._revision = Revision(number, tuple(it for segment in self._segments for it in segment.objects))

    def _allot(self, paths: set[str], revision: int) -> int:
        """Decides which files are withheld, the largest first. Returns the weight of the others."""
        for folder in set(map(posixpath.dirname, paths)):
            self._watch.add(folder)
        files = [self._files.values[path] for path in paths]
        self._shared_bytes -= sum(file.shared_bytes for file in files)
        sizes = list(map(_content_bytes, files))
        for size_bytes, file in sorted(zip(sizes, files, strict=True), key=lambda it: it[0]):
            file.revision = file.revision or revision
            file.is_withheld = self._shared_bytes + size_bytes > self._max_bytes
            file.shared_bytes = 0 if file.is_withheld else size_bytes
            self._shared_bytes += file.shared_bytes
        return sum(ENTRY_BYTES + file.shared_bytes for file in files)

    def _with_parent_time(self, change: Change) -> Change:
        source = self._files.values[change.path].source
        return replace(change, parent_modified_ns=parent_time(change.path, source) if source else None)

    def _pack(self, path: str, contents: IO[bytes]) -> Change:
        file = self._files.values[path]
        status = _status(file.source)
        file.stamp = _stamp(status, file.origin)
        absent = Change(path, Action.REMOVE)
        if file.source is None or status is None:
            return absent
        if stat.S_ISDIR(status.st_mode) and file.origin != _Origin.LEFT_OUT:
            return Change(path, Action.MAKE_FOLDER, modified_ns=status.st_mtime_ns)
        if file.origin != _Origin.CALL:
            return Change(path, Action.LEAVE_OUT, new_mode=stat.S_IFDIR if os.path.isdir(file.source) else 0)
        version = self._versions.of(file.source, status)
        # The caller may have put a secret there.
        if is_edit(version) and "/." in f"/{path}" and not self._versions.was_sent(file.source):
            return absent
        version = version or note_edit(file.source, status)
        if stat.S_ISLNK(status.st_mode):
            target = os.readlink(file.source)
            leads_out = posixpath.normpath(posixpath.join(path, "..", target)).partition("/")[0] in ("", "..")
            return absent if leads_out else Change(path, Action.LINK, new_version=version, link_target=target)
        if not _is_file(status):
            return absent
        change = Change(
            path, Action.WRITE, new_version=version, new_mode=status.st_mode, modified_ns=status.st_mtime_ns
        )
        withheld = replace(change, action=Action.WITHHOLD, withheld_bytes=status.st_size)
        if file.is_withheld:
            return withheld
        try:
            source = file.source.open("rb")
        except OSError:
            return withheld
        start = contents.tell()
        with source:
            # It may grow meanwhile, and then has another stamp.
            while data := source.read(min(COPY_BYTES, start + status.st_size - contents.tell())):
                contents.write(data)
        return replace(change, size_bytes=contents.tell() - start)

    def _spool_file(self, file: IO[bytes]) -> SpooledObject:
        if not file.seek(0, os.SEEK_END):
            return self._spool.add(memoryview(b"\0"))
        with mmap.mmap(file.fileno(), 0, access=mmap.ACCESS_READ) as mapped, memoryview(mapped) as data:
            return self._spool.add(data)


def _status(source: Path | None) -> os.stat_result | None:
    """A folder above it may have become a link, to files that no call has written."""
    with suppress(OSError):
        return source.lstat() if source and not is_behind_link(source) else None
    return None


def _content_bytes(file: _File) -> int:
    status = _status(file.source) if file.origin == _Origin.CALL else None
    return status.st_size if status and _is_file(status) else 0


def _is_users(path: Path) -> bool:
    return is_reported(path.name) and _status(path) is not None and not os.path.exists(path / "pyvenv.cfg")


def _has_files(path: Path) -> bool:
    """Or is one, or a link."""
    with suppress(OSError), os.scandir(path) as entries:
        return path.is_symlink() or any(_has_files(Path(it.path)) for it in entries)
    return True


def _is_file(status: os.stat_result) -> bool:
    return stat.S_ISREG(status.st_mode)


def _stamp(status: os.stat_result | None, origin: _Origin) -> Stamp | None:
    if status is None:
        return None
    # A folder's times change with its files, and of the caller's own file only its existence counts.
    if stat.S_ISDIR(status.st_mode) or origin != _Origin.CALL:
        return stat.S_IFMT(status.st_mode), 0, 0, 0
    return stamp_of(status)
