"""A worker's view of its sandbox, from which it tells what each call has changed there."""

import io
import math
import os
import posixpath
import shutil
import stat
import sys
import tempfile
import time
import uuid
from collections.abc import Collection, Iterable, Iterator
from contextlib import suppress
from dataclasses import dataclass, replace
from pathlib import Path
from typing import IO

from ._errors import HeadroomError
from ._file_access import ALWAYS_WRITTEN_WHOLE
from ._file_changes import (
    SENT_VERSION,
    Access,
    Accesses,
    Action,
    Change,
    Manifest,
    Reads,
    Searches,
    Stamp,
    copy_content,
    parent_time,
    stamp_of,
)
from ._inotify import FolderWatch
from ._own_files import OWN_PREFIX
from ._pickling import MAX_INLINE_BYTES

MAX_CHANGED_BYTES = 1 << 30
MAX_CHANGED_FILES = 100_000
MAX_COUNTER_BYTES = 32
# The times of files come from a clock that advances in steps of at most this length.
FILE_CLOCK_STEP_S = 0.01
CLOCK_REALTIME_COARSE = 5
ELSEWHERE = "write what the caller does not need to a folder from `tempfile`"


@dataclass
class _File:
    """Or a link."""

    stamp: Stamp
    mode: int
    version: str


_Folder = dict[str, "_File | _Folder"]


def separate_home(home: Path) -> None:
    """A task's home is its sandbox, and the caches that libraries keep there are no results of a call."""
    if Path(os.environ.get("HOME", "/")).resolve() != Path.cwd():
        return
    # `ssh` and Java take the home from the account. A node that makes up the account has named one there.
    del os.environ["HOME"]
    of_account = Path(os.path.expanduser("~"))
    if of_account.name == f"{OWN_PREFIX}home":
        home = of_account
    home.mkdir()
    # An upload such as `.netrc` may be meant for the home.
    for name in os.listdir():
        if name.startswith(".") and not name.startswith(OWN_PREFIX):
            (home / name).symlink_to(Path.cwd() / name)
    os.environ["HOME"] = str(home)


class Sandbox:
    """It is this process's working directory. `start_folder`: where calls start in it."""

    def __init__(self, start_folder: str) -> None:
        self._root = os.getcwd()
        self._start_folder = start_folder
        self._watch = FolderWatch(self._root)
        self.worker = uuid.uuid4().hex
        # It counts the manifests that have changes.
        self.sequence = 0
        self._sequence_by_path: dict[str, int] = {}
        self._tree: _Folder = {}
        self._folder_modes: dict[str, int] = {}
        self._newest_change_ns = 0
        self._version = SENT_VERSION
        # A write soon after another one may leave the stamp as it is.
        self._written: set[str] = set()
        for _ in self._compare_folder("", self._tree):
            pass
        self._await_file_clock()

    def take_changes(self, mapped_files: Collection[str] = ()) -> list[Change]:
        """Those since the last time. Their paths are relative to the sandbox.

        A write to a mapped file causes no event. It changes the file's time if its page was on the disk before.
        """
        for path in mapped_files:
            with suppress(FileNotFoundError), open(path, "rb") as file:
                os.fsync(file.fileno())
        paths = self._watch.take_changed()
        if paths is not None and mapped_files:
            paths = dict.fromkeys(mapped_files, False) | paths
        if paths is not None and not paths:
            return []
        self._version = uuid.uuid4().hex
        self._written = {path for path, is_written in (paths or {}).items() if is_written}
        if paths:
            # A folder comes before what it holds.
            changes = [change for path in sorted(paths) for change in self._compare_path(path)]
        else:
            changes = list(self._compare_folder("", self._tree))
        if not paths or mapped_files:
            self._await_file_clock()
        return changes

    def has_events(self) -> bool:
        return self._watch.has_events()

    def version_of(self, path: str) -> str | None:
        file = self._find(path)
        return file.version if isinstance(file, _File) else None

    def has_newer_change(self, path: str, sequence: int) -> bool:
        """Whether a later manifest than this one has changed the path, or a thread has done so since the last."""
        if self._sequence_by_path.get(path, 0) > sequence:
            return True
        file = self._find(path)
        with suppress(OSError):
            return isinstance(file, _File) and file.stamp != stamp_of(os.lstat(path))
        return False

    def adopt(self, path: str, version: str) -> None:
        """Takes the path as it is now for no call's change. `finish_adopting` has to follow."""
        self._version = version
        while (parent := posixpath.dirname(path)) and self._is_new_folder(parent):
            path = parent
        if _is_folder(path) and not self._is_new_folder(path):
            return
        self._written = {path}
        for _ in self._compare_path(path):
            pass

    def finish_adopting(self, paths: Iterable[str]) -> None:
        self._watch.forget(paths)
        self._await_file_clock()

    def _is_new_folder(self, path: str) -> bool:
        return _is_folder(path) and not isinstance(self._find(path), dict)

    def _find(self, path: str) -> _File | _Folder | None:
        found: _File | _Folder | None = self._tree
        for name in path.split("/"):
            found = found.get(name) if isinstance(found, dict) else None
        return found

    def pack(
        self, changes: list[Change], searches: Searches, reads: Reads | None, values: bytes | IO[bytes]
    ) -> bytes | IO[bytes]:
        """Puts the files in front of a call's values. Raises `HeadroomError` if they cannot reach the caller."""
        if not (changes or searches or reads):
            return values
        _check_limits(changes)
        self.sequence += bool(changes)
        self._sequence_by_path.update((change.path, self.sequence) for change in changes)
        if reads:
            paths = list(map(self._from_start, reads.paths))
            reads = replace(reads, paths=paths, listed_patterns=list(map(self._from_start, reads.listed_patterns)))
        manifest = Manifest(
            list(map(self._for_caller, changes)),
            worker=self.worker,
            sequence=self.sequence,
            searches=Searches(
                list(map(self._from_start, searches.trees)), list(map(self._from_start, searches.patterns))
            ),
            reads=reads,
        )
        if not changes and isinstance(values, bytes):
            head = io.BytesIO()
            manifest.write(head)
            if head.tell() + len(values) <= MAX_INLINE_BYTES:
                return head.getvalue() + values
        file = tempfile.TemporaryFile(dir=".")
        manifest.write(file)
        for change in changes:
            if change.action == Action.WRITE:
                with open(change.path, "rb") as content:
                    copy_content(change, content, file)
        source = io.BytesIO(values) if isinstance(values, bytes) else values
        source.seek(0)
        shutil.copyfileobj(source, file)
        file.flush()
        if file.tell() > MAX_INLINE_BYTES:
            return file
        with file:
            file.seek(0)
            return file.read()

    def _for_caller(self, change: Change) -> Change:
        target = self._relative_target(change) if change.action == Action.LINK else ""
        is_in_place = change.action == Action.WRITE and change.old_version is not None
        parent_ns = None if is_in_place else parent_time(change.path, Path(change.path))
        return replace(change, path=self._from_start(change.path), link_target=target, parent_modified_ns=parent_ns)

    def _from_start(self, path: str) -> str:
        return posixpath.relpath(f"/{path}", f"/{self._start_folder}")

    def _relative_target(self, link: Change) -> str:
        folder = Path(self._root, link.path).parent
        target = os.path.normpath(folder / link.link_target)
        if not Path(target).is_relative_to(self._root):
            raise HeadroomError(
                f"the call has made the link {link.path} to {link.link_target}, which leads out of the caller's "
                f"folder; make a copy, or {ELSEWHERE}"
            )
        return os.path.relpath(target, folder) if os.path.isabs(link.link_target) else link.link_target

    def _await_file_clock(self) -> None:
        """Without an event, only the stamps show what the next call writes."""
        deadline = time.monotonic() + FILE_CLOCK_STEP_S
        while _file_clock_ns() <= self._newest_change_ns and time.monotonic() < deadline:
            time.sleep(FILE_CLOCK_STEP_S / 20)

    def _compare_path(self, path: str) -> Iterator[Change]:
        folder = self._tree
        *parents, name = path.split("/")
        for parent in parents:
            inner = folder.get(parent)
            if not isinstance(inner, dict):
                return
            folder = inner
        yield from self._compare(path, folder, name)

    def _compare_folder(self, path: str, folder: _Folder) -> Iterator[Change]:
        self._watch.add(path)
        for name in sorted({*os.listdir(path or "."), *folder}):
            yield from self._compare(posixpath.join(path, name), folder, name)

    def _compare(self, path: str, folder: _Folder, name: str) -> Iterator[Change]:
        """Also brings `folder` up to date."""
        if name == "__pycache__" or name.startswith(OWN_PREFIX):
            return
        status = None
        with suppress(FileNotFoundError, NotADirectoryError):
            status = os.lstat(path)
        kind = stat.S_IFMT(status.st_mode) if status else 0
        old = folder.get(name)
        if old is not None and kind != (stat.S_IFDIR if isinstance(old, dict) else stat.S_IFMT(old.mode)):
            yield from _removals(path, folder.pop(name))
            old = None
        if status and kind == stat.S_IFDIR:
            mode = status.st_mode & 0o777
            made = Change(path, Action.MAKE_FOLDER, new_mode=mode, modified_ns=status.st_mtime_ns)
            if not isinstance(old, dict):
                old = {}
                folder[name] = old
                yield made
            elif mode != self._folder_modes[path]:
                yield replace(made, action=Action.SET_FOLDER_MODE)
            self._folder_modes[path] = mode
            yield from self._compare_folder(path, old)
        elif status and kind in (stat.S_IFREG, stat.S_IFLNK) and not isinstance(old, dict):
            if old is None or path in self._written or (old.stamp, old.mode) != (stamp_of(status), status.st_mode):
                self._written.discard(path)
                folder[name] = _File(stamp_of(status), status.st_mode, self._version)
                self._newest_change_ns = max(self._newest_change_ns, status.st_ctime_ns)
                yield self._change_of(path, old, status)

    def _change_of(self, path: str, old: _File | None, status: os.stat_result) -> Change:
        is_link = stat.S_ISLNK(status.st_mode)
        return Change(
            path,
            Action.LINK if is_link else Action.WRITE,
            old_version=old.version if old else None,
            new_version=self._version,
            size_bytes=0 if is_link else status.st_size,
            new_mode=None if old and old.mode == status.st_mode else status.st_mode & 0o777,
            link_target=os.readlink(path) if is_link else "",
            is_other_file=old is not None and old.stamp[0] != status.st_ino,
            modified_ns=status.st_mtime_ns,
        )


def with_access(change: Change, accesses: Accesses) -> Change:
    access = Access(accesses.by_path.get(change.path, Access.MODIFIED))
    is_whole = ALWAYS_WRITTEN_WHOLE.search(change.path)
    if change.action == Action.LINK or (is_whole and change.path not in accesses.by_path):
        access = Access.REPLACED
    elif access in (Access.READ, Access.LISTED, Access.REMOVED):
        # Such as a checkpoint from which the call would have gone on.
        access = Access.REWRITTEN if is_whole else Access.MODIFIED
    if access == Access.REWRITTEN and accesses.has_locked and change.size_bytes <= MAX_COUNTER_BYTES:
        # Two workers would both count to 1, and their equal files would pass for a cache.
        access = Access.MODIFIED
    return replace(change, access=access)


def _is_folder(path: str) -> bool:
    return os.path.isdir(path) and not os.path.islink(path)


def _file_clock_ns() -> int:
    if sys.platform == "linux":
        return time.clock_gettime_ns(CLOCK_REALTIME_COARSE)
    return time.time_ns()


def _removals(path: str, old: _File | _Folder) -> Iterator[Change]:
    if isinstance(old, _File):
        yield Change(path, Action.REMOVE, old_version=old.version)
        return
    for name, inner in old.items():
        yield from _removals(f"{path}/{name}", inner)
    yield Change(path, Action.REMOVE_FOLDER)


def _check_limits(changes: list[Change]) -> None:
    if len(changes) > MAX_CHANGED_FILES:
        raise HeadroomError(
            f"the call has changed {len(changes)} files, such as {changes[-1].path}, and at most {MAX_CHANGED_FILES} "
            f"can reach the caller; put them into an archive, or {ELSEWHERE}"
        )
    total_bytes = sum(change.size_bytes for change in changes)
    if total_bytes > MAX_CHANGED_BYTES:
        largest = max(changes, key=lambda change: change.size_bytes)
        raise HeadroomError(
            f"the call has written {math.ceil(total_bytes / (1 << 20))} MiB of files, of which {largest.path} is the "
            f"largest, and at most {MAX_CHANGED_BYTES >> 20} MiB can reach the caller; use Client.submit(outputs=...), "
            f"or {ELSEWHERE}"
        )
