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
from collections.abc import Iterator, Mapping
from contextlib import suppress
from dataclasses import dataclass, replace
from pathlib import Path
from typing import IO

from ._errors import HeadroomError
from ._file_access import ALWAYS_WRITTEN_WHOLE, is_headrooms
from ._file_changes import SENT_VERSION, Access, Action, Change, Manifest, Stamp, copy_content, stamp_of
from ._inotify import FolderWatch
from ._pickling import MAX_INLINE_BYTES

MAX_CHANGED_BYTES = 1 << 30
MAX_CHANGED_FILES = 100_000
HOME_FOLDER = ".headroom-home"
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


def separate_home() -> None:
    """A task's home is its sandbox, and the caches that libraries keep there are no results of a call."""
    home = Path(os.environ.get("HOME", "/"))
    if home.resolve() != Path.cwd():
        return
    # An upload such as `.netrc` may be meant for the home. A search for other files must not find them twice.
    names = [name for name in os.listdir() if name.startswith(".") and not is_headrooms(name)]
    os.mkdir(HOME_FOLDER)
    for name in names:
        os.symlink(f"../{name}", f"{HOME_FOLDER}/{name}")
    os.environ["HOME"] = str(home / HOME_FOLDER)


class Sandbox:
    """It is this process's working directory. `start_folder`: where calls start in it."""

    def __init__(self, start_folder: str) -> None:
        self._root = os.getcwd()
        self._start_folder = start_folder
        self._watch = FolderWatch(self._root)
        self._worker = uuid.uuid4().hex
        self._tree: _Folder = {}
        self._newest_change_ns = 0
        self._version = SENT_VERSION
        # A write soon after another one may leave the stamp as it is.
        self._written: set[str] = set()
        for _ in self._compare_folder("", self._tree):
            pass
        self._await_file_clock()

    def take_changes(self) -> list[Change]:
        """Those since the last time. Their paths are relative to the sandbox."""
        paths = self._watch.take_changed()
        if paths is not None and not paths:
            return []
        self._version = uuid.uuid4().hex
        self._written = {path for path, is_written in (paths or {}).items() if is_written}
        if paths:
            # A folder comes before what it holds.
            return [change for path in sorted(paths) for change in self._compare_path(path)]
        changes = list(self._compare_folder("", self._tree))
        self._await_file_clock()
        return changes

    def pack(self, changes: list[Change], accesses: Mapping[str, int], values: bytes | IO[bytes]) -> bytes | IO[bytes]:
        """Puts the files in front of a call's values. Raises `HeadroomError` if they cannot reach the caller."""
        _check_limits(changes)
        manifest = Manifest(
            [self._for_caller(change, accesses) for change in changes],
            worker=self._worker,
            read_paths=[self._from_start(path) for path, access in accesses.items() if access == Access.READ],
            listed_patterns=[self._from_start(path) for path, access in accesses.items() if access == Access.LISTED],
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

    def _for_caller(self, change: Change, accesses: Mapping[str, int]) -> Change:
        access = Access(accesses.get(change.path, Access.MODIFIED))
        is_whole = ALWAYS_WRITTEN_WHOLE.search(change.path)
        if change.action == Action.LINK or (is_whole and change.path not in accesses):
            access = Access.REPLACED
        elif access in (Access.READ, Access.LISTED):
            # Such as a checkpoint from which the call would have gone on.
            access = Access.REWRITTEN if is_whole else Access.MODIFIED
        target = self._relative_target(change) if change.action == Action.LINK else ""
        return replace(change, path=self._from_start(change.path), access=access, link_target=target)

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
        """Without inotify, only the stamps show what the next call writes."""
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
        if name == "__pycache__" or is_headrooms(path):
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
            if not isinstance(old, dict):
                old = {}
                folder[name] = old
                yield Change(path, Action.MAKE_FOLDER, new_mode=status.st_mode & 0o777)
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
        )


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
